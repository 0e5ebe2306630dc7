//! Reads the state of an eventually consistent partition for other replicas: key states, digests, and scans of everything known.

use coterie_protocol::{DatabaseId, Stamp};

use crate::containers::table::position;
use crate::keyspace::Keyspace;
use crate::partition::Partition;
use crate::value::cold::{ColdError, Wait};
use crate::value::digest::{BUCKETS, bucket_of, name_of};
use crate::value::entry::Entry;
use crate::value::state::KeyState;

static EMPTY_TREE: [u64; BUCKETS] = [0; BUCKETS];

impl Partition {
    /// Returns the entry of a key, expired or not, and whether clients see it.
    pub fn known(&self, database: DatabaseId, key: &[u8]) -> Option<(&Entry, bool)> {
        let hash = self.hash(key);
        let live = self.keyspace(database).and_then(|k| k.find(key, hash));
        if let Some(entry) = live {
            return Some((entry, true));
        }
        let beside = self.merge_state.as_ref()?.get(database)?;
        Some((beside.remembered.find(key, hash)?, false))
    }

    /// Appends the state of a key as stamped effects, to be merged by another replica. Appends nothing if the key is
    /// unknown.
    ///
    /// # Panics
    /// If the value is on disk and can't be read.
    pub fn encode_state(&self, database: DatabaseId, key: &[u8], out: &mut Vec<u8>) {
        self.try_encode_state(database, key, Wait::Block, out)
            .expect("the value can be read");
    }

    /// The same, but appends nothing and fails in that case.
    pub fn try_encode_state(
        &self,
        database: DatabaseId,
        key: &[u8],
        wait: Wait,
        out: &mut Vec<u8>,
    ) -> Result<(), ColdError> {
        if let Some((entry, is_live)) = self.known(database, key) {
            return self.try_encode_entry(database, entry, is_live, wait, out);
        }
        KeyState::new(0).encode(database, key, self.context(database), out);
        Ok(())
    }

    /// Returns the digest of a key's whole state, which may be a deletion; 0 if the key is unknown.
    pub fn digest(&self, database: DatabaseId, key: &[u8]) -> u64 {
        let known = self.known(database, key);
        let Some(merge_state) = &self.merge_state else {
            return 0;
        };
        let entry = known.map(|(entry, _)| entry);
        let is_live = known.is_some_and(|(_, is_live)| is_live);
        merge_state
            .sums(database, entry, is_live)
            .digest(name_of(database, key))
    }

    /// Returns for each bucket the XOR of the digests of its live keys. Expired keys count until they are forgotten.
    pub fn tree(&self) -> &[u64; BUCKETS] {
        self.merge_state
            .as_ref()
            .map_or(&EMPTY_TREE, |merge_state| merge_state.tree())
    }

    /// Visits all known keys of a bucket, including deleted ones, with database, key and digest.
    pub fn keys_of_bucket(&self, bucket: usize, mut visit: impl FnMut(DatabaseId, &[u8], u64)) {
        let Some(merge_state) = &self.merge_state else {
            return;
        };
        let mut visit_all = |database: DatabaseId, keyspace: &Keyspace, is_live: bool| {
            for entry in keyspace.iter() {
                let name = name_of(database, entry.key());
                if bucket_of(name) == bucket {
                    let sums = merge_state.sums(database, Some(entry), is_live);
                    visit(database, entry.key(), sums.digest(name));
                }
            }
        };
        for database in self.databases() {
            if let Some(keyspace) = self.keyspace(database) {
                visit_all(database, keyspace, true);
            }
        }
        for database in merge_state.databases() {
            if let Some(beside) = merge_state.get(database) {
                visit_all(database, &beside.remembered, false);
            }
        }
    }

    /// Stamps of the latest `Clear` of each database that had one.
    pub fn floors(&self) -> impl Iterator<Item = (DatabaseId, Stamp)> {
        let merge_state = self.merge_state.as_ref();
        merge_state.into_iter().flat_map(|merge_state| {
            merge_state
                .databases()
                .map(|database| (database, merge_state.context(database).floor))
                .filter(|(_, floor)| *floor > Stamp::ZERO)
        })
    }

    /// Visits all known keys from a position on, including deleted ones: about `count` keys or `bytes` of memory.
    /// `visit` is told whether clients see the entry. Returns the position to continue at; `None` at the end.
    pub fn scan_known(
        &self,
        database: DatabaseId,
        from: u64,
        (count, bytes): (usize, usize),
        mut visit: impl FnMut(&Entry, bool),
    ) -> Option<u64> {
        let beside = self.merge_state.as_ref().and_then(|r| r.get(database));
        let tables = [
            (self.keyspace(database), true),
            (beside.map(|beside| &beside.remembered), false),
        ];
        // A key can move between the tables at any time but keeps its position, so both are walked up to the same one.
        let next = tables.iter().filter_map(|(keyspace, _)| {
            let (mut left, mut seen) = (count, 0);
            (*keyspace)?.scan_until(from, |entry| {
                left = left.saturating_sub(1);
                seen += entry.allocated_bytes();
                left == 0 || seen > bytes
            })
        });
        let next = next.min();
        let end = next.unwrap_or(u64::MAX);
        for (keyspace, is_live) in tables {
            let Some(keyspace) = keyspace else { continue };
            keyspace.scan_until(from, |entry| {
                if position(self.hash(entry.key())) >= end {
                    return true;
                }
                visit(entry, is_live);
                false
            });
        }
        next
    }

    /// Appends the state of an entry as stamped effects; `is_live` tells whether clients see it.
    ///
    /// # Panics
    /// If the value is on disk and can't be read.
    pub fn encode_entry(
        &self,
        database: DatabaseId,
        entry: &Entry,
        is_live: bool,
        out: &mut Vec<u8>,
    ) {
        self.try_encode_entry(database, entry, is_live, Wait::Block, out)
            .expect("the value can be read");
    }

    /// The same, but appends nothing and fails in that case.
    pub(crate) fn try_encode_entry(
        &self,
        database: DatabaseId,
        entry: &Entry,
        is_live: bool,
        wait: Wait,
        out: &mut Vec<u8>,
    ) -> Result<(), ColdError> {
        let state = KeyState::of(entry.to_resident(self.source(), self.seed, wait)?, is_live);
        state.encode(database, entry.key(), self.context(database), out);
        Ok(())
    }
}
