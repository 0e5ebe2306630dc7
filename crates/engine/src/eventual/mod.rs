//! Merges records that other nodes coordinated, and states of keys that nodes send to each other.

#[cfg(test)]
pub(crate) mod tests;

use std::collections::BTreeMap;

use coterie_base::lock::Mutex;
use coterie_consensus::ReplicaState;
use coterie_disk::wal::{LogOffset, RecordHeader};
use coterie_protocol::{DatabaseId, Epoch, Incarnation, PartitionId, Stamp, Version};
use coterie_store::effect::{Effect, Effects, MalformedEffect, Stamped, encode_incarnation};
use coterie_store::value::cold::{ColdError, Wait};
use coterie_store::{ConsistencyMode, Merged, Partition, PartitionGuard};
use smallvec::SmallVec;

use crate::records::{COORDINATED, FORGET, RECEIVED};
use crate::{Engine, MANY};

type Guards<'a> = SmallVec<PartitionGuard<'a>, 1>;

/// For each consistency mode and incarnation, the offset in the incarnation's log up to which this node has received all changes
/// that are meant for it.
#[derive(Default)]
pub(crate) struct Marks(Mutex<BTreeMap<(ConsistencyMode, Incarnation), LogOffset>>);

impl Marks {
    pub fn raise(&self, mode: ConsistencyMode, incarnation: Incarnation, offset: LogOffset) {
        let mut marks = self.0.lock();
        let mark = marks.entry((mode, incarnation)).or_insert(LogOffset::ZERO);
        *mark = (*mark).max(offset);
    }

    fn get(&self, mode: ConsistencyMode, incarnation: Incarnation) -> LogOffset {
        let found = self.0.lock().get(&(mode, incarnation)).copied();
        found.unwrap_or(LogOffset::ZERO)
    }

    /// Returns all marks of a consistency mode. States of keys come from no incarnation, and have none.
    pub fn all(&self, mode: ConsistencyMode) -> Vec<(Incarnation, LogOffset)> {
        let marks = self.0.lock();
        let those = marks
            .iter()
            .filter(|((of, incarnation), _)| *of == mode && *incarnation != Incarnation::default());
        those
            .map(|((_, incarnation), at)| (*incarnation, *at))
            .collect()
    }
}

impl Engine {
    /// Returns the offset in an incarnation's log up to which this node has received all of its changes in a consistency mode.
    pub fn received(&self, mode: ConsistencyMode, origin: Incarnation) -> LogOffset {
        self.marks.get(mode, origin)
    }

    /// Records the offset in the origin's log up to which this node has received all of its changes in a consistency mode.
    pub fn note_received(&self, mode: ConsistencyMode, origin: Incarnation, offset: LogOffset) {
        self.marks.raise(mode, origin, offset);
    }

    /// Prefetches the key of the first of these effects, while earlier effects are merged.
    pub fn prefetch(&self, database: DatabaseId, effects: &[u8]) {
        self.prefetch_all(std::iter::once((database, effects)));
    }

    /// The same for several records at once.
    pub fn prefetch_all<'a>(&self, records: impl Iterator<Item = (DatabaseId, &'a [u8])>) {
        let mut keys = coterie_store::Prefetch::new(&self.store);
        for (database, effects) in records {
            if let Some(Ok((database, effect))) = Effects::new(database, effects).next()
                && let Some(key) = effect.key()
            {
                keys.add(database, key, None);
            }
        }
        keys.finish();
    }

    /// Merges a record that a peer coordinated, and appends it to the log. Idempotent. `effects` is the payload without
    /// its incarnation, `origin_end` the end of the record in the peer's log. Returns the offset up to which this node's log must
    /// be stored for the record to be stored.
    ///
    /// The caller must have checked that the log has room, and calls [`Engine::note_received`] once the record is stored.
    pub fn receive(
        &self,
        origin: Incarnation,
        origin_end: LogOffset,
        version: Version,
        partition: PartitionId,
        database: DatabaseId,
        effects: &[u8],
    ) -> Result<LogOffset, MalformedEffect> {
        let guards = self.lock_all_of(partition, database, effects)?;
        self.receive_locked(
            guards,
            (origin, origin_end),
            (version, partition, database),
            effects,
        )
    }

    /// The same for a record of one partition, without blocking for cold values.
    pub async fn receive_loaded(
        &self,
        origin: (Incarnation, LogOffset),
        record @ (_, partition, database): (Version, PartitionId, DatabaseId),
        effects: &[u8],
    ) -> Result<LogOffset, MalformedEffect> {
        self.partitions_of(partition, database, effects)?;
        let (guard, _loaded) = self
            .lock_loaded(partition, |missing, it| {
                missing.add_effects(it, database, effects)
            })
            .await;
        self.receive_locked([guard].into(), origin, record, effects)
    }

    fn receive_locked(
        &self,
        mut guards: Guards<'_>,
        (origin, origin_end): (Incarnation, LogOffset),
        (version, partition, database): (Version, PartitionId, DatabaseId),
        effects: &[u8],
    ) -> Result<LogOffset, MalformedEffect> {
        let stamp = Stamp::new(version, origin);
        let is_new = self.merge_all(&mut guards, Stamped::new(database, stamp, effects))?;
        let offset = if is_new {
            let header = RecordHeader {
                version,
                partition,
                database,
                kind: RECEIVED,
            };
            self.waited_keys.changed(database, effects);
            self.append_received(header, origin, origin_end, effects)
        } else {
            // The effects arrived earlier by another way, and may not be stored yet.
            self.log.appended()
        };
        self.unlock(guards);
        self.notify_remote_changes([(database, effects)]);
        Ok(offset)
    }

    /// Merges the state of keys of one partition as another replica knows it: stamped effects, the first of database 0. The
    /// caller must have checked that the log has room.
    pub async fn merge_loaded(
        &self,
        partition: PartitionId,
        state: &[u8],
    ) -> Result<(), MalformedEffect> {
        let database = DatabaseId::DEFAULT;
        self.partitions_of(partition, database, state)?;
        let (guard, _loaded) = self
            .lock_loaded(partition, |missing, it| {
                missing.add_effects(it, database, state)
            })
            .await;
        let mut guards = Guards::from([guard]);
        if self.merge_all(&mut guards, Stamped::new(database, Stamp::ZERO, state))? {
            let header = RecordHeader {
                version: guards
                    .first()
                    .map_or(Version::ZERO, |guard| guard.version()),
                partition,
                database,
                kind: RECEIVED,
            };
            self.append_received(header, Incarnation::default(), LogOffset::ZERO, state);
            self.waited_keys.changed(database, state);
        }
        self.unlock(guards);
        self.notify_remote_changes([(database, state)]);
        Ok(())
    }

    /// Appends what is known of keys of one partition as a record of this node, so that replicas receive it. Returns
    /// the end of the record; `None` if nothing is known, or the node is not part of a cluster.
    pub async fn append_loaded(
        &self,
        partition: PartitionId,
        keys: &[(DatabaseId, &[u8])],
    ) -> Result<Option<LogOffset>, ColdError> {
        let (guard, _loaded) = self
            .lock_loaded(partition, |missing, it| {
                keys.iter()
                    .for_each(|&(database, key)| missing.add_key(it, database, key))
            })
            .await;
        let Some(incarnation) = self.store.incarnation() else {
            return Ok(None);
        };
        let mut payload = Vec::new();
        encode_incarnation(incarnation, &mut payload);
        let before = payload.len();
        for &(database, key) in keys {
            guard.try_encode_state(database, key, Wait::No, &mut payload)?;
        }
        if payload.len() == before {
            return Ok(None);
        }
        let header = RecordHeader {
            version: guard.version(),
            partition,
            database: DatabaseId::DEFAULT,
            kind: COORDINATED,
        };
        Ok(Some(self.log.append(header, &payload)))
    }

    /// Deletes everything in a partition that moved away in an epoch, unless it has been moving here again since.
    pub fn forget(&self, partition: PartitionId, left: Epoch) {
        let mut guard = self.store.lock(partition);
        if guard.joined_since() <= left {
            self.empty(&mut guard);
            self.unlock([guard]);
        }
    }

    /// Empties a partition, unless this node leads it: then it has the only replica that others can continue from, as far as it
    /// knows.
    fn empty(&self, guard: &mut PartitionGuard<'_>) {
        if !(guard.is_linearizable_replica() && guard.is_led()) {
            guard.index_position(self.log.appended());
            guard.empty();
            self.log_forgotten(guard, &[]);
            self.emptied(guard);
        }
    }

    /// Empties a partition that has been moving here since an epoch. Data from an earlier, cancelled
    /// move must not come back: other replicas may have deleted it since, and forgotten its tombstones. Idempotent for the
    /// same move, even after a restart.
    pub fn join(&self, partition: PartitionId, since: Epoch) {
        let mut guard = self.store.lock(partition);
        if guard.joined_since() < since {
            // A linearizable replica may have gaps from the time between two moves here.
            self.empty(&mut guard);
        }
        guard.show(ConsistencyMode::Eventual);
        if guard.joined() != since {
            guard.set_joined(since);
            guard.clear_all();
            let garbage = guard.take_garbage();
            guard.show(ConsistencyMode::Linearizable);
            // Changes may have passed by between two moves here.
            if (guard.replica()).is_some_and(|replica| replica.is_in_sync() && !replica.leads()) {
                guard.change_replica(ReplicaState::miss);
                self.log_replica(&mut guard);
            }
            self.log_forgotten(&mut guard, &since.0.to_le_bytes());
            self.unlock([guard]);
            self.reclaimer.free(garbage);
        }
    }

    fn log_forgotten(&self, guard: &mut PartitionGuard<'_>, payload: &[u8]) {
        let version = match guard.is_linearizable_replica() {
            true => guard.adopt(Version::ZERO),
            false => guard.version(),
        };
        let header = RecordHeader {
            version,
            partition: guard.id(),
            database: DatabaseId::DEFAULT,
            kind: FORGET,
        };
        self.log.append(header, payload);
    }

    pub(crate) fn append_received(
        &self,
        header: RecordHeader,
        origin: Incarnation,
        origin_end: LogOffset,
        effects: &[u8],
    ) -> LogOffset {
        let mut payload = Vec::with_capacity(effects.len() + 16);
        encode_incarnation(origin, &mut payload);
        payload.extend_from_slice(&origin_end.to_u64().to_le_bytes());
        payload.extend_from_slice(effects);
        self.log.append(header, &payload)
    }

    /// Locks the partition of a record. For a record of several partitions, locks those of its keys, or all if it
    /// changes whole databases. Reads all effects first, so that a malformed record changes nothing.
    fn lock_all_of(
        &self,
        partition: PartitionId,
        database: DatabaseId,
        effects: &[u8],
    ) -> Result<Guards<'_>, MalformedEffect> {
        let ids = self
            .partitions_of(partition, database, effects)?
            .into_iter();
        Ok(ids.map(|id| self.store.lock_eventual(id)).collect())
    }

    /// Checks a record, and returns the partitions that it needs.
    fn partitions_of(
        &self,
        partition: PartitionId,
        database: DatabaseId,
        effects: &[u8],
    ) -> Result<SmallVec<PartitionId, 16>, MalformedEffect> {
        if partition != MANY && partition.0 >= self.store.layout().count() {
            return Err(MalformedEffect { at: 0 });
        }
        let mut ids = SmallVec::<PartitionId, 16>::new();
        let mut everywhere = false;
        for effect in Effects::new(database, effects).of(ConsistencyMode::Eventual) {
            match effect?.1.key() {
                Some(key) => {
                    let id = self.store.partition_of(key);
                    if partition != MANY && id != partition {
                        return Err(MalformedEffect { at: 0 });
                    }
                    ids.push(id);
                }
                None => everywhere = true,
            }
        }
        if partition != MANY {
            ids.clear();
            ids.push(partition);
        } else if everywhere {
            ids = self.store.ids().collect();
        }
        ids.sort_unstable();
        ids.dedup();
        Ok(ids)
    }

    fn guard_of(&self, guards: &[PartitionGuard<'_>], effect: &Effect<'_>) -> Option<usize> {
        let id = self.store.partition_of(effect.key()?);
        guards.iter().position(|guard| guard.id() == id)
    }

    /// Merges effects. Returns whether any of them may have changed something.
    fn merge_all(
        &self,
        guards: &mut [PartitionGuard<'_>],
        effects: Stamped<'_>,
    ) -> Result<bool, MalformedEffect> {
        let access = self.access_at(coterie_base::clock::Clock::System.now_ms());
        let mut is_new = false;
        for effect in effects {
            let (database, effect, stamp) = effect?;
            let concerned = match self.guard_of(guards, &effect) {
                Some(index) => &mut guards[index..=index],
                None => &mut guards[..],
            };
            for guard in concerned {
                // One that has lost may have left a mark.
                is_new |= guard.merge(database, &effect, stamp, &access) != Merged::Known;
            }
        }
        Ok(is_new)
    }

    /// Runs maintenance on a partition. The garbage is freed after the lock is released.
    pub fn tidy(&self, partition: PartitionId, work: impl FnOnce(&mut Partition)) {
        let mut guard = self.store.lock_eventual(partition);
        work(&mut guard);
        // Raising the GC watermark removes the keys that expired before it, and consumers take those for delivered.
        if guard.has_unlogged() && self.has_room_for_expiries() {
            self.flush_expiries(&mut guard);
        }
        self.unlock([guard]);
    }

    fn unlock<'a>(&self, guards: impl IntoIterator<Item = PartitionGuard<'a>>) {
        for mut guard in guards {
            if guard.has_garbage() {
                let garbage = guard.take_garbage();
                drop(guard);
                self.reclaimer.free(garbage);
            }
        }
    }
}
