//! Followers answer linearizable reads, and each of their rules is needed.

use coterie_config::Layout;

use super::{
    InjectedBug, Run, SHORTEST_TIMEOUT, Verdict, World, few_seeds, is_found, is_found_by, simulate,
    sweep, three_nodes,
};

/// Runs a scenario in the single layout for even seeds, and in the sharded one for others.
pub(super) fn in_a_layout(
    seed: u64,
    bug: Option<InjectedBug>,
    scenario: fn(World) -> Verdict,
) -> Verdict {
    simulate(seed, bug, move || match seed % 2 {
        0 => scenario(three_nodes(SHORTEST_TIMEOUT).in_single_layout()),
        _ => scenario(three_nodes(SHORTEST_TIMEOUT)),
    })
}

#[test]
fn a_follower_reads_every_acknowledged_write_by_itself() {
    sweep(
        |seed, bug| in_a_layout(seed, bug, World::run_reads_at_followers),
        few_seeds(),
    );
    is_found(InjectedBug::ReusesReadIndex, 4, &["stale"]);
}

#[test]
fn a_follower_reads_by_itself_again_after_a_reconnection() {
    sweep(
        |seed, bug| in_a_layout(2 * seed, bug, World::run_reads_after_reconnection),
        few_seeds(),
    );
}

#[test]
fn no_read_shows_a_write_that_is_undone() {
    let run: Run = |seed, bug| in_a_layout(2 * seed, bug, World::run_stale_read_of_lost_write);
    sweep(run, few_seeds());
    is_found_by(run, InjectedBug::ShowsUncommitted, 0, &["lost"]);
}

#[test]
fn keys_expire_by_the_time_of_the_leader() {
    let run: Run = |seed, bug| in_a_layout(seed, bug, World::run_expiry_at_followers);
    sweep(run, few_seeds());
    is_found_by(run, InjectedBug::ReadsByOwnClock, 0, &["mistimed"]);
}

#[test]
fn a_follower_forwards_a_read_that_meets_an_intent() {
    let run: Run = |seed, bug| {
        simulate(seed, bug, || {
            World::of(3, 4, 1, SHORTEST_TIMEOUT)
                .in_layout(Layout::Sharded)
                .run_reads_past_intents()
        })
    };
    sweep(run, few_seeds());
    is_found_by(run, InjectedBug::ReadsPastIntents, 0, &["torn"]);
}

#[test]
fn a_follower_reads_no_key_that_a_transaction_has_locked_at_the_leader() {
    let run: Run = |seed, bug| {
        simulate(seed, bug, || {
            World::of(3, 4, 1, SHORTEST_TIMEOUT)
                .in_layout(Layout::Sharded)
                .run_reads_past_active_intents()
        })
    };
    sweep(run, few_seeds());
    is_found_by(run, InjectedBug::ReadsPastActiveIntents, 0, &["stale"]);
}

#[test]
fn a_read_of_several_keys_misses_no_transaction_that_began_after_its_read_index() {
    fn run_in(layout: Layout, seed: u64, bug: Option<InjectedBug>) -> Verdict {
        simulate(seed, bug, move || {
            let world = World::of(3, 4, 1, SHORTEST_TIMEOUT);
            world.in_layout(layout).run_reads_past_later_intents()
        })
    }
    let runs: [Run; 2] = [
        |seed, bug| run_in(Layout::Sharded, seed, bug),
        |seed, bug| run_in(Layout::Single, seed, bug),
    ];
    for (run, known) in runs.into_iter().zip([0, 1]) {
        sweep(run, few_seeds());
        is_found_by(run, InjectedBug::ReadsPastLaterIntents, known, &["torn"]);
    }
}

#[test]
fn a_pipeline_reads_its_own_writes() {
    let run: Run = |seed, bug| in_a_layout(seed, bug, World::run_read_of_own_write);
    sweep(run, few_seeds());
    is_found_by(run, InjectedBug::OvertakesOwnWrite, 0, &["stale"]);
}
