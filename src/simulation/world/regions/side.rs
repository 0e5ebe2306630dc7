//! A cluster with a role, on which it agrees at once. Its nodes learn of it late.

use coterie_base::test_hooks::random_range;
use coterie_config::Address;
use coterie_executor::feeds::region::{Link, Region, Role};
use coterie_feeds::regions::link;
use coterie_protocol::PartitionId;
use coterie_store::linearizable::region::Name;

use crate::simulation::faults::Fault;
use crate::simulation::process::Process;
use crate::simulation::world::World;
use crate::simulation::world::workload::Workload;
use crate::simulation::{Ms, one_in};

pub struct Side {
    pub world: World,
    pub workload: Workload,
    pub region: Region,
    /// Number of whole copies of partitions that its links have begun.
    pub resets: u64,
}

impl Side {
    pub fn new(workload: Workload, partitions: u16, first_port: u16, failure_timeout: Ms) -> Side {
        let mut world = World::with_partitions(workload.layouts, partitions, failure_timeout);
        world.prepare(workload);
        for (port, machine) in (first_port..).zip(&mut world.machines) {
            (machine.config.port, machine.hash_seed) = (port, first_port.into());
        }
        Side {
            world,
            workload,
            region: Region::default(),
            resets: 0,
        }
    }

    pub fn link_to(&mut self, other: &Side) {
        let peer = other.world.machines.iter().map(|it| Address {
            host: "127.0.0.1".to_owned(),
            port: it.config.port,
        });
        self.region.link = Some(Link {
            id: 1,
            secret: String::new(),
            peer_id: 0,
            peer: peer.collect(),
        });
    }

    /// Returns the new epoch.
    pub fn take_role(&mut self, role: Role) -> u64 {
        tracing::info!(ms = self.world.now, "ROLE {role:?}");
        self.world.history.lock().was_sealed |= role != Role::Primary;
        (self.region.role, self.region.epoch) = (role, self.region.epoch + 1);
        self.region.epoch
    }

    /// Returns a random node, if it runs and knows the role.
    pub fn any(&self) -> Option<&Process> {
        let machines = &self.world.machines;
        machines[random_range(0..machines.len())]
            .process
            .as_ref()
            .filter(|it| self.is_known_to(it))
    }

    /// Returns whether all nodes that run know the role.
    pub fn is_role_known(&self) -> bool {
        let mut processes = self.world.machines.iter().flat_map(|it| &it.process);
        processes.all(|it| self.is_known_to(it))
    }

    fn is_known_to(&self, process: &Process) -> bool {
        process
            .node
            .region
            .state()
            .is_some_and(|it| it.epoch == self.region.epoch)
    }

    /// Begins a fault that is long enough for a failover.
    pub fn fail(&mut self, fault: Fault, victim: usize) {
        let world = &mut self.world;
        let time = world.now..world.now + 300;
        world
            .faults
            .begin(fault, victim, time, &mut world.machines, &mut world.network);
    }

    /// Returns the parts that the runner has staged, which may not be committed yet.
    pub fn staged(&self) -> Vec<u8> {
        let runner = self.world.leading_machine(PartitionId(0));
        let store = self.world.running(runner).node.engine.store();
        store
            .lock(PartitionId(0))
            .region()
            .get(Name::Staged)
            .to_vec()
    }

    pub fn is_healthy(&self) -> bool {
        let world = &self.world;
        world.now > world.faults.over_at
            && world.machines.iter().all(|it| it.clients.is_empty())
            && world.is_in_sync()
            && world.counts_all_peers()
    }

    pub fn step(&mut self, has_faults: bool) -> Result<(), String> {
        let _span =
            tracing::info_span!("side", port = self.world.machines[0].config.port).entered();
        if has_faults {
            self.world.disturb(self.workload);
        }
        self.world.step()?;
        for process in self.world.machines.iter().flat_map(|it| &it.process) {
            let (node, is_new) = (&process.node, process.node.region.state().is_none());
            if is_new || !self.is_known_to(process) && one_in(20) {
                node.region.set_state(self.region.clone());
            }
            if is_new {
                process.runtime.spawn(link::run(node.clone()));
            }
            node.region_link
                .update(|it| self.resets += std::mem::take(&mut it.resets));
        }
        Ok(())
    }
}
