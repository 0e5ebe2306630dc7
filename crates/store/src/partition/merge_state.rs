//! What an eventually consistent partition keeps besides the keys that clients see.

use std::collections::HashSet;

use coterie_protocol::{DatabaseId, Stamp, Version};

use crate::keyspace::Keyspace;
use crate::value::digest::{BUCKETS, Sums, bucket_of, name_of};
use crate::value::entry::Entry;
use crate::value::state::{Context, KeyState, sums_of};

/// Replication state of a partition: tombstones, digest tree and GC watermark.
pub(crate) struct MergeState {
    seed: u64,
    databases: Vec<Option<Box<Beside>>>,
    /// For each bucket of keys, the XOR of the digests of its live keys.
    tree: Box<[u64; BUCKETS]>,
    /// Version up to which all replicas have every change. Deletions up to it are forgotten.
    watermark: Version,
    /// Watermark that takes effect once tombstones are no longer held.
    due: Version,
    held: bool,
    /// The first GC watermark since the start or the move here, which may have been taken over from another replica.
    pub first_watermark: Option<Version>,
}

/// Replication state of one database.
pub(crate) struct Beside {
    /// Stamp of the latest `Clear`.
    pub floor: Stamp,
    /// Deleted and expired keys.
    pub remembered: Keyspace,
    /// Digest tree of this database alone, like that of the partition.
    pub tree: Option<Box<[u64; BUCKETS]>>,
    /// Live keys that may have deleted elements.
    pub thinned: HashSet<Box<[u8]>>,
}

impl MergeState {
    pub fn new(seed: u64) -> Self {
        MergeState {
            seed,
            databases: Vec::new(),
            tree: Box::new([0; BUCKETS]),
            watermark: Version::ZERO,
            due: Version::ZERO,
            held: false,
            first_watermark: None,
        }
    }

    pub fn tree(&self) -> &[u64; BUCKETS] {
        &self.tree
    }

    pub fn watermark(&self) -> Version {
        self.watermark.max(self.due)
    }

    /// Memory of deleted and expired keys, in bytes.
    pub fn allocated_bytes(&self) -> usize {
        self.databases
            .iter()
            .flatten()
            .map(|beside| beside.remembered.allocated_bytes())
            .sum()
    }

    pub fn databases(&self) -> impl Iterator<Item = DatabaseId> + use<> {
        (0..self.databases.len() as u32).map(|number| DatabaseId(number as u16))
    }

    pub fn get(&self, database: DatabaseId) -> Option<&Beside> {
        self.databases.get(database.index())?.as_deref()
    }

    pub fn get_mut(&mut self, database: DatabaseId) -> &mut Beside {
        if self.databases.len() <= database.index() {
            self.databases.resize_with(database.index() + 1, || None);
        }
        let seed = self.seed;
        self.databases[database.index()].get_or_insert_with(|| {
            Box::new(Beside {
                floor: Stamp::ZERO,
                remembered: Keyspace::new(seed),
                tree: None,
                thinned: HashSet::new(),
            })
        })
    }

    /// Returns what merging a key of a database depends on besides the key.
    pub fn context(&self, database: DatabaseId) -> Context {
        Context {
            floor: self
                .get(database)
                .map_or(Stamp::ZERO, |beside| beside.floor),
            watermark: self.watermark,
            seed: self.seed,
        }
    }

    /// Returns the digest sums of a key, given its entry and whether clients see it.
    pub fn sums(&self, database: DatabaseId, entry: Option<&Entry>, is_live: bool) -> Sums {
        sums_of(entry, is_live, self.context(database))
    }

    /// Updates the digest trees after a change of a key.
    pub(crate) fn change_tree(
        &mut self,
        database: DatabaseId,
        key: &[u8],
        before: Sums,
        after: Sums,
    ) {
        let name = name_of(database, key);
        let change = before.live_digest(name) ^ after.live_digest(name);
        if change != 0 {
            let bucket = bucket_of(name);
            self.tree[bucket] ^= change;
            let tree = &mut self.get_mut(database).tree;
            tree.get_or_insert_with(|| Box::new([0; BUCKETS]))[bucket] ^= change;
        }
    }

    /// Resets a database to the state after a `Clear` at this stamp. Returns its tombstones; the caller has to merge
    /// back keys with later changes.
    pub fn clear(&mut self, database: DatabaseId, floor: Stamp) -> Keyspace {
        let seed = self.seed;
        let beside = self.get_mut(database);
        beside.floor = floor;
        beside.thinned.clear();
        let tree = beside.tree.take();
        let old = std::mem::replace(&mut beside.remembered, Keyspace::new(seed));
        for (bucket, digest) in self
            .tree
            .iter_mut()
            .zip(tree.into_iter().flat_map(|tree| *tree))
        {
            *bucket ^= digest;
        }
        old
    }

    /// Forgets a database, and up to where all replicas have everything: this one has not.
    pub(crate) fn begin_unknown(&mut self, database: DatabaseId) {
        drop(self.clear(database, Stamp::ZERO));
        (self.watermark, self.due) = (Version::ZERO, Version::ZERO);
    }

    /// Remembers an expired key, without its value if it is a string. Returns the change in memory, in bytes.
    pub fn remember(&mut self, database: DatabaseId, hash: u64, entry: Entry) -> isize {
        let context = self.context(database);
        let key = entry.key().to_vec();
        let mut state = KeyState::of(entry, true);
        state.lapse();
        let before = self
            .get(database)
            .map_or(0, |beside| beside.remembered.allocated_bytes());
        let remembered = &mut self.get_mut(database).remembered;
        if let Some((entry, _)) = state.into_entry(&key, context) {
            remembered.insert(hash, entry);
        }
        remembered.allocated_bytes() as isize - before as isize
    }

    /// Records a GC watermark. Returns whether tombstones up to it may be collected now.
    pub(crate) fn raise_watermark(&mut self, watermark: Version) -> bool {
        self.due = self.due.max(watermark);
        if self.held || self.due <= self.watermark {
            return false;
        }
        self.watermark = self.due;
        true
    }

    /// Holds or releases tombstones. None is collected while they are held. Returns whether some may be collected now.
    pub fn hold(&mut self, held: bool) -> bool {
        self.held = held;
        self.raise_watermark(Version::ZERO)
    }
}
