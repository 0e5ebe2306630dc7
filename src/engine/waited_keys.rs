//! Keys that clients wait for (`BLPOP` and the like), and which of them have changed.
//!
//! A client enters the queue of a key while the key's partition is locked, right after it found nothing there. Changes
//! are recorded under the same lock. So no change is missed, although a transaction only checks whether any client
//! waits at all.

use std::collections::{BTreeSet, HashMap, HashSet, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use coterie_protocol::DatabaseId;
use smallvec::SmallVec;
use tokio::sync::Notify;

use crate::lock::{Mutex, MutexGuard, place};
use crate::store::effect::{Effect, Effects, Kind};

/// Place of a waiting client in queues, numbered by arrival.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct PlaceId(pub u64);

/// The queues of one key: places for each kind of value, by arrival.
type Queues = SmallVec<[(Kind, BTreeSet<PlaceId>); 1]>;

#[derive(Default)]
struct Tables {
    queues: HashMap<DatabaseId, HashMap<Vec<u8>, Queues>>,
    changed: VecDeque<(DatabaseId, Vec<u8>)>,
    changed_set: HashSet<(DatabaseId, Vec<u8>)>,
}

/// Queues of waiting clients, by key.
#[derive(Default)]
pub struct WaitedKeys {
    last_id: AtomicU64,
    /// Number of places, which every transaction checks.
    count: AtomicUsize,
    /// Whether keys have changed. Reset once all of them were taken to be served.
    any_changed: AtomicBool,
    serving: Mutex<(), { place::TURN }>,
    tables: Mutex<Tables, { place::TABLE }>,
    work: Notify,
}

impl WaitedKeys {
    /// Returns a new place, which is in no queue yet.
    pub fn new_place(&self) -> PlaceId {
        PlaceId(self.last_id.fetch_add(1, Ordering::Relaxed) + 1)
    }

    /// Adds a place to the queues of keys. Their partitions must be locked.
    pub fn add(&self, place: PlaceId, database: DatabaseId, kind: Kind, keys: &[Vec<u8>]) {
        if keys.is_empty() {
            return;
        }
        let mut tables = self.tables.lock();
        self.count.fetch_add(1, Ordering::Relaxed);
        for key in keys {
            let queues = tables.queues.entry(database).or_default();
            let queues = queues.entry(key.clone()).or_default();
            let of_kind = queues.iter().position(|(of, _)| *of == kind);
            let of_kind = of_kind.unwrap_or_else(|| {
                queues.push((kind, BTreeSet::new()));
                queues.len() - 1
            });
            queues[of_kind].1.insert(place);
        }
    }

    /// Removes a place from the queues that it was added to. Must be called once.
    pub fn remove(&self, place: PlaceId, database: DatabaseId, kind: Kind, keys: &[Vec<u8>]) {
        if keys.is_empty() {
            return;
        }
        let mut tables = self.tables.lock();
        self.count.fetch_sub(1, Ordering::Relaxed);
        let Some(queues) = tables.queues.get_mut(&database) else {
            return;
        };
        for key in keys {
            let Some(of_key) = queues.get_mut(key) else {
                continue;
            };
            for (_, queue) in of_key.iter_mut().filter(|(of, _)| *of == kind) {
                queue.remove(&place);
            }
            of_key.retain(|(_, queue)| !queue.is_empty());
            if of_key.is_empty() {
                queues.remove(key);
            }
        }
        if queues.is_empty() {
            tables.queues.remove(&database);
        }
    }

    /// Returns whether no client waits for any key.
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.count.load(Ordering::Relaxed) == 0
    }

    /// Records the keys that a transaction has changed, if clients wait for them. Their partitions must be locked.
    #[inline]
    pub fn changed(&self, database: DatabaseId, effects: &[u8]) {
        if !self.is_empty() {
            self.note_effects(database, effects);
        }
    }

    #[cold]
    fn note_effects(&self, database: DatabaseId, effects: &[u8]) {
        let mut tables = self.tables.lock();
        for (database, effect) in Effects::new(database, effects).flatten() {
            match (effect.key(), &effect) {
                (Some(key), _) => self.note(&mut tables, database, key),
                (None, Effect::Swap { with }) => {
                    self.note_all(&mut tables, database);
                    self.note_all(&mut tables, *with);
                }
                (None, _) => self.note_all(&mut tables, database),
            }
        }
    }

    fn note_all(&self, tables: &mut Tables, database: DatabaseId) {
        let keys: Vec<Vec<u8>> = match tables.queues.get(&database) {
            Some(queues) => queues.keys().cloned().collect(),
            None => return,
        };
        for key in keys {
            self.note(tables, database, &key);
        }
    }

    fn note(&self, tables: &mut Tables, database: DatabaseId, key: &[u8]) {
        let queues = tables.queues.get(&database);
        if !queues.is_some_and(|queues| queues.contains_key(key)) {
            return;
        }
        let name = (database, key.to_vec());
        if tables.changed_set.insert(name.clone()) {
            tables.changed.push_back(name);
        }
        if !self.any_changed.swap(true, Ordering::AcqRel) {
            self.work.notify_one();
        }
    }

    /// Marks keys as changed that may still have something for later clients.
    pub fn note_again(&self, database: DatabaseId, keys: &[Vec<u8>]) {
        let mut tables = self.tables.lock();
        for key in keys {
            self.note(&mut tables, database, key);
        }
    }

    /// Returns whether a changed key may still have clients to serve.
    #[inline]
    pub fn has_work(&self) -> bool {
        self.any_changed.load(Ordering::Acquire)
    }

    /// Waits until there may be work.
    pub async fn work(&self) {
        self.work.notified().await;
    }

    /// Acquires the right to serve clients. Waits for its current holder, so that the caller's own changes are served
    /// afterwards. No partition may be locked.
    pub fn begin_to_serve(&self) -> Serving<'_> {
        Serving {
            keys: self,
            _right: self.serving.lock(),
        }
    }

    /// Returns whether a client waits for this key in any database.
    pub(crate) fn is_waited_for(&self, key: &[u8]) -> bool {
        let tables = self.tables.lock();
        tables.queues.values().any(|keys| keys.contains_key(key))
    }

    /// Returns the next place after `after` in the queue of a key and a kind of value.
    pub fn next(
        &self,
        database: DatabaseId,
        key: &[u8],
        kind: Kind,
        after: PlaceId,
    ) -> Option<PlaceId> {
        let tables = self.tables.lock();
        let queues = tables.queues.get(&database)?.get(key)?;
        let (_, queue) = queues.iter().find(|(of, _)| *of == kind)?;
        queue.range(PlaceId(after.0 + 1)..).next().copied()
    }
}

/// The right to serve waiting clients. One thread has it at a time, which keeps their order.
pub struct Serving<'k> {
    keys: &'k WaitedKeys,
    _right: MutexGuard<'k, ()>,
}

impl Serving<'_> {
    /// Takes the next changed key; `None` if there are no more.
    pub fn next_key(&self) -> Option<(DatabaseId, Vec<u8>)> {
        let mut tables = self.keys.tables.lock();
        let Some(name) = tables.changed.pop_front() else {
            self.keys.any_changed.store(false, Ordering::Release);
            return None;
        };
        tables.changed_set.remove(&name);
        Some(name)
    }

    /// Marks a key as changed again, because it has more clients to serve.
    pub fn put_back(&self, database: DatabaseId, key: &[u8]) {
        let mut tables = self.keys.tables.lock();
        self.keys.note(&mut tables, database, key);
        self.keys.work.notify_one();
    }
}
