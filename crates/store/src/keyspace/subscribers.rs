//! Finds the subscriptions of a keyspace that a key concerns, without looking at the others.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use smallvec::SmallVec;

use crate::keyspace::marks::{Marks, Part, Subscription};
use crate::{Entry, Kind, ValueType};

/// The bits in which the first eight bytes of some prefixes agree. They reject most other keys without a cache miss.
#[derive(Clone, Copy)]
pub(crate) struct Heads {
    bits: u64,
    mask: u64,
}

#[inline(always)]
fn head(key: &[u8]) -> u64 {
    match key.first_chunk() {
        Some(first) => u64::from_le_bytes(*first),
        None => key.iter().rfold(0, |head, &it| head << 8 | u64::from(it)),
    }
}

impl Heads {
    fn of(prefix: &[u8]) -> Heads {
        let (bits, mask) = (head(prefix), head(&[u8::MAX; 8][..prefix.len().min(8)]));
        Heads { bits, mask }
    }

    fn or(self, other: Heads) -> Heads {
        let mask = self.mask & other.mask & !(self.bits ^ other.bits);
        Heads { mask, ..self }
    }

    #[inline(always)]
    pub(crate) fn fit(self, key: &[u8]) -> bool {
        (head(key) ^ self.bits) & self.mask == 0
    }
}

/// The marks of all subscriptions in a keyspace.
#[derive(Default)]
pub(crate) struct Subscribers {
    all: Vec<Marks>,
    /// The places in `all` of the subscriptions with each prefix.
    by_prefix: BTreeMap<Arc<[u8]>, SmallVec<usize, 1>>,
    /// Those of all their prefixes; `None` without a subscription.
    pub(crate) heads: Option<Heads>,
    /// Whether there are subscriptions for items that need to hear of the present change.
    pub(crate) marks_items: bool,
}

impl Subscribers {
    /// Returns the type of an entry, if any index may care about a change from or to it.
    #[inline(always)]
    pub(crate) fn wanted_type(&self, entry: &Entry) -> Option<ValueType> {
        let may_want = self.heads.is_some_and(|it| it.fit(entry.key())) && is_document(entry);
        may_want.then(|| entry.stored_type())
    }

    /// Marks the key of an entry that is added, changed or removed.
    #[inline(always)]
    pub fn note(&mut self, entry: &Entry) {
        if let Some(value_type) = self.wanted_type(entry) {
            self.mark(entry.key(), &|it| it == value_type);
        }
    }

    /// Marks a key for the indexes of some types.
    #[inline(never)]
    pub fn mark(&mut self, key: &[u8], concerns: &dyn Fn(ValueType) -> bool) {
        let marks_items = self.marks_items;
        self.for_each_covering(key, |marks| {
            let Subscription {
                value_type,
                is_for_items,
                ..
            } = *marks.subscription;
            if concerns(value_type) && (marks_items || !is_for_items) {
                marks.add(key, Part::Whole);
            }
        });
    }

    /// Visits the marks of the subscriptions that have a prefix of a key.
    pub(crate) fn for_each_covering(&mut self, key: &[u8], mut visit: impl FnMut(&mut Marks)) {
        let (mut rest, mut has_cancelled) = (Some(key), false);
        // Any shorter prefix of the key is also one of the last entry before it.
        while let Some(text) = rest
            && let up_to = (Bound::Unbounded, Bound::Included(text))
            && let Some((prefix, places)) = self.by_prefix.range::<[u8], _>(up_to).next_back()
        {
            let common = (prefix.iter().zip(text))
                .take_while(|(a, b)| a == b)
                .count();
            if common < prefix.len() {
                rest = Some(&text[..common]);
                continue;
            }
            for &place in places {
                match self.all[place].subscription.is_cancelled() {
                    true => has_cancelled = true,
                    false => visit(&mut self.all[place]),
                }
            }
            rest = common.checked_sub(1).map(|length| &text[..length]);
        }
        if has_cancelled {
            self.review();
        }
    }

    pub(crate) fn get(&self, subscription: &Arc<Subscription>) -> Option<&Marks> {
        self.place_of(subscription).map(|place| &self.all[place])
    }

    pub(crate) fn get_mut(&mut self, subscription: &Arc<Subscription>) -> Option<&mut Marks> {
        self.place_of(subscription)
            .map(|place| &mut self.all[place])
    }

    fn place_of(&self, subscription: &Arc<Subscription>) -> Option<usize> {
        let is_it = |place: &usize| Arc::ptr_eq(&self.all[*place].subscription, subscription);
        match subscription.prefixes.first() {
            Some(prefix) => self.by_prefix.get(prefix)?.iter().copied().find(is_it),
            None => (0..self.all.len()).find(is_it),
        }
    }

    pub(crate) fn add(&mut self, marks: Marks) {
        // A cancelled subscription whose keys nobody writes would stay forever.
        if self.all.len().is_power_of_two() {
            self.review();
        }
        self.list(marks);
    }

    fn list(&mut self, marks: Marks) {
        for prefix in &marks.subscription.prefixes {
            (self.by_prefix.entry(prefix.clone()).or_default()).push(self.all.len());
            self.heads = self
                .heads
                .into_iter()
                .chain([Heads::of(prefix)])
                .reduce(Heads::or);
        }
        self.marks_items |= marks.subscription.is_for_items;
        self.all.push(marks);
    }

    /// Drops the cancelled subscriptions.
    #[cold]
    fn review(&mut self) {
        let all = std::mem::take(self).all.into_iter();
        all.filter(|it| !it.subscription.is_cancelled())
            .for_each(|it| self.list(it));
    }

    /// Drops the marks of a key, as an injected bug.
    #[allow(dead_code, reason = "only builds for tests have injected bugs")]
    pub fn forget(&mut self, key: &[u8]) {
        (self.all.iter_mut()).for_each(|it| it.forget(key));
    }

    /// Ends all subscriptions here, because the keyspace leaves its place.
    pub fn clear(&mut self) {
        *self = Subscribers::default();
    }
}

/// Returns whether an entry has a type that indexes read.
#[inline]
fn is_document(entry: &Entry) -> bool {
    entry.kind() == Kind::Hash || entry.module_tag().is_some()
}

#[cfg(test)]
mod tests {
    use coterie_protocol::{DatabaseId, PartitionId, Partitions};
    use proptest::collection::vec;

    use super::*;
    use crate::Store;

    proptest::proptest! {
        #[test]
        fn heads_reject_no_key_with_a_prefix(prefixes in vec("[a-c]{0,10}", 1..4), rest in ".{0,9}") {
            let heads = prefixes.iter().map(|it| Heads::of(it.as_bytes())).reduce(Heads::or).unwrap();
            for prefix in prefixes {
                assert!(heads.fit((prefix + &rest).as_bytes()));
            }
        }

        #[test]
        fn a_key_meets_the_live_subscriptions_that_cover_it_once(
            all in vec((vec("[ab]{0,4}", 1..4), proptest::bool::weighted(0.2)), 0..12),
            keys in vec("[ab]{0,5}", 4),
        ) {
            let (store, database) = (Store::new(Partitions::new(1).unwrap(), 1, 7), DatabaseId(0));
            let (mut partition, mut live) = (store.lock(PartitionId(0)), Vec::new());
            partition.make_keyspace(database);
            for (prefixes, is_cancelled) in all {
                let bytes = prefixes.iter().map(|it| it.clone().into()).collect();
                let subscription = Subscription::new(Kind::Hash.into(), bytes, false, store.layout(), Box::new(|| ()));
                partition.subscribe(database, &subscription);
                match is_cancelled {
                    true => subscription.cancel(),
                    false => live.push((prefixes, subscription)),
                }
            }
            for key in keys {
                let mut met = Vec::new();
                partition.subscribers(database).for_each_covering(key.as_bytes(), |it| met.push(it.subscription.clone()));
                let covering = live.iter().filter(|it| it.0.iter().any(|prefix| key.starts_with(prefix)));
                let mut expected = Vec::from_iter(covering.map(|it| Arc::as_ptr(&it.1)));
                let mut met = Vec::from_iter(met.iter().map(Arc::as_ptr));
                expected.sort();
                met.sort();
                assert_eq!(met, expected);
            }
        }
    }
}
