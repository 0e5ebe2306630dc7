//! The change feed has no gap, whatever happens to the cluster.

use super::{
    InjectedBug, Layouts, Run, SHORTEST_TIMEOUT, Verdict, World, is_found_by, seeds, simulate,
    sweep,
};
use crate::simulation::world::workload::Workload;

#[test]
fn a_consumer_ends_with_the_data_and_needs_no_reset() {
    let run: Run = |seed, bug| {
        simulate(seed, bug, || {
            let layouts = Layouts::choose();
            World::with_layouts(layouts, SHORTEST_TIMEOUT).run_subscriptions(layouts)
        })
    };
    sweep(run, seeds(2));
}

#[test]
fn a_drain_waits_for_a_consumer_and_a_failed_link_does_not_stop_it() {
    let world = || World::of(4, 2, 1, SHORTEST_TIMEOUT).in_single_layout();
    assert_eq!(
        simulate(0, None, move || world().run_drain_with_consumer()).err(),
        None
    );
}

fn watchers(seed: u64, bug: Option<InjectedBug>) -> Verdict {
    simulate(seed, bug, || {
        let layouts = Layouts::choose();
        World::with_layouts(layouts, SHORTEST_TIMEOUT).run_watchers(Workload::choose(layouts))
    })
}

fn isolated_watchers(seed: u64, bug: Option<InjectedBug>) -> Verdict {
    simulate(seed, bug, || {
        let world = World::of(3, 2, 1, SHORTEST_TIMEOUT).in_single_layout();
        world.run_isolated_watchers(Workload::steady(Layouts::Single))
    })
}

#[test]
fn a_watcher_that_applies_its_events_ends_with_the_data() {
    sweep(watchers, seeds(3));
}

/// With these seeds, watchers resume after a move, while all nodes with their history are restarting or cut off.
#[test]
fn a_short_outage_of_the_former_replicas_causes_no_reset() {
    for seed in [4_200_538, 4_200_583] {
        sweep(watchers, seed..seed + 1);
    }
}

#[test]
fn injected_delivers_uncommitted() {
    is_found_by(
        isolated_watchers,
        InjectedBug::DeliversUncommitted,
        0,
        &["unequal", "wasteful"],
    );
}

#[test]
fn injected_hides_expiry() {
    is_found_by(isolated_watchers, InjectedBug::HidesExpiry, 1, &["unequal"]);
}
