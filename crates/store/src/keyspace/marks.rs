//! The keys that have changed since a secondary index last asked.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use coterie_protocol::{PartitionId, Partitions};

use crate::ValueType;

/// Number of marks in a keyspace from which duplicates are looked for.
pub(crate) const DEDUPLICATED_FROM: usize = 4096;

/// The interest of one index in the keys of one type with some prefixes.
pub struct Subscription {
    pub(crate) value_type: ValueType,
    /// In ascending order. None begins with another, so a key has at most one.
    pub(crate) prefixes: Vec<Arc<[u8]>>,
    /// Whether its documents are the fields of hashes, and not keys.
    pub(crate) is_for_items: bool,
    /// For each partition, whether it has marks to take or has lost them. A flag is set and cleared only under the
    /// partition's lock, so a transaction has set all of its flags before it releases any lock.
    pub(crate) changed: Box<[AtomicBool]>,
    is_cancelled: AtomicBool,
    wake: Box<dyn Fn() + Send + Sync>,
    issued: Counter,
}

/// A number that shares no cache line with what writers of other keys read.
#[derive(Default)]
#[repr(align(128))]
struct Counter(AtomicU64);

impl Subscription {
    /// Every partition counts as changed at first. `wake` is called under a partition's lock when that changes again.
    pub fn new(
        value_type: ValueType,
        mut prefixes: Vec<Vec<u8>>,
        is_for_items: bool,
        partitions: Partitions,
        wake: Box<dyn Fn() + Send + Sync>,
    ) -> Arc<Self> {
        prefixes.sort_unstable();
        prefixes.dedup_by(|later, earlier| later.starts_with(earlier));
        Arc::new(Subscription {
            value_type,
            prefixes: prefixes.into_iter().map(Arc::from).collect(),
            is_for_items,
            changed: partitions.iter().map(|_| AtomicBool::new(true)).collect(),
            is_cancelled: AtomicBool::new(false),
            wake,
            issued: Counter::default(),
        })
    }

    /// Returns its prefixes, of which a key has at most one.
    pub fn prefixes(&self) -> impl Iterator<Item = &[u8]> {
        self.prefixes.iter().map(|it| &**it)
    }

    /// Returns whether a key has one of its prefixes.
    pub fn covers(&self, key: &[u8]) -> bool {
        self.prefixes.iter().any(|prefix| key.starts_with(prefix))
    }

    /// Returns the partitions that have changed, in ascending order.
    pub fn changed(&self) -> impl Iterator<Item = PartitionId> {
        let flags = (0..).map(PartitionId).zip(&self.changed);
        flags.filter_map(|(id, flag)| flag.load(Ordering::Acquire).then_some(id))
    }

    /// Returns the number of its marks so far.
    pub fn issued(&self) -> u64 {
        self.issued.0.load(Ordering::Relaxed)
    }

    /// Ends it. Keyspaces drop its marks when they next meet them.
    pub fn cancel(&self) {
        self.is_cancelled.store(true, Ordering::Relaxed);
    }

    pub fn is_cancelled(&self) -> bool {
        self.is_cancelled.load(Ordering::Relaxed)
    }

    fn note_change(&self, id: PartitionId) {
        let flag = &self.changed[id.index()];
        if !flag.load(Ordering::Relaxed) {
            flag.store(true, Ordering::Release);
            (self.wake)();
        }
    }
}

/// A key that has changed, or has been removed.
#[derive(PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Mark {
    pub key: Box<[u8]>,
    pub part: Part,
}

/// The part of a key that an index has to copy. It is the whole, except for an index of items.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Part {
    Whole,
    Field(Box<[u8]>),
    Expiry,
    /// The fields from the key's entry in [`Marks::cursors`] on.
    Rest,
}

/// The marks of one subscription in one keyspace, oldest first. A key may have several.
pub struct Marks {
    pub(crate) subscription: Arc<Subscription>,
    pub(crate) partition: PartitionId,
    /// Each has its place among the marks of all partitions.
    pub(crate) queue: VecDeque<(u64, Mark)>,
    /// The length of the queue when its duplicates were last removed.
    pub(crate) distinct: usize,
    /// The position from which the index has yet to scan the keys that were there before it.
    pub unscanned: Option<u64>,
    /// The same within the large hashes whose items it copies in slices.
    pub cursors: BTreeMap<Box<[u8]>, u64>,
}

impl Marks {
    pub fn len(&self) -> usize {
        self.queue.len()
    }

    pub fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// Returns the number of the oldest mark, which orders it among the marks of all partitions.
    pub fn oldest(&self) -> Option<u64> {
        self.queue.front().map(|it| it.0)
    }

    pub fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.queue.iter().map(|it| &*it.1.key)
    }

    /// Removes the oldest mark.
    pub fn take(&mut self) -> Option<Mark> {
        let (_, mark) = self.queue.pop_front()?;
        if self.queue.is_empty() {
            self.distinct = 0;
            self.queue.shrink_to(16);
        }
        Some(mark)
    }

    /// Drops the marks of a key that has been copied whole.
    pub fn forget(&mut self, key: &[u8]) {
        self.queue.retain(|it| *it.1.key != *key);
        self.cursors.remove(key);
    }

    /// Undoes the last [`take`](Self::take).
    pub fn put_back(&mut self, number: u64, mark: Mark) {
        self.queue.push_front((number, mark));
    }

    /// Marks a key of its keyspace.
    pub fn add(&mut self, key: &[u8], part: Part) {
        self.subscription.note_change(self.partition);
        let number = self.subscription.issued.0.fetch_add(1, Ordering::Relaxed);
        match self.queue.back_mut() {
            Some((place, last)) if *last.key == *key && last.part == part => *place = number,
            _ => {
                let key = key.into();
                self.queue.push_back((number, Mark { key, part }));
            }
        }
        if self.queue.len() >= DEDUPLICATED_FROM.max(2 * self.distinct) {
            self.deduplicate();
        }
    }

    /// Keeps the last of equal marks, so that an index that lags needs no more marks than twice its documents.
    #[cold]
    fn deduplicate(&mut self) {
        let mut all = Vec::from(std::mem::take(&mut self.queue));
        all.sort_unstable_by(|a, b| a.1.cmp(&b.1).then(b.0.cmp(&a.0)));
        all.dedup_by(|a, b| a.1 == b.1);
        all.sort_unstable_by_key(|it| it.0);
        self.distinct = all.len();
        self.queue = all.into();
    }
}

impl Drop for Marks {
    fn drop(&mut self) {
        self.subscription.note_change(self.partition);
    }
}
