//! The contents of an index, and the batches of changes that are applied to them in order.

use std::collections::BTreeMap;
use std::sync::Arc;

use coterie_base::test_hooks::inject_bug;
use coterie_consensus::Term;
use coterie_disk::wal::LogOffset;
use coterie_protocol::{DatabaseId, PartitionId};
use coterie_search::{Content, Definition, Extract, Index, Source, Stamp};
use coterie_store::partition::pinned::{Pinned, PinnedQueue, UnreadableKey};
use coterie_store::{Entry, Partition, Store};

use crate::document::{Key, has_type, index_extract, stamp, with_content};
use crate::expiries::{FieldExpiries, Validity};
use crate::items::{ItemTable, Items};

/// Size of the documents that are indexed in about a millisecond.
const BRIEF_BYTES: usize = 32 << 10;

/// The term and the end of the last change of a partition that this node leads.
pub type Logged = (Term, LogOffset);

/// The latest changes that something may be based on, whose commit its reply has to wait for (Q2).
pub type Seen = Arc<BTreeMap<PartitionId, Logged>>;

pub fn logged(partition: &Partition) -> Option<Logged> {
    let position = partition.replica().filter(|it| it.leads())?.position();
    Some((position.term, position.end))
}

/// The state of a key that an index needs, copied under the partition's lock.
pub enum Document {
    /// The key is missing, or has another type.
    Absent,
    /// A JSON document, which shares its memory with the key. Its paths can take long, so they wait until the lock is free.
    Json {
        stamp: Stamp,
        value: coterie_json::Document,
        bytes: usize,
    },
    /// Its indexed values, unless it fails the index's filter.
    Extracted(Option<(Stamp, Extract)>, Validity),
    Items(Items),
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
                inject_bug!(SkipsColdValues, return Document::Absent);
                Document::Cold(partition.id(), partition.pin(database, entry))
            }
            Some(entry) => match entry
                .module()
                .and_then(|it| it.downcast::<coterie_json::Document>())
            {
                Some(value) => Document::Json {
                    stamp: stamp(partition.id(), entry),
                    value: value.clone(),
                    bytes: entry.allocated_bytes(),
                },
                None => Document::of_resident(definition, partition.id(), entry, now_ms),
            },
        }
    }

    fn of_resident(definition: &Definition, id: PartitionId, entry: &Entry, now_ms: u64) -> Self {
        let (source, stamp) = (definition.source(), stamp(id, entry));
        if let (Source::Item, Some(hash)) = (source, entry.hash()) {
            return Document::Items(Items::slice(hash, stamp, None, usize::MAX).0);
        }
        let extract = with_content(entry, source, now_ms, |it| {
            definition.extract(entry.key(), it)
        });
        Document::Extracted(
            extract.flatten().map(|it| (stamp, it)),
            Validity::of(entry, now_ms),
        )
    }

    /// Returns its size, plus the bytes of text that take as long as any document.
    pub fn bytes(&self) -> usize {
        const DOCUMENT: usize = 256;
        DOCUMENT
            + match self {
                Document::Json { bytes, .. } => *bytes,
                Document::Extracted(Some((_, extract)), _) => extract.bytes(),
                Document::Items(items) => items.bytes(),
                _ => 0,
            }
    }
}

/// Changes that are applied together.
#[derive(Default)]
pub struct Batch {
    /// Whether the index is a snapshot after it: it has each transaction whole or not at all (Q3).
    pub is_snapshot: bool,
    /// Whether an index that was loaded from its file has seen all keys after it, for the first time.
    pub ends_recovery: bool,
    /// The partitions in which the index starts over before the documents are applied, in ascending order.
    pub resets: Vec<PartitionId>,
    pub documents: Vec<(Key, Document)>,
    /// How far the partitions had come that it was copied from.
    pub logged: Vec<(PartitionId, Logged)>,
    pub now_ms: u64,
}

impl Batch {
    /// Returns whether it is applied within about a millisecond.
    pub fn is_brief(&self, definition: &Definition) -> bool {
        let is_direct = definition.extracts_directly();
        let is_quick = |document: &Document| match document {
            Document::Items(items) => items.is_single() && is_direct,
            Document::Json { .. } => is_direct,
            // A key can have had any number of items.
            Document::Absent => definition.source() != Source::Item,
            Document::Extracted(..) => true,
            Document::Cold(..) => false,
        };
        self.resets.is_empty()
            && !self.ends_recovery
            && self.bytes() <= BRIEF_BYTES
            && self.documents.iter().all(|it| is_quick(&it.1))
    }

    pub fn bytes(&self) -> usize {
        self.documents.iter().map(|it| it.1.bytes()).sum()
    }
}

pub struct Contents {
    pub index: Arc<Index>,
    /// Each snapshot has a clone of this.
    pub pins: Arc<()>,
    /// Number of batches that have been applied.
    pub applied: u64,
    /// See [`Batch::is_snapshot`].
    pub is_snapshot: bool,
    /// Whether a panic has left a batch half applied.
    pub is_broken: bool,
    pub seen: Seen,
    pub field_expiries: FieldExpiries,
    items: ItemTable,
    /// The keys whose cold values could not be read. Nobody knows whether they match, so queries fail (Q7).
    pub unreadable: BTreeMap<Key, UnreadableKey>,
}

impl Contents {
    pub fn new(index: Index) -> Contents {
        Contents {
            index: Arc::new(index),
            pins: Arc::new(()),
            applied: 0,
            is_snapshot: false,
            is_broken: false,
            seen: Seen::default(),
            field_expiries: FieldExpiries::default(),
            items: ItemTable::default(),
            unreadable: BTreeMap::new(),
        }
    }

    /// Returns whether a snapshot may share memory with the index, so that changes have to copy that.
    pub fn is_pinned(&self) -> bool {
        Arc::strong_count(&self.pins) > 1
    }

    pub fn index_mut(&mut self) -> &mut Index {
        Arc::make_mut(&mut self.index)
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
        self.index.prefetch(batch.documents.iter().map(|it| &*it.0));
        for (key, mut document) in batch.documents {
            if !matches!(&document, Document::Items(items) if !items.begins_key()) {
                self.unreadable.remove(&key);
            }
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
        if batch.ends_recovery {
            self.remove_unconfirmed();
        }
        Arc::make_mut(&mut self.seen).extend(batch.logged);
        self.applied += 1;
        (self.is_snapshot, self.is_broken) = (batch.is_snapshot, was_broken);
    }

    fn put(&mut self, key: &[u8], document: Document) {
        let index = Arc::make_mut(&mut self.index);
        let (values, validity) = match document {
            Document::Items(items) => return self.items.apply(index, key, items),
            _ if index.definition().source() == Source::Item => {
                return self.items.remove_key(index, key);
            }
            Document::Absent | Document::Cold(..) => Default::default(),
            Document::Json { stamp, value, .. } => {
                let extract = index.definition().extract(key, Content::Json(&value));
                (extract.map(|it| (stamp, it)), Validity::default())
            }
            Document::Extracted(values, validity) => (values, validity),
        };
        self.field_expiries.set(key, validity);
        index_extract(index, key, values);
    }

    fn remove_unconfirmed(&mut self) {
        inject_bug!(TrustsSavedIndex, return);
        self.index_mut().remove_unconfirmed();
    }

    pub fn memory(&self) -> usize {
        self.index.memory() + self.items.memory()
    }

    fn reset(&mut self, store: &Store, ids: &[PartitionId]) {
        let is_reset = |id: PartitionId| ids.binary_search(&id).is_ok();
        self.index_mut()
            .remove_partitions(|it| is_reset(PartitionId(it)));
        let stays = |key: &Key| !is_reset(store.partition_of(key));
        self.unreadable.retain(|key, _| stays(key));
        self.field_expiries.retain(stays);
        self.items.follow(&self.index);
    }
}

coterie_base::defragment_fields!(Contents: index, field_expiries, items);
