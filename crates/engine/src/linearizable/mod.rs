//! Applies and logs the terms, votes and changes of linearizable partitions. `coterie-consensus` has the rules.
//!
//! The leader's changes are [`EFFECTS`](crate::EFFECTS) records, like those of a single node. The other records of a linearizable
//! partition (`records/mod.rs`) have a version of their own, so that recovery knows which of them a checkpoint has.

pub(crate) mod appliers;
pub(crate) mod backlog;
pub mod deferred;
pub(crate) mod discarded;
pub(crate) mod followed;
pub(crate) mod followed_batch;
pub(crate) mod group;
#[cfg(test)]
pub(crate) mod group_tests;
pub mod history;
pub(crate) mod modes;
#[cfg(test)]
pub(crate) mod modes_tests;
pub(crate) mod moved;
pub(crate) mod old_copies;
pub(crate) mod past;
pub(crate) mod prior_votes;
pub mod repair;
pub mod resync;
pub mod salvage;
pub(crate) mod snapshot_transfer;

use std::sync::atomic::Ordering;

use coterie_consensus::{Outdated, Position, ReplicaState, Standing, State, Term};
use coterie_disk::wal::{LogOffset, Loss, RecordHeader};
use coterie_protocol::{DatabaseId, Epoch, Incarnation, PartitionId, Version};
use coterie_store::{PartitionGuard, Store};

use crate::Engine;
use crate::records::modes::Modes;
use crate::records::payloads::{StartBody, encode_replica};
use crate::records::{JOINED, REPLICA_STATE, START};

/// Position, before the first term, of a replica whose data has all been eventually consistent so far.
const ONLY_EVENTUAL: LogOffset = LogOffset::new(0, 1);

impl Engine {
    /// Makes every partition a linearizable replica, with the data that it has. If the node returns to its cluster (`is_back`),
    /// there are two reasons why a partition may not be one yet. An earlier version has written it, and its data stays eventually
    /// consistent until the leader switches it. Or a repair has discarded the replica's state.
    pub fn begin_linearizable(&self, is_back: bool) {
        let repair = self
            .log
            .loss()
            .filter(|loss| is_back && loss.includes_synced());
        self.make_rest_linearizable(is_back && repair.is_none(), repair);
    }

    /// Before [`Engine::begin_linearizable`], on a member that no version before leaders has run: a partition that is not a
    /// linearizable replica has lost the record of that in a crash, and perhaps changes behind it (R11).
    pub fn resume_linearizable(&self) {
        coterie_base::test_hooks::inject_bug!(TakesCrashForOldVersion, return);
        self.make_rest_linearizable(false, self.log.loss().or(Some(Loss::Reboot)));
    }

    fn make_rest_linearizable(&self, was_eventual: bool, loss: Option<Loss>) {
        for id in self.store.ids() {
            let mut guard = self.store.lock(id);
            if guard.is_linearizable_replica() {
                continue;
            }
            self.flush_expiries(&mut guard);
            if was_eventual {
                guard.assume_eventual_if_unrecorded();
            }
            // Not the same history as that of a replica that has always been empty.
            let end = if guard.has_keys() {
                self.log.appended()
            } else if !guard.eventual_databases().is_empty() {
                ONLY_EVENTUAL
            } else {
                LogOffset::ZERO
            };
            let position = Position::new(Term::ZERO, end);
            let replica = ReplicaState::restored(Term::ZERO, position, State::OutOfSync, false);
            guard.change_replica(|own| *own = replica);
            if let Some(loss) = loss {
                guard.change_replica(|replica| record_loss(replica, loss));
            }
            if !guard.eventual_databases().is_empty() {
                let modes = Modes {
                    is_good: true,
                    eventual_databases: guard.eventual_databases().clone(),
                    ..Modes::default()
                };
                self.log_modes(&mut guard, &modes);
            }
            self.log_replica(&mut guard);
        }
    }

    /// Makes this a server of its own again, the last one of a cluster that has shrunk.
    pub fn go_alone(&self) {
        let (mut intents, mut was_member) = (Vec::new(), false);
        for id in self.store.ids() {
            let mut guard = self.store.lock(id);
            if guard.is_linearizable_replica() || !guard.eventual_databases().is_empty() {
                intents.extend(guard.intents_mut().map(std::mem::take));
                guard.go_alone();
                was_member = true;
                self.log_linearizable(&mut guard, REPLICA_STATE, &[]);
            }
        }
        if was_member {
            self.restart_history();
        }
        self.conclude_alone(&intents);
    }

    /// Makes a replica electable if it was receiving a snapshot when its cluster was recovered.
    pub fn abandon_snapshot_transfer(&self, partition: PartitionId, own: Incarnation) {
        let mut guard = self.store.lock(partition);
        if guard
            .replica()
            .is_some_and(|replica| replica.standing().snapshot_transfer.is_some())
        {
            guard.change_replica(|replica| replica.abandon_snapshot_transfer(own));
            self.log_replica(&mut guard);
        }
    }

    /// Drops a replica that a recovered cluster does not use, and its vote: the terms there may be lower.
    pub fn reset_replica(&self, partition: PartitionId) {
        self.forget(partition, Epoch(u64::MAX));
        let mut guard = self.store.lock(partition);
        if guard.is_linearizable_replica() {
            guard.change_replica(|replica| *replica = ReplicaState::default());
            self.log_replica(&mut guard);
        }
    }

    /// Notes that all other nodes have followed the log up to there.
    pub fn set_everywhere(&self, offset: LogOffset) {
        self.everywhere.store(offset.to_u64(), Ordering::Relaxed);
    }

    /// Returns up to where all other nodes have followed the log.
    pub fn everywhere(&self) -> LogOffset {
        LogOffset::from_u64(self.everywhere.load(Ordering::Relaxed))
    }

    /// Returns the state of this node's replica of a partition. Its position may lack the change of a long command that is
    /// ending.
    pub fn replica_of(&self, partition: PartitionId) -> ReplicaState {
        loop {
            if let Some(replica) = self.try_replica_of(partition) {
                return replica;
            }
        }
    }

    /// The same, unless the partition stays locked.
    pub fn try_replica_of(&self, partition: PartitionId) -> Option<ReplicaState> {
        let stored = || {
            Some(
                self.store
                    .lock_briefly(partition)?
                    .replica()
                    .cloned()
                    .unwrap_or_default(),
            )
        };
        self.backlogs.replica_of(partition).or_else(stored)
    }

    pub(crate) fn log_replica(&self, guard: &mut PartitionGuard<'_>) -> LogOffset {
        let mut payload = Vec::new();
        if let Some(replica) = guard.replica() {
            encode_replica(replica, &mut payload);
        }
        let end = self.log_linearizable(guard, REPLICA_STATE, &payload);
        guard.index_logged_state();
        guard.index_position(end);
        end
    }

    pub(crate) fn log_linearizable(
        &self,
        guard: &mut PartitionGuard<'_>,
        kind: u8,
        payload: &[u8],
    ) -> LogOffset {
        if matches!(kind, REPLICA_STATE | JOINED) {
            self.note_standing(guard);
        }
        self.log.append(next_header(guard, kind), payload)
    }

    /// Votes in a term, after which the replica accepts nothing of earlier terms. Returns the standing to send with the vote, and
    /// the offset up to which the log must be durable before that.
    ///
    /// # Errors
    /// The replica has voted in a later term.
    pub fn vote_for(
        &self,
        partition: PartitionId,
        term: Term,
    ) -> Result<(Standing, LogOffset), Outdated> {
        self.leave_group(partition, term);
        let mut guard = self.store.lock(partition);
        self.log_pending_time(&mut guard);
        let standing = guard.change_replica(|replica| replica.vote_for(term))?;
        coterie_base::test_hooks::inject_bug!(UnsyncedVote, {
            self.log_replica(&mut guard);
            return Ok((standing, LogOffset::ZERO));
        });
        Ok((standing, self.log_replica(&mut guard)))
    }

    /// Begins to lead a partition in a term in which a majority has voted, from the position that this node reported with its own
    /// vote. Returns the end of the record with which it starts; `None` if the replica has voted in another term since or is
    /// gone, or the node has a new incarnation. `behind` has the offsets at which lagging replicas end. The record resends the
    /// changes after the first of these for which they are still kept.
    pub fn lead(
        &self,
        partition: PartitionId,
        term: Term,
        after: Position,
        behind: &[LogOffset],
    ) -> Option<LogOffset> {
        let mut guard = self.store.lock(partition);
        let start = start_of(&self.store, &guard, term, after, behind)?;
        let mut payload = Vec::new();
        start.encode(&mut payload);
        let end = self.log_linearizable(&mut guard, START, &payload);
        guard.change_replica(|replica| replica.lead(Position::new(term, end)));
        // The change feed finds a term only by an anchor in it, and this one may end before the next anchor is due.
        guard.index_position(end);
        self.note_standing(&guard);
        Some(end)
    }

    /// Stops leading a partition. Returns the term in which it led.
    pub fn step_down(&self, partition: PartitionId) -> Option<Term> {
        let mut guard = self.store.lock(partition);
        let led = guard
            .replica()
            .filter(|replica| replica.leads())
            .map(ReplicaState::voted_term);
        if led.is_some() {
            self.log_pending_time(&mut guard);
            guard.change_replica(ReplicaState::step_down);
        }
        led
    }

    /// Records that changes may be missing that were acknowledged (R11).
    pub(crate) fn note_possible_log_loss(&self, loss: Loss) {
        coterie_base::test_hooks::inject_bug!(HidesLostTail, return);
        for id in self.store.ids() {
            let mut guard = self.store.lock(id);
            if guard.is_linearizable_replica() {
                guard.change_replica(|replica| record_loss(replica, loss));
                self.log_replica(&mut guard);
            }
        }
    }

    /// Records that the leader of a term, which goes on, has sent everything again that this node may have lost (R11).
    pub fn caught_up(&self, partition: PartitionId, term: Term) {
        let mut guard = self.store.lock(partition);
        let may_have_lost_log = |replica: &ReplicaState| {
            replica.may_have_lost_log() && replica.is_in_sync() && replica.voted_term() == term
        };
        if guard.replica().is_some_and(may_have_lost_log) {
            guard.change_replica(ReplicaState::caught_up);
            self.log_replica(&mut guard);
        }
    }

    /// Records that changes of an incarnation were missed.
    pub fn miss_changes_of(&self, incarnation: Incarnation) {
        for id in self.store.ids() {
            let mut guard = self.store.lock(id);
            let follows = |replica: &ReplicaState| {
                replica.is_in_sync() && replica.voted_term().leader() == incarnation
            };
            if guard.replica().is_some_and(follows) {
                guard.change_replica(ReplicaState::miss);
                self.log_replica(&mut guard);
            }
        }
    }

    pub(crate) fn free(&self, mut guard: PartitionGuard<'_>) {
        if guard.has_garbage() {
            let garbage = guard.take_garbage();
            drop(guard);
            self.reclaimer.free(garbage);
        }
    }

    /// Notes that a replica was emptied. Its vote stays.
    pub(crate) fn emptied(&self, guard: &mut PartitionGuard<'_>) {
        let Some(voted_term) = guard.replica().map(ReplicaState::voted_term) else {
            return;
        };
        let empty = ReplicaState::restored(voted_term, Position::ZERO, State::OutOfSync, false);
        guard.change_replica(|replica| *replica = empty);
        guard.intents_mut().map(std::mem::take);
        self.log_replica(guard);
        self.store.departed().note_discarded(guard.id());
    }

    /// Notes the keys of the changes from just before [they were tracked](Engine::track_written_keys). Locks each partition.
    pub fn recall_written_keys(&self) {
        let partitions = self.store.layout().count().into();
        for id in self.store.ids() {
            self.store.lock(id).recall_written_keys(partitions);
        }
    }

    /// Notes a change that this node has logged as a partition's leader, and keeps its effects for replicas that lack it.
    /// Without them, the gap makes the next change drop those before.
    #[inline]
    pub(crate) fn wrote(
        &self,
        guard: &mut PartitionGuard<'_>,
        header: RecordHeader,
        end: LogOffset,
        effects: Option<&[u8]>,
    ) {
        let before = guard.change_replica(|replica| {
            let before = replica.position();
            replica.wrote(end);
            before
        });
        if let Some(effects) = effects {
            if self.tracks_written_keys() {
                guard.note_written_keys(before, effects, self.store.layout().count().into());
            }
            guard.keep_change(
                before,
                (end, header.version, header.database),
                effects,
                self.everywhere(),
            );
        }
    }
}

fn record_loss(replica: &mut ReplicaState, loss: Loss) {
    match loss {
        Loss::Reboot => replica.note_possible_log_loss(),
        Loss::Copy => replica.set_rolled_back(),
        Loss::Repair => replica.set_damaged(),
    }
}

/// Returns the header of a record about a partition's replica, which takes the next version.
pub(crate) fn next_header(guard: &mut PartitionGuard<'_>, kind: u8) -> RecordHeader {
    RecordHeader {
        version: guard.adopt(Version::ZERO),
        partition: guard.id(),
        database: DatabaseId::DEFAULT,
        kind,
    }
}

/// Returns the start of a term, for the arguments of [`Engine::lead`].
pub(crate) fn start_of(
    store: &Store,
    guard: &PartitionGuard<'_>,
    term: Term,
    after: Position,
    behind: &[LogOffset],
) -> Option<StartBody> {
    // Read under the lock: a renewal of the incarnation is either seen here, or finds the term and ends it.
    if store.incarnation().is_some_and(|own| own != term.leader()) {
        return None;
    }
    let replica = guard.replica()?;
    let is_complete =
        !matches!(replica.state(), State::SnapshotTransfer(_)) && replica.position() == after;
    if replica.voted_term() != term || replica.leads() || !is_complete {
        return None;
    }
    let changes = |from: &LogOffset| {
        let changes = guard.changes_since(Position::new(after.term, *from));
        (!changes.is_empty()).then_some((*from, changes))
    };
    let (from, past) = behind.iter().find_map(changes).unwrap_or_default();
    Some(StartBody {
        term,
        after,
        past,
        from,
    })
}
