//! Marks the changed keys of secondary indexes, below commands, replication, rollback and expiry.
//!
//! An index has one [`Subscription`], and [`Marks`] in the keyspace of each partition. A keyspace loses them when it leaves
//! its place, as in a flush, a swap or a full resynchronization. The index then starts over in that partition.

mod items;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use coterie_protocol::DatabaseId;

use crate::keyspace::marks::{Marks, Subscription};
use crate::{Entry, Partition};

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

impl Subscription {
    /// Notes that the marks of a locked partition have all been taken.
    pub fn settle(&self, partition: &Partition) {
        self.changed[partition.id().index()].store(false, Ordering::Release);
    }

    /// Returns whether each change of a locked partition was marked, and its mark taken.
    pub fn is_settled(&self, partition: &Partition) -> bool {
        !self.changed[partition.id().index()].load(Ordering::Acquire) && !self.is_cancelled()
    }
}

#[cfg(test)]
mod tests {
    use coterie_protocol::{PartitionId, Partitions, Version};

    use super::*;
    use crate::effect::Effect;
    use crate::keyspace::marks::{DEDUPLICATED_FROM, Mark, Part};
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
