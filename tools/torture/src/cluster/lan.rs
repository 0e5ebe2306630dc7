//! The part of a network that one cluster has, with its hosts numbered from 0.

use std::io;
use std::sync::Arc;

use crate::error::{During, Result};
use crate::network::{Host, Network, Path};

pub struct Lan {
    // Dropped in this order: hosts end before their network.
    pub(super) hosts: Vec<Host>,
    network: Arc<Network>,
    /// The number of host 0 in the network.
    first: usize,
}

impl Lan {
    pub(super) fn new(seed: u64, hosts: usize) -> Result<Self> {
        Self::within(Arc::new(Network::new(seed)), 0, hosts)
    }

    /// Adds as many hosts again to the network.
    pub(super) fn neighbour(&self) -> Result<Self> {
        let count = self.hosts.len();
        Self::within(self.network.clone(), self.first + count, count)
    }

    fn within(network: Arc<Network>, first: usize, count: usize) -> Result<Self> {
        let hosts: io::Result<_> = (0..count).map(|_| network.try_add_host()).collect();
        Ok(Lan {
            hosts: hosts.during("making a network namespace with a TUN device")?,
            network,
            first,
        })
    }

    pub fn set(&self, from: usize, to: usize, path: Path) {
        self.network.set(self.first + from, self.first + to, path);
    }

    pub fn set_between(&self, some: &[usize], others: &[usize], path: Path) {
        let [some, others] =
            [some, others].map(|hosts| Vec::from_iter(hosts.iter().map(|it| self.first + it)));
        self.network.set_between(&some, &others, path);
    }

    /// Sets the paths from all its hosts to all those of `other`.
    pub fn set_towards(&self, other: &Lan, path: Path) {
        for from in 0..self.hosts.len() {
            for to in 0..other.hosts.len() {
                self.network.set(self.first + from, other.first + to, path);
            }
        }
    }

    /// Makes the paths between its own hosts perfect again.
    pub fn heal(&self) {
        self.set_towards(self, Path::default());
    }
}
