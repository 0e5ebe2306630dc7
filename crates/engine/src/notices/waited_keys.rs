//! Keys that clients wait for (`BLPOP` and the like), and which of them have changed.
//!
//! A client enters the queue of a key while the key's partition is locked, right after it found nothing there. Changes
//! are recorded under the same lock. So no change is missed, although a transaction only checks whether any client
//! waits at all.

use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use coterie_base::lock::{Mutex, MutexGuard, place};
use coterie_base::wakeups::is_held_back;
use coterie_protocol::DatabaseId;
use coterie_store::Attribute;
use coterie_store::effect::{Effect, Effects, Kind};
use hashbrown::HashMap;
use tokio::sync::Notify;

/// Place of a waiting client in queues, numbered by arrival.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct PlaceId(pub u64);

/// A key that clients wait for.
struct Key {
    /// Stands for its name in [`Tables::places`].
    number: u64,
    places: usize,
    /// When its stream expires, in Unix milliseconds.
    expire_at: Option<u64>,
    /// Whether it is in [`Tables::changed`].
    is_changed: bool,
}

#[derive(Default)]
struct Tables {
    keys: HashMap<DatabaseId, HashMap<Box<[u8]>, Key>>,
    last_number: u64,
    /// A queue for each key and kind of value. They share one tree, since most have a single place.
    places: BTreeSet<(u64, Kind, PlaceId)>,
    changed: VecDeque<(DatabaseId, Vec<u8>)>,
    /// No key expires before this.
    next_expiry: Option<u64>,
}

impl Tables {
    fn key(&mut self, database: DatabaseId, name: &[u8]) -> Option<&mut Key> {
        self.keys.get_mut(&database)?.get_mut(name)
    }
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
        let tables = &mut *self.tables.lock();
        self.count.fetch_add(1, Ordering::Relaxed);
        let known = tables.keys.entry(database).or_default();
        for name in keys {
            tables.last_number += 1;
            let key = known.entry(name[..].into()).or_insert(Key {
                number: tables.last_number,
                places: 0,
                expire_at: None,
                is_changed: false,
            });
            // A request may name a key twice.
            key.places += usize::from(tables.places.insert((key.number, kind, place)));
        }
    }

    /// Removes a place from the queues that it was added to. Must be called once.
    pub fn remove(&self, place: PlaceId, database: DatabaseId, kind: Kind, keys: &[Vec<u8>]) {
        if keys.is_empty() {
            return;
        }
        let tables = &mut *self.tables.lock();
        self.count.fetch_sub(1, Ordering::Relaxed);
        let Some(known) = tables.keys.get_mut(&database) else {
            return;
        };
        for name in keys {
            let Some(key) = known.get_mut(&name[..]) else {
                continue;
            };
            key.places -= usize::from(tables.places.remove(&(key.number, kind, place)));
            if key.places == 0 {
                known.remove(&name[..]);
            }
        }
        if known.is_empty() {
            tables.keys.remove(&database);
        }
    }

    /// Returns the number of different keys that clients wait for.
    pub fn key_count(&self) -> usize {
        self.tables.lock().keys.values().map(HashMap::len).sum()
    }

    /// Returns whether no client waits for any key.
    #[inline]
    pub fn is_empty(&self) -> bool {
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
                // Otherwise every poll of a consumer would have all the others look for entries.
                (_, Effect::AttributeSet { name, .. })
                    if matches!(Attribute::decode(name), Some(Attribute::Consumer(..))) => {}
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
        let keys: Vec<_> = match tables.keys.get(&database) {
            Some(known) => known.keys().cloned().collect(),
            None => return,
        };
        for key in keys {
            self.note(tables, database, &key);
        }
    }

    fn note(&self, tables: &mut Tables, database: DatabaseId, key: &[u8]) {
        let Some(known) = tables.key(database, key) else {
            return;
        };
        if !std::mem::replace(&mut known.is_changed, true) {
            tables.changed.push_back((database, key.to_vec()));
        }
        // A worker serves the clients itself. A thread that it woke would only get in its way.
        if !self.any_changed.swap(true, Ordering::AcqRel) && !is_held_back() {
            self.work.notify_one();
        }
    }

    /// Has a stream that clients wait for count as changed once it expires, since an expiry has no effects to tell that.
    pub fn expect_expiry(&self, database: DatabaseId, key: &[u8], at_ms: u64) {
        let tables = &mut *self.tables.lock();
        if let Some(key) = tables.key(database, key) {
            key.expire_at = Some(at_ms);
            tables.next_expiry = Some(tables.next_expiry.map_or(at_ms, |it| it.min(at_ms)));
        }
    }

    /// Marks those streams as changed whose time has passed.
    pub fn note_expiries(&self, now_ms: u64) {
        let tables = &mut *self.tables.lock();
        if tables.next_expiry.take_if(|at| *at < now_ms).is_none() {
            return;
        }
        let mut expired = Vec::new();
        for (database, known) in &mut tables.keys {
            for (name, key) in known {
                if key.expire_at.take_if(|at| *at < now_ms).is_some() {
                    expired.push((*database, name.clone()));
                }
                tables.next_expiry = tables.next_expiry.into_iter().chain(key.expire_at).min();
            }
        }
        for (database, name) in expired {
            self.note(tables, database, &name);
        }
    }

    /// Makes up for a wakeup that was held back, if clients are still to be served.
    pub fn wake(&self) {
        if self.has_work() {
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
    pub fn is_waited_for(&self, key: &[u8]) -> bool {
        let tables = self.tables.lock();
        tables.keys.values().any(|keys| keys.contains_key(key))
    }

    /// Returns up to `count` places after `after` in the queue of a key and a kind of value.
    pub fn next_places(
        &self,
        (database, key): (DatabaseId, &[u8]),
        kind: Kind,
        after: PlaceId,
        count: usize,
    ) -> Vec<PlaceId> {
        let tables = self.tables.lock();
        let Some(&Key { number, .. }) = tables.keys.get(&database).and_then(|it| it.get(key))
        else {
            return Vec::new();
        };
        let later = (number, kind, PlaceId(after.0 + 1))..=(number, kind, PlaceId(u64::MAX));
        Vec::from_iter(
            tables
                .places
                .range(later)
                .take(count)
                .map(|&(.., place)| place),
        )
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
        let Some((database, name)) = tables.changed.pop_front() else {
            self.keys.any_changed.store(false, Ordering::Release);
            return None;
        };
        if let Some(key) = tables.key(database, &name) {
            key.is_changed = false;
        }
        Some((database, name))
    }

    /// Marks a key as changed again, because it has more clients to serve.
    pub fn put_back(&self, database: DatabaseId, key: &[u8]) {
        let mut tables = self.keys.tables.lock();
        self.keys.note(&mut tables, database, key);
        self.keys.work.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use coterie_base::wakeups::without_wakeups;
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn a_worker_wakes_the_serving_task_only_for_what_it_has_left() {
        let (keys, database, names) = (WaitedKeys::default(), DatabaseId(0), [b"jobs".to_vec()]);
        keys.add(keys.new_place(), database, Kind::List, &names);
        let is_woken = || keys.work().now_or_never().is_some();
        for is_served in [true, false] {
            let ((), is_owed) = without_wakeups(|| keys.note_again(database, &names));
            assert!(is_owed && !is_woken());
            while is_served && keys.begin_to_serve().next_key().is_some() {}
            keys.wake();
            assert_eq!(is_woken(), !is_served);
        }
    }
}
