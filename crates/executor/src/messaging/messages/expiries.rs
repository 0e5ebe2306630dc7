//! Remembers recent expiries, so that a failover neither loses nor duplicates their events.
//!
//! Every replica removes an expired key, and one sends the event. Its successor can't know how far it got beyond its last
//! watermark, so it repeats the recent events, and each node drops those that it has published.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use coterie_protocol::{DatabaseId, NodeId, PartitionId};
use coterie_store::{ConsistencyMode, Discards};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Events that are not below a watermark may take this many times the room of [`Events::KEPT`].
pub(super) const BURST_FACTOR: usize = 64;
/// Number of events that are forgotten under one lock.
const TRIM_STEP: usize = 1024;

/// The keys whose events have one sender.
pub(super) type Source = (PartitionId, ConsistencyMode);

/// The events of all keys that were due before a time have arrived.
#[derive(Clone, Copy, Default)]
pub(super) struct Watermark {
    /// In Unix milliseconds.
    pub before: u64,
    /// `None` for this node.
    pub sender: Option<NodeId>,
}

pub(super) type Watermarks = BTreeMap<Source, Watermark>;

/// The remembered events of one source.
pub(super) trait Events {
    /// The total size that is kept even below the watermarks, for nodes that their sender has considered failed.
    const KEPT: usize;

    fn size(&self) -> usize;
    fn first_deadline(&self) -> Option<u64>;
    fn forget_first(&mut self, watermark: Watermark);
}

/// Forgets some events below their watermarks, and others beyond `factor` times the usual size. Returns whether there may
/// be more to forget.
pub(super) fn trim<E: Events>(
    all: &mut BTreeMap<Source, E>,
    watermarks: &Watermarks,
    factor: usize,
) -> bool {
    let mut total: usize = all.values().map(E::size).sum();
    let (share, mut left) = (E::KEPT / all.len().max(1), TRIM_STEP);
    for (limit, is_forced) in [(E::KEPT, false), (E::KEPT * factor, true)] {
        for (source, events) in all.iter_mut() {
            let watermark = watermarks.get(source).copied().unwrap_or_default();
            let may_go = |deadline| is_forced || deadline < watermark.before;
            while left > 0
                && total > limit
                && events.size() > share
                && events.first_deadline().is_some_and(may_go)
            {
                total -= events.size();
                events.forget_first(watermark);
                total += events.size();
                left -= 1;
            }
        }
    }
    left == 0
}

/// The latest `expired` events that this node has published to its subscribers.
#[derive(Default)]
pub(crate) struct Published {
    pub(super) sources: BTreeMap<Source, Seen>,
    /// In Unix milliseconds; `None` while nobody subscribes.
    wanted_since: Option<u64>,
}

/// The published events of one source.
#[derive(Default)]
pub(super) struct Seen {
    /// Deadlines, and hashes of the keys.
    events: BTreeSet<(u64, u64)>,
    /// The latest deadline that was forgotten, and the watermark at that time.
    forgotten: (u64, Watermark),
}

impl Events for Seen {
    const KEPT: usize = 1 << 16;

    fn size(&self) -> usize {
        self.events.len()
    }

    fn first_deadline(&self) -> Option<u64> {
        self.events.first().map(|it| it.0)
    }

    fn forget_first(&mut self, watermark: Watermark) {
        if let Some((deadline, _)) = self.events.pop_first() {
            self.forgotten = (deadline.max(self.forgotten.0), watermark);
        }
    }
}

impl Published {
    /// Begins or ends remembering.
    pub fn set_wanted(&mut self, is_wanted: bool, now_ms: u64) {
        match is_wanted {
            true => _ = self.wanted_since.get_or_insert(now_ms),
            false => *self = Published::default(),
        }
    }

    /// Returns whether an event is to be published. A repetition is not if that is in doubt.
    pub fn admit(
        &mut self,
        (source, sender): (Source, Option<NodeId>),
        (database, key): (DatabaseId, &[u8]),
        deadline: u64,
        is_repeated: bool,
    ) -> bool {
        let Some(since) = self.wanted_since else {
            return !is_repeated;
        };
        let seen = self.sources.entry(source).or_default();
        let (forgotten, watermark) = seen.forgotten;
        let is_old = match is_repeated {
            true => deadline <= forgotten.max(since),
            // A successor may only now remove keys whose events were sent long ago.
            false => {
                deadline <= forgotten && deadline < watermark.before && sender != watermark.sender
            }
        };
        !is_old
            && seen
                .events
                .insert((deadline, xxh3_64_with_seed(key, database.0.into())))
    }
}

/// The expiries whose events this node has left to another one.
pub(super) type Unsent = BTreeMap<Source, Recent>;

/// The latest expiries in a partition.
pub(super) struct Recent {
    /// The stamp of the first of them.
    pub since: Discards,
    /// Keys and their deadlines, oldest first.
    keys: VecDeque<(DatabaseId, Box<[u8]>, u64)>,
    bytes: usize,
}

impl Recent {
    const ENTRY_BYTES: usize = size_of::<(DatabaseId, Box<[u8]>, u64)>();

    pub fn new(since: Discards) -> Self {
        Recent {
            since,
            keys: VecDeque::new(),
            bytes: 0,
        }
    }

    pub fn push(&mut self, (database, key): (DatabaseId, &[u8]), deadline: u64) {
        self.keys.push_back((database, key.into(), deadline));
        self.bytes += Self::ENTRY_BYTES + key.len();
    }

    pub fn pop(&mut self) -> Option<(DatabaseId, Box<[u8]>, u64)> {
        let first = self.keys.pop_front()?;
        self.bytes -= Self::ENTRY_BYTES + first.1.len();
        if self.keys.len() < self.keys.capacity() / 4 {
            self.keys.shrink_to(2 * self.keys.len());
        }
        Some(first)
    }
}

impl Events for Recent {
    const KEPT: usize = 4 << 20;

    fn size(&self) -> usize {
        self.bytes
    }

    fn first_deadline(&self) -> Option<u64> {
        self.keys.front().map(|it| it.2)
    }

    fn forget_first(&mut self, _: Watermark) {
        self.pop();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: (DatabaseId, &[u8]) = (DatabaseId(0), b"timer");
    const SOURCE: Source = (PartitionId(0), ConsistencyMode::Linearizable);
    const LEADER: (Source, Option<NodeId>) = (SOURCE, Some(NodeId([1; 20])));
    const SUCCESSOR: (Source, Option<NodeId>) = (SOURCE, None);

    fn watermarks(before: u64) -> Watermarks {
        let sender = LEADER.1;
        Watermarks::from([(SOURCE, Watermark { before, sender })])
    }

    #[test]
    fn an_event_is_published_once_even_after_it_is_forgotten() {
        let mut it = Published::default();
        it.set_wanted(true, 10);
        assert!(!it.admit(LEADER, KEY, 9, true), "nobody had subscribed");
        assert!(it.admit(LEADER, KEY, 11, false) && !it.admit(SUCCESSOR, KEY, 11, true));
        assert!(it.admit(SUCCESSOR, KEY, 12, true) && !it.admit(LEADER, KEY, 12, false));
        assert!(
            (14..)
                .take(Seen::KEPT + 5)
                .all(|at| it.admit(LEADER, KEY, at, false))
        );
        trim(&mut it.sources, &watermarks(13), BURST_FACTOR);
        assert_eq!(it.sources[&SOURCE].size(), Seen::KEPT + 5);
        for is_repeated in [true, false] {
            assert!(!it.admit(SUCCESSOR, KEY, 12, is_repeated));
            assert!(!it.admit(SUCCESSOR, KEY, 14, is_repeated));
        }
        assert!(it.admit(SUCCESSOR, KEY, 13, true), "the leader left it out");
    }

    #[test]
    fn unsent_events_are_kept_until_their_watermark_or_the_limit() {
        let key = vec![0; Recent::KEPT / 2 - Recent::ENTRY_BYTES];
        let mut recent = Recent::new(Discards::default());
        (0..10).for_each(|deadline| recent.push((KEY.0, &key), deadline));
        let mut unsent = Unsent::from([(SOURCE, recent)]);
        for (before, factor, first) in [(0, 5, 0), (3, 5, 3), (3, 2, 6), (10, 5, 8)] {
            trim(&mut unsent, &watermarks(before), factor);
            assert_eq!(unsent[&SOURCE].first_deadline(), Some(first));
        }
    }
}
