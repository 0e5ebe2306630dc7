//! Tests of value files.

mod conformance;
mod damage;
mod dictionaries;
mod files;
mod local;

use std::sync::Arc;

use super::address::FILE_BYTES_MAX;
use super::{Address, FileId, MemoryStore, ReadError, Record, Scanned, Tier, ValueStore, Writer};

fn in_memory() -> (Arc<MemoryStore>, Arc<Tier>, Writer) {
    let store = Arc::new(MemoryStore::default());
    let tier = Tier::open(store.clone()).unwrap();
    let writer = tier.writer(FILE_BYTES_MAX);
    (store, tier, writer)
}

/// Returns different incompressible values.
fn noise(count: usize, length: usize) -> Vec<Vec<u8>> {
    use rand::{RngExt, SeedableRng};
    let mut random = rand::rngs::Xoshiro256PlusPlus::seed_from_u64(length as u64);
    let mut values = vec![vec![0u8; length]; count];
    values
        .iter_mut()
        .for_each(|value| random.fill(&mut value[..]));
    values
}

fn append(writer: &mut Writer, values: &[Vec<u8>]) -> Vec<Address> {
    let records = Vec::from_iter(values.iter().map(|value| (&b"key"[..], &value[..])));
    writer.append(&records).unwrap()
}

#[track_caller]
fn assert_reads(tier: &Arc<Tier>, addresses: &[Address], values: &[Vec<u8>]) {
    let read = tier.read_all(addresses).into_iter();
    assert!(Vec::from_iter(read.map(|it| it.unwrap().to_vec())) == values);
}

/// Returns the records of a file, and whatever else a scan reports.
fn scan(tier: &Arc<Tier>, file: FileId) -> (Vec<Record>, Vec<Scanned>) {
    let (mut records, mut others) = (Vec::new(), Vec::new());
    for scanned in tier.scan(file).unwrap() {
        match scanned {
            Scanned::Record(record) => records.push(record),
            other => others.push(other),
        }
    }
    (records, others)
}
