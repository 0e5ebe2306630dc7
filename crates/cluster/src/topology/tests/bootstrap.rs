//! Simulates empty nodes whose messages are delayed and lost, while they restart and lose their volumes.

use std::collections::BTreeSet;

use coterie_protocol::ClusterId;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use super::node;
use crate::topology::bootstrap::{Answer, Bootstrap, Outcome, Question, Reason};

const SEEDS: u64 = 20_000;

/// A node, and how far it has come in its round.
struct Process {
    id: u8,
    cluster: Option<ClusterId>,
    state: Bootstrap,
    next: Next,
}

enum Next {
    Begin,
    Ask {
        question: Question,
        left: Vec<usize>,
        answers: Vec<Answer>,
        are_all: bool,
    },
    Create,
    Join(ClusterId),
}

struct World {
    random: StdRng,
    size: u16,
    unused_ids: Vec<u8>,
    processes: Vec<Process>,
    has_faults: bool,
    /// An injected bug: the node with the lowest id creates the cluster after one round.
    skips_votes: bool,
}

impl World {
    fn new(seed: u64, size: u16, skips_votes: bool) -> World {
        let mut random = StdRng::seed_from_u64(seed);
        let mut unused_ids = Vec::from_iter(0..=u8::MAX);
        unused_ids.shuffle(&mut random);
        let mut world = World {
            random,
            size,
            unused_ids,
            processes: Vec::new(),
            has_faults: true,
            skips_votes,
        };
        for _ in 0..size {
            let process = world.start(None);
            world.processes.push(process);
        }
        world
    }

    fn start(&mut self, id: Option<u8>) -> Process {
        let id = id.unwrap_or_else(|| self.unused_ids.pop().unwrap());
        let state = Bootstrap::new(node(id), self.size);
        Process {
            id,
            cluster: None,
            state,
            next: Next::Begin,
        }
    }

    fn clusters(&self) -> BTreeSet<u128> {
        (self.processes.iter().filter_map(|it| Some(it.cluster?.0))).collect()
    }

    fn step(&mut self) {
        let at = self.random.random_range(0..self.processes.len());
        let Process { id, cluster, .. } = self.processes[at];
        match self.random.random_range(0..12) {
            0 if self.has_faults && !self.unused_ids.is_empty() => {
                self.processes[at] = self.start(None)
            }
            1 if self.has_faults && cluster.is_none() => self.processes[at] = self.start(Some(id)),
            // Bursts leave other nodes standing in the middle of a round.
            _ => (0..self.random.random_range(1..6)).for_each(|_| self.advance(at)),
        }
    }

    fn advance(&mut self, at: usize) {
        if self.processes[at].cluster.is_some() {
            return;
        }
        self.processes[at].next = match std::mem::replace(&mut self.processes[at].next, Next::Begin)
        {
            Next::Begin => {
                let mut left = Vec::from_iter((0..self.processes.len()).filter(|it| *it != at));
                left.shuffle(&mut self.random);
                let (question, answers) = (self.processes[at].state.question(), Vec::new());
                Next::Ask {
                    question,
                    left,
                    answers,
                    are_all: true,
                }
            }
            Next::Ask {
                question,
                mut left,
                mut answers,
                mut are_all,
            } => match left.pop() {
                Some(other) => {
                    let other = &mut self.processes[other];
                    let answer = match other.cluster {
                        None => other.state.answer(question),
                        cluster => Answer::Member(cluster),
                    };
                    match self.has_faults && self.random.random_bool(0.05) {
                        true => are_all = false,
                        false => answers.push(answer),
                    }
                    Next::Ask {
                        question,
                        left,
                        answers,
                        are_all,
                    }
                }
                None => self.conclude(at, &answers, are_all),
            },
            Next::Create => {
                self.processes[at].cluster = Some(ClusterId(self.random.random()));
                Next::Begin
            }
            // The answer that admits it may arrive after all members have lost their volumes.
            Next::Join(cluster) => {
                self.processes[at].cluster = Some(cluster);
                Next::Begin
            }
        };
    }

    fn conclude(&mut self, at: usize, answers: &[Answer], are_all: bool) -> Next {
        let cluster = answers.iter().find_map(|it| match it {
            Answer::Member(cluster) => *cluster,
            _ => None,
        });
        match self.processes[at].state.conclude(answers, are_all) {
            Outcome::Create => Next::Create,
            Outcome::AskForVotes if self.skips_votes => Next::Create,
            // A member admits it now, if there still is one.
            Outcome::Join if self.processes.iter().any(|it| it.cluster == cluster) => {
                Next::Join(cluster.unwrap())
            }
            Outcome::Join | Outcome::AskForVotes | Outcome::Wait(_) => Next::Begin,
        }
    }

    /// Returns whether there was never more than one cluster, until all nodes were members or the steps were used up.
    fn stays_one(&mut self, steps: usize) -> bool {
        for _ in 0..steps {
            self.step();
            if self.clusters().len() > 1 || self.processes.iter().all(|it| it.cluster.is_some()) {
                break;
            }
        }
        self.clusters().len() <= 1
    }
}

#[test]
fn lost_volumes_never_lead_to_a_second_cluster_and_nodes_agree_in_the_end() {
    for seed in 0..SEEDS {
        let mut world = World::new(seed, 2 + (seed % 4) as u16, false);
        assert!(world.stays_one(150), "seed {seed}");
        world.has_faults = false;
        if world.clusters().is_empty() {
            // A node that has seen a cluster waits for it until it is restarted.
            for at in 0..world.processes.len() {
                world.processes[at] = world.start(Some(world.processes[at].id));
            }
        }
        assert!(world.stays_one(5000), "seed {seed}");
        assert!(
            world.processes.iter().all(|it| it.cluster.is_some()),
            "seed {seed}"
        );
    }
}

#[test]
fn without_the_round_of_votes_the_simulation_finds_two_clusters() {
    assert!((0..SEEDS).any(|seed| !World::new(seed, 2 + (seed % 4) as u16, true).stays_one(150)));
}

#[test]
fn wrong_names_and_sizes_make_a_node_wait() {
    let empty = |number, size| Answer::Empty {
        node: node(number),
        size,
        vote: None,
    };
    let member = |id| Answer::Member(Some(ClusterId(id)));
    let two = Reason::TwoClusters(ClusterId(1), ClusterId(2));
    for (answers, are_all, reason) in [
        (vec![empty(2, 3), empty(3, 3)], false, Reason::Unanswered),
        (
            vec![empty(2, 3), empty(2, 3)],
            true,
            Reason::Count { found: 2, size: 3 },
        ),
        (
            vec![empty(2, 3), empty(3, 3), empty(4, 3)],
            true,
            Reason::Count { found: 4, size: 3 },
        ),
        (
            vec![empty(2, 3), empty(3, 5)],
            true,
            Reason::OtherSize { own: 3, other: 5 },
        ),
        (vec![empty(2, 3), Answer::Joining], true, Reason::NoMember),
        (vec![member(2), member(1)], true, two),
    ] {
        let outcome = Bootstrap::new(node(1), 3).conclude(&answers, are_all);
        assert_eq!(outcome, Outcome::Wait(reason));
    }
    let mut state = Bootstrap::new(node(1), 3);
    state.conclude(&[member(1), member(2)], true);
    assert_eq!(
        state.conclude(&[member(1)], false),
        Outcome::Wait(Reason::Ambiguous)
    );
    assert_eq!(
        state.conclude(&[member(1), empty(2, 3)], true),
        Outcome::Join
    );
}
