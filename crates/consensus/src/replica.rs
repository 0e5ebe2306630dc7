//! A replica's copy of a partition: what it has promised, how far its history goes, and what it takes in next.

use coterie_disk::wal::LogOffset;
use coterie_protocol::Incarnation;

use crate::{Position, Term};

/// Whether a copy has everything up to its position, and goes on from there.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub enum State {
    /// It has the changes of its term's leader so far, and takes in the next one.
    InSync,
    /// It has everything up to its position. It has missed changes since, or has some that were not chosen.
    #[default]
    OutOfSync,
    /// It is being made equal to the copy of this term's leader: parts of it are old, others new.
    SnapshotTransfer(Term),
}

/// The copy of a partition on one replica, apart from its data. All of it is on the disk, except that the node leads: a node
/// that restarts does not.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct ReplicaState {
    voted_term: Term,
    position: Position,
    state: State,
    may_have_lost_log: bool,
    leads: bool,
}

/// Standing of a replica's copy, as it comes with a promise.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Standing {
    /// The last change that it has.
    pub position: Position,
    /// The term whose leader is filling it; `None` if it is whole.
    pub snapshot_transfer: Option<Term>,
    /// Whether it may lack changes that it has acknowledged: its machine went down before they were on the disk.
    pub may_have_lost_log: bool,
}

impl Standing {
    /// Returns whether the copy is a state that the partition once had: it is not being filled, nor has it lost its start
    /// or been [damaged](ReplicaState::set_damaged).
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
    /// The term that was promised since.
    pub voted_term: Term,
}

/// The first record of a term.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Start<'h> {
    /// The term, and where the record ends in its leader's log.
    pub position: Position,
    /// Positions of the leader's latest changes before the term, in order; the last one is where the leader went on from.
    /// The record has these changes, except for the first.
    pub history: &'h [Position],
}

/// How a copy goes on after the start of a term.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Joined {
    /// It is in step, once it has taken in the changes of the start's history from this index on.
    InSync(usize),
    /// It differs from the leader's and has to be filled.
    OutOfSync,
    /// It had the start already.
    Known,
}

impl ReplicaState {
    /// Returns the copy that was stored with these values.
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

    /// Returns the highest term promised.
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

    /// Returns whether it has all changes so far of the term that it has promised, so that it counts for them (R5).
    pub fn is_in_sync(&self) -> bool {
        self.state == State::InSync && self.position.term == self.voted_term
    }

    /// Returns what it would tell with a promise.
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

    /// Promises to take in nothing more of earlier terms (R2). The promise must be on the disk before it is told.
    ///
    /// # Errors
    /// This term or a later one was promised already.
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

    /// Begins to lead in a term whose start ends there in the own log. A majority has promised it (R3).
    pub fn lead(&mut self, start: Position) {
        assert!(
            self.voted_term == start.term && !matches!(self.state, State::SnapshotTransfer(_)),
            "only a whole copy leads, in the term that it has promised"
        );
        self.position = start;
        self.state = State::InSync;
        self.leads = true;
        // A majority has promised to go on from this copy.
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

    /// Stops leading, without a promise to another.
    pub fn step_down(&mut self) {
        self.leads = false;
    }

    /// Takes in the start of a term (R4). Taking it in is also a promise.
    ///
    /// # Errors
    /// A later term was promised.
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
        let is_whole = !matches!(self.state, State::SnapshotTransfer(_));
        let known = start.history.iter().position(|at| *at == self.position);
        match known.filter(|_| is_whole && !self.is_repaired()) {
            Some(known) => {
                self.position = start.position;
                self.state = State::InSync;
                // It stays short: the start may come for the second time, before changes that the copy has lost.
                Ok(Joined::InSync(known + 1))
            }
            None => {
                if is_whole {
                    self.state = State::OutOfSync;
                }
                Ok(Joined::OutOfSync)
            }
        }
    }

    /// Takes in a change of the leader that ends there in its log (R2). Returns whether it has to be applied: not if the copy
    /// has it already, or is not in step.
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

    /// Returns whether the leader of this term is filling the copy, as far as is known here.
    pub fn is_receiving_snapshot_in(&self, term: Term) -> bool {
        self.state == State::SnapshotTransfer(term) && self.voted_term == term
    }

    /// Begins to make the copy equal to that of a term's leader, in pieces (R7). Like its start, that is also a promise.
    ///
    /// # Errors
    /// A later term was promised, or the copy is in step: its leader counts it already.
    pub fn fill(&mut self, term: Term) -> Result<(), Outdated> {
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

    /// Ends the filling: the copy has everything up to this position. Returns whether it does: not if it was begun again for
    /// another leader.
    pub fn filled(&mut self, position: Position) -> bool {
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

    /// Records that a repair has cut the log (R11). A checkpoint may have parts of the changes that are gone, so the copy equals
    /// no other, and has to be filled. It gets an odd position just before its own: no record ends there.
    pub fn set_damaged(&mut self) {
        self.note_possible_log_loss();
        self.miss();
        if let Some(before) = self.position.intact().end.to_u64().checked_sub(1) {
            self.position.end = LogOffset::from_u64(before | 1);
        }
    }

    /// Returns whether it is [damaged](Self::set_damaged), and not merely rolled back. Another copy at its position may differ.
    fn is_repaired(&self) -> bool {
        let is_odd = self.position.intact().end.to_u64() & 1 == 1;
        self.may_have_lost_log && is_odd
    }

    /// Records that the data directory may be an earlier state (R11). The copy counts as a damaged one, but its own history
    /// still leads to it, so its odd position is one that [`Position::intact`] can tell from the other.
    pub fn set_rolled_back(&mut self) {
        let marked = self.position.rolled_back();
        self.set_damaged();
        self.position = marked.unwrap_or(self.position);
    }

    /// Lets a half-filled copy stand for election, since its source may be lost for good. It ranks below every complete
    /// copy, and its odd position, made from the node's incarnation, equals no other.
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

    /// Returns how a copy takes the start of a leader that had the same position and the same loss.
    fn join_after(loss: fn(&mut ReplicaState)) -> Joined {
        let (term, end) = (Term::ZERO.next(Incarnation(1)), LogOffset::from_u64(64));
        let mut copy = ReplicaState::restored(term, Position::new(term, end), State::InSync, false);
        loss(&mut copy);
        let start = Start {
            position: Position::new(term.next(Incarnation(2)), end),
            history: &[copy.position()],
        };
        copy.follow(start).unwrap()
    }

    #[test]
    fn only_a_repaired_copy_differs_from_another_at_its_position() {
        assert_eq!(join_after(ReplicaState::set_damaged), Joined::OutOfSync);
        assert_eq!(join_after(ReplicaState::set_rolled_back), Joined::InSync(1));
        assert_eq!(
            join_after(ReplicaState::note_possible_log_loss),
            Joined::InSync(1)
        );
    }
}
