//! Elements of blocks, for the public methods that lend them as effects have them.
//!
//! Blocks store neither positions nor encoded fields, so these methods need a copy that outlives the call. Programs that
//! were written against them go on working; the server does not call them on lists and streams. The copies are not in the
//! memory account.

use std::collections::BTreeSet;
use std::ops::{Deref, DerefMut};
use std::sync::OnceLock;

use super::Position;
use crate::lock::Mutex;
use crate::store::blocks::Blocks;
use crate::store::containers::Sequence;
use crate::store::entry::Entry;

/// Blocks, with a copy as entries from the first request for it to their next change.
pub struct Lending {
    blocks: Blocks,
    entries: OnceLock<Box<Sequence<Entry>>>,
}

impl Lending {
    pub fn new(blocks: Blocks) -> Box<Self> {
        let entries = OnceLock::new();
        Box::new(Lending { blocks, entries })
    }

    /// The elements as entries. O(n) after each change.
    pub fn entries(&self) -> &Sequence<Entry> {
        self.entries
            .get_or_init(|| Box::new(entries_of(&self.blocks)))
    }
}

impl Deref for Lending {
    type Target = Blocks;

    fn deref(&self) -> &Blocks {
        &self.blocks
    }
}

impl DerefMut for Lending {
    fn deref_mut(&mut self) -> &mut Blocks {
        self.entries.take();
        &mut self.blocks
    }
}

/// Copies each element into an entry of its own.
pub fn entries_of(blocks: &Blocks) -> Sequence<Entry> {
    let mut entries = Sequence::new();
    for block in blocks.views() {
        block.for_each(|element, value| entries.insert(Entry::element(element, value, None)));
    }
    entries
}

/// Lends a position of a small list, whose entry has no room for a copy. Each distinct one is kept for good.
pub fn lent_position(position: Position) -> &'static [u8] {
    static LENT: Mutex<BTreeSet<&'static Position>> = Mutex::new(BTreeSet::new());
    let mut lent = LENT.lock();
    let known = lent.get(&position).copied();
    let kept = known.unwrap_or_else(|| Box::leak(Box::new(position)));
    lent.insert(kept);
    kept.as_bytes()
}

coterie_base::defragment_fields!(Lending: blocks);
