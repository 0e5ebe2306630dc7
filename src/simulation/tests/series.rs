//! Pipeline batching at a leader keeps the guarantees of single requests.

use coterie_base::seams::unit_tests::quick_or_full;

use super::{DEFAULT_TIMEOUT, World, few_seeds, seeds, simulate, sweep, three_nodes};

#[test]
fn a_series_needs_a_lease_and_waits_for_all_that_it_has_changed_or_seen() {
    for seed in few_seeds() {
        let group = || three_nodes(DEFAULT_TIMEOUT).in_single_layout();
        let verdict = simulate(seed, None, move || group().run_series());
        assert_eq!(verdict.err(), None, "seed {seed}");
    }
}

#[test]
fn histories_with_series_are_linearizable() {
    sweep(
        |seed, flaw| {
            simulate(seed, flaw, move || {
                let world = match seed % 2 {
                    0 => three_nodes(DEFAULT_TIMEOUT).in_single_layout(),
                    _ => World::new(DEFAULT_TIMEOUT),
                };
                world.with_series().run()
            })
        },
        seeds(quick_or_full(2, 10)),
    );
}
