//! Writes the keys of a snapshot that are cold or large to its RDB file, in short steps.

use coterie_base::working_memory::MemoryPool;
use coterie_store::Store;
use coterie_store::partition::pinned::{PinnedQueue, UnreadableKey};
use coterie_store::partition::tap::{KeyEncoder, LargeKey};
use coterie_store::value::cold::ColdError;

use crate::export::{Tally, put_database};
use crate::large::{Writing, put_emptied};
use crate::tap::FileEncoder;

/// A piece of a file.
#[derive(Default)]
pub struct Output {
    pub bytes: Vec<u8>,
    pub tally: Tally,
    /// The keys that must be sent as commands: streams that were written without their entries, and arrays.
    pub emptied: Vec<Vec<u8>>,
}

/// The keys that are yet to be written.
#[derive(Default)]
pub struct ColdKeys {
    pub pinned: PinnedQueue,
    pub large: Vec<LargeKey>,
    long: Option<Writing>,
}

impl ColdKeys {
    pub fn is_empty(&self) -> bool {
        self.pinned.is_empty() && self.large.is_empty() && self.long.is_none()
    }

    /// Whether the bytes so far end inside a key.
    pub fn is_split(&self) -> bool {
        self.long.as_ref().is_some_and(|it| it.is_begun)
    }

    /// Reads one value or one part. Redis' encoding of a module value needs all its chunks in memory. Blocks.
    pub fn advance(
        &mut self,
        (store, machine_bytes): (&Store, usize),
        encoder: &FileEncoder,
        out: &mut Output,
    ) -> Result<(), UnreadableKey> {
        if let Some(long) = &mut self.long {
            let has_more = long.advance(store, encoder, out).map_err(|error| {
                UnreadableKey::of_reader(long.key.database, long.key.outline.key(), error)
            })?;
            self.long.take_if(|_| !has_more);
        } else if let Some(key) = self.large.pop() {
            self.long = Some(Writing::of(key, encoder));
        } else if let Some((database, entry)) = self.pinned.read(store)? {
            if entry.has_cold_pages() && entry.module_tag().is_none() {
                // Nothing writes to this copy, which goes to its readers.
                self.large
                    .push(LargeKey::of(database, &entry, &MemoryPool::unlimited()));
                return Ok(());
            }
            store.check_encoding(database, &entry, machine_bytes)?;
            // A value is in memory several times while it is encoded.
            let loaded = match entry.cold_page_bytes() <= machine_bytes / 8 {
                true => entry.load_pages(),
                false => Err(ColdError::Unavailable("it is too large for memory".into())),
            };
            loaded.map_err(|error| UnreadableKey::new(database, entry.key(), error))?;
            put_database(database, &mut out.bytes);
            if !encoder.put_key(&entry, &mut out.tally, &mut out.bytes) {
                match entry.module_tag() {
                    Some(_) => out.emptied.push(entry.key().to_vec()),
                    None => put_emptied(encoder, &entry, out),
                }
            }
        }
        Ok(())
    }
}
