//! Renames leave all replicas equal, whatever happens to the cluster.

use super::{InjectedBug, Layouts, SHORTEST_TIMEOUT, Verdict, World, seeds, simulate, sweep};
use crate::simulation::world::workload::Workload;

fn renames(seed: u64, bug: Option<InjectedBug>) -> Verdict {
    simulate(seed, bug, || {
        let layouts = Layouts::choose();
        World::with_layouts(layouts, SHORTEST_TIMEOUT).run_renames(Workload::choose(layouts))
    })
}

#[test]
fn replicas_agree_on_values_that_have_moved() {
    sweep(renames, seeds(3));
}
