//! Loads the cold chunks of module values.

use coterie_store::ColdPage;
use coterie_store::value::module::Chunk;

use super::pages::Loader;
use crate::CommandResult;
use crate::node::Node;

impl Loader<'_> {
    /// Makes the bytes of chunks readable for as long as their value is locked or held.
    pub fn load_chunks<'c>(self, chunks: impl Iterator<Item = &'c Chunk>) -> CommandResult {
        let mut missing = chunks
            .filter_map(ColdPage::of)
            .filter(|it| !it.is_loaded())
            .peekable();
        if missing.peek().is_some() {
            // A command may ask many times.
            self.check_loaded()?;
        }
        self.load(missing)
    }
}

/// The same on a thread that may wait for the disk.
pub fn load_chunks_blocking(
    node: &Node,
    chunks: &mut dyn Iterator<Item = &Chunk>,
) -> CommandResult {
    Loader {
        node,
        may_block: true,
    }
    .load_chunks(chunks)
}
