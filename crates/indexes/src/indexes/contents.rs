//! The contents of an index, and the batches of changes that are applied to them in order.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use coterie_protocol::{DatabaseId, PartitionId};
use coterie_search::{Content, Definition, Extract, Index, Stamp};

use super::document::{has_type, next_lapse, with_content};
use crate::order::Term;
use crate::store::cold::{Pinned, PinnedQueue, UnreadableKey};
use crate::store::{Entry, Partition, Store};
use crate::wal::LogOffset;

pub type Key = Box<[u8]>;

/// The [weight](Batch::weight) of work that may take long.
const SLOW: usize = 1 << 20;

/// The term and the end of the last change of a partition that this node leads.
pub type Logged = (Term, LogOffset);

pub fn logged(partition: &Partition) -> Option<Logged> {
    let position = partition.copy().filter(|it| it.leads())?.position();
    Some((position.term, position.end))
}

/// The state of a key that an index needs, copied under the partition's lock.
pub enum Document {
    /// The key is missing, has another type, or fails the index's filter.
    Absent,
    /// The hash fails the filter, but may pass it once a field expires at this time.
    Rejected(u64),
    /// A JSON document, which shares its memory with the key. Its paths can take long, so they wait until the lock is free.
    Json {
        stamp: Stamp,
        value: coterie_json::Document,
        weight: usize,
    },
    Present {
        stamp: Stamp,
        extract: Extract,
        /// When the next of its fields expires.
        lapses_at: Option<u64>,
    },
    /// Its value has yet to be read from the disk.
    Cold(PartitionId, Pinned),
}

impl Document {
    pub fn of(
        definition: &Definition,
        (partition, database): (&Partition, DatabaseId),
        entry: Option<&Entry>,
        now_ms: u64,
    ) -> Document {
        match entry.filter(|it| has_type(it, definition.source())) {
            None => Document::Absent,
            Some(entry) if entry.is_cold() => {
                Document::Cold(partition.id(), partition.pin(database, entry))
            }
            Some(entry) => match entry
                .module()
                .and_then(|it| it.downcast::<coterie_json::Document>())
            {
                Some(value) => Document::Json {
                    stamp: stamp(partition.id(), entry),
                    value: value.clone(),
                    weight: match definition.extracts_directly() {
                        true => entry.allocated_bytes(),
                        false => SLOW,
                    },
                },
                None => Document::of_resident(definition, partition.id(), entry, now_ms),
            },
        }
    }

    fn of_resident(definition: &Definition, id: PartitionId, entry: &Entry, now_ms: u64) -> Self {
        let extract = with_content(entry, definition.source(), now_ms, |content| {
            definition.extract(entry.key(), content)
        });
        let lapses_at = next_lapse(entry, now_ms);
        match extract.flatten() {
            Some(extract) => Document::Present {
                stamp: stamp(id, entry),
                extract,
                lapses_at,
            },
            None => lapses_at.map_or(Document::Absent, Document::Rejected),
        }
    }

    /// Returns the number of bytes that were copied for it.
    pub fn copied_bytes(&self) -> usize {
        match self {
            Document::Present { extract, .. } => extract.bytes(),
            _ => 0,
        }
    }
}

fn stamp(id: PartitionId, entry: &Entry) -> Stamp {
    Stamp {
        partition: id.0,
        version: entry.version().0,
        // A key still exists in the millisecond of its expiry.
        expires_at: entry.expire_at().map(|at| at.saturating_add(1)),
    }
}

/// Changes that are applied together.
#[derive(Default)]
pub struct Batch {
    /// Whether the index is a snapshot after it: it has each transaction whole or not at all (Q3).
    pub is_snapshot: bool,
    /// The partitions in which the index starts over before the documents are applied, in ascending order.
    pub resets: Vec<PartitionId>,
    pub documents: Vec<(Key, Document)>,
    /// How far the partitions had come that it was copied from.
    pub logged: Vec<(PartitionId, Logged)>,
    pub now_ms: u64,
}

impl Batch {
    /// Returns the work of applying it, as about the bytes of text that take as long.
    pub fn weight(&self) -> usize {
        const DOCUMENT: usize = 256;
        let weights = self.documents.iter().map(|(_, document)| match document {
            Document::Absent | Document::Rejected(_) => DOCUMENT,
            Document::Json { weight, .. } => DOCUMENT + weight,
            Document::Present { extract, .. } => DOCUMENT + extract.bytes(),
            Document::Cold(..) => SLOW,
        });
        weights.sum::<usize>() + self.resets.len() * SLOW
    }
}

/// The hashes with expiring fields. No change marks one at that time, unless this node leads and is quick to remove it.
#[derive(Default)]
pub struct Lapses {
    by_key: HashMap<Key, u64>,
    by_time: BTreeSet<(u64, Key)>,
}

impl Lapses {
    fn set(&mut self, key: &[u8], at: Option<u64>) {
        if !self.by_key.is_empty()
            && let Some((key, before)) = self.by_key.remove_entry(key)
        {
            self.by_time.remove(&(before, key));
        }
        if let Some(at) = at {
            self.by_key.insert(key.into(), at);
            self.by_time.insert((at, key.into()));
        }
    }

    /// Returns the keys that are indexed with a field that has expired by a time.
    pub fn due(&self, now_ms: u64) -> impl Iterator<Item = &Key> {
        let due = self.by_time.iter().take_while(move |it| it.0 < now_ms);
        due.map(|it| &it.1)
    }
}

pub struct Contents {
    pub index: Index,
    /// Number of batches that have been applied.
    pub applied: u64,
    /// See [`Batch::is_snapshot`].
    pub is_snapshot: bool,
    /// Whether a panic has left a batch half applied.
    pub is_broken: bool,
    /// The latest changes that it may contain, which a reply has to wait for (Q2).
    pub logged: BTreeMap<PartitionId, Logged>,
    pub lapses: Lapses,
    /// The keys whose cold values could not be read. Nobody knows whether they match, so queries fail (Q7).
    pub unreadable: BTreeMap<Key, UnreadableKey>,
}

impl Contents {
    pub fn new(index: Index) -> Contents {
        Contents {
            index,
            applied: 0,
            is_snapshot: false,
            is_broken: false,
            logged: BTreeMap::new(),
            lapses: Lapses::default(),
            unreadable: BTreeMap::new(),
        }
    }

    /// Applies the next batch. Blocks on the disk if that has cold values.
    pub fn apply(&mut self, store: &Store, batch: Batch) {
        let was_broken = std::mem::replace(&mut self.is_broken, true);
        if !batch.resets.is_empty() {
            self.reset(store, &batch.resets);
        }
        let mut cold = PinnedQueue::default();
        for (_, document) in &batch.documents {
            if let Document::Cold(_, pinned) = document {
                cold.push(pinned.clone());
            }
        }
        for (key, mut document) in batch.documents {
            self.unreadable.remove(&key);
            if let Document::Cold(id, _) = document {
                document = match cold.read(store) {
                    Ok(read) => read.map_or(Document::Absent, |(_, entry)| {
                        Document::of_resident(self.index.definition(), id, &entry, batch.now_ms)
                    }),
                    Err(error) => {
                        self.unreadable.insert(key.clone(), error);
                        Document::Absent
                    }
                };
            }
            self.put(&key, document);
        }
        self.logged.extend(batch.logged);
        self.applied += 1;
        (self.is_snapshot, self.is_broken) = (batch.is_snapshot, was_broken);
    }

    fn put(&mut self, key: &[u8], document: Document) {
        let (indexed, lapses_at) = match document {
            Document::Absent | Document::Cold(..) => (None, None),
            Document::Rejected(at) => (None, Some(at)),
            Document::Json { stamp, value, .. } => {
                let extract = self.index.definition().extract(key, Content::Json(&value));
                (extract.map(|it| (stamp, it)), None)
            }
            Document::Present {
                stamp,
                extract,
                lapses_at,
            } => (Some((stamp, extract)), lapses_at),
        };
        self.lapses.set(key, lapses_at);
        let Some((stamp, extract)) = indexed else {
            self.index.remove(key);
            return;
        };
        if !self.index.touch(key, extract.fingerprint(), stamp) {
            let analyzed = self.index.definition().analyze(extract);
            self.index.put(key, stamp, analyzed);
        }
    }

    fn reset(&mut self, store: &Store, ids: &[PartitionId]) {
        let is_reset = |id: PartitionId| ids.binary_search(&id).is_ok();
        self.index.remove_partitions(|it| is_reset(PartitionId(it)));
        let stays = |key: &Key| !is_reset(store.partition_of(key));
        self.unreadable.retain(|key, _| stays(key));
        self.lapses.by_key.retain(|key, _| stays(key));
        self.lapses.by_time.retain(|(_, key)| stays(key));
    }
}
