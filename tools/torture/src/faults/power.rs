//! Machines that lose power or reboot.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use rustix::process::Signal;

use super::Round;
use crate::error::Result;
use crate::history::{Micros, Outage};
use crate::network::Path;
use crate::options::Durability;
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
    pub(super) fn cut_power_after_reboot(&mut self) -> Result {
        let nodes = self.victims(usize::MAX);
        self.take_down(nodes[0])?;
        pause(1500)?;
        self.cluster.sync()?;
        self.rush()?;
        self.cut_power(&[nodes[1]])?;
        self.cluster.kill(&[nodes[2]])?;
        self.heal_links();
        nodes[..2].iter().try_for_each(|node| self.revive(*node))?;
        // Longer than any timeout of an election.
        pause(8000)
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
