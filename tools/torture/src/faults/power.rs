//! Machines that lose power or reboot, and disks that lose writes in other ways.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use rustix::process::Signal;

use super::Round;
use crate::error::Result;
use crate::history::{Micros, Outage};
use crate::network::Path;
use crate::options::{Durability, Fault};
use crate::system::{now, pause};

impl Round<'_, '_> {
    /// Pulls the plugs of some machines at once, and returns when. Their nodes are not started again.
    pub(super) fn cut_power(&mut self, nodes: &[usize]) -> Result<Micros> {
        self.cluster.check_processes()?;
        // A machine without power does not close its connections.
        self.cluster
            .network
            .set_between(nodes, &self.cluster.members(), Path::CUT);
        let began = now();
        self.cluster.signal(nodes, Signal::KILL)?;
        for node in nodes {
            let disk = &self.cluster.nodes[node].disk;
            if self.random.random() {
                disk.write_some_pages(StdRng::seed_from_u64(self.random.random()));
            }
            disk.cut_power()?;
        }
        for &node in nodes {
            self.cluster.node(node).kill()?;
            self.cluster.node(node).disk.reboot()?;
        }
        Ok(began)
    }

    pub(super) fn cut_power_of_one(&mut self) -> Result {
        let node = self.victims(1)[0];
        self.cut_power(&[node])?;
        while self.random.random_bool(0.4) {
            self.cluster
                .network
                .set_between(&[node], &self.cluster.members(), Path::default());
            self.cure(node)?;
            pause(self.some_time(1500))?;
            self.cut_power(&[node])?;
        }
        Ok(())
    }

    /// Takes a machine down, after a clean shutdown of its node or without. Either way, its disk keeps only what was synced.
    fn take_down(&mut self, node: usize) -> Result {
        if self.random.random() {
            self.cluster.stop(&[node])?;
        }
        self.cut_power(&[node]).map(drop)
    }

    pub(super) fn reboot_in_turn(&mut self) -> Result {
        for node in self.victims(usize::MAX) {
            self.rush()?;
            self.take_down(node)?;
            self.heal_links();
            self.cure(node)?;
            self.cluster.wait_until_well()?;
        }
        Ok(())
    }

    /// No write is lost on two machines, so none may be missing, although only the last node has all.
    pub(super) fn lose_writes_after_reboot(&mut self, fault: Fault) -> Result {
        let nodes = self.victims(usize::MAX);
        if fault == Fault::Snapshot {
            self.cluster.stop(&[nodes[1]])?;
            self.cluster.node(nodes[1]).disk.take_snapshot()?;
            self.revive(nodes[1])?;
            self.cluster.wait_until_well()?;
        }
        self.take_down(nodes[0])?;
        pause(1500)?;
        self.cluster.sync()?;
        self.rush()?;
        match fault {
            Fault::Detach => self.detach_volume(nodes[1])?,
            Fault::FailedSync => self.fail_sync(nodes[1])?,
            Fault::Snapshot => self.cluster.kill(&[nodes[1]])?,
            _ => self.cut_power(&[nodes[1]]).map(drop)?,
        }
        self.cluster.kill(&[nodes[2]])?;
        if fault == Fault::Snapshot {
            self.cluster.node(nodes[1]).disk.restore_snapshot()?;
        }
        self.heal_links();
        nodes[..2].iter().try_for_each(|node| self.revive(*node))?;
        // Longer than any timeout of an election.
        pause(8000)
    }

    fn detach_volume(&mut self, node: usize) -> Result {
        self.cluster.check_processes()?;
        let node = self.cluster.node(node);
        node.signal(Signal::KILL)?;
        node.disk.cut_power()?;
        node.kill()?;
        node.disk.remount()
    }

    /// Has the syncs of a node fail for longer than `everysec` waits between them.
    fn fail_sync(&mut self, node: usize) -> Result {
        self.cluster.check_processes()?;
        self.cluster.node(node).fail_syncs()?;
        pause(1500)?;
        self.cluster.node(node).kill()
    }

    /// Cuts the power of up to this many machines, and waits until their nodes answer again.
    pub fn cycle_power(&mut self, machines: usize) -> Result {
        let nodes = self.victims(machines);
        self.cut_power(&nodes)?;
        self.heal_links();
        self.cluster.start_all()?;
        nodes.into_iter().try_for_each(|node| self.revive(node))
    }

    /// Cuts the power of so many machines that only the durability protects writes.
    pub(super) fn black_out(&mut self, machines: usize) -> Result {
        let options = self.cluster.options;
        // After other faults, syncs may have been held up for any time.
        let is_timely = options.durability == Durability::Everysec && self.harm.sick.is_empty();
        self.harm.sick.extend(self.cluster.members());
        if is_timely {
            // Some writes are then too old to be lost.
            pause(2000)?;
            self.rush()?;
        }
        let nodes = self.victims(machines);
        let began = self.cut_power(&nodes)?;
        let safe = match is_timely {
            true => self
                .cluster
                .synced
                .max(began - Micros::from(options.loss_ms) * 1000),
            false => self.cluster.synced,
        };
        // A node that is left reads until its lease is over.
        pause(100)?;
        if options.durability != Durability::Always {
            self.harm.outage = Some(Outage {
                safe,
                began,
                dark: now(),
            });
        }
        Ok(())
    }
}
