//! Orders the changes of different leaders so that no prefix has half of a distributed transaction (S11), and finds the
//! point at which a copy is complete (S12). It has no I/O or clock.

use std::collections::{BTreeMap, VecDeque};

use coterie_protocol::PartitionId;

use super::change::{Change, Stage};

/// The output, in the order in which it must take effect.
#[derive(Debug)]
pub(super) enum Step {
    Change(Change),
    /// The steps so far include all that was committed before this time.
    Heartbeat(u64),
    /// The steps so far form a complete copy.
    Complete,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// Snapshots are from different moments, so no order would help.
    Copying,
    /// Changes that were sent up to this time may have overtaken their causes.
    Settling(u64),
    Complete,
}

pub(super) struct Sequencer {
    state: State,
    /// The intents that the standby has after the steps so far.
    intents: BTreeMap<(PartitionId, u64), Stage>,
    /// Changes that wait, by their numbers, and these numbers by partition.
    held: BTreeMap<u64, Change>,
    queues: BTreeMap<PartitionId, VecDeque<u64>>,
    /// How many of them concern an intent.
    held_intents: BTreeMap<(PartitionId, u64), usize>,
    held_bytes: usize,
    next_number: u64,
    /// Heartbeats that wait for all changes below a number.
    heartbeats: BTreeMap<u64, u64>,
    heard_ms: u64,
    steps: VecDeque<Step>,
    ready_bytes: usize,
}

fn intents_of(change: &Change) -> impl Iterator<Item = ((PartitionId, u64), &Stage)> {
    let pieces = change.pieces.iter();
    pieces.flat_map(|piece| {
        piece
            .intents
            .iter()
            .map(move |(id, stage)| ((piece.partition, *id), stage))
    })
}

impl Sequencer {
    pub fn new(is_complete: bool, intents: BTreeMap<(PartitionId, u64), Stage>) -> Self {
        Sequencer {
            state: if is_complete {
                State::Complete
            } else {
                State::Copying
            },
            intents,
            held: BTreeMap::new(),
            queues: BTreeMap::new(),
            held_intents: BTreeMap::new(),
            held_bytes: 0,
            next_number: 0,
            heartbeats: BTreeMap::new(),
            heard_ms: 0,
            steps: VecDeque::new(),
            ready_bytes: 0,
        }
    }

    pub fn held_bytes(&self) -> usize {
        self.held_bytes
    }

    pub(crate) fn ready_bytes(&self) -> usize {
        self.ready_bytes
    }

    pub fn peek(&self) -> Option<&Step> {
        self.steps.front()
    }

    pub fn pop(&mut self) -> Option<Step> {
        let step = self.steps.pop_front()?;
        if let Step::Change(change) = &step {
            self.ready_bytes -= change.bytes();
        }
        Some(step)
    }

    /// Takes the next change of the feed.
    pub fn push(&mut self, change: Change) {
        if self.is_ready(&change, None) {
            return self.release(change);
        }
        for piece in &change.pieces {
            self.queues
                .entry(piece.partition)
                .or_default()
                .push_back(self.next_number);
        }
        for (name, _) in intents_of(&change) {
            *self.held_intents.entry(name).or_default() += 1;
        }
        self.held_bytes += change.bytes();
        self.held.insert(self.next_number, change);
        self.next_number += 1;
    }

    /// Ends a batch of the feed. A heartbeat counts only if no snapshot is outstanding.
    pub fn end_batch(&mut self, sent_ms: u64, heartbeat_ms: Option<u64>) {
        if let Some(time_ms) = heartbeat_ms {
            self.heard_ms = time_ms;
            self.heartbeats.insert(self.next_number, time_ms);
        }
        while self.release_heads() {}
        if self.state == State::Copying {
            self.heartbeats.clear();
            if heartbeat_ms.is_some() {
                self.state = State::Settling(sent_ms);
            }
        }
        let first_held = self.held.keys().next().map_or(u64::MAX, |number| *number);
        while let Some(heartbeat) = self
            .heartbeats
            .first_entry()
            .filter(|it| *it.key() <= first_held)
        {
            let time_ms = heartbeat.remove();
            if matches!(self.state, State::Settling(since_ms) if since_ms < time_ms) {
                self.state = State::Complete;
                self.steps.push_back(Step::Complete);
            }
            if self.state == State::Complete {
                self.steps.push_back(Step::Heartbeat(time_ms));
            }
        }
    }

    /// Releases the changes at the front of each queue that are ready. Returns whether there were any.
    fn release_heads(&mut self) -> bool {
        let before = self.held.len();
        for partition in Vec::from_iter(self.queues.keys().copied()) {
            while let Some(number) = self.head(partition)
                && self.is_ready(&self.held[&number], Some(number))
                && let Some(change) = self.held.remove(&number)
            {
                for piece in &change.pieces {
                    self.queues.entry(piece.partition).or_default().pop_front();
                }
                for (name, _) in intents_of(&change) {
                    if let Some(count @ 2..) = self.held_intents.remove(&name) {
                        self.held_intents.insert(name, count - 1);
                    }
                }
                self.held_bytes -= change.bytes();
                self.release(change);
            }
        }
        self.queues.retain(|_, queue| !queue.is_empty());
        self.held.len() < before
    }

    fn head(&self, partition: PartitionId) -> Option<u64> {
        self.queues.get(&partition)?.front().copied()
    }

    /// Returns whether a change is the next of its partitions, and its causes are released. A held one has a number.
    fn is_ready(&self, change: &Change, number: Option<u64>) -> bool {
        let is_unordered =
            self.state == State::Copying || change.pieces.iter().any(|it| it.reset.is_some());
        change
            .pieces
            .iter()
            .all(|it| self.head(it.partition) == number)
            && (is_unordered
                || intents_of(change)
                    .all(|(name, stage)| self.has_causes(name, stage, change.sent_ms)))
    }

    fn has_causes(&self, (partition, id): (PartitionId, u64), stage: &Stage, sent_ms: u64) -> bool {
        let stage_in = |other: PartitionId| self.intents.get(&(other, id));
        // The home of a resent transaction may name itself as a participant, so that its decision is logged.
        let all = |others: &[PartitionId], is_cause: fn(Option<&Stage>) -> bool| {
            others.iter().filter(|it| **it != partition).all(|&other| {
                // A cause was committed before the change was sent. If it has not come by then, a snapshot has covered it.
                is_cause(stage_in(other))
                    || sent_ms < self.heard_ms && !self.held_intents.contains_key(&(other, id))
            })
        };
        let have_voted = |others: &[PartitionId]| all(others, |it| it.is_some());
        match (stage, stage_in(partition)) {
            (Stage::HomeApplied(others) | Stage::Decided(others), _) => have_voted(others),
            (Stage::Applied(home), _) => match stage_in(*home) {
                Some(Stage::HomePrepared(others)) => have_voted(others),
                _ => have_voted(&[*home]),
            },
            (Stage::Ended, Some(Stage::Prepared(home) | Stage::Applied(home))) => {
                all(&[*home], |it| matches!(it, Some(Stage::Decided(_))))
            }
            (Stage::Ended, Some(Stage::Decided(others))) => all(others, |it| it.is_none()),
            _ => true,
        }
    }

    fn release(&mut self, change: Change) {
        for piece in change.pieces.iter().filter(|it| it.reset.is_some()) {
            self.state = State::Copying;
            self.intents
                .retain(|(partition, _), _| *partition != piece.partition);
        }
        for (name, stage) in intents_of(&change) {
            match stage {
                Stage::Ended | Stage::Aborted => self.intents.remove(&name),
                _ => self.intents.insert(name, stage.clone()),
            };
        }
        self.ready_bytes += change.bytes();
        self.steps.push_back(Step::Change(change));
    }
}

#[cfg(test)]
mod tests {
    use super::super::change::Piece;
    use super::super::message::Reset;
    use super::Stage::{Aborted, Applied, Decided, Ended, HomeApplied, HomePrepared, Prepared};
    use super::*;

    const HOME: PartitionId = PartitionId(0);
    const OTHER: PartitionId = PartitionId(1);

    /// Returns a change that is known by the time at which it was sent.
    fn change(sent_ms: u64, partition: PartitionId, stage: Option<Stage>) -> Change {
        let piece = Piece {
            partition,
            intents: Vec::from_iter(stage.map(|it| (7, it))),
            ..Piece::default()
        };
        Change {
            pieces: [piece].into(),
            sent_ms,
        }
    }

    fn output(sequencer: &mut Sequencer) -> String {
        let steps = std::iter::from_fn(|| sequencer.pop()).map(|step| match step {
            Step::Change(change) => change.sent_ms.to_string(),
            other => format!("{other:?}"),
        });
        Vec::from_iter(steps).join(" ")
    }

    #[test]
    fn a_transaction_keeps_its_order_however_its_leaders_interleave() {
        for turns in (0..16_u8).filter(|it| it.count_ones() == 2) {
            let mut logs = [
                vec![
                    change(4, HOME, Some(Ended)),
                    change(2, HOME, Some(Decided(vec![OTHER]))),
                ],
                vec![
                    change(3, OTHER, Some(Ended)),
                    change(1, OTHER, Some(Prepared(HOME))),
                ],
            ];
            let mut sequencer = Sequencer::new(true, BTreeMap::new());
            for turn in 0..4 {
                sequencer.push(logs[usize::from((turns >> turn) & 1)].pop().unwrap());
                sequencer.end_batch(0, None);
            }
            assert_eq!(output(&mut sequencer), "1 2 3 4");
            assert!(sequencer.intents.is_empty() && sequencer.held_intents.is_empty());
            assert_eq!(sequencer.held_bytes() + sequencer.ready_bytes(), 0);
        }
    }

    #[test]
    fn no_partition_applies_a_parallel_commit_before_the_last_vote() {
        const THIRD: PartitionId = PartitionId(2);
        let (others, mut sequencer) =
            (|| vec![OTHER, THIRD], Sequencer::new(true, BTreeMap::new()));
        for (sent_ms, partition, stage) in [
            (1, OTHER, Prepared(HOME)),
            (4, OTHER, Applied(HOME)),
            (7, OTHER, Ended),
            (2, HOME, HomePrepared(others())),
            (5, HOME, HomeApplied(others())),
        ] {
            sequencer.push(change(sent_ms, partition, Some(stage)));
            sequencer.end_batch(7, None);
        }
        assert_eq!(output(&mut sequencer), "1 2");
        sequencer.push(change(3, THIRD, Some(Prepared(HOME))));
        sequencer.end_batch(7, None);
        assert_eq!(output(&mut sequencer), "3 5 4");
        sequencer.push(change(6, HOME, Some(Decided(others()))));
        sequencer.end_batch(7, None);
        assert_eq!(output(&mut sequencer), "6 7");
    }

    #[test]
    fn a_home_that_is_its_own_participant_does_not_wait_for_itself() {
        let mut sequencer = Sequencer::new(true, BTreeMap::new());
        sequencer.push(change(1, HOME, Some(Decided(vec![HOME]))));
        sequencer.push(change(2, HOME, Some(Ended)));
        sequencer.end_batch(3, Some(3));
        assert_eq!(output(&mut sequencer), "1 2 Heartbeat(3)");
    }

    #[test]
    fn a_commit_holds_up_its_partition_and_heartbeats_but_an_abort_does_not() {
        for (stage, expected) in [(Ended, "4"), (Aborted, "2 3 4 Heartbeat(1)")] {
            let mut sequencer = Sequencer::new(true, [((OTHER, 7), Prepared(HOME))].into());
            sequencer.push(change(2, OTHER, Some(stage)));
            sequencer.push(change(3, OTHER, None));
            sequencer.push(change(4, HOME, None));
            sequencer.end_batch(4, Some(1));
            assert_eq!(output(&mut sequencer), expected);
        }
    }

    #[test]
    fn a_copy_is_complete_once_all_partitions_have_passed_its_last_snapshot() {
        let mut sequencer = Sequencer::new(true, BTreeMap::new());
        let mut reset = change(1, OTHER, None);
        reset.pieces[0].reset = Some(Reset::DropKeys);
        sequencer.push(reset);
        sequencer.end_batch(5, Some(4));
        // The snapshot includes the participant's end of this transaction.
        sequencer.push(change(6, HOME, Some(Decided(vec![OTHER]))));
        sequencer.end_batch(6, Some(6));
        assert_eq!(output(&mut sequencer), "1");
        sequencer.end_batch(7, Some(7));
        assert_eq!(output(&mut sequencer), "6 Complete Heartbeat(7)");
    }
}
