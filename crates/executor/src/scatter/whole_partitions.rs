//! Finds the node that answers for a whole partition, for commands without keys such as `SCAN`.

use std::sync::Arc;

use coterie_base::clock::now_ns;
use coterie_cluster::topology::Policy;
use coterie_protocol::{DatabaseId, PartitionId};
use coterie_replication::linearizable::Leader;
use coterie_replication::routes::{Route, Routes};
use coterie_replication::{Peer, Replication};
use coterie_store::ConsistencyMode;
use tokio::time::Instant;

use super::flush::Pass;
use crate::cluster::time_limit::time_limit;
use crate::node::Node;
use crate::session::{Consistency, Origin};

/// See the module.
pub struct WholePartitions {
    node: Arc<Node>,
    routes: Arc<Routes>,
    policy: Policy,
    database: DatabaseId,
    /// Whether a node's own data is good enough, even if it may have missed writes.
    takes_any: bool,
    /// Whether another node has chosen this one.
    is_sent: bool,
    /// The pass of a flush; `None` for requests that read.
    pass: Option<Arc<Pass>>,
}

impl WholePartitions {
    /// Prepares for requests of a client. `None` on a single node, which answers for everything.
    pub fn new(node: &Arc<Node>, origin: &Origin) -> Option<Self> {
        let replication = node.replication()?;
        if !replication.is_clustered() {
            return None;
        }
        let routes = replication.routes();
        let policy = routes.policy(origin.database);
        let Consistency {
            read, local_reads, ..
        } = origin.consistency;
        let level = read.unwrap_or(policy.read_quorum);
        let replicas = usize::from(policy.replicas);
        Some(WholePartitions {
            node: node.clone(),
            routes,
            policy,
            database: origin.database,
            is_sent: origin.forwarded,
            pass: None,
            takes_any: local_reads && read.is_none() || level.of(replicas) <= 1,
        })
    }

    /// Prepares for a pass of a flush instead, if there is one.
    pub(crate) fn clearing(self, pass: Option<Arc<Pass>>) -> Self {
        WholePartitions { pass, ..self }
    }

    /// Returns whether this node answers for a partition.
    pub fn is_here(&self, partition: PartitionId) -> bool {
        let route = self.routes.route(partition);
        if let Some(replication) = self.leaders(partition) {
            let leads = || matches!(replication.leader(partition), Leader::Own(_));
            // Only the leader writes, whatever is good enough for reads.
            let takes_any = self.takes_any && self.pass.is_none();
            return leads() || takes_any && self.shows_committed(replication, partition);
        }
        route.is_local(&self.policy)
            && (self.takes_any
                || self.is_sent
                || !self.is_behind(partition)
                || self.other(route).is_none())
    }

    /// Returns whether this node answers for all of these partitions.
    pub fn are_here(&self, partitions: &[PartitionId]) -> bool {
        self.leads_group() || partitions.iter().all(|id| self.is_here(*id))
    }

    /// Returns whether this node answers for all partitions, as the leader of their group.
    pub fn leads_group(&self) -> bool {
        let leader = self.node.replication().map(|it| it.leader(PartitionId(0)));
        matches!(leader, Some(Leader::Own(term)) if term.is_grouped())
            && self.has_one_leader(PartitionId(0))
    }

    /// Returns whether the leader of this partition answers a read for all, as that of their group.
    pub(crate) fn has_one_leader(&self, partition: PartitionId) -> bool {
        let is_grouped =
            |it: &Arc<Replication>| it.linearizable.leaders.term(partition).is_grouped();
        self.pass.is_none()
            && !self.takes_any
            && self.routes.is_one_keyspace(self.database)
            && !self.node.engine.store().has_eventual_databases()
            && self.node.replication().is_some_and(is_grouped)
    }

    /// Returns whether a walk over this node's replica meets only committed changes (F2).
    fn shows_committed(&self, replication: &Replication, partition: PartitionId) -> bool {
        let route = self.routes.route(partition);
        // Among more replicas, the leader's next change is not committed when it is applied here.
        let stays_so = || {
            route.all_holders().count_ones() <= 3
                || matches!(replication.leader(partition), Leader::Nobody)
        };
        replication.review_group();
        route.is_local(&self.policy)
            && stays_so()
            && replication.is_known_committed(partition, &replication.engine.replica_of(partition))
    }

    /// Returns whether the client accepts data that lacks recent writes.
    pub fn accepts_stale(&self) -> bool {
        self.takes_any
    }

    /// Confirms the lease of each of these partitions that this node leads. Returns whether all held at the call.
    pub async fn confirm_leases(&self, partitions: Vec<PartitionId>) -> bool {
        let (called_ns, deadline) = (now_ns(), Instant::now() + time_limit(&self.node, 0));
        for partition in partitions.into_iter().filter(|_| !self.takes_any) {
            if let Some(replication) = self.leaders(partition)
                && let Leader::Own(term) = replication.leader(partition)
            {
                let holds = (replication.linearizable.leaders)
                    .has_lease(partition, term, called_ns)
                    || replication.confirm_lease(partition, term, deadline).await;
                // No other node can take over any partition of a group without this one (G2).
                if !holds || term.is_grouped() {
                    return holds;
                }
            }
        }
        true
    }

    /// Returns whether this node has lost none of the partitions that it was to answer for as their leader.
    pub fn is_still_here(&self, partitions: &[PartitionId]) -> bool {
        let mut linearizable = partitions.iter().filter(|id| self.leaders(**id).is_some());
        self.leads_group() || linearizable.all(|id| self.is_here(*id))
    }

    /// Returns what knows the leader of a partition, if the database has one there: only the leader knows everything.
    fn leaders(&self, partition: PartitionId) -> Option<&Arc<Replication>> {
        let replication = self.node.replication()?;
        needs_leader(replication, partition, self.database, self.pass.as_deref())
            .then_some(replication)
    }

    fn is_behind(&self, partition: PartitionId) -> bool {
        let replication = self.node.replication();
        replication.is_some_and(|replication| replication.is_behind(partition))
    }

    fn other(&self, route: &Route) -> Option<Arc<Peer>> {
        let has_affinity = self.node.config.load().zone_affinity;
        let near = route.in_own_zone(&self.policy).filter(|_| has_affinity);
        near.chain(route.readers(&self.policy))
            .find(|peer| peer.index != 0 && peer.is_live() && !peer.is_stale())
            .cloned()
    }

    /// Returns the node that answers for a partition; `None` if no live node can.
    pub(crate) fn peer(&self, partition: PartitionId) -> Option<Arc<Peer>> {
        let route = self.routes.route(partition);
        if self.is_here(partition) {
            let replication = self.node.replication()?;
            return Some(replication.peers.own());
        }
        if let Some(replication) = self.leaders(partition) {
            return match replication.leader(partition) {
                // It may have to pass the request on.
                Leader::Peer(peer) => Some(peer),
                _ => None,
            };
        }
        self.other(route)
            .or_else(|| route.first_live(&self.policy).cloned())
    }
}

/// Returns whether a request concerns a linearizable database in a partition: the selected one, or any of a pass.
/// Those of a pass can differ while some of them change over.
pub(crate) fn needs_leader(
    replication: &Replication,
    partition: PartitionId,
    selected: DatabaseId,
    pass: Option<&Pass>,
) -> bool {
    let is_linearizable =
        |database| replication.mode_of(partition, database) == ConsistencyMode::Linearizable;
    match pass {
        Some(pass) => pass.cleared.iter().any(is_linearizable),
        None => is_linearizable(selected),
    }
}
