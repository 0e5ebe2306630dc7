//! Keys expire by the true time again once wrong clocks are corrected, and none comes back.

use coterie_base::test_hooks::unit_tests::quick_or_full;

use super::{
    InjectedBug, Layouts, SEEDS, SHORTEST_TIMEOUT, Verdict, World, seeds, simulate, sweep,
};

fn wrong_clocks(seed: u64, bug: Option<InjectedBug>) -> Verdict {
    simulate(seed, bug, || {
        let layouts = Layouts::choose();
        World::with_layouts(layouts, SHORTEST_TIMEOUT).run_wrong_clocks(layouts)
    })
}

#[test]
fn expiry_follows_the_true_time_after_clocks_are_corrected() {
    sweep(wrong_clocks, seeds(quick_or_full(2, SEEDS / 16)));
}
