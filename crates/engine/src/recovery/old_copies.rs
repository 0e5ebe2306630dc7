//! Finds the old copies of incomplete replicas in the log, and goes back to them (R23).

use coterie_consensus::{Position, ReplicaState, State};
use coterie_disk::wal::Record;
use coterie_store::ConsistencyMode;

use super::{Load, Loading};
use crate::records::sections::{self, Section};
use crate::records::{COORDINATED, FORGET, Payload, Problem, RECEIVED};
use crate::{CheckpointError, Engine, OldCopyEnds};

impl Load<'_> {
    /// Call it once all is loaded. Reads the log again only if a replica is incomplete.
    pub(crate) fn find_old_copies(&self) {
        let (engine, standings) = (self.engine, self.engine.standings());
        if engine.group_standing().snapshot_transfer.is_some() {
            self.log.records().for_each(|it| self.note_states(&it));
        }
        let mut copies = engine.old_copies.lock();
        for (id, standing) in engine.store.ids().zip(standings) {
            copies.set(id, standing);
        }
    }

    fn note_states(&self, record: &Record<'_>) {
        let count = self.engine.store.layout().count();
        let sections = sections::of(record).map_while(Result::ok);
        for section in sections.filter(|it| it.partition.0 < count) {
            let replica = match section.decoded() {
                Ok(Payload::Replica(replica) | Payload::Joined(replica, _)) => replica,
                Ok(Payload::Start(start)) => {
                    let position = Position::new(start.term, section.end);
                    ReplicaState::restored(start.term, position, State::InSync, false)
                }
                Ok(Payload::Alone | Payload::MovedAway) => ReplicaState::default(),
                _ => continue,
            };
            let mut copies = self.engine.old_copies.lock();
            match section.version > self.start(section.partition) {
                true => copies.note(section.partition, replica.standing(), record.offset),
                // The checkpoint has it, so it has no earlier state.
                false => copies.give_up(section.partition),
            }
        }
    }
}

impl Loading<'_> {
    /// Returns whether a record comes after the old copy that is loaded. Eventually consistent databases don't go back.
    pub(crate) fn is_after_old_copy(&self, record: &Section<'_>) -> bool {
        self.old_copy_end.is_some_and(|end| record.end > end)
            && !matches!(record.kind, COORDINATED | RECEIVED | FORGET)
    }

    /// Takes from such a record only its version, its vote, and whether the log may have lost changes.
    pub(crate) fn pass_over(&mut self, record: &Section<'_>) -> Result<(), Problem> {
        self.partition.show(ConsistencyMode::Linearizable);
        self.partition.clock().observe(record.version);
        if let Payload::Replica(later) | Payload::Joined(later, _) = record.decoded()? {
            self.partition.change_replica(|own| {
                let may_have_lost_log = own.may_have_lost_log() || later.may_have_lost_log();
                *own = ReplicaState::restored(
                    later.voted_term(),
                    own.position(),
                    State::OutOfSync,
                    may_have_lost_log,
                );
            });
        }
        Ok(())
    }
}

impl Engine {
    /// Makes the old copies that were loaded the state of the directory. Until then, no state of a replica may be logged: after
    /// a crash, it would follow the records that were passed over.
    pub(crate) fn adopt_old_copies(&self, ends: &OldCopyEnds) -> Result<(), CheckpointError> {
        for id in ends.keys() {
            let mut guard = self.store.lock(*id);
            // Its anchors lead to those records.
            drop(guard.log_index().map(std::mem::take));
            guard.index_position(self.log.appended());
        }
        self.checkpoint_with(self.checkpoints.claim()?, &mut || {})?;
        self.forget_prior_votes();
        Ok(())
    }
}
