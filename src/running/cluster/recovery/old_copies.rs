//! Lets a survivor whose resynchronization can't end any more continue from its last complete state (R23).

use std::sync::Arc;
use std::time::Duration;

use coterie_cluster::topology::{self, RecoveryPlan, Survivors, Topology};
use coterie_cluster::transport::endpoint::{Endpoint, Endpoints};
use coterie_config::Config;
use coterie_replication::wire::elections::Claim;
use futures_util::future::join_all;

use crate::running::cluster::ClusterNode;

/// The reply has the old copy of each partition, if there is one.
const OLD_COPIES: Endpoint<(), Vec<Option<Claim>>> = Endpoint::new("recovery old copies");
const RESPOND_WITHIN: Duration = Duration::from_secs(5);

pub(super) fn register(endpoints: &Endpoints, cluster: &Arc<ClusterNode>) {
    endpoints.serve(&OLD_COPIES, cluster, |cluster, _, ()| async move {
        Some(cluster.old_copies())
    });
}

/// Returns whether this start completes a recovery. The start itself reports a plan that can't be read.
pub(crate) fn is_recovering(config: &Config) -> bool {
    RecoveryPlan::committed(&topology::directory(&config.dir)).is_ok_and(|it| it.is_some())
}

impl ClusterNode {
    fn old_copies(&self) -> Vec<Option<Claim>> {
        let engine = &self.replication.engine;
        let claim = |id| {
            let (voted_term, _) = engine.store().voted_term(id);
            Some(Claim::new(voted_term, engine.old_standing(id)?))
        };
        engine.store().ids().map(claim).collect()
    }

    /// Changes the standings of the survivors to those that they will restart with. A node that declines has no old copies.
    pub(super) async fn go_back(&self, topology: &Topology, survivors: &mut Survivors) {
        let calls = survivors.iter_mut().map(|(id, standings)| async move {
            let claims = if *id == self.own {
                self.old_copies()
            } else {
                let address = self.internal_address(topology, *id);
                let reply = OLD_COPIES.dial(&self.transport, address, &(), RESPOND_WITHIN);
                reply.await.unwrap_or_default()
            };
            for (standing, claim) in standings.iter_mut().zip(claims) {
                *standing = claim.map_or(*standing, |it| it.standing());
            }
        });
        join_all(calls).await;
    }
}
