//! Tells whether a node still waits for data. Until it has it, stopping another node could stop the cluster.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use coterie_cluster::topology::{MemberState, Placement};
use coterie_executor::cluster::{Cluster, ClusterView};
use coterie_protocol::PartitionId;
use coterie_replication::linearizable::catching_up::Lag;

use super::ClusterNode;
use super::upkeep::Upkeep;

const CHECK_EVERY: Duration = Duration::from_secs(1);
/// Number of checks in a row that must find a replica out of sync. In each election, all replicas are so for a moment.
const CREDIT_CHECKS: u8 = 3;

impl ClusterNode {
    /// Returns what the node waits for, as a sentence.
    pub(super) fn lacking(&self, view: &ClusterView) -> Option<String> {
        (self.predecessor(view))
            .or_else(|| self.first_partitions(view))
            .or_else(|| self.resync(view))
    }

    fn predecessor(&self, view: &ClusterView) -> Option<String> {
        if !self.is_successor() {
            return None;
        }
        let (topology, answers) = (&view.topology, |id| view.peer(id).answers);
        let mut members = topology.members.keys().copied();
        let old = members.find(|id| {
            topology.successor(*id, answers) == Some(self.own) && topology.holds(*id) > 0
        })?;
        Some(format!(
            "The node has not yet taken over the data of node {old}, which had its name."
        ))
    }

    /// Only a new node waits for migrations. Otherwise, a change of the policy would make all nodes unready at once.
    fn first_partitions(&self, view: &ClusterView) -> Option<String> {
        if !self.is_new.load(Relaxed) {
            return None;
        }
        let (topology, size) = (&view.topology, self.node().config.load().cluster_size);
        let (members, wanted) = (topology.members.len(), topology.wanted_replicas());
        if members < wanted.min(size.into()) {
            return Some(format!("The cluster has {members} of {size} nodes."));
        }
        let holders = topology
            .members
            .values()
            .filter(|it| it.state == MemberState::Normal && it.weight > 0);
        let wanted = wanted.min(holders.count());
        let is_awaited = |it: &&Placement| {
            let is_coming = it
                .change
                .as_ref()
                .is_some_and(|change| change.to.contains(&self.own));
            it.replicas.len() < wanted || is_coming && !it.replicas.contains(&self.own)
        };
        match topology.placements.iter().filter(is_awaited).count() {
            0 => {
                self.is_new.store(false, Relaxed);
                None
            }
            count => Some(format!(
                "The node is new, and {count} partitions are still being copied."
            )),
        }
    }

    fn resync(&self, view: &ClusterView) -> Option<String> {
        self.node().others()?;
        // A check locks the partition, and changes a full credit only if the election has stalled.
        let is_in_doubt = |id: PartitionId| {
            self.in_sync_credit[id.index()].load(Relaxed) < CREDIT_CHECKS
                || self.replication.is_stalled(id)
        };
        let is_behind = |id: &PartitionId| {
            is_in_doubt(*id)
                && view.topology.placement(*id).replicas.contains(&self.own)
                && (self.check_replica(*id) != Lag::Leaderless || self.has_unreachable_replica(*id))
                && self.in_sync_credit[id.index()].load(Relaxed) == 0
        };
        let count = self
            .replication
            .engine
            .store()
            .ids()
            .filter(is_behind)
            .count();
        (count > 0).then(|| format!("The node is resynchronizing {count} partitions."))
    }

    /// Returns how a replica stands, and renews its credit if it has caught up.
    fn check_replica(&self, partition: PartitionId) -> Lag {
        let (lag, credit) = (
            (self.lag_without_leaders(partition))
                .unwrap_or_else(|| self.replication.lag(partition)),
            &self.in_sync_credit[partition.index()],
        );
        match lag {
            Lag::CaughtUp => credit.store(CREDIT_CHECKS, Relaxed),
            Lag::Leaderless => credit.store(0, Relaxed),
            _ => {}
        }
        lag
    }

    /// Returns how a replica stands if all databases are eventually consistent. Elections don't matter then, and would make
    /// both sides of a network partition unready when it ends.
    fn lag_without_leaders(&self, partition: PartitionId) -> Option<Lag> {
        let (topology, store) = (self.topology.current(), self.replication.engine.store());
        let mut policies = topology.policies.values().chain([&topology.default_policy]);
        if !policies.all(|it| it.merges()) || store.eventual_partitions() == 0 {
            return None;
        }
        let replicas = &topology.placement(partition).replicas;
        let live = replicas.iter().filter(|id| self.is_live(**id)).count();
        // After a start, the others have as long to appear as an election has.
        let may_compare = 2 * live > replicas.len() || !self.replication.is_stalled(partition);
        Some(match may_compare && self.replication.is_behind(partition) {
            true => Lag::Unreconciled,
            false => Lag::CaughtUp,
        })
    }
}

/// Keeps [`ClusterNode::in_sync_credit`] up to date, and has a node that falls behind wait for its indexes again.
pub(super) async fn watch_replicas(upkeep: Upkeep) {
    upkeep.replication.joined().await;
    let (cluster, mut ticks) = (&upkeep.cluster, coterie_base::clock::ticks(CHECK_EVERY));
    // Replicas that are moving here are not among these, since a migration concerns all nodes at once.
    let mut were_caught_up = BTreeSet::new();
    loop {
        let (ids, topology) = (
            upkeep.replication.engine.store().ids(),
            upkeep.topology.current(),
        );
        were_caught_up.retain(|id| topology.placement(*id).replicas.contains(&cluster.own));
        for (id, credit) in ids.zip(&*cluster.in_sync_credit) {
            match cluster.check_replica(id) {
                Lag::CaughtUp => _ = were_caught_up.insert(id),
                Lag::Behind => {
                    let left = credit.load(Relaxed).saturating_sub(1);
                    credit.store(left, Relaxed);
                    if left == 0 && were_caught_up.contains(&id) {
                        cluster.node().indexes.expect_rebuild();
                    }
                }
                _ => {}
            }
        }
        ticks.tick().await;
    }
}
