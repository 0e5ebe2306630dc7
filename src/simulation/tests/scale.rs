//! The cost of a write does not grow with the cluster, and nodes that share no partition still serve each other's clients.

use coterie_config::Durability;

use super::{Fault, Layouts, Run, SHORTEST_TIMEOUT, World, few_seeds, simulate, sweep};
use crate::simulation::world::scale::Healing;

fn grown(nodes: usize, partitions: u16) -> (World, [usize; 2]) {
    let (world, last_join) = World::grown(nodes, partitions, SHORTEST_TIMEOUT);
    (world.with_durability(Durability::Everysec), last_join)
}

#[test]
fn a_write_takes_as_many_packets_among_twelve_nodes_as_among_three() {
    let verdict = simulate(0, None, || {
        let [few, _] = grown(3, 32).0.count_packets()?;
        let [many, _] = grown(12, 32).0.count_packets()?;
        let is_flat = few >= 2.0 && many < 1.1 * few;
        (is_flat.then(Vec::new)).ok_or(format!("{many} packets instead of {few}"))
    });
    assert_eq!(verdict.err(), None);
}

#[test]
fn a_lost_node_is_replaced_with_few_copies() {
    let verdict = simulate(0, None, || {
        let (mut world, _) = grown(7, 16);
        world.count_packets()?;
        let healing = world.heal_a_loss()?;
        let is_thrifty = (healing.lost..=3 * healing.lost).contains(&healing.copied);
        is_thrifty.then(Vec::new).ok_or(format!("{healing:?}"))
    });
    assert_eq!(verdict.err(), None);
}

#[test]
fn faults_in_two_replica_sets_leave_a_serializable_history() {
    let run: Run = |seed, bug| {
        simulate(seed, bug, || {
            let (world, _) = World::grown(6, 4, SHORTEST_TIMEOUT);
            world.run_transactions(Layouts::Sharded)
        })
    };
    sweep(run, few_seeds());
}

#[test]
fn a_request_at_any_node_wakes_the_followers_of_a_frozen_leader() {
    let run: Run = |seed, bug| {
        simulate(seed, bug, || {
            grown(9, 8).0.run_first_request(Fault::Freeze, 0, 320)
        })
    };
    sweep(run, few_seeds());
}

#[test]
#[ignore = "prints a table"]
fn costs_by_size() {
    println!(
        "nodes: packets for each write, for each idle node and second; a join: held, copied; a loss: held, copied, time"
    );
    for nodes in [6, 12, 32, 128] {
        let verdict = simulate(0, None, move || {
            let (mut world, join) = grown(nodes, 256);
            let packets = world.count_packets()?;
            let Healing { lost, copied, time } = world.heal_a_loss()?;
            println!("{nodes}: {packets:.1?}; {join:?}; {lost}, {copied}, {time} ms");
            Ok(Vec::new())
        });
        assert_eq!(verdict.err(), None);
    }
}
