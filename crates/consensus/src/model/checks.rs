//! Checks the model in every order of events, within bounds, and in long random runs.

use std::collections::{HashSet, VecDeque};
use std::hash::BuildHasher;

use coterie_base::test_hooks::unit_tests::quick_or_full;
use hashbrown::DefaultHashBuilder;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::reads::Step;
use super::{Action, Fault, Message, Partition, World, early_replies};

/// Visits every state within the bounds, in order of the number of steps. Returns how many there are, and one in which
/// something goes wrong.
fn search(model: &Partition, first: World) -> (usize, Option<World>) {
    let hashed = DefaultHashBuilder::default();
    let mut seen = HashSet::from([hashed.hash_one(&first)]);
    let mut next = VecDeque::from([first]);
    let mut actions = Vec::new();
    while let Some(world) = next.pop_front() {
        if !model.is_right(&world) {
            return (seen.len(), Some(world));
        }
        actions.clear();
        model.all(&world, &mut actions);
        for action in &actions {
            if let Some(world) = model.next(&world, action)
                && seen.insert(hashed.hash_one(&world))
            {
                next.push_back(world);
            }
        }
    }
    (seen.len(), None)
}

const BOUNDS: Partition = Partition {
    fault: Fault::None,
    leases: true,
    writes: 1,
    takeovers: 2,
    restarts: 0,
    losses: 0,
    follower_reads: 0,
    early_replies: 0,
    nodes: 3,
};

/// Runs at random for some steps. Returns the steps if something goes wrong.
fn run_at_random(model: &Partition, seed: u64, steps: usize) -> Result<World, Vec<Action>> {
    run_from(model, model.first(), seed, steps)
}

fn run_from(
    model: &Partition,
    mut world: World,
    seed: u64,
    steps: usize,
) -> Result<World, Vec<Action>> {
    let mut random = StdRng::seed_from_u64(seed);
    let mut taken = Vec::new();
    let mut actions = Vec::new();
    for _ in 0..steps {
        actions.clear();
        model.all(&world, &mut actions);
        let rare = random.random_range(0..8) > 0;
        actions.retain(|action| {
            !rare
                || !matches!(
                    action,
                    Action::Campaign(_)
                        | Action::Restart(_)
                        | Action::PowerLoss(_)
                        | Action::IdlePowerLoss(_)
                )
        });
        // A read takes three steps, and would mostly be overtaken by the next election.
        let reads =
            |it: &Action| matches!(it, Action::FollowerRead(step) if *step != Step::Forward);
        if actions.iter().any(reads) && random.random_range(0..3) == 0 {
            actions.retain(reads);
        }
        let Some(action) = actions.choose(&mut random) else {
            continue;
        };
        if let Some(next) = model.next(&world, action) {
            world = next;
            taken.push(action.clone());
            if !model.is_right(&world) {
                return Err(taken);
            }
        }
    }
    Ok(world)
}

fn lines(steps: &[Action]) -> String {
    let lines = steps.iter().map(|step| format!("  {step:?}\n"));
    lines.collect()
}

fn deep(fault: Fault) -> Partition {
    Partition {
        fault,
        leases: true,
        writes: 20,
        takeovers: 12,
        restarts: 6,
        losses: 4,
        ..BOUNDS
    }
}

#[test]
fn nothing_goes_wrong_in_long_runs() {
    let (runs, mut told) = (quick_or_full(200, 2000), 0);
    for seed in 0..runs {
        match run_at_random(&deep(Fault::None), seed, 400) {
            Ok(world) => told += world.told.len(),
            Err(steps) => panic!("seed {seed}:\n{}", lines(&steps)),
        }
    }
    assert!(told as u64 > runs, "too little happens: {told}");
}

/// A world that has come about step by step.
struct Scene {
    model: Partition,
    world: World,
}

impl Scene {
    fn new(fault: Fault) -> Self {
        let model = Partition {
            fault,
            leases: fault == Fault::IgnoreLease,
            writes: 3,
            takeovers: 0,
            restarts: 0,
            losses: u8::from(matches!(fault, Fault::ForgetVote | Fault::CountLogLoss)),
            ..BOUNDS
        };
        Scene {
            world: model.first(),
            model,
        }
    }

    fn step(mut self, action: Action) -> Self {
        let next = self.model.next(&self.world, &action);
        self.world = next.unwrap_or_else(|| panic!("{action:?} has no effect"));
        self
    }

    /// Has a node lead, with the vote of another.
    fn elect(self, node: usize, by: usize) -> Self {
        self.elect_by(node, &[by])
    }

    fn elect_by(mut self, node: usize, voters: &[usize]) -> Self {
        self = self.step(Action::Campaign(node));
        let term = self.world.nodes[node].replica.voted_term();
        for &by in voters {
            self = self.step(Action::Deliver(by, Message::Prepare { term, from: node }));
            let is_its = |it: &&Message| matches!(it, Message::Vote { term: of, from, .. } if (*of, *from) == (term, by));
            let vote = self
                .world
                .network
                .iter()
                .find(is_its)
                .expect("a vote")
                .clone();
            self = self.step(Action::Deliver(node, vote));
        }
        self
    }

    /// Has a node follow another to the end of its log, which the other hears of.
    fn follow(mut self, node: usize, leader: usize) -> Self {
        while self.world.nodes[node].followed[leader] < self.world.nodes[leader].log.len() {
            self = self.step(Action::Follow(node, leader));
        }
        match self.world.nodes[node].replica.is_in_sync() {
            true => self.step(Action::Acknowledge(leader, node)),
            false => self,
        }
    }

    /// Whether something can go wrong from here on, with so many more takeovers and writes.
    fn can_fail(self, takeovers: u8, writes: u8) -> bool {
        let model = Partition {
            takeovers: self.world.takeovers + takeovers,
            writes: self.world.writes + writes,
            ..self.model
        };
        let (states, wrong) = search(&model, self.world);
        println!("{:?}: {states} states", model.fault);
        wrong.is_some()
    }
}

/// Each of these leads to a loss within a few steps, and only if the rule is broken.
#[test]
fn every_broken_rule_is_noticed() {
    type Play = fn(Scene) -> Scene;
    let cases: [(Fault, Play, u8, u8); 7] = [
        (Fault::AnyReplica, |scene| scene.elect(0, 1), 1, 1),
        // A change that only the leader has is read, and gone with it.
        (
            Fault::NoStart,
            |scene| scene.elect(0, 1).step(Action::Write(0)),
            2,
            0,
        ),
        (
            Fault::CountOutOfSync,
            |scene| scene.elect(0, 1).step(Action::Write(0)).elect(1, 2),
            1,
            1,
        ),
        (
            Fault::ForgetVote,
            |scene| scene.elect(0, 1).step(Action::Write(0)).follow(1, 0),
            1,
            1,
        ),
        // The second has the committed change and one more, and is receiving a snapshot from the third when that one fails.
        (
            Fault::CountSnapshotTransfer,
            |scene| {
                let scene = scene.elect(1, 2).step(Action::Write(1)).follow(2, 1);
                let scene = scene.step(Action::Write(1)).elect(2, 0).follow(1, 2);
                scene.step(Action::TransferSnapshot(2, 1))
            },
            1,
            0,
        ),
        (Fault::CountLogLoss, |scene| scene.elect(0, 1), 1, 1),
        (Fault::IgnoreLease, |scene| scene.elect(0, 1), 1, 1),
    ];
    for (fault, play, takeovers, writes) in cases {
        let can_fail = |fault| play(Scene::new(fault)).can_fail(takeovers, writes);
        assert!(can_fail(fault), "{fault:?} is not noticed");
    }
}

/// In every order of events, a change that only one replica has lost survives, unless a rule is broken.
#[test]
fn one_power_loss_loses_nothing() {
    type Play = fn(Scene) -> Scene;
    let second_reboots: Play = |scene| {
        let scene = scene.step(Action::Write(0)).follow(1, 0);
        scene
            .step(Action::PowerLoss(1))
            .step(Action::IdlePowerLoss(2))
    };
    // The first node does not know that the second one has led since.
    let deposed: Play = |scene| {
        let scene = scene.step(Action::Restart(0)).elect(1, 2).follow(2, 1);
        let scene = scene
            .step(Action::Write(1))
            .follow(2, 1)
            .step(Action::PowerLoss(2));
        scene.step(Action::Campaign(0))
    };
    for (fault, play) in [
        (Fault::CountLogLossMajority, second_reboots),
        (Fault::VouchAfterVote, deposed),
    ] {
        let can_fail = |fault| {
            let mut scene = Scene::new(fault);
            scene.model.losses = 1;
            play(scene.elect(0, 1).follow(1, 0).follow(2, 0)).can_fail(1, 0)
        };
        assert!(can_fail(fault), "{fault:?} is not noticed");
        assert!(!can_fail(Fault::None));
    }
}

#[test]
fn nothing_goes_wrong_within_bounds() {
    let (states, wrong) = search(&BOUNDS, BOUNDS.first());
    println!("{states} states");
    assert!(states > 10_000, "too little happens: {states} states");
    assert!(wrong.is_none(), "{wrong:#?}");
}

#[test]
fn reads_at_followers_are_right_in_long_runs() {
    let runs = quick_or_full(200, 1000);
    for nodes in [3, 5] {
        let model = Partition {
            follower_reads: 100,
            nodes,
            takeovers: 3,
            restarts: 2,
            losses: 1,
            ..deep(Fault::None)
        };
        // Among five nodes, chance rarely gets as far as a leader that the others follow.
        let scene = Scene {
            world: model.first(),
            model,
        };
        let scene = (1..nodes).fold(scene.elect_by(0, &[1, 2][..nodes / 2]), |it, node| {
            it.follow(node, 0)
        });
        let answered =
            (0..runs).map(
                |seed| match run_from(&scene.model, scene.world.clone(), seed, 300) {
                    Ok(world) => usize::from(world.reads.answered),
                    Err(steps) => panic!("seed {seed}:\n{}", lines(&steps)),
                },
            );
        let answered: usize = answered.sum();
        assert!(
            answered as u64 > runs / 10,
            "too little happens: {answered}"
        );
    }
}

/// In every order of events, a read at one of three replicas goes wrong only if a rule is broken.
#[test]
fn broken_rules_of_follower_reads_are_noticed() {
    type Play = fn(Scene) -> Scene;
    let settled: Play = |scene| scene.elect(0, 1).follow(1, 0).follow(2, 0);
    // The first node has not heard that the third one leads.
    let deposed: Play = |scene| scene.elect(0, 1).follow(1, 0).follow(2, 0).elect(2, 1);
    for (fault, play) in [
        (Fault::ReadsBeforeIndex, settled),
        (Fault::ReadsAfterVote, deposed),
    ] {
        let can_fail = |fault| {
            let mut scene = play(Scene::new(fault));
            scene.model.follower_reads = 1;
            scene.can_fail(1, 1)
        };
        assert!(can_fail(fault), "{fault:?} is not noticed");
        assert!(!can_fail(Fault::None));
    }
}

/// Among five, a follower and its leader are no majority. Here, the other three have elected the third node.
#[test]
fn five_replicas_need_the_lease_and_the_commit_offset() {
    for (fault, is_deposed) in [
        (Fault::IndexWithoutLease, true),
        (Fault::ShowsUncommitted, false),
    ] {
        let can_fail = |fault| {
            let mut scene = Scene::new(fault);
            (scene.model.nodes, scene.model.follower_reads) = (5, 1);
            scene.world = scene.model.first();
            scene = (1..5).fold(scene.elect_by(0, &[1, 2]), |it, node| it.follow(node, 0));
            if !is_deposed {
                let read = |step| Action::FollowerRead(step);
                scene = scene.step(Action::Write(0)).follow(1, 0);
                scene = scene.step(read(Step::Begin {
                    follower: 1,
                    leader: 0,
                }));
                scene = scene.step(read(Step::GiveIndex));
            }
            scene = scene.elect_by(2, &[3, 4]).follow(3, 2).follow(4, 2);
            scene.can_fail(0, u8::from(is_deposed))
        };
        assert!(can_fail(fault), "{fault:?} is not noticed");
        assert!(!can_fail(Fault::None));
    }
}

#[test]
fn early_replies_are_right_in_long_runs() {
    let model = Partition {
        early_replies: 100,
        ..deep(Fault::None)
    };
    let runs = quick_or_full(200, 2000);
    let released = (0..runs).map(|seed| match run_at_random(&model, seed, 400) {
        Ok(world) => u64::from(world.replies.released),
        Err(steps) => panic!("seed {seed}:\n{}", lines(&steps)),
    });
    let released: u64 = released.sum();
    assert!(released > runs / 10, "too little happens: {released}");
}

/// In every order of events, a write with an early reply is lost only if a rule is broken.
#[test]
fn broken_rules_of_early_replies_are_noticed() {
    let can_fail = |fault| {
        let mut scene = Scene::new(fault).elect(0, 1).follow(1, 0).follow(2, 0);
        scene.model.early_replies = 1;
        scene.can_fail(1, 1)
    };
    assert!(can_fail(Fault::ReplyOvertakesLog) && can_fail(Fault::ReleasesOutOfSync));
    assert!(!can_fail(Fault::None));
}

#[test]
fn five_replicas_send_no_early_reply() {
    let can_fail = |fault| {
        let mut scene = Scene::new(fault);
        scene.model.nodes = 5;
        scene.world = scene.model.first();
        scene = (1..5).fold(scene.elect_by(0, &[1, 2]), |it, node| it.follow(node, 0));
        scene = scene.step(Action::Write(0));
        let send = Action::EarlyReply(early_replies::Step::Send {
            leader: 0,
            origin: 1,
        });
        if let Some(sent) = scene.model.next(&scene.world, &send) {
            scene.world = sent;
        }
        scene
            .elect_by(2, &[3, 4])
            .follow(3, 2)
            .follow(4, 2)
            .can_fail(0, 0)
    };
    assert!(can_fail(Fault::RepliesWithoutQuorum) && !can_fail(Fault::None));
}
