//! Switches databases between the linearizable and the eventually consistent mode, and logs the switch.
//!
//! The leader of a partition decides when. Its record is one of the partition's changes, so in-sync replicas switch at the same
//! point, and have the same keys afterwards. A database that becomes linearizable is closed first: each replica takes no more
//! writes, and the leader merges what all of them have.

use coterie_base::databases::Databases;
use coterie_consensus::{Position, ReplicaState, Term};
use coterie_disk::wal::LogOffset;
use coterie_protocol::{DatabaseId, Incarnation, PartitionId, Version};
use coterie_store::{ConsistencyMode, PartitionGuard};

use crate::Engine;
use crate::records::modes::{Modes, replay_modes};
use crate::records::{CHANGED_OVER, MODES, Problem};

impl Engine {
    /// Returns how a database is kept in a partition, and whether it takes no writes at the moment.
    #[inline]
    pub fn mode_of(&self, partition: PartitionId, database: DatabaseId) -> (ConsistencyMode, bool) {
        if !self.store.has_eventual_databases() {
            return (ConsistencyMode::Linearizable, false);
        }
        let guard = self.store.lock(partition);
        (guard.mode_of(database), guard.closed().contains(database))
    }

    /// Returns the eventually consistent databases of a partition, and those of them that take no writes at the moment.
    pub fn modes_in(&self, partition: PartitionId) -> (Databases, Databases) {
        if !self.store.has_eventual_databases() {
            return Default::default();
        }
        let guard = self.store.lock(partition);
        (guard.eventual_databases().clone(), guard.closed())
    }

    /// Returns whether any database of a partition is eventually consistent.
    pub fn has_eventual_databases(&self, partition: PartitionId) -> bool {
        self.store.has_eventual_databases()
            && !self.store.lock(partition).eventual_databases().is_empty()
    }

    /// Returns whether a full disk keeps databases from becoming eventually consistent.
    pub fn lacks_room_to_merge(&self) -> bool {
        self.log.has_room_failure() && !self.has_room_for_expiries()
    }

    /// Logs which databases are eventually consistent.
    pub(crate) fn log_modes(&self, guard: &mut PartitionGuard<'_>, modes: &Modes) -> LogOffset {
        let mut payload = Vec::new();
        modes.encode(&mut payload);
        self.log_linearizable(guard, MODES, &payload)
    }

    /// Takes no more writes of these databases for the leader of a term, until they are linearizable or this is called again.
    /// Returns whether that is still the term in which this replica has last voted.
    pub fn close_databases(
        &self,
        partition: PartitionId,
        term: Term,
        databases: Databases,
    ) -> bool {
        let mut guard = self.store.lock(partition);
        if guard.replica().map(ReplicaState::voted_term) != Some(term) {
            return false;
        }
        if guard.closed() != databases {
            guard.close(databases.clone());
            let modes = Modes {
                is_good: true,
                eventual_databases: guard.eventual_databases().clone(),
                closed: databases,
                ..Modes::default()
            };
            self.log_modes(&mut guard, &modes);
        }
        true
    }

    /// As the leader in a term, makes exactly these databases eventually consistent. Those that were linearizable take no writes
    /// before this is called again, when a majority has the change. Returns the end of its record; `None` if another node leads,
    /// a distributed transaction has to end first, the log has no room, or a collection on disk is unreadable.
    pub fn change_over(
        &self,
        partition: PartitionId,
        term: Term,
        eventual_databases: Databases,
    ) -> Option<LogOffset> {
        let _loaded = self.load_collections(partition, &eventual_databases)?;
        let mut guard = self.store.lock(partition);
        let leads = |replica: &ReplicaState| replica.leads() && replica.voted_term() == term;
        if !guard.replica().is_some_and(leads) {
            return None;
        }
        let linearizable = guard.eventual_databases().without(&eventual_databases);
        let closed = eventual_databases.without(guard.eventual_databases());
        // Distributed transactions need a leader to end. No new ones begin in these databases.
        if guard
            .intents_mut()?
            .all
            .values()
            .any(|it| it.databases().any(|id| closed.contains(id)))
        {
            return None;
        }
        // Only databases that become eventually consistent need that time. Others must open again even on a full disk, to take
        // deletions.
        if !self.expire_until_now(&mut guard) && !closed.is_empty() {
            return None;
        }
        guard.show(ConsistencyMode::Eventual);
        let latest = guard.version();
        guard.show(ConsistencyMode::Linearizable);
        // Later than all that was merged.
        let at = guard.adopt(latest.successor());
        let time_ms = self.clock_behind(at.millis(), at.millis());
        let expired_by = time_ms.unwrap_or(at.millis());
        guard.show(ConsistencyMode::Eventual);
        let digests = linearizable.iter();
        let digests = digests.map(|database| (database, guard.digest_of(database, expired_by)));
        let digests = digests.collect();
        guard.show(ConsistencyMode::Linearizable);
        self.expire_before_switch(&mut guard, expired_by);
        let modes = Modes {
            is_good: true,
            keeps_keys: false,
            at,
            time_ms,
            eventual_databases,
            closed,
            digests,
        };
        let mut payload = Vec::new();
        modes.encode(&mut payload);
        let end = self.log_linearizable(&mut guard, CHANGED_OVER, &payload);
        guard.change_replica(|replica| replica.wrote(end));
        replay_modes(&mut guard, modes);
        self.free(guard);
        Some(end)
    }

    /// Applies the leader's switch of modes, whose record ends there in its log. Returns the end of the
    /// record in the own log; `None` if the replica is out of sync, or has the change already.
    pub fn follow_modes(
        &self,
        from: Incarnation,
        (end, version): (LogOffset, Version),
        partition: PartitionId,
        body: &[u8],
    ) -> Result<Option<LogOffset>, Problem> {
        let modes = Modes::decode(body).ok_or(Problem::Block)?;
        let loaded = self.load_collections(partition, &modes.eventual_databases);
        let mut guard = self.store.lock(partition);
        let is_next = |replica: &ReplicaState| replica.would_take(from, end);
        if !guard.replica().is_some_and(is_next) {
            return Ok(None);
        }
        guard.show(ConsistencyMode::Eventual);
        let mut digests = modes.digests.iter();
        let is_same = digests.all(|(id, digest)| guard.digest_of(*id, modes.time()) == *digest);
        guard.show(ConsistencyMode::Linearizable);
        if !is_same || loaded.is_none() {
            // It stays as it is until the leader has resynchronized it.
            tracing::debug!(%partition, "eventually consistent databases differ from the leader's");
            guard.change_replica(|replica| match replica.voted_term() {
                term if term.is_grouped() => replica.fall_behind(Position::new(term, end)),
                _ => replica.miss(),
            });
            self.log_replica(&mut guard);
            return Ok(None);
        }
        guard.change_replica(|replica| replica.take(from, end));
        guard.adopt(version);
        self.expire_before_switch(&mut guard, modes.time());
        Ok(Some(self.take_modes(guard, modes)))
    }

    /// Adopts the leader's consistency modes, without the databases' keys: those come with the snapshot transfer, or from
    /// other replicas.
    pub fn copy_modes(
        &self,
        partition: PartitionId,
        body: &[u8],
        is_moving_here: bool,
    ) -> Result<LogOffset, Problem> {
        let modes = Modes::decode(body).ok_or(Problem::Block)?;
        let guard = self.store.lock(partition);
        let modes = Modes {
            is_good: false,
            keeps_keys: !is_moving_here && *guard.eventual_databases() == modes.eventual_databases,
            ..modes
        };
        Ok(self.take_modes(guard, modes))
    }

    fn take_modes(&self, mut guard: PartitionGuard<'_>, modes: Modes) -> LogOffset {
        self.log_modes(&mut guard, &modes);
        replay_modes(&mut guard, modes);
        let own = self.log_replica(&mut guard);
        self.free(guard);
        own
    }

    /// Returns the consistency modes, for a replica that receives a snapshot.
    pub fn modes_of(&self, partition: PartitionId) -> Modes {
        let guard = loop {
            if let Some(guard) = self.store.lock_briefly(partition) {
                break guard;
            }
        };
        Modes {
            is_good: false,
            at: guard.version(),
            eventual_databases: guard.eventual_databases().clone(),
            closed: guard.closed(),
            ..Modes::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn modes_round_trip(
            (is_good, keeps_keys, at, time_ms) in any::<(bool, bool, u64, Option<u64>)>(),
            databases in prop::collection::vec(any::<u16>(), 0..4),
            digests in prop::collection::vec(any::<(u16, u64)>(), 0..4),
        ) {
            let modes = Modes {
                is_good,
                keeps_keys,
                at: Version::from_bits(at),
                time_ms,
                eventual_databases: databases.iter().map(|number| DatabaseId(*number)).collect(),
                closed: databases.first().map(|number| DatabaseId(*number)).into_iter().collect(),
                digests: digests.iter().map(|(number, digest)| (DatabaseId(*number), *digest)).collect(),
            };
            let mut bytes = Vec::new();
            modes.encode(&mut bytes);
            prop_assert_eq!(Modes::decode(&bytes), Some(modes));
        }

        #[test]
        fn fuzz_modes(bytes in prop::collection::vec(any::<u8>(), 0..60)) {
            let _ = Modes::decode(&bytes);
        }
    }
}
