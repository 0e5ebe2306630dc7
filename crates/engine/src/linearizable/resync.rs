//! The data side of a partial resynchronization: finds the keys in which a replica has diverged, rewinds it, replays the
//! leader's history on it, and copies single keys (R17 to R19, R21).

use std::collections::BTreeMap;

use coterie_consensus::{Position, ReplicaState, State, Term};
use coterie_disk::wal::RecordHeader;
use coterie_protocol::{DatabaseId, PartitionId, Version};
use coterie_store::Partition;
use coterie_store::effect::{Effect, MalformedEffect, Timing};
use coterie_store::linearizable::divergence::{
    DIVERGED_BYTES_MAX, DivergedKeys, Progress, is_replayed,
};
use coterie_store::value::module::Derived;

use crate::checkpoint::{begin_plain, encode_entry};
use crate::linearizable::deferred::Deferred;
use crate::linearizable::snapshot_transfer::SLICE_BYTES;
use crate::records::payloads::LoggedChange;
use crate::records::{REPLAYED, REWOUND};
use crate::{Engine, SnapshotChunk};

/// How a replica differs from an earlier point of its history.
pub struct Divergence {
    /// Its current position.
    pub position: Position,
    /// The earlier point, which is the same if the replica is only behind.
    pub base: Position,
    /// Keys may have expired there up to this time, in Unix milliseconds.
    pub time_ms: u64,
    /// The keys that were changed after `base`, and those that an interrupted resynchronization has yet to copy.
    pub keys: DivergedKeys,
}

/// Returns from where the leader of a term can resynchronize a replica. The vote keeps that from changing.
fn resumable(partition: &Partition, term: Term) -> Option<Progress> {
    let replica = partition
        .replica()
        .filter(|replica| replica.voted_term() == term)?;
    let is_shared = replica.position().term > Term::ZERO && replica.standing().is_complete();
    match replica.state() {
        State::OutOfSync if is_shared => Some(Progress::at(replica.position(), partition.time())),
        State::SnapshotTransfer(_) => partition.progress().map(|progress| Progress {
            time_ms: progress.time_ms.max(partition.time()),
            ..progress.clone()
        }),
        State::OutOfSync | State::InSync => None,
    }
}

impl Engine {
    /// Returns how partitions differ from their last positions up to a limit, for the leader of a term. Leaves out those that
    /// need a full resynchronization. Saves the changes beyond the limit, which either kind will discard. Blocks.
    pub fn divergences(
        &self,
        wanted: &BTreeMap<PartitionId, (Term, Position)>,
    ) -> BTreeMap<PartitionId, Divergence> {
        let mut budget = DIVERGED_BYTES_MAX;
        let current = wanted.iter().filter_map(|(&partition, &(term, limit))| {
            let progress = resumable(&self.store.lock(partition), term)?;
            budget = budget.checked_sub(progress.keys.bytes())?;
            let divergence = Divergence {
                position: progress.position,
                base: progress.position.min(limit),
                time_ms: progress.time_ms,
                keys: progress.keys,
            };
            Some((partition, divergence))
        });
        let (mut ahead, mut all): (BTreeMap<_, _>, _) =
            current.partition(|(_, it)| it.base < it.position);
        if !self.save_changes(
            ahead
                .iter()
                .map(|(id, it)| (*id, it.base..it.position))
                .collect(),
        ) {
            tracing::warn!(
                "the write-ahead log may lack some of the writes that this node discards"
            );
        }
        let Ok(mut history) = self.history(ahead.iter().map(|(id, it)| (*id, it.base))) else {
            return all;
        };
        let end = self.log.appended();
        let mut collect = |partition, change: LoggedChange<'_>| {
            coterie_base::test_hooks::inject_bug!(KeepsDivergedKeys, return);
            // Setting the time back has removed keys without naming them.
            let is_set_back = Timing::of(change.effects).set_back_from_ms.is_some();
            if let Some(divergence) = ahead.get_mut(&partition)
                && (is_set_back
                    || divergence
                        .keys
                        .add(change.payload(), |_| true, &mut budget)
                        .is_none())
            {
                ahead.remove(&partition);
            }
        };
        while history.read(end, &mut collect) {}
        all.extend(ahead.into_iter().filter_map(|(partition, divergence)| {
            let base = history.base(partition)?;
            let is_complete = history.position(partition) == Some(divergence.position);
            is_complete.then_some((partition, Divergence { base, ..divergence }))
        }));
        all
    }

    /// Logs that the time of a partition which this node leads has reached that of a replica, so that keys which have expired
    /// there can't come back (R19). Returns whether it has; it does not go beyond `limit_ms`. Blocks.
    pub fn reach_time_of(
        &self,
        partition: PartitionId,
        replica: &Divergence,
        limit_ms: u64,
    ) -> bool {
        let mut guard = self.store.lock(partition);
        let is_reached = guard.time() >= replica.time_ms;
        if is_reached && replica.base == replica.position {
            return true;
        }
        let before = guard.replica().map(ReplicaState::position);
        if before.is_some() && (is_reached || replica.time_ms <= self.held(limit_ms)) {
            self.pass_time(&mut guard, replica.time_ms);
        }
        guard.replica().map(ReplicaState::position) != before
    }

    /// Begins to resynchronize a replica for the leader of a term, if it is still at the position `from`: takes it back to the
    /// position of a change that deletes the diverged keys. Returns whether it did. Blocks.
    pub fn rewind(
        &self,
        partition: PartitionId,
        term: Term,
        from: Position,
        deletions: &LoggedChange<'_>,
    ) -> Result<bool, MalformedEffect> {
        let position = resumable(&self.store.lock(partition), term).map(|it| it.position);
        let has_begun = position == Some(from) && self.begin_resync(partition, term).is_ok();
        if has_begun && deletions.position != from {
            self.store.departed().note_discarded(partition);
        }
        Ok(has_begun && self.apply_history(REWOUND, partition, term, deletions)?)
    }

    /// Applies the next change of the leader's history. Returns whether that leader still resynchronizes the replica. Blocks.
    pub fn replay(
        &self,
        partition: PartitionId,
        term: Term,
        change: &LoggedChange<'_>,
    ) -> Result<bool, MalformedEffect> {
        coterie_base::test_hooks::inject_bug!(
            ReplaysOnlyCurrentTerm,
            if change.position.term < term {
                return self.apply_history(
                    REPLAYED,
                    partition,
                    term,
                    &LoggedChange::untimed(change.position, &[]),
                );
            }
        );
        self.apply_history(REPLAYED, partition, term, change)
    }

    fn apply_history(
        &self,
        kind: u8,
        partition: PartitionId,
        term: Term,
        change: &LoggedChange<'_>,
    ) -> Result<bool, MalformedEffect> {
        let (database, effects) = (change.database, change.effects);
        let checked = self.check_effects(partition, database, effects)?;
        let mut guard = self.store.lock(partition);
        if !guard
            .replica()
            .is_some_and(|replica| replica.is_receiving_snapshot_in(term))
        {
            return Ok(false);
        }
        let pinned = self.pin_for(&guard, database, effects);
        let is_long = effects.len() > SLICE_BYTES || checked.may_take_long || pinned.is_none();
        let held = is_long.then(|| self.hold_for_long(&guard));
        let version = self.apply_selected(
            &mut guard,
            (change.version, database),
            effects,
            is_replayed,
            None,
        );
        let (term, end) = change.position.to_bits();
        let origin = [term, end, change.version.to_bits()].map(u64::to_le_bytes);
        let header = RecordHeader {
            version,
            partition,
            database,
            kind,
        };
        let end = self
            .log
            .append_parts(header, [origin.as_flattened(), effects]);
        match kind {
            REWOUND => guard.rewound(change.position, change.payload(), end),
            _ => guard.replayed(change.position, (change.version, change.payload())),
        }
        self.waited_keys.changed(database, effects);
        drop(held);
        // The copies of diverged keys wait until the old values are freed, since there may be no room for both.
        let diverged = (kind == REWOUND).then(|| guard.take_garbage());
        self.free(guard);
        drop(diverged);
        Ok(true)
    }

    /// Takes some of the keys, and returns a snapshot chunk that replaces them and covers no range. `None` if this node no longer
    /// leads in the term. Blocks.
    pub fn chunk_of_keys(
        &self,
        partition: PartitionId,
        term: Term,
        keys: &mut DivergedKeys,
    ) -> Option<(SnapshotChunk, Deferred)> {
        let guard = self.store.lock(partition);
        let replica = guard
            .replica()
            .filter(|replica| replica.leads() && replica.voted_term() == term)?;
        let database = keys.first_database().unwrap_or(DatabaseId::DEFAULT);
        let mut block = Vec::new();
        begin_plain(database, &mut block);
        let mut deferred = Deferred::new(self, database, Derived::Included);
        while block.len() < SLICE_BYTES
            && !deferred.is_full()
            && let Some(key) = keys.pop_in(database)
        {
            encode_entry((Version::ZERO, 0), &mut block, |block| {
                Effect::Delete { key: &key }.encode(block)
            });
            if let Some(entry) = guard.find(database, &key, 0) {
                deferred.add_or_put(&guard, entry, &mut block);
            }
        }
        let mut chunk = SnapshotChunk {
            database,
            from: 0,
            to: Some(0),
            block,
            at: self.log.appended(),
            position: replica.position(),
            version: guard.version(),
            operations: keys.is_empty().then(|| self.last_effects(&guard)),
        };
        deferred.unlock(self, guard, &mut chunk.block);
        Some((chunk, deferred))
    }
}
