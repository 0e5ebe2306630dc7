//! Long lists, streams and module values, whose entries stay in memory while their shelves go to disk.

use std::sync::Arc;

use coterie_disk::tier::Address;
use coterie_protocol::{Actor, DatabaseId, Version};

use super::ColdTotals;
use crate::effect::{Effect, Kind, MalformedEffect, StringEncoding};
use crate::value::blocks::{
    BlockView, Blocks, ColdShelf, ShelfCopy, ShelfSource, Shelves, name_of,
};
use crate::value::cold::{ColdError, Wait};
use crate::value::collection::{Bounds, Collection};
use crate::value::stub::damaged;
use crate::{Entry, Partition, PartitionGuard, Parts, Store};

/// Memory above which a list or stream goes by shelf.
const LONG_BYTES: usize = 1 << 20;

impl Entry {
    /// The blocks of a list or stream that is neither packed nor a stub.
    #[inline]
    pub fn own_blocks(&self) -> Option<&Blocks> {
        self.own_collection()?.blocks()
    }

    /// Whether it is a list, stream or module value of which a part is on disk.
    #[inline]
    pub fn has_cold_shelves(&self) -> bool {
        self.own_blocks().is_some_and(Blocks::has_cold)
            || self.own_chunks().is_some_and(|it| it.cold_len() > 0)
    }

    /// Memory that this part would take, in bytes.
    pub fn cold_shelf_bytes(&self) -> usize {
        self.own_blocks().map_or(0, Blocks::cold_bytes)
            + self.own_chunks().map_or(0, |it| it.cold_length())
    }

    /// The shelves on disk, loaded or not.
    pub fn cold_shelves(&self) -> impl Iterator<Item = &ColdShelf> {
        self.own_blocks()
            .into_iter()
            .flat_map(|it| it.cold_at(0..it.len()))
            .chain(self.cold_chunks())
    }

    /// Whether it is spilled by shelf instead of as a whole.
    pub fn goes_by_shelf(&self) -> bool {
        self.own_blocks()
            .is_some_and(|it| it.has_cold() || it.allocated_bytes() > LONG_BYTES)
            || self.goes_by_chunk()
    }

    /// Copies of the resident shelves. Those at the ends must have `end_bytes_min`.
    pub fn shelf_copies(&self, end_bytes_min: usize) -> impl Iterator<Item = ShelfCopy> {
        self.own_blocks()
            .into_iter()
            .flat_map(move |it| it.copies(end_bytes_min))
            .chain(self.chunk_copies(end_bytes_min))
    }

    /// A snapshot of the elements of a list or stream that is neither packed nor a stub.
    pub fn shelves(&self) -> Option<Shelves> {
        self.own_blocks().map(Blocks::snapshot)
    }

    /// Loads all cold shelves. Blocks.
    pub fn load_shelves(&self) -> Result<(), ColdError> {
        Vec::from_iter(self.cold_shelves())
            .chunks(ColdShelf::BATCH)
            .try_for_each(|batch| {
                let _loaded = ColdShelf::preload_chunks(batch);
                batch.iter().try_for_each(|it| it.load(Wait::Block))
            })
    }

    /// Like [`Entry::for_each_element`], with only one cold shelf in memory at a time. Blocks for those.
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

    /// The cold shelves that applying an effect reads. A range needs none of those that it covers.
    pub fn cold_shelves_for(&self, effect: &Effect<'_>) -> Vec<&ColdShelf> {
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
    /// The share of shelves in the statistics, which partitions don't count. Each lost shelf counts as a damaged value.
    pub fn shelf_totals(&self) -> ColdTotals {
        self.shelf_source()
            .map_or_else(ColdTotals::default, |source| {
                let mut files = source.live_bytes();
                ColdTotals {
                    keys: source.keys().len() as u64,
                    damaged: files.remove(&ColdShelf::LOST.file).unwrap_or(0),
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
        let shelves = self.shelf_source().filter(|it| it.value_bytes() > 0);
        let holders = shelves.map(|it| it.holders(address)).unwrap_or_default();
        for other in holders.iter().filter(|it| it[..] != *key) {
            is_found |= visit(&mut self.lock(self.partition_of(other)), other);
        }
        is_found
    }

    /// The accounts of all cold shelves; `None` without a source of cold values.
    pub fn shelf_source(&self) -> Option<&Arc<ShelfSource>> {
        self.cold.shelves.get()
    }
}

/// The part of a value that addresses a record.
pub(crate) enum Stored<'a> {
    /// With its number.
    Shelf(usize),
    Chunk(&'a ColdShelf),
}

impl Partition {
    /// Returns the entry of a key if it has cold shelves, expired or not.
    #[inline]
    pub fn find_shelved(&self, database: DatabaseId, key: &[u8]) -> Option<&Entry> {
        self.cold
            .shared
            .shelves
            .get()
            .filter(|it| it.value_bytes() > 0)?;
        self.keyspace(database)?
            .find(key, self.hash(key))
            .filter(|it| it.has_cold_shelves())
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

    /// The cold shelves that applying an effect reads.
    pub fn cold_shelves_for(&self, database: DatabaseId, effect: &Effect<'_>) -> Vec<&ColdShelf> {
        let key = effect
            .key()
            .filter(|_| matches!(effect.edited_kind(), Some(Kind::List | Kind::Stream)));
        key.and_then(|key| self.find_shelved(database, key))
            .map_or_else(Vec::new, |it| it.cold_shelves_for(effect))
    }

    /// Loads these shelves, or leaves the whole key damaged, since not even its length would be known afterwards.
    #[inline]
    pub(crate) fn require_shelves(&mut self, database: DatabaseId, effect: &Effect<'_>) {
        if self.may_have_stubs() {
            self.load_or_damage(database, effect);
        }
    }

    #[inline(never)]
    fn load_or_damage(&mut self, database: DatabaseId, effect: &Effect<'_>) {
        let is_lost = self
            .cold_shelves_for(database, effect)
            .iter()
            .any(|it| it.load(Wait::Required).is_err());
        if is_lost && let Some((kind, key)) = effect.edited_kind().zip(effect.key()) {
            self.replace_by_stub(database, key, damaged(kind));
        }
    }

    /// Gives a packed list a shelf.
    pub fn unpack_list(&mut self, database: DatabaseId, key: &[u8]) {
        let seed = self.seed;
        self.convert(database, key, |entry| {
            if entry.kind() == Kind::List && !entry.is_stub() {
                entry.unpack(seed);
            }
        });
    }

    /// Replaces a shelf by the address of its copy, unless it has changed. Returns whether it did.
    pub fn install_shelf(
        &mut self,
        database: DatabaseId,
        key: &[u8],
        copy: &ShelfCopy,
        address: Address,
    ) -> bool {
        let Some(source) = self.cold.shared.shelves.get().cloned() else {
            return false;
        };
        if let Some(chunk) = copy.chunk() {
            let cold = ColdShelf::for_chunk(chunk, address, key, &source);
            return self.has_spillable(database, key, chunk)
                && self.set_chunk(database, key, cold.into_chunk());
        }
        self.convert_blocks(database, key, |it| it.install(copy, address, key, &source))
            == Some(true)
    }

    /// Frees the shelves of a key that reads have loaded.
    pub fn unload_shelves(&mut self, database: DatabaseId, key: &[u8]) {
        self.convert_blocks(database, key, Blocks::unload);
        self.convert(database, key, |entry| {
            entry.replace_cold_chunks(|it| it.is_loaded().then(|| it.at(it.address())))
        });
    }

    /// Returns the database in which a key has a shelf at an address, and that shelf.
    pub(crate) fn shelf_stored_at(
        &self,
        key: &[u8],
        address: Address,
    ) -> Option<(DatabaseId, Stored<'_>)> {
        self.databases().find_map(|database| {
            let entry = self.find_shelved(database, key)?;
            let stored = match entry.own_blocks() {
                Some(blocks) => Stored::Shelf(blocks.shelf_stored_at(address)?),
                None => Stored::Chunk(self.chunk_stored_at(entry, address)?),
            };
            Some((database, stored))
        })
    }

    /// Points a shelf to a copy of its record. Returns whether there is such a shelf.
    pub(crate) fn relocate_shelf(&mut self, key: &[u8], from: Address, to: Address) -> bool {
        let mut is_found = false;
        // Copies of the key in other databases share the record.
        while from != to
            && let Some((database, stored)) = self.shelf_stored_at(key, from)
        {
            match stored {
                Stored::Shelf(number) => {
                    _ = self.convert_blocks(database, key, |it| it.relocate(number, to))
                }
                Stored::Chunk(cold) => _ = self.set_chunk(database, key, cold.at(to).into_chunk()),
            }
            is_found = true;
        }
        is_found
    }

    /// Makes the shelf at an address resident if it is loaded or preloaded. Returns whether it did.
    pub fn promote_shelf(&mut self, key: &[u8], address: Address) -> bool {
        let (database, number) = match self.shelf_stored_at(key, address) {
            None => return false,
            Some((database, Stored::Shelf(number))) => (database, number),
            Some((database, Stored::Chunk(cold))) => {
                return cold
                    .read_chunk(Wait::No)
                    .is_ok_and(|it| self.set_chunk(database, key, it));
            }
        };
        let promoted = self.convert_blocks(database, key, |blocks| {
            blocks.cold_shelf(number)?.load(Wait::No).ok()?;
            blocks.promote(number);
            Some(())
        });
        promoted.flatten().is_some()
    }

    /// Gives up the record of a shelf. Returns whether that has lost elements. A single server keeps the other shelves,
    /// whereas a cluster repairs whole keys.
    pub(crate) fn mark_shelf_damaged(&mut self, key: &[u8], address: Address) -> bool {
        // Copies of the key in other databases share the record.
        while self.promote_shelf(key, address) {}
        if self.copy().is_none() {
            return self.relocate_shelf(key, address, ColdShelf::LOST);
        }
        let mut is_lost = false;
        while let Some((database, _)) = self.shelf_stored_at(key, address)
            && let Some(lost) = self.find_shelved(database, key).map(Entry::stored_type)
        {
            self.replace_by_stub(database, key, damaged(lost));
            is_lost = true;
        }
        is_lost
    }

    /// Appends a shelf that [`ColdShelf::encode_stub`] has written to its key, which is created if it is missing.
    pub fn restore_shelf(
        &mut self,
        database: DatabaseId,
        bytes: &[u8],
        version: Version,
        access: u32,
    ) -> Result<(), MalformedEffect> {
        let source = self
            .cold
            .shared
            .shelves
            .get()
            .filter(|_| !self.is_replicated());
        let cold = source
            .and_then(|it| ColdShelf::decode_stub(bytes, it))
            .ok_or(MalformedEffect { at: 0 })?;
        let (key, seed) = (&cold.key().to_vec()[..], self.seed);
        let parts = Parts {
            key,
            value: &[],
            encoding: StringEncoding::Raw,
            expire_at: None,
            version,
            actor: Actor::default(),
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
