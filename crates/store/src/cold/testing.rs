//! A disk for the store's tests.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use coterie_base::lock::Mutex;
use coterie_disk::tier::Address;
use coterie_protocol::DatabaseId;

use super::ValueCopy;
use crate::value::cold::{ColdError, ColdSource, Wait};
use crate::{AccessClock, Entry, Partition};

#[derive(Default)]
pub struct Disk {
    records: Mutex<Vec<(Box<[u8]>, Bytes)>>,
    reads: AtomicUsize,
}

impl ColdSource for Disk {
    fn read(&self, address: Address, key: &[u8], wait: Wait) -> Result<Bytes, ColdError> {
        if wait == Wait::No {
            return Err(ColdError::NotLoaded(address));
        }
        self.reads.fetch_add(1, Relaxed);
        let record = self.records.lock().get(address.offset as usize).cloned();
        let (owner, bytes) = record.ok_or(ColdError::Damaged)?;
        assert_eq!(&*owner, key);
        Ok(bytes)
    }
}

impl Disk {
    pub fn of(partition: &Partition) -> Arc<Disk> {
        let disk = Arc::new(Disk::default());
        assert!(partition.cold.shared.source.set(disk.clone()).is_ok());
        disk
    }

    pub fn reads(&self) -> usize {
        self.reads.load(Relaxed)
    }

    pub fn lose_all(&self) {
        self.records.lock().clear();
    }

    pub fn write(&self, copy: &ValueCopy) -> Address {
        self.append(&copy.key, &copy.bytes)
    }

    pub fn append(&self, key: &[u8], value: &[u8]) -> Address {
        let mut records = self.records.lock();
        let offset = records.len() as u32;
        records.push((key.into(), Bytes::copy_from_slice(value)));
        Address {
            file: 1 + offset % 3,
            offset,
            size: 1 + value.len() as u32,
        }
    }

    /// Spills all values that can be, and checks the accounts.
    pub fn spill(&self, partition: &mut Partition) {
        for (database, key) in keys(partition) {
            if let Some(copy) = partition.copy_value(database, &key) {
                assert!(partition.install_stub(&copy, self.write(&copy)));
            }
        }
        let (mut counted, mut found) = (BTreeMap::new(), BTreeMap::new());
        partition.live_bytes(|file, bytes| *counted.entry(file).or_insert(0u64) += bytes);
        for address in entries(partition).filter_map(|(_, entry)| entry.cold_address()) {
            *found.entry(address.file).or_insert(0u64) += u64::from(address.size);
        }
        assert_eq!(counted, found);
        assert_eq!(
            partition.cold_totals().stored_bytes,
            found.values().sum::<u64>()
        );
        partition.allocated_bytes();
    }
}

pub fn entries(partition: &Partition) -> impl Iterator<Item = (DatabaseId, &Entry)> {
    let keyspaces = partition
        .databases()
        .filter_map(move |it| Some((it, partition.keyspace(it)?)));
    keyspaces.flat_map(|(database, keyspace)| keyspace.iter().map(move |entry| (database, entry)))
}

fn keys(partition: &Partition) -> Vec<(DatabaseId, Vec<u8>)> {
    entries(partition)
        .map(|(database, entry)| (database, entry.key().to_vec()))
        .collect()
}

pub fn compress_all(partition: &mut Partition) {
    for (database, key) in keys(partition) {
        if let Some(copy) = partition.copy_value(database, &key) {
            let frame = zstd::bulk::compress(&copy.bytes, 1).unwrap();
            assert!(partition.install_compressed(&copy, frame.into()));
        }
    }
}

pub fn load_all(partition: &mut Partition) {
    for (database, key) in keys(partition) {
        partition
            .load(database, &key, 0, Wait::Block, None)
            .unwrap();
    }
}

/// Returns a partition with the stubs of another, as a checkpoint brings them.
pub fn recovered(partition: &Partition) -> Partition {
    let mut copy = Partition::new(partition.id(), partition.seed());
    copy.set_eventually_consistent(partition.is_eventually_consistent());
    copy.cold.shared = partition.cold.shared.clone();
    for (database, entry) in entries(partition).filter(|(_, entry)| entry.is_stub()) {
        let (mut bytes, clock) = (Vec::new(), AccessClock::new(0, None));
        partition.encode_stub(database, entry, &mut bytes);
        let restored = copy.restore_stub(database, &bytes, entry.version(), entry.access(), &clock);
        assert_eq!(restored, Ok(entry.cold_address()));
    }
    copy
}
