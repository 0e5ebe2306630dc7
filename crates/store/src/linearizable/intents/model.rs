//! Explores one transaction of three partitions in every order of its messages, failovers and power losses.
//!
//! A coordinator and any number of recoveries use the rules of [`super::phase`]. Each may stop for good at any point, and a
//! message may arrive after its sender has given up.

use std::collections::{HashMap, HashSet};

use super::phase::Instruction::{self, Apply, Conclude, Finish};
use super::phase::{Answer, Phase, Transition, committed};

const HOME: usize = 0;
const PARTITIONS: usize = 3;
const OTHERS: std::ops::Range<usize> = 1..PARTITIONS;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Bug {
    /// X5: a partition says that it has no vote, but keeps its active intent.
    NoFence,
    /// X5: it says so without a synced record.
    UnsyncedFence,
    /// X5: so does a partition that refuses to prepare.
    UnsyncedRefusal,
    /// X6: the home forgets before the participants have finished.
    ForgetsEarly,
    /// X10: a vote counts before it is synced.
    UnsyncedVote,
    /// X10: so does the end of an intent.
    UnsyncedEnd,
    /// X11: the coordinator applies with the home's vote alone.
    AppliesEarly,
    /// X11: a recovery acts on the votes without the home.
    BypassesHome,
    /// X12: a participant forgets its vote when it applies.
    DropsEvidence,
    /// X12: participants finish before the home's decision is synced.
    UnsyncedDecision,
}

/// The logged state of a partition.
#[derive(Clone, Default, PartialEq, Eq, Hash, Debug)]
struct Logged {
    phase: Option<Phase>,
    has_changes: bool,
    /// Whether the table of requests has the reply to its prepare (R10).
    has_voted: bool,
}

#[derive(Clone, Default, PartialEq, Eq, Hash, Debug)]
struct Partition {
    is_active: bool,
    current: Logged,
    synced: Logged,
    /// A vote that only a deposed leader has. It comes back with a power loss unless a later record is synced.
    stray: Option<Logged>,
}

/// Where a recovery is, or a coordinator after its reply.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum Recovery {
    Idle,
    Asking(Vec<Option<Answer>>),
    Concluding(bool),
    /// With the outcome, and the participants that have finished.
    Finishing(bool, [bool; PARTITIONS]),
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct World {
    partitions: [Partition; PARTITIONS],
    /// The answers that the coordinator has got.
    votes: [Option<bool>; PARTITIONS],
    /// Two are enough for each to overtake the other.
    recoveries: [Recovery; 2],
}

fn vote_of(index: usize) -> Logged {
    let key = |index| vec![index as u8];
    let phase = match index {
        HOME => Phase::HomePrepared {
            participants: OTHERS.map(key).collect(),
        },
        _ => Phase::Prepared { home: key(HOME) },
    };
    Logged {
        phase: Some(phase),
        has_changes: false,
        has_voted: true,
    }
}

struct Model(Option<Bug>);

impl Model {
    fn has(&self, bug: Bug) -> bool {
        self.0 == Some(bug)
    }

    fn sync_unless(&self, bug: Bug, partition: &mut Partition) {
        if !self.has(bug) {
            (partition.synced, partition.stray) = (partition.current.clone(), None);
        }
    }

    /// Returns the vote. A repeated request gets its recorded reply.
    fn prepare(&self, partition: &mut Partition, index: usize) -> bool {
        if std::mem::take(&mut partition.is_active) {
            partition.current = vote_of(index);
            self.sync_unless(Bug::UnsyncedVote, partition);
        } else if !partition.current.has_voted {
            self.sync_unless(Bug::UnsyncedRefusal, partition);
        }
        partition.current.has_voted
    }

    fn ask(&self, partition: &mut Partition) -> Answer {
        partition.is_active &= self.has(Bug::NoFence);
        if partition.current.phase.is_none() {
            self.sync_unless(Bug::UnsyncedFence, partition);
        }
        Answer::of(partition.current.phase.as_ref())
    }

    fn instruct(&self, partition: &mut Partition, instruction: Instruction) {
        let logged = &mut partition.current;
        match logged.phase.as_ref().and_then(|it| it.after(instruction)) {
            None => {}
            Some(Transition::Commit(phase)) if phase.is_applied() => {
                let drops = self.has(Bug::DropsEvidence) && matches!(phase, Phase::Applied { .. });
                (logged.phase, logged.has_changes) = ((!drops).then_some(phase), true);
            }
            Some(Transition::Commit(phase)) => {
                (logged.phase, logged.has_changes) = (Some(phase), true);
                self.sync_unless(Bug::UnsyncedDecision, partition);
            }
            Some(Transition::End { commits }) => {
                (logged.phase, logged.has_changes) = (None, logged.has_changes || commits);
                self.sync_unless(Bug::UnsyncedEnd, partition);
            }
        }
    }

    /// Adds what the coordinator can do in a partition.
    fn coordinate(&self, world: &World, index: usize, next: &mut Vec<World>) {
        let mut after = world.clone();
        let partition = &mut after.partitions[index];
        match world.votes[index] {
            None => after.votes[index] = Some(self.prepare(partition, index)),
            _ if world.votes.contains(&Some(false)) => {
                self.instruct(partition, Finish { commits: false })
            }
            _ if world.is_acknowledged()
                || self.has(Bug::AppliesEarly) && world.votes[HOME].is_some() =>
            {
                self.instruct(partition, Apply)
            }
            _ => {}
        }
        next.push(after);
    }

    /// Adds the next steps of a recovery.
    fn recover(&self, world: &World, number: usize, next: &mut Vec<World>) {
        let mut step = |index: usize, act: &dyn Fn(&mut Partition) -> Recovery| {
            let mut after = world.clone();
            after.recoveries[number] = act(&mut after.partitions[index]);
            next.push(after);
        };
        let finishing = |commits| Recovery::Finishing(commits, [false; PARTITIONS]);
        match world.recoveries[number].clone() {
            Recovery::Idle => {
                step(HOME, &|home| match self.ask(home) {
                    Answer::Absent => finishing(false),
                    Answer::Decided => finishing(true),
                    Answer::Voted(others) => Recovery::Asking(vec![None; others.len()]),
                });
                if world.is_acknowledged() {
                    step(HOME, &|_| Recovery::Concluding(true));
                }
            }
            Recovery::Asking(answers) => match Answer::are_unanimous(&answers) {
                Some(commits) if self.has(Bug::BypassesHome) && !commits => {
                    step(HOME, &|_| finishing(commits))
                }
                Some(commits) => step(HOME, &|_| Recovery::Concluding(commits)),
                None => OTHERS.for_each(|index| {
                    step(index, &|other| {
                        let mut answers = answers.clone();
                        answers[index - 1] = Some(self.ask(other));
                        Recovery::Asking(answers)
                    })
                }),
            },
            Recovery::Concluding(commits) => step(HOME, &|home| {
                self.instruct(home, Conclude { commits });
                finishing(home.current.phase.is_some())
            }),
            Recovery::Finishing(commits, done) => {
                for index in OTHERS {
                    step(index, &|other| {
                        let mut done = done;
                        self.instruct(other, Finish { commits });
                        done[index] = true;
                        Recovery::Finishing(commits, done)
                    });
                }
                if done[OTHERS].iter().all(|it| *it) || self.has(Bug::ForgetsEarly) {
                    step(HOME, &|home| {
                        if commits {
                            self.instruct(home, Finish { commits });
                        }
                        Recovery::Idle
                    });
                }
            }
        }
    }

    /// Returns the number of states, or the first one that breaks a rule.
    fn explore(&self) -> Result<usize, String> {
        let (mut before, mut left) = (HashMap::from([(World::new(), vec![])]), vec![World::new()]);
        while let Some(world) = left.pop() {
            world.check().map_err(|rule| format!("{rule}: {world:?}"))?;
            let mut next = Vec::new();
            (0..world.recoveries.len()).for_each(|it| self.recover(&world, it, &mut next));
            let recovered = next.len();
            for index in 0..PARTITIONS {
                self.coordinate(&world, index, &mut next);
                world.fail(index, &mut next);
            }
            for (number, after) in next.into_iter().enumerate() {
                let sources = before.entry(after.clone()).or_insert_with(|| {
                    left.push(after);
                    Vec::new()
                });
                sources.extend((number < recovered).then(|| world.clone()));
            }
        }
        check_that_all_can_end(&before)?;
        Ok(before.len())
    }
}

/// Checks that recovery alone can always end all intents, given the states from which it reaches each.
fn check_that_all_can_end(before: &HashMap<World, Vec<World>>) -> Result<(), String> {
    let mut left = Vec::from_iter(before.keys().filter(|it| it.has_ended()));
    let mut can_end = HashSet::<&World>::from_iter(left.iter().copied());
    while let Some(world) = left.pop() {
        left.extend(before[world].iter().filter(|it| can_end.insert(it)));
    }
    let stuck = before.keys().find(|it| !can_end.contains(it));
    stuck.map_or(Ok(()), |world| Err(format!("stuck: {world:?}")))
}

impl World {
    fn new() -> World {
        let active = || Partition {
            is_active: true,
            ..Partition::default()
        };
        World {
            partitions: std::array::from_fn(|_| active()),
            votes: [None; PARTITIONS],
            recoveries: [Recovery::Idle, Recovery::Idle],
        }
    }

    fn is_acknowledged(&self) -> bool {
        self.votes == [Some(true); PARTITIONS]
    }

    fn has_ended(&self) -> bool {
        self.partitions.iter().all(|it| it.current.phase.is_none())
    }

    /// Adds what can happen to a partition: a failover with or without a stray vote, and a power loss.
    fn fail(&self, index: usize, next: &mut Vec<World>) {
        let mut add = |change: &dyn Fn(&mut Partition)| {
            let mut after = self.clone();
            change(&mut after.partitions[index]);
            after.partitions[index].is_active = false;
            next.push(after);
        };
        add(&|it| it.synced = it.current.clone());
        add(&|it| it.current = it.synced.clone());
        if self.partitions[index].is_active {
            add(&|it| it.stray = Some(vote_of(index)));
        }
        if let Some(stray) = &self.partitions[index].stray {
            add(&|it| (it.current, it.synced, it.stray) = (stray.clone(), stray.clone(), None));
        }
    }

    /// Checks that a restore or a promotion at this moment has all changes or none, as the client was told.
    fn check(&self) -> Result<(), &'static str> {
        let phases = self.partitions.iter().flat_map(|it| &it.current.phase);
        let commits = !committed(phases.map(|it| (0, it.evidence()))).is_empty();
        let changed = self
            .partitions
            .each_ref()
            .map(|it| it.current.has_changes || commits && it.current.phase.is_some());
        match changed[HOME] {
            home if changed.contains(&!home) => Err("split"),
            false if self.is_acknowledged() => Err("lost"),
            true if self.votes.contains(&Some(false)) => Err("refused, but committed"),
            _ => Ok(()),
        }
    }
}

#[test]
fn a_transaction_is_never_split_or_lost_and_can_always_end() {
    let states = Model(None).explore().unwrap();
    assert!(states > 10_000, "{states} states");
}

#[test]
fn each_injected_bug_is_found() {
    for bug in [
        Bug::NoFence,
        Bug::UnsyncedFence,
        Bug::UnsyncedRefusal,
        Bug::ForgetsEarly,
        Bug::UnsyncedVote,
        Bug::UnsyncedEnd,
        Bug::AppliesEarly,
        Bug::BypassesHome,
        Bug::DropsEvidence,
        Bug::UnsyncedDecision,
    ] {
        let verdict = Model(Some(bug)).explore();
        assert!(verdict.is_err(), "{bug:?}: {verdict:?}");
    }
}
