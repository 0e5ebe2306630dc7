//! Faults of the network.

use std::time::Duration;

use rand::RngExt;

use super::Round;
use crate::error::Result;
use crate::network::Path;
use crate::options::Fault;
use crate::system::pause;

impl Round<'_, '_> {
    fn set_path(&self, from: usize, to: usize, path: Path) {
        self.cluster
            .note(format_args!("from {from} to {to}: {path:?}"));
        self.cluster.network.set(from, to, path);
    }

    pub(super) fn heal_links(&self) {
        self.cluster.note("all links work");
        self.cluster.network.heal();
    }

    pub(super) fn spoil_links_of_node(&mut self, fault: Fault) {
        let node = self.victims(1)[0];
        let path = match fault {
            Fault::Lossy => Path {
                delay: Duration::from_millis(self.pick(&[1, 10, 30, 100])),
                loss: self.pick(&[0.01, 0.05, 0.3]),
                bytes_per_second: self.pick(&[None, Some(1 << 20)]),
                ..Path::default()
            },
            _ => Path::CUT,
        };
        let (outwards, inwards) = match fault {
            Fault::IsolateOneWay => self.pick(&[(true, false), (false, true)]),
            _ => (true, true),
        };
        for other in self
            .cluster
            .members()
            .into_iter()
            .filter(|other| *other != node)
        {
            if outwards {
                self.set_path(node, other, path);
            }
            if inwards {
                self.set_path(other, node, path);
            }
        }
    }

    pub(super) fn isolate(&self, node: usize) {
        for other in self.cluster.members().into_iter().filter(|it| *it != node) {
            self.set_path(node, other, Path::CUT);
            self.set_path(other, node, Path::CUT);
        }
    }

    /// Both ends count as healthy, since they reach each other through a third node.
    pub(super) fn cut_link(&mut self, both_ways: bool) {
        let ends = self.shuffled();
        self.set_path(ends[0], ends[1], Path::CUT);
        if both_ways {
            self.set_path(ends[1], ends[0], Path::CUT);
        }
    }

    pub(super) fn flap(&mut self, lasts: u64) -> Result {
        let nodes = self.victims(usize::MAX).len();
        for _ in 0..3 + lasts / 300 {
            self.heal_links();
            for _ in 0..self.random.random_range(0..=nodes) {
                let both_ways = self.random.random();
                self.cut_link(both_ways);
            }
            pause(self.random.random_range(30..600))?;
        }
        Ok(())
    }
}
