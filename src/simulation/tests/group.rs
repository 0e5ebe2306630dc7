//! A group keeps its transactions atomic, unless one of its rules is broken.

use super::{
    InjectedBug, SHORTEST_TIMEOUT, Verdict, WAITS, World, few_seeds, is_found_by, simulate,
    three_nodes,
};
use crate::simulation::world::group::Partial;

fn group() -> World {
    three_nodes(SHORTEST_TIMEOUT).in_single_layout()
}

fn partial_replica(seed: u64, bug: Option<InjectedBug>) -> Verdict {
    simulate(seed, bug, move || {
        group().run_partial_replica(
            [Partial::Forgets, Partial::Runs, Partial::Restarts][seed as usize % 3],
        )
    })
}

fn torn_tail(seed: u64, bug: Option<InjectedBug>) -> Verdict {
    simulate(seed, bug, || group().run_torn_tail())
}

#[test]
fn a_group_fails_over_as_fast_as_a_partition() {
    for (seed, (fault, limit)) in few_seeds()
        .step_by(3)
        .flat_map(|seed| WAITS.map(|wait| (seed, wait)))
    {
        let verdict = simulate(seed, None, move || group().run_one(fault, limit));
        assert_eq!(verdict.err(), None, "seed {seed}");
    }
}

#[test]
fn partial_replicas_and_torn_logs_do_no_harm() {
    for seed in few_seeds() {
        assert_eq!(partial_replica(seed, None).err(), None, "seed {seed}");
        assert_eq!(torn_tail(seed, None).err(), None, "seed {seed}");
    }
}

#[test]
fn two_nodes_elect_a_leader_whenever_the_third_is_lost_while_they_catch_up() {
    let run = |after, bug| simulate(after, bug, move || group().run_second_failure(after));
    for after in 0..20 {
        assert_eq!(run(after, None).err(), None, "after {after} ms");
    }
    let wrong = (0..20).find_map(|after| run(after, Some(InjectedBug::JoinsInPart)).err());
    assert!(wrong.expect("the bug shows").starts_with("stuck"));
}

#[test]
fn a_stalled_election_is_noticed() {
    assert_eq!(
        simulate(0, None, || group().run_stalled_election()).err(),
        None
    );
}

#[test]
fn injected_logs_sections_apart() {
    is_found_by(torn_tail, InjectedBug::LogsSectionsApart, 0, &["torn"]);
}

#[test]
fn injected_elects_partitions_apart() {
    is_found_by(
        partial_replica,
        InjectedBug::ElectsPartitionsApart,
        0,
        &["torn"],
    );
}

#[test]
fn injected_partial_replica_leads() {
    is_found_by(
        partial_replica,
        InjectedBug::PartialReplicaLeads,
        0,
        &["partial"],
    );
}

#[test]
fn injected_counts_partial_replica() {
    is_found_by(
        partial_replica,
        InjectedBug::CountsPartialReplica,
        0,
        &["miscounted"],
    );
}

#[test]
fn injected_dissolves_by_topology() {
    let run = |seed, bug| simulate(seed, bug, || group().run_leaderless_layout_change());
    is_found_by(run, InjectedBug::DissolvesByTopology, 0, &["torn"]);
}
