//! Lets a long transaction lock only its keys, and others use the rest of its partitions.
//!
//! The long one takes place when it begins, but its record comes after theirs, which have later versions. They share no
//! key, and no checkpoint can read the partition in between, so the order of these records does not matter to a recovery.
//! It does to other replicas, so in a cluster only one side writes at a time (`long_write.rs`).

use coterie_protocol::PartitionId;
use coterie_store::PartitionGuard;

use super::Transaction;
use crate::Engine;

/// Largest number of keys to which locks are narrowed. Moving more would take about as long as the command itself.
const KEYS_MAX: usize = 1024;

/// Locks in ascending order of their partitions, of which some are the rest beside a long transaction.
pub struct Beside<'a>(pub(super) Vec<PartitionGuard<'a>>);

impl<'a> From<PartitionGuard<'a>> for Beside<'a> {
    fn from(only: PartitionGuard<'a>) -> Self {
        Beside(vec![only])
    }
}

impl Transaction<'_> {
    /// Narrows the locks to these keys where that is possible, before any change. No other key may be used afterwards,
    /// and none changed unless it `writes`.
    pub fn narrow(&mut self, keys: &[&[u8]], writes: bool) {
        debug_assert!(!self.has_changes());
        if keys.len() > KEYS_MAX {
            return;
        }
        self.is_narrow = true;
        let store = &self.engine.store;
        let partitions: Vec<_> = keys.iter().map(|key| store.partition_of(key)).collect();
        for guard in &mut self.guards {
            let own = (keys.iter().zip(&partitions)).filter(|(_, id)| **id == guard.id());
            let own: Vec<_> = own.map(|(key, _)| *key).collect();
            store.narrow(guard, &own, writes);
        }
    }
}

impl Engine {
    /// Locks what can be changed of a partition without a wait for a long command: all of it, its rest, or nothing.
    pub fn lock_available(&self, id: PartitionId) -> Option<PartitionGuard<'_>> {
        match self.store.lock_rest(id) {
            Some(rest) => Some(rest).filter(|rest| !rest.is_read_only()),
            None => (!self.long_commands.holds(id)).then(|| self.store.lock(id)),
        }
    }

    /// Locks the partitions of some keys; of those that long transactions hold, only the rest. Returns `None` if one of these
    /// has not narrowed its lock, has one of the keys, or leaves the rest only to reads while the caller `writes`.
    pub fn lock_beside(
        &self,
        keys: &[&[u8]],
        held: &[PartitionId],
        writes: bool,
    ) -> Option<Beside<'_>> {
        let keys = keys.iter().map(|key| (self.store.partition_of(key), *key));
        let mut keys: Vec<_> = keys.collect();
        keys.sort_by_cached_key(|(id, _)| (held.contains(id), *id));
        let mut guards = Vec::new();
        for own in keys.chunk_by(|one, next| one.0 == next.0) {
            let id = own[0].0;
            let guard = match held.contains(&id) {
                true => self.store.lock_rest(id)?,
                false => self.store.lock(id),
            };
            if writes && guard.is_read_only() || own.iter().any(|(_, key)| guard.lacks(key)) {
                return None;
            }
            guards.push(guard);
        }
        guards.sort_by_key(|guard| guard.id());
        Some(Beside(guards))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use coterie_config::MaxmemoryPolicy;
    use coterie_protocol::DatabaseId;
    use coterie_store::effect::{Effect, StringEncoding};

    use super::*;
    use crate::recovery::tests::{moment, open, wait_for_room};
    use crate::{EvictionPolicy, EvictionSettings, ExpiryCycle, Scope};

    const NOW_MS: u64 = 1_700_000_000_000;
    const DATABASE: DatabaseId = DatabaseId::DEFAULT;

    fn put(engine: &Engine, key: &[u8], bytes: usize, expire_at: Option<u64>) {
        wait_for_room(engine, bytes + 100);
        let (value, mut payload) = (&vec![0; bytes][..], Vec::new());
        let mut transaction = engine.begin(Scope::Key(key), moment(NOW_MS), &mut payload);
        let encoding = StringEncoding::Raw;
        let put = Effect::Put {
            key,
            value,
            encoding,
            expire_at,
        };
        transaction.apply(DATABASE, &put);
        transaction.commit();
    }

    /// Does some work on another thread, which must end while only this key is locked.
    fn beside(engine: &Engine, key: &[u8], work: impl FnOnce() + Send) {
        std::thread::scope(|scope| {
            let (mut payload, (done, is_done)) = (Vec::new(), mpsc::channel());
            let mut long = engine.begin(Scope::Key(key), moment(NOW_MS), &mut payload);
            long.narrow(&[key], true);
            scope.spawn(move || {
                work();
                done.send(())
            });
            assert_eq!(is_done.recv_timeout(Duration::from_secs(60)), Ok(()));
        });
    }

    fn has(engine: &Engine, key: &[u8]) -> bool {
        let partition = engine.store.lock(engine.store.partition_of(key));
        partition.version_of(DATABASE, key).is_some()
    }

    #[test]
    fn other_keys_expire_at_once_and_its_own_afterwards() {
        let directory = tempfile::tempdir().unwrap();
        let engine = open(directory.path());
        let expire = || _ = ExpiryCycle::default().step(&engine, 100, NOW_MS + 9);
        put(&engine, b"{a}own", 1, Some(NOW_MS + 1));
        put(&engine, b"{a}other", 1, Some(NOW_MS + 1));
        beside(&engine, b"{a}own", expire);
        assert!(has(&engine, b"{a}own") && !has(&engine, b"{a}other"));
        expire();
        assert!(!has(&engine, b"{a}own"));
    }

    #[test]
    fn other_keys_are_evicted_without_a_wait_for_its_own() {
        let directory = tempfile::tempdir().unwrap();
        let engine = open(directory.path());
        let evict = |limit_bytes| {
            let policy = EvictionPolicy::of(MaxmemoryPolicy::AllkeysRandom);
            let settings = EvictionSettings {
                limit_bytes,
                policy,
                samples: 5,
            };
            assert_eq!(engine.evict(&settings, moment(NOW_MS)), Ok(1));
        };
        put(&engine, b"{a}own", 10_000, None);
        put(&engine, b"{a}other", 10_000, None);
        beside(&engine, b"{a}own", || evict(15_000));
        assert!(has(&engine, b"{a}own") && !has(&engine, b"{a}other"));
        evict(5000);
        assert!(!has(&engine, b"{a}own"));
    }
}
