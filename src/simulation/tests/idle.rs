//! An idle cluster is quiet, and fails over as fast as a busy one.

use super::{Fault, Ms, SHORTEST_TIMEOUT, World, few_seeds, one_of, simulate};

/// A ping, a pong and a heartbeat, twice a second.
const PACKETS_PER_LINK: usize = 6;

/// Returns a cluster of either layout, in which some nodes may hold no replica of a key.
fn cluster() -> World {
    let world = World::of(one_of(&[3, 5]), 4, 1, SHORTEST_TIMEOUT);
    match one_of(&[true, false]) {
        true => world.in_single_layout(),
        false => world,
    }
}

#[test]
fn an_idle_cluster_sends_little_and_keeps_its_leaders() {
    for seed in few_seeds() {
        let verdict = simulate(seed, None, || cluster().run_idle(PACKETS_PER_LINK));
        assert_eq!(verdict.err(), None, "seed {seed}");
    }
}

#[test]
fn the_first_request_waits_no_longer_than_in_a_busy_cluster() {
    const WAITS: [(Fault, Ms); 5] = [
        // The handover's two syncs, and one pause before a retry.
        (Fault::Stop, 30),
        (Fault::Kill, 100),
        (Fault::Freeze, 300),
        (Fault::Cut, 300),
        (Fault::Reject, 300),
    ];
    // The client's node shares no partition with the leader's followers: first as the leader's neighbor, then without any data.
    const DISTANT_FOLLOWERS: [u64; 2] = [1044, 1278];
    for (seed, (fault, limit)) in few_seeds()
        .step_by(3)
        .chain(DISTANT_FOLLOWERS)
        .flat_map(|seed| WAITS.map(|wait| (seed, wait)))
    {
        let verdict = simulate(seed, None, move || {
            cluster().run_first_request(fault, one_of(&[0, 0, 5, 100]), limit)
        });
        assert_eq!(verdict.err(), None, "seed {seed}, {fault:?}");
    }
}

#[test]
fn a_frozen_leader_is_replaced_without_any_request() {
    for seed in few_seeds() {
        let verdict = simulate(seed, None, || {
            cluster().run_first_request(Fault::Freeze, 750, 20)
        });
        assert_eq!(verdict.err(), None, "seed {seed}");
    }
}

#[test]
fn faults_of_an_idle_cluster_leave_a_linearizable_history() {
    for seed in few_seeds().start * 2..few_seeds().end * 2 {
        let verdict = simulate(seed, None, || {
            World::new(SHORTEST_TIMEOUT).run_faults_while_idle()
        });
        assert_eq!(verdict.err(), None, "seed {seed}");
    }
}
