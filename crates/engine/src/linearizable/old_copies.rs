//! Keeps a replica's last complete state on the disk while a resynchronization overwrites it in memory (R23).
//!
//! That *old copy* is the last checkpoint and the log up to the record with which the replica ceased to be complete. So it
//! lasts as long as no checkpoint has anything from after that record.

use std::collections::BTreeMap;

use coterie_consensus::{Position, ReplicaState, Standing, Term, group};
use coterie_disk::wal::LogOffset;
use coterie_protocol::PartitionId;
use coterie_store::PartitionGuard;

use crate::Engine;

/// For each partition that has an old copy, where that ends in the log.
pub type OldCopyEnds = BTreeMap<PartitionId, LogOffset>;

struct OldCopy {
    end: LogOffset,
    /// Its position may lack the changes since the replica's state was last logged.
    standing: Standing,
}

/// Follows the logged states of the partitions, while the node runs and when it recovers.
pub(crate) struct OldCopies {
    standings: Vec<Standing>,
    /// The number of partitions by the terms of their position and their resynchronization, which tell whether a group is partial.
    counts: BTreeMap<(Term, Option<Term>), usize>,
    is_partial: bool,
    kept: BTreeMap<PartitionId, OldCopy>,
    /// The old copy that the last checkpoint was abandoned for. Another attempt would fare no better while it lasts.
    obstacle: Option<(PartitionId, LogOffset)>,
}

/// Returns whether a replica is a state that the partition once had under a leader.
fn is_worth_keeping(standing: Standing) -> bool {
    standing.is_complete() && standing.position.term > Term::ZERO
}

impl OldCopies {
    pub fn new(partitions: u16) -> Self {
        OldCopies {
            standings: vec![ReplicaState::default().standing(); partitions.into()],
            counts: BTreeMap::from([((Term::ZERO, None), partitions.into())]),
            is_partial: false,
            kept: BTreeMap::new(),
            obstacle: None,
        }
    }

    /// Sets the standing of a partition, and returns the one before.
    pub fn set(&mut self, id: PartitionId, now: Standing) -> Standing {
        let before = std::mem::replace(&mut self.standings[id.index()], now);
        let [from, to] = [before, now].map(|it| (it.position.term, it.snapshot_transfer));
        if from != to {
            *self.counts.entry(to).or_default() += 1;
            *self.counts.entry(from).or_default() -= 1;
            self.counts.retain(|_, count| *count > 0);
            let kinds =
                Vec::from_iter(
                    self.counts
                        .keys()
                        .map(|&(term, snapshot_transfer)| Standing {
                            position: Position::new(term, LogOffset::ZERO),
                            snapshot_transfer,
                            may_have_lost_log: false,
                        }),
                );
            let combined = group::standing(&kinds);
            self.is_partial = combined.snapshot_transfer.is_some_and(Term::is_grouped);
        }
        before
    }

    /// Notes a record with the standing of a partition, which begins at an offset.
    pub fn note(&mut self, id: PartitionId, now: Standing, end: LogOffset) {
        let was_partial = self.is_partial;
        let before = self.set(id, now);
        match (was_partial, self.is_partial) {
            (false, false) if now.snapshot_transfer.is_some() => self.keep(id, before, end),
            (false, false) => _ = self.kept.remove(&id),
            (false, true) => self.keep_group((id, before), end),
            (true, false) => {
                (self.kept).retain(|id, _| self.standings[id.index()].snapshot_transfer.is_some());
            }
            (true, true) => {}
        }
        let complete = Standing {
            snapshot_transfer: None,
            ..now
        };
        if !is_worth_keeping(complete) {
            // It was emptied or repaired.
            self.give_up(id);
        } else if let Some(old) = self.kept.get_mut(&id) {
            old.standing.may_have_lost_log |= now.may_have_lost_log;
        }
    }

    fn keep(&mut self, id: PartitionId, standing: Standing, end: LogOffset) {
        if is_worth_keeping(standing) {
            self.kept.entry(id).or_insert(OldCopy { end, standing });
        }
    }

    /// Keeps all partitions or none, since a transaction may have changed any of them.
    fn keep_group(&mut self, (changed, before): (PartitionId, Standing), end: LogOffset) {
        for id in (0..).map(PartitionId).take(self.standings.len()) {
            let standing = self.standings[id.index()];
            self.keep(id, if id == changed { before } else { standing }, end);
        }
        if self.kept.len() < self.standings.len() {
            self.kept.clear();
        }
    }

    /// Notes that the old copy of a partition is gone, and so that of its group.
    pub fn give_up(&mut self, id: PartitionId) {
        match self.is_partial {
            true => self.kept.clear(),
            false => _ = self.kept.remove(&id),
        }
    }

    fn holds_checkpoints(&self) -> bool {
        let lasts = |(id, end)| self.kept.get(&id).is_some_and(|it| it.end == end);
        self.is_partial && !self.kept.is_empty() || self.obstacle.is_some_and(lasts)
    }
}

impl Engine {
    /// Notes the state of a partition. Call it before the state is logged, unless this node has begun to lead.
    pub(crate) fn note_standing(&self, guard: &PartitionGuard<'_>) {
        let standing = guard.replica().cloned().unwrap_or_default().standing();
        let end = self.log.appended();
        self.old_copies.lock().note(guard.id(), standing, end);
    }

    /// Returns the standing that a partition would have with its old copy, if it has one.
    pub fn old_standing(&self, partition: PartitionId) -> Option<Standing> {
        let copies = self.old_copies.lock();
        copies.kept.get(&partition).map(|it| it.standing)
    }

    /// Returns the argument for [`Engine::open_old_copies`]. Only those ends are exact that recovery has found.
    pub fn old_copy_ends(&self) -> OldCopyEnds {
        let copies = self.old_copies.lock();
        copies.kept.iter().map(|(id, it)| (*id, it.end)).collect()
    }

    /// Returns whether there are old copies, and the disk has no room for more beside them.
    pub fn lacks_room_beside_old_copies(&self) -> bool {
        let has_any = !self.old_copies.lock().kept.is_empty();
        has_any && (self.log.has_failed_to_grow() || self.tiering.is_full())
    }

    /// Returns whether checkpoints wait for the end of a resynchronization.
    pub fn holds_checkpoints(&self) -> bool {
        let holds = self.old_copies.lock().holds_checkpoints();
        holds && !self.must_replace_old_copies()
    }

    /// Returns whether keeping them would stop the node's other partitions or databases. A partial group has none of those.
    pub(crate) fn must_replace_old_copies(&self) -> bool {
        let is_partial = self.old_copies.lock().is_partial;
        (!is_partial || self.store.has_eventual_databases()) && self.lacks_room_beside_old_copies()
    }

    /// Returns whether a checkpoint would destroy an old copy that ends at `spared` or later. `walked` has the end of the log
    /// after the walk of each partition.
    pub(crate) fn destroys_old_copy(&self, walked: &[LogOffset], spared: LogOffset) -> bool {
        let mut copies = self.old_copies.lock();
        let obstacle = (copies.kept.iter().map(|(id, it)| (*id, it.end)))
            .find(|(id, end)| (spared..walked[id.index()]).contains(end));
        copies.obstacle = obstacle;
        obstacle.is_some()
    }

    /// Gives up the old copies that end before an offset. Returns their number.
    pub fn give_up_old_copies(&self, before: LogOffset) -> usize {
        let mut copies = self.old_copies.lock();
        let count = copies.kept.len();
        let replaced = copies.kept.iter().filter(|(_, it)| it.end < before);
        for id in Vec::from_iter(replaced.map(|(id, _)| *id)) {
            copies.give_up(id);
        }
        count - copies.kept.len()
    }
}
