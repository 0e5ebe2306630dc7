//! Gives an entry another name, database or partition without copying its value.
//!
//! The replay of an [`Effect::Rename`] needs the source as it was before, which a walk may find gone or replaced. So each running
//! walk gets a key as it is at its first rename, and writes no later state of it.

use std::collections::BTreeSet;
use std::sync::Arc;

use coterie_base::working_memory::{Consumer, MemoryPool};
use coterie_protocol::{DatabaseId, Version};

use super::{Partition, Walker, discard};
use crate::Entry;
use crate::effect::{Effect, EncodedValue, ValueEncoder};

/// Size of a module value up to which it is encoded in one piece for a walk.
const MODULE_BYTES_MAX: usize = 64 << 20;

/// A key as it was before a rename.
pub struct Renamed {
    pub database: DatabaseId,
    pub key: Vec<u8>,
    pub version: Version,
    pub access: u32,
    /// The effects that recreate it, whatever the key holds.
    pub value: EncodedValue,
}

/// The keys that were renamed during a walk.
#[derive(Default)]
pub(crate) struct RenamedKeys {
    names: BTreeSet<(DatabaseId, Vec<u8>)>,
    unwritten: Vec<Renamed>,
}

impl RenamedKeys {
    pub fn contains(&self, database: DatabaseId, key: &[u8]) -> bool {
        !self.names.is_empty() && self.names.contains(&(database, key.to_vec()))
    }

    /// Returns `None` if the value is not in memory, or too large.
    fn add(&mut self, database: DatabaseId, entry: &Entry, pool: &Arc<MemoryPool>) -> Option<()> {
        let key = entry.key();
        if !self.names.insert((database, key.to_vec())) {
            return Some(());
        }
        if !entry.is_in_memory()
            || entry
                .module()
                .is_some_and(|it| it.encoded_bytes_max() > MODULE_BYTES_MAX)
        {
            return None;
        }
        let mut encoder = ValueEncoder::new(key, true, pool.reservation(Consumer::Transfer));
        encoder.push(&Effect::Delete { key }).ok()?;
        encoder.push_entry(entry).ok()?;
        self.unwritten.push(Renamed {
            database,
            key: key.to_vec(),
            version: entry.version(),
            access: entry.access(),
            value: encoder.finish().ok()?,
        });
        Some(())
    }
}

impl Entry {
    /// Returns whether its value is complete and refers to nothing on disk, so that it can move to any partition.
    pub fn is_in_memory(&self) -> bool {
        !self.is_stub() && !self.has_cold_pages() && !self.is_partial()
    }
}

impl Partition {
    /// Applies an [`Effect::Rename`].
    #[cold]
    pub(crate) fn rename(
        &mut self,
        (within, from): (DatabaseId, &[u8]),
        to: (DatabaseId, &[u8]),
        version: Version,
    ) {
        self.require_source(within, from);
        let Some(entry) = self.take_to_move(within, from) else {
            return;
        };
        for walk in self.observers.walks.renamed.iter_mut().flatten() {
            if walk.add(within, &entry, &self.working_memory).is_none() {
                self.swaps += 1;
            }
        }
        self.put_moved(to, entry, version);
    }

    /// Takes out an entry whose deletion is being logged.
    pub fn take_to_move(&mut self, database: DatabaseId, key: &[u8]) -> Option<Entry> {
        self.propagate(database, &Effect::Delete { key });
        self.detach(database, key)
    }

    /// Gives a key the value and expiry of an entry that was taken out here or elsewhere.
    pub fn put_moved(
        &mut self,
        to @ (database, key): (DatabaseId, &[u8]),
        entry: Entry,
        version: Version,
    ) {
        self.propagate_key(database, key);
        self.put_as(to, entry, version);
        self.count_creation(database, self.hash(key));
        self.clock.observe(version);
    }

    /// The same without a change that anyone is told of, as for a rollback.
    pub fn put_as(&mut self, (database, key): (DatabaseId, &[u8]), entry: Entry, version: Version) {
        let (mut entry, hash) = (entry.renamed(key), self.hash(key));
        entry.set_version(version);
        entry.redirect_readers(self.id, database);
        if let Some(blocks) = entry.collection_mut().and_then(|it| it.blocks_mut()) {
            blocks.set_key(key);
        }
        entry.replace_cold_chunks(|it| Some(it.of_key(key)));
        self.make_keyspace(database);
        self.change(database, |keyspace, garbage| {
            if let Some(old) = keyspace.remove(key, hash) {
                discard(garbage, old);
            }
            keyspace.insert(hash, entry);
        });
        self.note_module(database, key);
    }

    /// Keeps the keys that are renamed from now on until the end of a walk.
    pub fn keep_renamed(&mut self, walker: Walker) {
        self.observers.walks.renamed[walker as usize] = Some(RenamedKeys::default());
    }

    /// Returns whether a walk has to leave a key out, since it gets an earlier state.
    pub fn was_renamed(&self, walker: Walker, database: DatabaseId, key: &[u8]) -> bool {
        let renamed = self.observers.walks.renamed[walker as usize].as_ref();
        renamed.is_some_and(|it| it.contains(database, key))
    }

    /// Returns the keys that were renamed since the last call.
    pub fn take_renamed(&mut self, walker: Walker) -> Vec<Renamed> {
        let renamed = self.observers.walks.renamed[walker as usize].as_mut();
        renamed
            .map(|it| std::mem::take(&mut it.unwritten))
            .unwrap_or_default()
    }
}
