//! Marks the changed keys of secondary indexes, below commands, replication, rollback and expiry.
//!
//! An index has one [`Subscription`], and [`Marks`] in the keyspace of each partition. A keyspace loses them when it leaves
//! its place, as in a flush, a swap or a full resynchronization. The index then starts over in that partition.

mod items;
mod subscribers;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use coterie_protocol::{DatabaseId, PartitionId, Partitions};

use crate::{Entry, Partition, ValueType};
pub(crate) use subscribers::Subscribers;

/// Number of marks in a keyspace from which duplicates are looked for.
const DEDUPLICATED_FROM: usize = 4096;

/// The interest of one index in the keys of one type with some prefixes.
pub struct Subscription {
    value_type: ValueType,
    /// In ascending order. None begins with another, so a key has at most one.
    prefixes: Vec<Arc<[u8]>>,
    /// Whether its documents are the fields of hashes, and not keys.
    is_for_items: bool,
    /// For each partition, whether it has marks to take or has lost them. A flag is set and cleared only under the
    /// partition's lock, so a transaction has set all of its flags before it releases any lock.
    changed: Box<[AtomicBool]>,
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

    /// Notes that the marks of a locked partition have all been taken.
    pub fn settle(&self, partition: &Partition) {
        self.changed[partition.id().index()].store(false, Ordering::Release);
    }

    /// Returns whether each change of a locked partition was marked, and its mark taken.
    pub fn is_settled(&self, partition: &Partition) -> bool {
        !self.changed[partition.id().index()].load(Ordering::Acquire) && !self.is_cancelled()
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
    subscription: Arc<Subscription>,
    partition: PartitionId,
    /// Each has its place among the marks of all partitions.
    queue: VecDeque<(u64, Mark)>,
    /// The length of the queue when its duplicates were last removed.
    distinct: usize,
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

impl Partition {
    /// Returns the marks of a subscription in a database; `None` if it has yet to [subscribe](Self::subscribe) here.
    pub fn marks(
        &mut self,
        database: DatabaseId,
        subscription: &Arc<Subscription>,
    ) -> Option<&mut Marks> {
        let keyspace = self.databases.get_mut(database.index())?.as_deref_mut()?;
        keyspace.subscribers.get_mut(subscription)
    }

    /// The same for reading.
    pub fn marks_of(
        &self,
        database: DatabaseId,
        subscription: &Arc<Subscription>,
    ) -> Option<&Marks> {
        self.keyspace(database)?.subscribers.get(subscription)
    }

    /// Has the later changes of a database marked. Returns whether it has keys already, which the index has to scan.
    pub fn subscribe(&mut self, database: DatabaseId, subscription: &Arc<Subscription>) -> bool {
        let partition = self.id();
        self.make_keyspace(database);
        let has_keys = self.change(database, |keyspace, _| {
            let has_keys = !keyspace.is_empty();
            keyspace.subscribers.add(Marks {
                subscription: subscription.clone(),
                partition,
                queue: VecDeque::new(),
                distinct: 0,
                unscanned: has_keys.then_some(0),
                cursors: BTreeMap::new(),
            });
            has_keys
        });
        has_keys == Some(true)
    }

    /// Returns the entry of a key, even if it has expired.
    pub fn entry(&self, database: DatabaseId, key: &[u8]) -> Option<&Entry> {
        self.keyspace(database)?.find(key, self.hash(key))
    }
}

#[cfg(test)]
mod tests {
    use coterie_protocol::Version;

    use super::*;
    use crate::effect::Effect;
    use crate::{AccessClock, Kind, Store};

    const DATABASE: DatabaseId = DatabaseId(0);
    const ID: PartitionId = PartitionId(0);

    fn subscribed() -> (Store, Arc<Subscription>) {
        subscribed_to(false)
    }

    fn subscribed_to(items: bool) -> (Store, Arc<Subscription>) {
        let store = Store::new(Partitions::new(1).unwrap(), 2, 7);
        let prefixes = vec![b"a".to_vec()];
        let subscription = Subscription::new(
            Kind::Hash.into(),
            prefixes,
            items,
            store.layout(),
            Box::new(|| ()),
        );
        assert!(!store.lock(ID).subscribe(DATABASE, &subscription));
        subscription.settle(&store.lock(ID));
        (store, subscription)
    }

    fn apply(partition: &mut Partition, effect: &Effect<'_>) {
        let version = partition.version().max(Version::new(1, 0)).successor();
        partition.apply(DATABASE, effect, version, &AccessClock::new(0, None));
    }

    fn set(partition: &mut Partition, key: &[u8], element: &[u8]) {
        let (kind, value) = (Kind::Hash, &b"value"[..]);
        let effect = Effect::ElementSet {
            kind,
            key,
            element,
            value,
        };
        apply(partition, &effect);
    }

    fn take(store: &Store, subscription: &Arc<Subscription>) -> Vec<Vec<u8>> {
        Vec::from_iter(
            take_marks(store, subscription)
                .into_iter()
                .map(|it| it.key.into()),
        )
    }

    fn take_marks(store: &Store, subscription: &Arc<Subscription>) -> Vec<Mark> {
        let mut partition = store.lock(ID);
        let marks = partition.marks(DATABASE, subscription).unwrap();
        std::iter::from_fn(|| marks.take()).collect()
    }

    #[test]
    fn changes_of_keys_with_a_prefix_are_marked_in_their_order() {
        let (store, subscription) = subscribed();
        set(&mut store.lock(ID), b"b", b"f");
        assert_eq!(subscription.changed().count(), 0);
        for (key, field) in [(b"a2", b"f"), (b"a2", b"g"), (b"a1", b"f"), (b"a2", b"h")] {
            set(&mut store.lock(ID), key, field);
        }
        assert_eq!(Vec::from_iter(subscription.changed()), [ID]);
        assert_eq!(take(&store, &subscription), [b"a2", b"a1", b"a2"]);
        let (kind, key, element) = (Kind::Hash, &b"a2"[..], &b"g"[..]);
        let removal = Effect::ElementDelete { kind, key, element };
        apply(&mut store.lock(ID), &removal);
        apply(&mut store.lock(ID), &Effect::Delete { key: b"a1" });
        assert_eq!(take(&store, &subscription), [b"a2", b"a1"]);
    }

    #[test]
    fn the_marks_of_items_name_only_the_part_that_has_changed() {
        let (store, subscription) = subscribed_to(true);
        let (key, at) = (&b"a"[..], Some(9000));
        set(&mut store.lock(ID), key, b"f");
        set(&mut store.lock(ID), b"b", b"f");
        set(&mut store.lock(ID), key, b"g");
        apply(&mut store.lock(ID), &Effect::ExpireAt { key, at });
        apply(&mut store.lock(ID), &Effect::Delete { key });
        let parts = take_marks(&store, &subscription)
            .into_iter()
            .map(|it| it.part);
        let [f, g] = [b"f", b"g"].map(|it| Part::Field(it[..].into()));
        assert_eq!(Vec::from_iter(parts), [f, g, Part::Expiry, Part::Whole]);
    }

    #[test]
    fn a_change_under_a_narrowed_lock_is_marked() {
        let (store, subscription) = subscribed();
        let mut guard = store.lock(ID);
        store.narrow(&mut guard, &[b"a"], true);
        set(&mut guard, b"a", b"f");
        drop(guard);
        assert_eq!(take(&store, &subscription), [b"a"]);
    }

    #[test]
    fn a_keyspace_that_leaves_its_place_loses_its_marks() {
        let with = DatabaseId(1);
        for effect in [Effect::Clear, Effect::Swap { with }] {
            let (store, subscription) = subscribed();
            apply(&mut store.lock(ID), &effect);
            assert_eq!(Vec::from_iter(subscription.changed()), [ID]);
            for database in [DATABASE, with] {
                assert!(store.lock(ID).marks(database, &subscription).is_none());
            }
        }
    }

    #[test]
    fn marks_that_nobody_takes_grow_only_with_the_keys() {
        let (store, subscription) = subscribed();
        for _ in 0..DEDUPLICATED_FROM {
            set(&mut store.lock(ID), b"a1", b"f");
            set(&mut store.lock(ID), b"a2", b"f");
        }
        let keys = take(&store, &subscription);
        assert!(keys.len() < DEDUPLICATED_FROM && keys.ends_with(&[b"a1".into(), b"a2".into()]));
    }
}
