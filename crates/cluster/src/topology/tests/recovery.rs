//! What a recovery keeps of each partition, and when one is needed.

use coterie_consensus::{Position, ReplicaState, Standing, State, Term};
use coterie_disk::wal::LogOffset;
use coterie_protocol::{ClusterId, Epoch, Incarnation};

use super::{describe, node};
use crate::topology::Remains::{Incomplete, Intact, Nothing, Stale};
use crate::topology::{
    Change, MemberState, Move, Placement, Policy, RecoveryPlan, Step, Survivors, Topology,
};

const TERM: Term = Term::ZERO.next(Incarnation(1));
const SOUND: Standing = Standing {
    position: Position::new(TERM, LogOffset::new(1, 64)),
    snapshot_transfer: None,
    may_have_lost_log: false,
};
const REBOOTED: Standing = Standing {
    may_have_lost_log: true,
    ..SOUND
};
const RECEIVING_SNAPSHOT: Standing = Standing {
    snapshot_transfer: Some(TERM.next(Incarnation(3))),
    ..SOUND
};

/// Returns five members with one partition on nodes 1, 2 and 3, which may be at a step of a move to 2, 3 and 4.
fn cluster(step: Option<Step>) -> Topology {
    let found = Change::Found {
        cluster: ClusterId::new(u64::MAX, 7),
        partitions: 1,
        node: node(1),
        description: describe(1, ""),
        policy: Policy::default(),
    };
    let mut topology = Topology::empty().apply(&found).unwrap();
    for number in 2..=5 {
        let (node, description) = (node(number), describe(number, ""));
        topology = topology
            .apply(&Change::AddMember { node, description })
            .unwrap();
    }
    topology.placements[0] = Placement {
        replicas: [1, 2, 3].map(node).into(),
        change: step.map(|step| Move {
            to: [2, 3, 4].map(node).into(),
            step,
            since: Epoch(1),
        }),
    };
    topology
}

fn survivors(all: &[(u8, Standing)]) -> Survivors {
    all.iter()
        .map(|&(number, it)| (node(number), vec![it]))
        .collect()
}

#[test]
fn a_partition_stays_with_the_survivors_that_have_it() {
    let (copying, joint) = (Some(Step::WriteBothReadOld), Some(Step::WriteBothReadNew));
    let mut repaired = ReplicaState::restored(TERM, SOUND.position, State::InSync, false);
    repaired.set_damaged();
    for (step, left, holders, remains, can_elect) in [
        (None, vec![(1, SOUND), (2, SOUND)], vec![1, 2], Intact, true),
        (
            None,
            vec![(1, SOUND), (2, REBOOTED)],
            vec![1, 2],
            Stale,
            false,
        ),
        (
            None,
            vec![(1, SOUND), (2, RECEIVING_SNAPSHOT)],
            vec![1, 2],
            Stale,
            false,
        ),
        (None, vec![(2, SOUND), (5, SOUND)], vec![2], Stale, false),
        (
            None,
            vec![(2, RECEIVING_SNAPSHOT)],
            vec![2],
            Incomplete,
            false,
        ),
        (
            None,
            vec![(2, repaired.standing())],
            vec![2],
            Incomplete,
            false,
        ),
        (
            Some(Step::Planned),
            vec![(4, SOUND)],
            vec![4],
            Nothing,
            false,
        ),
        (copying, vec![(1, SOUND), (4, SOUND)], vec![1], Stale, false),
        (
            copying,
            vec![(4, SOUND), (5, SOUND)],
            vec![4],
            Incomplete,
            false,
        ),
        (
            joint,
            vec![(1, SOUND), (4, SOUND)],
            vec![1, 4],
            Stale,
            false,
        ),
        (
            joint,
            vec![(2, SOUND), (3, SOUND)],
            vec![2, 3],
            Intact,
            true,
        ),
    ] {
        let (before, left) = (cluster(step), survivors(&left));
        let plan = RecoveryPlan::new(&before, &left);
        assert_eq!(plan.keeps(node(holders[0]), 0), remains != Nothing);
        let placement = Placement::stable(holders.into_iter().map(node).collect());
        assert_eq!(
            (
                &plan.topology.placements[0],
                plan.remains[0],
                before.can_elect_all(&left)
            ),
            (&placement, remains, can_elect),
            "{step:?} {left:?}"
        );
    }
}

#[test]
fn incomplete_replicas_can_elect_a_leader_after_a_recovery() {
    let abandoned = |incarnation| {
        let mut replica =
            ReplicaState::restored(TERM, SOUND.position, State::SnapshotTransfer(TERM), false);
        replica.abandon_snapshot_transfer(Incarnation(incarnation));
        replica.standing()
    };
    let (first, second) = (abandoned(1), abandoned(2));
    assert!(first.position != second.position && second.position < SOUND.position);
    for left in [
        vec![(1, first)],
        vec![(1, first), (2, second)],
        vec![(1, first), (2, SOUND)],
    ] {
        let left = survivors(&left);
        assert!(
            RecoveryPlan::new(&cluster(None), &left)
                .topology
                .can_elect_all(&left)
        );
    }
}

#[test]
fn a_successor_fences_its_predecessors_and_no_other_cluster() {
    let before = cluster(None)
        .apply(&Change::Drain { node: node(1) })
        .unwrap();
    let recover = |from, number| RecoveryPlan::new(from, &survivors(&[(number, SOUND)])).topology;
    let (first, rival) = (recover(&before, 1), recover(&before, 2));
    assert_eq!(first.members[&node(1)].state, MemberState::Normal);
    let second = recover(&first, 1).cluster;
    let [before, first, rival] = [before.cluster, first.cluster, rival.cluster];
    assert!(first.succeeds(before) && second.succeeds(before) && !before.succeeds(first));
    assert!(first != rival && !first.succeeds(rival) && !rival.succeeds(first));
    assert!(!first.succeeds(ClusterId::new(u64::MAX, 8)));
}
