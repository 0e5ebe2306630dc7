//! Records that omit values lose neither data nor replies, whatever happens to the cluster.

use super::{InjectedBug, Layouts, SHORTEST_TIMEOUT, Verdict, World, seeds, simulate, sweep};
use crate::simulation::world::workload::Workload;

fn small_records(seed: u64, bug: Option<InjectedBug>) -> Verdict {
    simulate(seed, bug, || {
        let layouts = Layouts::choose();
        World::with_layouts(layouts, SHORTEST_TIMEOUT).run_small_records(Workload::choose(layouts))
    })
}

#[test]
fn replies_that_refer_to_values_survive_faults() {
    sweep(small_records, seeds(2));
}
