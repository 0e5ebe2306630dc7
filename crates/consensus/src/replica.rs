//! The state machine of one replica of a partition: its last vote, its position in the history, and what it accepts next.

use coterie_disk::wal::LogOffset;
use coterie_protocol::Incarnation;

use crate::{Position, Term};

/// How a replica's data relates to its position, and to its leader's log.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub enum State {
    /// *In sync*: it has a prefix of its leader's log, without gaps, and accepts the next change.
    InSync,
    /// *Out of sync*: it has everything up to its position, but accepts no change. It has voted in a later term, has missed
    /// changes, or has uncommitted ones that the new leader lacks.
    #[default]
    OutOfSync,
    /// *Snapshot transfer*: this term's leader is overwriting the data, so some keys are old and others new. The position says
    /// what it had before, and it can't lead. A partial resynchronization (R17) and a group's partial replica (G3) use this too.
    SnapshotTransfer(Term),
}

/// The consensus state of a *replica*, which is one node's copy of a partition. It does not include the data.
///
/// All of it is stored on disk, except for the leadership: a node that restarts has to be elected again.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct ReplicaState {
    voted_term: Term,
    position: Position,
    state: State,
    may_have_lost_log: bool,
    leads: bool,
}

/// A replica's *standing*: what it reports with its vote, so that the candidate can [choose](crate::choose) the leader.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Standing {
    /// The last change that it has.
    pub position: Position,
    /// The term whose leader is [sending it a snapshot](State::SnapshotTransfer), if any.
    pub snapshot_transfer: Option<Term>,
    /// *Possible log loss*: it may lack changes that it has acknowledged, for example because its machine lost power before
    /// they were synced (R11).
    pub may_have_lost_log: bool,
}

impl Standing {
    /// Returns whether the replica is *complete*: its data is a state that the partition once had, though perhaps an old one.
    /// It is not receiving a snapshot, has not lost its first start record, and is not [damaged](ReplicaState::set_damaged).
    pub fn is_complete(&self) -> bool {
        self.snapshot_transfer.is_none() && !self.is_damaged()
    }

    /// Returns whether it may have lost even what was synced.
    pub(crate) fn is_damaged(&self) -> bool {
        self.may_have_lost_log
            && (self.position.term == Term::ZERO || self.position.end.to_u64() & 1 == 1)
    }
}

/// Refusal of a message of an earlier term. Its sender must not lead any more.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Outdated {
    /// The latest term in which the replica has voted.
    pub voted_term: Term,
}

/// A *start record*: the first record of a term. It names the history that the new leader continues, so that each follower can
/// tell whether its own is a prefix of that (R4).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Start<'h> {
    /// The term, and where the record ends in its leader's log.
    pub position: Position,
    /// Positions of the leader's latest changes before the term, in order; the last one is where the leader went on from.
    /// The record has these changes, except for the first.
    pub history: &'h [Position],
}

/// The effect of a start record on a follower.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Joined {
    /// It is in sync once it has applied the changes of [`Start::history`] from this index on.
    InSync(usize),
    /// The record can't bring it in sync, so it has to be resynchronized (R7).
    OutOfSync,
    /// It had the record already, or this term's leader is already resynchronizing it.
    Known,
}

impl ReplicaState {
    /// Returns the state that was stored with these values.
    pub fn restored(
        voted_term: Term,
        position: Position,
        state: State,
        may_have_lost_log: bool,
    ) -> ReplicaState {
        ReplicaState {
            voted_term,
            position,
            state,
            may_have_lost_log,
            leads: false,
        }
    }

    /// Returns the highest term in which it has voted.
    pub fn voted_term(&self) -> Term {
        self.voted_term
    }

    /// Returns the last change that it has.
    pub fn position(&self) -> Position {
        self.position
    }

    /// Returns its state.
    pub fn state(&self) -> State {
        self.state
    }

    /// Returns whether it may lack changes that it has acknowledged.
    pub fn may_have_lost_log(&self) -> bool {
        self.may_have_lost_log
    }

    /// Returns whether this replica leads the partition.
    pub fn leads(&self) -> bool {
        self.leads
    }

    /// Returns whether it is in sync in the last term in which it has voted. Only then does it count toward commits (R5).
    pub fn is_in_sync(&self) -> bool {
        self.state == State::InSync && self.position.term == self.voted_term
    }

    /// Returns what it would report with a vote.
    pub fn standing(&self) -> Standing {
        Standing {
            position: self.position,
            snapshot_transfer: match self.state {
                State::SnapshotTransfer(term) => Some(term),
                State::InSync | State::OutOfSync => None,
            },
            may_have_lost_log: self.may_have_lost_log,
        }
    }

    /// Casts a *vote* in a term: from now on, the replica accepts nothing of earlier terms, so their leaders can't commit with
    /// its help (R2). The vote must be on disk before it is sent.
    ///
    /// # Errors
    /// It has voted in a later term, or this one has begun already.
    pub fn vote_for(&mut self, term: Term) -> Result<Standing, Outdated> {
        // The same candidate may ask again, as long as it has not begun.
        if term < self.voted_term || term <= self.position.term {
            return Err(Outdated {
                voted_term: self.voted_term,
            });
        }
        self.voted_term = term;
        self.leads = false;
        if self.state == State::InSync {
            self.state = State::OutOfSync;
        }
        Ok(self.standing())
    }

    /// Begins to lead, with a start record at this position of its own log. A majority must have voted in that term (R3).
    pub fn lead(&mut self, start: Position) {
        assert!(
            self.voted_term == start.term && !matches!(self.state, State::SnapshotTransfer(_)),
            "a replica leads only in the term of its vote, and not while it receives a snapshot"
        );
        self.position = start;
        self.state = State::InSync;
        self.leads = true;
        // The election has made this replica's history the partition's, whatever it has lost.
        self.may_have_lost_log = false;
    }

    /// Records a change of this replica itself, which ends there in its log (R1).
    pub fn wrote(&mut self, end: LogOffset) {
        coterie_base::test_hooks::inject_bug!(
            FollowerWrites,
            if !self.leads {
                return;
            }
        );
        assert!(self.leads, "only the leader writes");
        debug_assert!(end > self.position.end, "a log grows");
        self.position.end = end;
    }

    /// Records that the log has a change that ends there, when it is read after a restart.
    pub fn replayed(&mut self, end: LogOffset) {
        self.position.end = self.position.end.max(end);
    }

    /// Stops leading, without voting for another replica.
    pub fn step_down(&mut self) {
        self.leads = false;
    }

    /// Accepts the start record of a term (R4), which also counts as a vote in that term.
    ///
    /// # Errors
    /// It has voted in a later term.
    pub fn follow(&mut self, start: Start<'_>) -> Result<Joined, Outdated> {
        let term = start.position.term;
        if term < self.voted_term {
            return Err(Outdated {
                voted_term: self.voted_term,
            });
        }
        if term <= self.position.term || self.state == State::SnapshotTransfer(term) {
            return Ok(Joined::Known);
        }
        self.voted_term = term;
        self.leads = false;
        let has_no_transfer = !matches!(self.state, State::SnapshotTransfer(_));
        let known = start.history.iter().position(|at| *at == self.position);
        match known.filter(|_| has_no_transfer && !self.is_repaired()) {
            Some(known) => {
                self.position = start.position;
                self.state = State::InSync;
                // Possible log loss remains: the start record may be arriving a second time, ahead of the lost changes.
                Ok(Joined::InSync(known + 1))
            }
            None => {
                if has_no_transfer {
                    self.state = State::OutOfSync;
                }
                Ok(Joined::OutOfSync)
            }
        }
    }

    /// Accepts a change that ends at `end` in the leader's log (R2). Returns whether it has to be applied: not if the replica
    /// has it already, or is not in sync with that leader.
    pub fn take(&mut self, from: Incarnation, end: LogOffset) -> bool {
        let is_next = self.would_take(from, end);
        if is_next {
            self.position.end = end;
        }
        is_next
    }

    /// Returns what [`ReplicaState::take`] would.
    pub fn would_take(&self, from: Incarnation, end: LogOffset) -> bool {
        self.is_in_sync()
            && !self.leads
            && self.position.term.leader() == from
            && self.position.end < end
    }

    /// Records that changes of the leader were missed.
    pub fn miss(&mut self) {
        if self.state == State::InSync {
            self.state = State::OutOfSync;
        }
    }

    /// Records that the other partitions of its group go on without it. The group was last complete at this position, or
    /// before (G3).
    pub fn fall_behind(&mut self, complete: Position) {
        self.state = State::SnapshotTransfer(self.position.term);
        self.position = self.position.max(complete);
    }

    /// Returns whether it is receiving a snapshot from the leader of this term, as far as is known here.
    pub fn is_receiving_snapshot_in(&self, term: Term) -> bool {
        self.state == State::SnapshotTransfer(term) && self.voted_term == term
    }

    /// Begins to receive a snapshot from a term's leader (R7). Like accepting its start record, that counts as a vote.
    ///
    /// # Errors
    /// It has voted in a later term, or is in sync in this one, so that the leader counts it toward commits already.
    pub fn begin_snapshot_transfer(&mut self, term: Term) -> Result<(), Outdated> {
        if term < self.voted_term || term == self.voted_term && self.is_in_sync() {
            return Err(Outdated {
                voted_term: self.voted_term,
            });
        }
        self.voted_term = term;
        self.leads = false;
        self.state = State::SnapshotTransfer(term);
        Ok(())
    }

    /// Ends the snapshot transfer, which leaves the replica in sync at this position. Returns `false`, and changes nothing, if
    /// it has voted in another term or begun another leader's transfer since.
    pub fn end_snapshot_transfer(&mut self, position: Position) -> bool {
        let is_it = self.state == State::SnapshotTransfer(position.term)
            && self.voted_term == position.term;
        if is_it {
            self.position = position;
            self.state = State::InSync;
            self.may_have_lost_log = false;
        }
        is_it
    }

    /// Records that the machine went down before everything that was acknowledged was on the disk (R11).
    pub fn note_possible_log_loss(&mut self) {
        self.may_have_lost_log = true;
    }

    /// Marks the replica as *damaged*: a repair has cut its log, so it may have lost even synced records (R11).
    ///
    /// A checkpoint may have parts of the changes that are gone, so the replica equals no other, and needs a snapshot. It gets
    /// the odd offset just before its own, at which no record ends.
    pub fn set_damaged(&mut self) {
        self.note_possible_log_loss();
        self.miss();
        if let Some(before) = self.position.intact().end.to_u64().checked_sub(1) {
            self.position.end = LogOffset::from_u64(before | 1);
        }
    }

    /// Returns whether it is [damaged](Self::set_damaged), and not merely rolled back. Another replica at its position may differ.
    fn is_repaired(&self) -> bool {
        let is_odd = self.position.intact().end.to_u64() & 1 == 1;
        self.may_have_lost_log && is_odd
    }

    /// Marks the replica as *rolled back*: its data directory may be an earlier state, such as a restored disk image (R11).
    ///
    /// It votes as a damaged replica does, but its data still matches its history. So it gets a different odd offset, from which
    /// [`Position::intact`] recovers the real one.
    pub fn set_rolled_back(&mut self) {
        let marked = self.position.rolled_back();
        self.set_damaged();
        self.position = marked.unwrap_or(self.position);
    }

    /// Lets a replica with a partial snapshot stand for election, since the sender may be lost for good. It ranks below every
    /// complete replica, and its odd position, made from the node's incarnation, equals no other.
    pub fn abandon_snapshot_transfer(&mut self, own: Incarnation) {
        self.position = Position::new(Term::ZERO, LogOffset::from_u64(u64::from(own.0) << 1 | 1));
        self.state = State::OutOfSync;
        self.note_possible_log_loss();
    }

    /// Records that the leader has sent everything again that may have been lost.
    pub fn caught_up(&mut self) {
        if self.is_in_sync() {
            self.may_have_lost_log = false;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the effect on a replica of the start record of a leader that had the same position and the same loss.
    fn join_after(loss: fn(&mut ReplicaState)) -> Joined {
        let (term, end) = (Term::ZERO.next(Incarnation(1)), LogOffset::from_u64(64));
        let mut replica =
            ReplicaState::restored(term, Position::new(term, end), State::InSync, false);
        loss(&mut replica);
        let start = Start {
            position: Position::new(term.next(Incarnation(2)), end),
            history: &[replica.position()],
        };
        replica.follow(start).unwrap()
    }

    #[test]
    fn only_a_repaired_replica_differs_from_another_at_its_position() {
        assert_eq!(join_after(ReplicaState::set_damaged), Joined::OutOfSync);
        assert_eq!(join_after(ReplicaState::set_rolled_back), Joined::InSync(1));
        assert_eq!(
            join_after(ReplicaState::note_possible_log_loss),
            Joined::InSync(1)
        );
    }
}
