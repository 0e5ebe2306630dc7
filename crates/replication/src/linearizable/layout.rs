//! What replication knows about a change of the layout: how far it has come.

use coterie_consensus::Term;
use coterie_protocol::{Epoch, PartitionId};

use crate::Replication;

impl Replication {
    /// Returns whether the leaders have formed the group that the topology asks for, or dissolved one that it does not.
    pub fn leaders_match_layout(&self) -> bool {
        let (routes, leaders) = (self.routes(), &self.linearizable.leaders);
        let mut terms = routes.partitions().map(|(id, _)| leaders.term(id));
        match routes.wants_group() {
            _ if routes.topology.placements.len() == 1 => true,
            true => self.sole_leader().is_some() && terms.all(Term::is_grouped),
            false => !terms.any(Term::is_grouped),
        }
    }

    /// Returns the number of partitions that this node leads and has copied to all of their new replicas. While
    /// partitions move in lockstep, the topology shows no progress until the last one is copied.
    pub fn copied_partitions(&self) -> usize {
        let routes = self.routes();
        let is_copied = |partition: &PartitionId| {
            let placement = routes.topology.placement(*partition);
            placement.under_way().is_some_and(|change| {
                let new = change
                    .to
                    .iter()
                    .filter(|id| !placement.replicas.contains(id));
                let mut new = new.filter_map(|id| self.peers.find(*id));
                !new.any(|peer| peer.lacks.has(*partition))
            })
        };
        self.linearizable.leaders.led().filter(is_copied).count()
    }

    /// Waits until requests are routed by a topology with this revision of the cluster-wide settings.
    pub async fn reached_revision(&self, revision: u64) {
        let mut routes = self.routes();
        while routes.topology.common.revision < revision {
            self.reached(Epoch(routes.epoch.0 + 1)).await;
            routes = self.routes();
        }
    }
}
