//! The chunks of module values, each of which goes to disk as a page of its own.

use coterie_disk::tier::Address;
use coterie_protocol::DatabaseId;
use coterie_types::chunks::{Chunk, Chunks};

use crate::value::cold::{ColdError, Wait};
use crate::value::module::unshared;
use crate::{ColdPage, Entry, PageCopy, Partition};

/// A smaller chunk saves little beside its stub.
const WORTHWHILE_BYTES: usize = 512;
/// A value with less in its chunks frees more memory if it goes as a whole.
const LONG_BYTES: usize = 16 << 10;

impl Entry {
    /// The chunks of a module value that is not a stub.
    #[inline]
    pub(crate) fn own_chunks(&self) -> Option<&Chunks> {
        self.own_module()?.chunks()
    }

    fn chunk_at(&self, first: u64) -> Option<&Chunk> {
        self.own_chunks()?.overlapping(first..=first).next()
    }

    pub(crate) fn cold_chunks(&self) -> impl Iterator<Item = &ColdPage> {
        let chunks = self.own_chunks().into_iter();
        chunks.flat_map(|it| {
            it.starting_at(0)
                .filter_map(ColdPage::of)
                .take(it.cold_len())
        })
    }

    pub(crate) fn goes_by_chunk(&self) -> bool {
        self.own_chunks().is_some_and(|it| {
            it.cold_len() > 0
                || it.length() >= LONG_BYTES.max(it.len() * WORTHWHILE_BYTES)
                || self.stays_in_memory()
        })
    }

    pub(crate) fn stays_in_memory(&self) -> bool {
        self.own_module().is_some_and(|it| it.stays_in_memory())
    }

    /// Copies of the resident chunks that are worthwhile or have `bytes_min`, mostly from the oldest on.
    pub(crate) fn chunk_copies(&self, bytes_min: usize) -> impl Iterator<Item = PageCopy> {
        let resident = self.own_chunks().into_iter().flat_map(|chunks| {
            // The cold ones usually come first, and are then never visited.
            let all = chunks
                .starting_at(chunks.cold_len())
                .chain(chunks.starting_at(0));
            all.filter(|it| !it.is_cold())
                .take(chunks.len() - chunks.cold_len())
        });
        resident.filter_map(move |it| PageCopy::of_chunk(it, bytes_min.min(WORTHWHILE_BYTES)))
    }

    /// Inserts a chunk in place of its other form. Snapshots keep that. The caller must update the memory account.
    fn set_chunk(&mut self, chunk: Chunk) -> Option<()> {
        unshared(self.module_mut()?)?.chunks_mut()?.insert(chunk);
        Some(())
    }

    /// Gives those cold chunks another stub for which there is one. O(chunks).
    pub(crate) fn replace_cold_chunks(&mut self, other: impl FnMut(&ColdPage) -> Option<ColdPage>) {
        for cold in Vec::from_iter(self.cold_chunks().filter_map(other)) {
            self.set_chunk(cold.into_chunk());
        }
    }

    /// Makes all chunks resident.
    pub(crate) fn promote_chunks(&mut self, wait: Wait) -> Result<(), ColdError> {
        let read: Result<Vec<_>, _> = self.cold_chunks().map(|it| it.read_chunk(wait)).collect();
        for chunk in read? {
            self.set_chunk(chunk);
        }
        Ok(())
    }
}

impl Partition {
    /// Returns whether the key has a value with chunks.
    pub(crate) fn set_chunk(&mut self, database: DatabaseId, key: &[u8], chunk: Chunk) -> bool {
        self.convert(database, key, |it| it.set_chunk(chunk))
            .flatten()
            .is_some()
    }

    /// Returns whether a key still has a resident chunk. Its database may have become eventually consistent, where chunks stay.
    pub(crate) fn has_spillable(&self, database: DatabaseId, key: &[u8], chunk: &Chunk) -> bool {
        let found = self
            .find(database, key, 0)
            .and_then(|it| it.chunk_at(chunk.first));
        let outline = |it: &Chunk| (it.first, it.last, it.count, it.bytes().as_ptr());
        !self.is_eventually_consistent()
            && found.is_some_and(|it| !it.is_cold() && outline(it) == outline(chunk))
    }

    /// Returns the cold chunk that an entry has at an address.
    pub(crate) fn chunk_stored_at<'e>(
        &self,
        entry: &'e Entry,
        address: Address,
    ) -> Option<&'e ColdPage> {
        let first = self.cold.shared.pages.get()?.chunk_at(address)?;
        ColdPage::of(entry.chunk_at(first)?).filter(|it| it.address() == address)
    }
}
