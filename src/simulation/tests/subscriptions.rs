//! The change feed has no gap, whatever happens to the cluster.

use super::{DEFAULT_TIMEOUT, Layouts, World, number_in, simulate};

#[test]
fn a_consumer_ends_with_the_data_and_needs_no_reset() {
    let first = number_in("SIMULATION_SEED");
    let count = number_in("SIMULATION_SEEDS").unwrap_or(if first.is_some() { 1 } else { 12 });
    let failure = |seed| {
        let verdict = simulate(seed, None, || {
            let layouts = Layouts::choose();
            World::with_layouts(layouts, DEFAULT_TIMEOUT).run_subscriptions(layouts)
        });
        verdict.err().map(|wrong| format!("seed {seed}: {wrong}"))
    };
    let seeds = (0..count).map(|it| first.unwrap_or(0) + it);
    assert_eq!(Vec::from_iter(seeds.filter_map(failure)), [""; 0]);
}
