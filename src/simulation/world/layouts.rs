//! The layout of a run, and its changes.

use std::sync::Arc;

use coterie_cluster::topology::Topology;
use coterie_config::Layout;

use super::World;
use crate::simulation::consensus::Consensus;
use crate::simulation::majority::Replicas;
use crate::simulation::{Ms, one_in, one_of};

/// Which partitions share a leader during a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Layouts {
    OnePartition,
    Single,
    Sharded,
    /// The layout changes at any moment, as one more fault.
    Changing,
}

impl Layouts {
    /// Returns what the seed chooses, unless `SIMULATION_LAYOUT` overrides that.
    pub fn choose() -> Layouts {
        use Layouts::*;
        let by_seed = one_of(&[Single, Sharded, Changing]);
        match std::env::var("SIMULATION_LAYOUT").as_deref() {
            Err(_) => by_seed,
            Ok("one") => OnePartition,
            Ok("single") => Single,
            Ok("sharded") => Sharded,
            Ok("changing") => Changing,
            Ok(_) => panic!("SIMULATION_LAYOUT must be one, single, sharded or changing"),
        }
    }
}

impl World {
    /// Returns a cluster whose shape otherwise follows from the seed.
    pub fn with_layouts(layouts: Layouts, failure_timeout: Ms) -> World {
        tracing::info!(?layouts);
        let partitions = if layouts == Layouts::OnePartition {
            1
        } else {
            one_of(&[2, 4, 4])
        };
        World::with_partitions(layouts, partitions, failure_timeout)
    }

    pub fn with_partitions(layouts: Layouts, partitions: u16, failure_timeout: Ms) -> World {
        let world = World::of(
            one_of(&[3, 3, 3, 4, 5]),
            partitions,
            one_of(&[1, 2, 4, 8]),
            failure_timeout,
        );
        match layouts {
            Layouts::Single => world.in_single_layout(),
            Layouts::Changing if one_in(2) => world.in_single_layout(),
            _ => world.in_layout(Layout::Sharded),
        }
    }

    /// Gives the single layout to a cluster that has not run yet.
    pub fn in_single_layout(self) -> World {
        self.in_layout(Layout::Single)
    }

    /// Stores a layout in a cluster that has not run yet.
    pub fn in_layout(self, layout: Layout) -> World {
        let sharded = &self.consensus.topology;
        let mut topology = sharded
            .apply(&sharded.layout_change(layout))
            .expect("a change that fits");
        if layout == Layout::Single {
            topology.placements.fill(sharded.placements[0].clone());
        }
        self.with_topology(topology)
    }

    /// Replaces the topology of a cluster that has not run yet.
    pub(super) fn with_topology(mut self, topology: Topology) -> World {
        let topology = Arc::new(topology);
        self.partitions = self.ids().map(|id| Replicas::new(id, &topology)).collect();
        self.machines
            .iter_mut()
            .for_each(|it| it.install(topology.clone()));
        self.consensus = Consensus::new(topology);
        self
    }

    /// Makes the layout single, and waits until every replica has a grouped term.
    pub(super) fn form_group(&mut self) -> Result<(), String> {
        self.consensus.set_layout(Layout::Single);
        while !self.terms().iter().all(|term| term.is_grouped()) {
            assert!(!self.is_overdue(), "no group forms");
            self.consensus.rebalance();
            self.pass(40)?;
        }
        Ok(())
    }

    /// Now and then changes the layout, also in the middle of the previous change.
    pub(super) fn vary_layout(&mut self) {
        if one_in(400) {
            self.consensus
                .set_layout(match self.consensus.topology.configured_layout() {
                    Layout::Sharded => one_of(&[Layout::Single, Layout::Single, Layout::Auto]),
                    _ => Layout::Sharded,
                });
        }
        if one_in(40) {
            self.consensus.rebalance();
        }
    }
}
