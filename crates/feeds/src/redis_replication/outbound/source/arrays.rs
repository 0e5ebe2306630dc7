//! Holds back the arrays that follow a snapshot as commands, until all of them are known to fit into the replicas' buffers.
//!
//! All replicas share that stream, and an overflow would end it for all.

use std::collections::BTreeSet;

use coterie_base::lock::Mutex;
use coterie_protocol::DatabaseId;
use coterie_rdb::export::Tally;
use coterie_rdb::requirement::Requirement;
use coterie_rdb::tap::FileEncoder;
use coterie_store::partition::tap::KeyEncoder;
use coterie_store::{Entry, Store};

/// An encoder that notes the arrays that the file lacks.
pub(super) struct Encoder {
    pub file: FileEncoder,
    pub left_out: Mutex<Vec<Vec<u8>>>,
}

impl KeyEncoder for Encoder {
    fn put_database(&self, database: DatabaseId, out: &mut Vec<u8>) {
        self.file.put_database(database, out);
    }

    fn put_key(&self, entry: &Entry, tally: &mut Tally, out: &mut Vec<u8>) -> bool {
        let is_written = self.file.put_key(entry, tally, out);
        let is_held = !is_written && entry.module_tag().is_some();
        if is_held {
            self.left_out.lock().push(entry.key().to_vec());
        }
        is_written || is_held
    }
}

/// The arrays that wait for the end of the snapshot.
#[derive(Default)]
pub(super) struct HeldArrays {
    keys: BTreeSet<Vec<u8>>,
    bytes: u64,
    limit_bytes: u64,
}

impl HeldArrays {
    pub fn new(limit_bytes: u64) -> Self {
        HeldArrays {
            limit_bytes,
            ..Self::default()
        }
    }

    /// Takes a key that the file lacks. A stream is sent at once.
    pub fn add(&mut self, store: &Store, key: Vec<u8>) {
        let (mut guard, mut bytes) = (store.lock(store.partition_of(&key)), 0);
        for mode in guard.consistency_modes() {
            guard.show(mode);
            let entries = guard.databases().filter_map(|it| guard.entry(it, &key));
            for entry in entries.filter(|it| it.module_tag().is_some()) {
                bytes += key.len() + entry.value_bytes();
            }
        }
        if bytes == 0 {
            guard.restate_streams(&key);
        } else if self.keys.insert(key) {
            self.bytes += bytes as u64;
        }
    }

    pub fn fit(&self) -> bool {
        self.bytes <= self.limit_bytes
    }

    /// Returns what a replica must be if they don't fit: one that takes them in its snapshot.
    pub fn requirement(&self) -> Option<Requirement> {
        let key = self.keys.first().filter(|_| !self.fit())?;
        Some(Requirement {
            type_name: "array".into(),
            oldest_redis: Some((8, 8)),
            key: key.escape_ascii().to_string(),
        })
    }

    pub fn send(&mut self, store: &Store) {
        for key in std::mem::take(&mut self.keys) {
            store.lock(store.partition_of(&key)).restate_streams(&key);
        }
    }
}
