//! Long lists, streams and module values, whose entries stay in memory while their pages go to disk.

use std::sync::Arc;

use coterie_disk::tier::Address;
use coterie_protocol::{DatabaseId, Incarnation, Version};

use super::ColdTotals;
use crate::effect::{Effect, Kind, MalformedEffect, StringEncoding};
use crate::value::blocks::{BlockView, Blocks, ColdPage, PageCopy, PageSource, Pages, name_of};
use crate::value::cold::{ColdError, Wait};
use crate::value::collection::{Bounds, Collection};
use crate::value::stub::damaged;
use crate::{Entry, Partition, PartitionGuard, Parts, Store};

/// Memory above which a list or stream is spilled page by page.
const LONG_BYTES: usize = 1 << 20;

impl Entry {
    /// The blocks of a list or stream that is neither packed nor a stub.
    #[inline]
    pub fn own_blocks(&self) -> Option<&Blocks> {
        self.own_collection()?.blocks()
    }

    /// Whether it is a list, stream or module value of which a part is on disk.
    #[inline]
    pub fn has_cold_pages(&self) -> bool {
        self.own_blocks().is_some_and(Blocks::has_cold)
            || self.own_chunks().is_some_and(|it| it.cold_len() > 0)
    }

    /// Memory that this part would take, in bytes.
    pub fn cold_page_bytes(&self) -> usize {
        self.own_blocks().map_or(0, Blocks::cold_bytes)
            + self.own_chunks().map_or(0, |it| it.cold_length())
    }

    /// The pages on disk, loaded or not.
    pub fn cold_pages(&self) -> impl Iterator<Item = &ColdPage> {
        self.own_blocks()
            .into_iter()
            .flat_map(|it| it.cold_at(0..it.len()))
            .chain(self.cold_chunks())
    }

    /// Whether it is spilled by page instead of as a whole.
    pub fn goes_by_page(&self) -> bool {
        self.own_blocks()
            .is_some_and(|it| it.has_cold() || it.allocated_bytes() > LONG_BYTES)
            || self.goes_by_chunk()
    }

    /// Copies of the resident pages. Those at the ends must have `end_bytes_min`.
    pub fn page_copies(&self, end_bytes_min: usize) -> impl Iterator<Item = PageCopy> {
        self.own_blocks()
            .into_iter()
            .flat_map(move |it| it.copies(end_bytes_min))
            .chain(self.chunk_copies(end_bytes_min))
    }

    /// A snapshot of the elements of a list or stream that is neither packed nor a stub.
    pub fn pages(&self) -> Option<Pages> {
        self.own_blocks().map(Blocks::snapshot)
    }

    /// Loads all cold pages. Blocks.
    pub fn load_pages(&self) -> Result<(), ColdError> {
        Vec::from_iter(self.cold_pages())
            .chunks(ColdPage::BATCH)
            .try_for_each(|batch| {
                let _loaded = ColdPage::preload_chunks(batch);
                batch.iter().try_for_each(|it| it.load(Wait::Block))
            })
    }

    /// Like [`Entry::for_each_element`], with only one cold page in memory at a time. Blocks for those.
    pub fn try_for_each_element(
        &self,
        mut visit: impl FnMut(&[u8], &[u8], Option<u64>),
    ) -> Result<(), ColdError> {
        let Some(blocks) = self.own_blocks() else {
            self.for_each_element(visit);
            return Ok(());
        };
        blocks
            .try_for_each(&mut |block| block.for_each(|element, value| visit(element, value, None)))
    }

    /// The cold pages that applying an effect reads. A range needs none of those that it covers.
    pub fn cold_pages_for(&self, effect: &Effect<'_>) -> Vec<&ColdPage> {
        let Some(blocks) = self
            .own_blocks()
            .filter(|it| it.has_cold() && effect.edited_kind() == Some(it.kind()))
        else {
            return Vec::new();
        };
        match (*effect, Bounds::of(effect)) {
            (
                Effect::ElementSet { kind, element, .. }
                | Effect::ElementDelete { kind, element, .. },
                _,
            ) => Vec::from_iter(name_of(kind, element).and_then(|name| blocks.cold_with(name))),
            (Effect::BlockSet { kind, block, .. }, _) => {
                let among_others = BlockView::checked(kind, block)
                    .filter(|it| Some(it.end(true)) <= blocks.end(false));
                let items = among_others.into_iter().flat_map(BlockView::iter);
                items
                    .filter_map(|item| blocks.cold_with(item.name))
                    .collect()
            }
            (_, Some(Bounds::Names(first, last))) => [Some(first), last.checked_add(1)]
                .into_iter()
                .filter_map(|name| blocks.cold_across(name?))
                .collect(),
            _ => Vec::new(),
        }
    }
}

impl Store {
    /// The share of pages in the statistics, which partitions don't count. Each lost page counts as a damaged value.
    pub fn page_totals(&self) -> ColdTotals {
        self.page_source()
            .map_or_else(ColdTotals::default, |source| {
                let mut files = source.live_bytes();
                ColdTotals {
                    keys: source.keys().len() as u64,
                    damaged: files.remove(&ColdPage::LOST.file).unwrap_or(0),
                    stored_bytes: files.values().sum(),
                    value_bytes: source.value_bytes() as u64,
                    ..ColdTotals::default()
                }
            })
    }

    /// Calls `visit` with each key that may address a record, given the key in the record. Returns whether any call was true.
    pub fn visit_holders(
        &self,
        (key, address): (&[u8], Address),
        mut visit: impl FnMut(&mut PartitionGuard<'_>, &[u8]) -> bool,
    ) -> bool {
        let mut is_found = visit(&mut self.lock(self.partition_of(key)), key);
        let pages = self.page_source().filter(|it| it.value_bytes() > 0);
        let holders = pages.map(|it| it.holders(address)).unwrap_or_default();
        for other in holders.iter().filter(|it| it[..] != *key) {
            is_found |= visit(&mut self.lock(self.partition_of(other)), other);
        }
        is_found
    }

    /// The accounts of all cold pages; `None` without a source of cold values.
    pub fn page_source(&self) -> Option<&Arc<PageSource>> {
        self.cold.pages.get()
    }
}

/// The part of a value that addresses a record.
pub(crate) enum Stored<'a> {
    /// With its number.
    Page(usize),
    Chunk(&'a ColdPage),
}

impl Partition {
    /// Returns the entry of a key if it has cold pages, expired or not.
    #[inline]
    pub fn find_paged(&self, database: DatabaseId, key: &[u8]) -> Option<&Entry> {
        self.cold
            .shared
            .pages
            .get()
            .filter(|it| it.value_bytes() > 0)?;
        self.keyspace(database)?
            .find(key, self.hash(key))
            .filter(|it| it.has_cold_pages())
    }

    fn convert_blocks<R>(
        &mut self,
        database: DatabaseId,
        key: &[u8],
        change: impl FnOnce(&mut Blocks) -> R,
    ) -> Option<R> {
        self.convert(database, key, |entry| {
            entry.collection_mut()?.blocks_mut().map(change)
        })?
    }

    /// The cold pages that applying an effect reads.
    pub fn cold_pages_for(&self, database: DatabaseId, effect: &Effect<'_>) -> Vec<&ColdPage> {
        let key = effect
            .key()
            .filter(|_| matches!(effect.edited_kind(), Some(Kind::List | Kind::Stream)));
        key.and_then(|key| self.find_paged(database, key))
            .map_or_else(Vec::new, |it| it.cold_pages_for(effect))
    }

    /// Loads these pages, or leaves the whole key damaged, since not even its length would be known afterwards.
    #[inline]
    pub(crate) fn require_pages(&mut self, database: DatabaseId, effect: &Effect<'_>) {
        if self.may_have_stubs() {
            self.load_or_damage(database, effect);
        }
    }

    #[inline(never)]
    fn load_or_damage(&mut self, database: DatabaseId, effect: &Effect<'_>) {
        let is_lost = self
            .cold_pages_for(database, effect)
            .iter()
            .any(|it| it.load(Wait::Required).is_err());
        if is_lost && let Some((kind, key)) = effect.edited_kind().zip(effect.key()) {
            self.replace_by_stub(database, key, damaged(kind));
        }
    }

    /// Gives a packed list a page.
    pub fn unpack_list(&mut self, database: DatabaseId, key: &[u8]) {
        let seed = self.seed;
        self.convert(database, key, |entry| {
            if entry.kind() == Kind::List && !entry.is_stub() {
                entry.unpack(seed);
            }
        });
    }

    /// Replaces a page by the address of its copy, unless it has changed. Returns whether it did.
    pub fn install_page(
        &mut self,
        database: DatabaseId,
        key: &[u8],
        copy: &PageCopy,
        address: Address,
    ) -> bool {
        let Some(source) = self.cold.shared.pages.get().cloned() else {
            return false;
        };
        if let Some(chunk) = copy.chunk() {
            let cold = ColdPage::for_chunk(chunk, address, key, &source);
            return self.has_spillable(database, key, chunk)
                && self.set_chunk(database, key, cold.into_chunk());
        }
        self.convert_blocks(database, key, |it| it.install(copy, address, key, &source))
            == Some(true)
    }

    /// Frees the pages of a key that reads have loaded.
    pub fn unload_pages(&mut self, database: DatabaseId, key: &[u8]) {
        self.convert_blocks(database, key, Blocks::unload);
        self.convert(database, key, |entry| {
            entry.replace_cold_chunks(|it| it.is_loaded().then(|| it.at(it.address())))
        });
    }

    /// Returns the database in which a key has a page at an address, and that page.
    pub(crate) fn page_stored_at(
        &self,
        key: &[u8],
        address: Address,
    ) -> Option<(DatabaseId, Stored<'_>)> {
        self.databases().find_map(|database| {
            let entry = self.find_paged(database, key)?;
            let stored = match entry.own_blocks() {
                Some(blocks) => Stored::Page(blocks.page_stored_at(address)?),
                None => Stored::Chunk(self.chunk_stored_at(entry, address)?),
            };
            Some((database, stored))
        })
    }

    /// Points a page to a copy of its record. Returns whether there is such a page.
    pub(crate) fn relocate_page(&mut self, key: &[u8], from: Address, to: Address) -> bool {
        let mut is_found = false;
        // Copies of the key in other databases share the record.
        while from != to
            && let Some((database, stored)) = self.page_stored_at(key, from)
        {
            match stored {
                Stored::Page(number) => {
                    _ = self.convert_blocks(database, key, |it| it.relocate(number, to))
                }
                Stored::Chunk(cold) => _ = self.set_chunk(database, key, cold.at(to).into_chunk()),
            }
            is_found = true;
        }
        is_found
    }

    /// Makes the page at an address resident if it is loaded or preloaded. Returns whether it did.
    pub fn promote_page(&mut self, key: &[u8], address: Address) -> bool {
        let (database, number) = match self.page_stored_at(key, address) {
            None => return false,
            Some((database, Stored::Page(number))) => (database, number),
            Some((database, Stored::Chunk(cold))) => {
                return cold
                    .read_chunk(Wait::No)
                    .is_ok_and(|it| self.set_chunk(database, key, it));
            }
        };
        let promoted = self.convert_blocks(database, key, |blocks| {
            blocks.cold_page(number)?.load(Wait::No).ok()?;
            blocks.promote(number);
            Some(())
        });
        promoted.flatten().is_some()
    }

    /// Gives up the record of a page. Returns whether that has lost elements. A single server keeps the other pages,
    /// whereas a cluster repairs whole keys.
    pub(crate) fn mark_page_damaged(&mut self, key: &[u8], address: Address) -> bool {
        // Copies of the key in other databases share the record.
        while self.promote_page(key, address) {}
        if self.replica().is_none() {
            return self.relocate_page(key, address, ColdPage::LOST);
        }
        let mut is_lost = false;
        while let Some((database, _)) = self.page_stored_at(key, address)
            && let Some(lost) = self.find_paged(database, key).map(Entry::stored_type)
        {
            self.replace_by_stub(database, key, damaged(lost));
            is_lost = true;
        }
        is_lost
    }

    /// Appends a page that [`ColdPage::encode_stub`] has written to its key, which is created if it is missing.
    pub fn restore_page(
        &mut self,
        database: DatabaseId,
        bytes: &[u8],
        version: Version,
        access: u32,
    ) -> Result<(), MalformedEffect> {
        let source = self
            .cold
            .shared
            .pages
            .get()
            .filter(|_| !self.is_eventually_consistent());
        let cold = source
            .and_then(|it| ColdPage::decode_stub(bytes, it))
            .ok_or(MalformedEffect { at: 0 })?;
        let (key, seed) = (&cold.key().to_vec()[..], self.seed);
        let parts = Parts {
            key,
            value: &[],
            encoding: StringEncoding::Raw,
            expire_at: None,
            version,
            incarnation: Incarnation::default(),
            access,
        };
        let hash = self.hash(key);
        self.make_keyspace(database);
        // Recovery may have spilled the elements so far as a whole.
        self.require(database, key, cold.kind());
        if cold.is_chunk() {
            let is_added =
                self.set_chunk(database, key, cold.into_chunk()) || self.is_damaged(database, key);
            return is_added.then_some(()).ok_or(MalformedEffect { at: 0 });
        }
        self.unpack_list(database, key);
        self.change(database, |keyspace, _| {
            if keyspace.find(key, hash).is_none() {
                let empty = Box::new(Collection::plain(cold.kind(), seed));
                keyspace.insert(hash, Entry::with_collection(&parts, empty, None));
            }
        });
        self.clock.observe(version);
        let is_added = self.convert_blocks(database, key, |it| it.push_cold(cold)) == Some(true);
        is_added.then_some(()).ok_or(MalformedEffect { at: 0 })
    }
}
