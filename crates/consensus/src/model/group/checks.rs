//! Checks the model of a group in every order of a few events after each scene, and in long random runs.

use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::Action::*;
use super::{Action, BOTH, Bug, NODES, SUBSETS, World};

/// Actions that lead to a state from which a search begins.
type Scene = &'static [&'static [Action]];

/// Node 0 leads a group, and the others are in sync.
const GROUP: &[Action] = &[Elect(0, None, BOTH), Follow(1, 0), Follow(2, 0)];
/// Node 0 leads each partition in an ordinary term, and the others are in sync.
const GATHERED: &[Action] = &[
    Elect(0, None, &[0]),
    Elect(0, None, &[1]),
    Follow(1, 0),
    Follow(1, 0),
    Follow(2, 0),
    Follow(2, 0),
];
/// Node 0 begins a grouped term, whose start leaves node 2 partial. Node 1 has everything but that start.
const PARTIAL: &[Action] = &[
    Write(0, &[1]),
    Follow(1, 0),
    Elect(0, None, BOTH),
    Follow(2, 0),
    Follow(2, 0),
];

/// Node 0 begins a grouped term, and resynchronizes node 2, which has voted for it and missed its start.
const MISSED_START: &[Action] = &[
    Elect(0, Some(1), BOTH),
    Gap(2, 0),
    Resync(2, 0, 0),
    Resync(2, 0, 0),
];

/// Each scene, and the bugs that do harm within [`DEPTH`] actions after it.
const SCENES: [(Scene, &[Bug]); 9] = [
    (&[GROUP, MISSED_START], &[]),
    (&[GROUP, &[Write(0, BOTH)]], &[]),
    (&[GROUP, PARTIAL], &[Bug::PartialLeads]),
    (&[GATHERED, PARTIAL], &[]),
    (&[GROUP, PARTIAL, &[Follow(1, 0)]], &[Bug::CountsPartial]),
    (
        &[GROUP, &[Write(0, BOTH), Follow(1, 0)]],
        &[Bug::LogsSectionsApart, Bug::FollowsAfterVote],
    ),
    (
        &[
            GROUP,
            &[
                Write(0, BOTH),
                Follow(1, 0),
                Write(0, BOTH),
                Gap(1, 0),
                Gap(2, 0),
            ],
        ],
        &[Bug::HidesGap, Bug::DefendsNothing],
    ),
    (
        &[
            GROUP,
            PARTIAL,
            &[
                Follow(1, 0),
                Resync(2, 0, 1),
                Vote(2, 0),
                Write(0, BOTH),
                Follow(1, 0),
            ],
        ],
        &[Bug::HidesVoteAtResync],
    ),
    (
        &[
            GROUP,
            &[
                Elect(0, None, BOTH),
                Follow(1, 0),
                Tear(2, 0),
                Vote(2, 0),
                Write(0, BOTH),
                Follow(1, 0),
            ],
        ],
        &[Bug::HidesVoteAtStart],
    ),
];
const DEPTH: usize = 3;

fn actions() -> Vec<Action> {
    let mut all = Vec::new();
    for node in 0..NODES {
        all.extend([Dissolve(node), Restart(node), Vote(node, 0), Vote(node, 1)]);
        all.extend(SUBSETS.map(|it| Write(node, it)));
        all.extend(SUBSETS.map(|it| Elect(node, None, it)));
        for other in (0..NODES).filter(|it| *it != node) {
            all.extend([Follow, Gap, Tear].map(|it| it(node, other)));
            all.extend([0, 1].map(|id| Resync(node, other, id)));
            all.extend(SUBSETS.map(|it| Elect(node, Some(other), it)));
        }
    }
    all
}

fn play(scene: Scene, bug: Option<Bug>) -> World {
    let step = |world: World, action| {
        world
            .after(action)
            .unwrap_or_else(|| panic!("{action:?} is impossible"))
    };
    scene.concat().into_iter().fold(
        World {
            bug,
            ..World::default()
        },
        step,
    )
}

/// Returns the number of states within a depth, or the fewest actions that do harm.
fn search(first: World, depth: usize) -> Result<usize, Vec<Action>> {
    let (actions, hasher, mut seen) = (actions(), RandomState::new(), HashSet::new());
    let mut level = vec![(first, Vec::new())];
    for left in (0..depth).rev() {
        for (world, path) in std::mem::take(&mut level) {
            for (next, action) in actions
                .iter()
                .filter_map(|it| Some((world.after(*it)?, *it)))
            {
                let path = || [&path[..], &[action]].concat();
                if !next.is_right() {
                    return Err(path());
                }
                if seen.insert(hasher.hash_one(&next)) && left > 0 {
                    level.push((next, path()));
                }
            }
        }
    }
    Ok(seen.len())
}

/// Returns whether each partition can get a leader.
fn can_elect(world: &World, absent: Option<usize>) -> bool {
    let has_winner = |partitions| (0..NODES).any(|node| world.wins(node, absent, partitions));
    has_winner(BOTH) || has_winner(&[0]) && has_winner(&[1])
}

/// Returns the number of committed transactions, or the actions that do harm or leave all three nodes without a leader.
fn run_at_random(seed: u64, bug: Option<Bug>) -> Result<u32, Vec<Action>> {
    let (actions, mut random) = (actions(), StdRng::seed_from_u64(seed));
    let (mut world, mut path) = (
        World {
            bug,
            ..World::default()
        },
        Vec::new(),
    );
    while path.len() < 80 && (world.written[0] | world.written[1]) < u32::MAX {
        let action = actions[random.random_range(0..actions.len())];
        let rarity = match action {
            Follow(..) | Resync(..) => 1,
            Write(..) | Dissolve(_) => 3,
            Elect(_, _, BOTH) | Gap(..) | Tear(..) => 10,
            Elect(..) | Vote(..) | Restart(_) => 30,
        };
        if random.random_range(0..rarity) == 0
            && let Some(next) = world.after(action)
        {
            world = next;
            path.push(action);
            if !world.is_right() || bug.is_none() && !can_elect(&world, None) {
                return Err(path);
            }
        }
    }
    Ok(world.committed.count_ones())
}

#[test]
fn only_a_broken_rule_does_harm_within_bounds() {
    for (scene, bugs) in SCENES {
        let states = search(play(scene, None), DEPTH);
        assert!(matches!(states, Ok(1000..)), "{scene:?}: {states:?}");
        for &bug in bugs {
            assert!(
                search(play(scene, Some(bug)), DEPTH).is_err(),
                "{bug:?} is not noticed"
            );
        }
    }
}

#[test]
fn only_a_broken_rule_does_harm_in_long_runs() {
    const RUNS: u64 = 2000;
    let run =
        |seed| run_at_random(seed, None).unwrap_or_else(|path| panic!("seed {seed}: {path:?}"));
    let committed: u32 = (0..RUNS).map(run).sum();
    assert!(
        u64::from(committed) > RUNS,
        "too little happens: {committed}"
    );
    for bug in [Bug::ElectsApart, Bug::DissolvesEarly] {
        assert!(
            (0..RUNS).any(|seed| run_at_random(seed, Some(bug)).is_err()),
            "{bug:?} is not noticed"
        );
    }
}

#[test]
fn a_partial_replica_elects_a_complete_one_that_lacks_only_starts() {
    const AGAIN: &[Action] = &[Elect(0, None, BOTH), Follow(2, 0), Resync(2, 0, 1)];
    let scenes: [Scene; 4] = [
        &[GROUP, MISSED_START],
        &[GROUP, PARTIAL],
        &[GATHERED, PARTIAL],
        &[GROUP, PARTIAL, AGAIN],
    ];
    for scene in scenes {
        let world = play(scene, None);
        assert!(can_elect(&world, Some(0)), "{scene:?}");
        let restarted = world.after(Restart(2)).expect("always possible");
        assert!(can_elect(&restarted, Some(0)), "{scene:?}");
    }
}
