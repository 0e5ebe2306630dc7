//! Turns the keys that were there before an index into batches.
//!
//! Indexes that are built at the same time share their scan, as all do after a restart. A new one joins at the next partition, and
//! has the earlier partitions scanned at the end.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::Relaxed;

use coterie_base::test_hooks::Limit;
use coterie_executor::node::Node;
use coterie_search::Source;
use coterie_store::Partition;
use coterie_store::keyspace::marks::Part;
use hashbrown::HashMap;
use tokio::time::Instant;

use crate::Search;
use crate::contents::{Batch, Document, logged};
use crate::document::{Key, has_type};
use crate::drain::{BATCH_BYTES, BATCH_KEYS, now_ms};
use crate::live::LiveIndex;
use crate::pace::{Interrupt, MOMENT, Pace};

/// The most indexes that share a slice. That bounds the time for which it holds its partition.
const SHARED_BY_MAX: usize = 256;
/// The keys that each further index adds to a slice, so that they outweigh the work for that index.
const KEYS_PER_INDEX: Limit = Limit::new(16).in_unit_tests(0);

/// Scans a slice in each database of some indexes that are being built.
pub fn advance(node: &Node, indexes: &[&LiveIndex]) -> Result<(), Interrupt> {
    let mut by_database = BTreeMap::<_, Vec<_>>::new();
    for &index in indexes {
        by_database.entry(index.database).or_default().push(index);
    }
    for (database, mut indexes) in by_database {
        // The one that is nearest to its end leads, so new ones delay none.
        indexes.sort_by_cached_key(|it| it.unscanned());
        for group in indexes.chunks(SHARED_BY_MAX) {
            let Some(id) = group[0].queue.lock().unscanned.first().copied() else {
                continue;
            };
            let pace = Pace::until(Some(Instant::now() + MOMENT));
            let mut guard = pace.wait(|time| node.engine.store().lock_within(id, time))?;
            let mode = guard.mode_of(database);
            guard.show(mode);
            slice(node, group, &mut guard, now_ms(node));
        }
    }
    Ok(())
}

/// Queues the next keys of a partition for the first index, and for the others that have scanned it equally far.
pub fn slice(node: &Node, indexes: &[&LiveIndex], partition: &mut Partition, now_ms: u64) {
    let (database, Some(from)) = (indexes[0].database, indexes[0].unscanned_from(partition)) else {
        return;
    };
    let is_level = |it: &&LiveIndex| it.unscanned_from(partition) == Some(from);
    let indexes = Vec::from_iter(indexes.iter().copied().filter(is_level));
    let (prefixes, mut visited, mut bytes) = (Prefixes::of(&indexes), 0, 0);
    let keys_max = BATCH_KEYS.get() + KEYS_PER_INDEX.get() * (indexes.len() - 1);
    let mut found = Vec::from_iter(indexes.iter().map(|_| Found::default()));
    let next = partition.scan_entries(database, from, |entry| {
        for place in prefixes.covering(entry.key()) {
            let (definition, found) = (&indexes[place].definition, &mut found[place]);
            match definition.source() {
                source if !has_type(entry, source) => {}
                Source::Item => found.hashes.push(entry.key().into()),
                _ => {
                    let document =
                        Document::of(definition, (partition, database), Some(entry), now_ms);
                    bytes += document.bytes();
                    found.documents.push((entry.key().into(), document));
                }
            }
        }
        visited += 1;
        visited >= keys_max || bytes >= BATCH_BYTES
    });
    (Search::of(node).scanned_keys).fetch_add(visited as u64, Relaxed);
    for (index, found) in indexes.iter().zip(found) {
        index.add_scanned(partition, found, next, now_ms);
    }
}

/// The part of a slice that belongs to one index.
#[derive(Default)]
struct Found {
    documents: Vec<(Key, Document)>,
    /// The items of a hash may take many slices, which marks see to.
    hashes: Vec<Key>,
}

impl LiveIndex {
    /// Returns the position from which it has yet to scan a partition.
    pub(crate) fn unscanned_from(&self, partition: &Partition) -> Option<u64> {
        (partition.marks_of(self.database, &self.subscription)?).unscanned
    }

    fn add_scanned(&self, partition: &mut Partition, found: Found, next: Option<u64>, now_ms: u64) {
        for key in &found.hashes {
            self.mark(partition, key, Part::Whole);
        }
        (self.marks(partition).expect("it has just been scanned for")).unscanned = next;
        let (id, logged) = (partition.id(), logged(partition));
        let mut queue = self.queue.lock();
        if next.is_none() {
            queue.unscanned.remove(&id);
        }
        if !found.documents.is_empty() {
            queue.push(Batch {
                documents: found.documents,
                logged: Vec::from_iter(logged.map(|it| (id, it))),
                now_ms,
                ..Batch::default()
            });
        }
    }
}

/// The places of some indexes by their prefixes. It is quicker to make than the keyspace's tree, and has no other indexes.
struct Prefixes<'i> {
    places: HashMap<&'i [u8], Vec<usize>>,
    lengths: Vec<usize>,
}

impl<'i> Prefixes<'i> {
    fn of(indexes: &[&'i LiveIndex]) -> Self {
        let mut places = HashMap::<_, Vec<_>>::new();
        for (place, index) in indexes.iter().enumerate() {
            for prefix in index.subscription.prefixes() {
                places.entry(prefix).or_default().push(place);
            }
        }
        let lengths = BTreeSet::from_iter(places.keys().map(|it| it.len()));
        let lengths = Vec::from_iter(lengths);
        Prefixes { places, lengths }
    }

    fn covering(&self, key: &[u8]) -> impl Iterator<Item = usize> {
        let heads = self.lengths.iter().map_while(|&length| key.get(..length));
        heads
            .filter_map(|it| self.places.get(it))
            .flatten()
            .copied()
    }
}
