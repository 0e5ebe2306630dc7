//! A blocking pop that a follower sends several times takes an element only for a client that still waits.

use coterie_config::Durability;

use super::stretch::in_either_layout;
use super::{
    InjectedBug, Run, SHORTEST_TIMEOUT, Verdict, World, few_seeds, is_found_by, simulate, sweep,
    three_nodes,
};

fn with_synced_writes(
    seed: u64,
    bug: Option<InjectedBug>,
    scenario: fn(World) -> Verdict,
) -> Verdict {
    simulate(seed, bug, move || {
        let world = three_nodes(SHORTEST_TIMEOUT).with_durability(Durability::Always);
        scenario(in_either_layout(world, seed))
    })
}

#[test]
fn a_late_copy_of_a_pop_takes_nothing() {
    let run: Run = |seed, bug| with_synced_writes(seed, bug, World::run_late_pop);
    sweep(run, few_seeds());
    is_found_by(run, InjectedBug::ForgetsOperation, 0, &["wrong"]);
}

#[test]
fn a_resent_pop_times_out_only_once_its_id_is_committed() {
    sweep(
        |seed, bug| with_synced_writes(seed, bug, World::run_pop_with_stalled_disks),
        few_seeds(),
    );
}

#[test]
fn a_pop_is_served_after_two_lost_answers() {
    sweep(
        |seed, bug| with_synced_writes(seed, bug, World::run_pop_that_is_sent_three_times),
        few_seeds(),
    );
}

#[test]
fn a_place_is_given_up_with_its_connection() {
    // The element comes before and after the leader has answered the last `AWAIT`.
    let soon = |seed, bug| with_synced_writes(seed, bug, |it| it.run_pop_behind_its_old_place(50));
    let late =
        |seed, bug| with_synced_writes(seed, bug, |it| it.run_pop_behind_its_old_place(1200));
    sweep(soon, few_seeds());
    sweep(late, few_seeds());
}

#[test]
fn a_pop_goes_on_waiting_when_its_own_node_becomes_the_leader() {
    sweep(
        |seed, bug| with_synced_writes(seed, bug, World::run_pops_during_failover),
        few_seeds(),
    );
}
