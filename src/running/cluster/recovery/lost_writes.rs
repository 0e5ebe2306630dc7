//! Lets a member that a recovery has given up save the writes that the survivors lacked.

use std::io;
use std::time::Duration;

use coterie_base::offload::offload;
use coterie_cluster::topology::{RecoveryPlan, Topology};
use coterie_consensus::Position;
use coterie_disk::wal::durable::{self, Readers};
use coterie_engine::Engine;
use coterie_protocol::{ClusterId, NodeId};
use serde::{Deserialize, Serialize};

use super::inquiry;
use crate::running::cluster::ClusterNode;

const FILE: &str = "RECOVERED";
/// The survivors may still be starting.
const ATTEMPTS: usize = 30;
const PAUSE: Duration = Duration::from_secs(2);

/// What a survivor had at its last recovery.
#[derive(Serialize, Deserialize)]
pub(super) struct Baseline {
    lost: Vec<NodeId>,
    /// By partition; `None` where it had no complete replica.
    positions: Vec<Option<Position>>,
}

impl Baseline {
    pub(super) fn store(plan: &RecoveryPlan, engine: &Engine) -> io::Result<()> {
        let (is_partial, ids) = (engine.is_partial(), engine.store().ids());
        let standings = ids.map(|id| engine.replica_of(id).standing());
        let baseline = Baseline {
            lost: plan.lost.iter().map(|(id, _)| *id).collect(),
            positions: standings
                .map(|it| (it.is_complete() && !is_partial).then_some(it.position))
                .collect(),
        };
        let bytes = postcard::to_vec(&baseline).map_err(io::Error::other)?;
        durable::replace(&engine.log().directory().join(FILE), &bytes, Readers::Usual).map(drop)
    }

    pub(super) fn read(engine: &Engine) -> Option<Baseline> {
        postcard::from_bytes(&std::fs::read(engine.log().directory().join(FILE)).ok()?).ok()
    }
}

impl ClusterNode {
    pub(super) async fn save_lost_writes(&self, successor: ClusterId) {
        let (baselines, engine) = (self.baselines(successor).await, self.node().engine.clone());
        let lost = Vec::from_iter(engine.store().ids().map(|id| {
            let positions = baselines
                .iter()
                .filter_map(|it| *it.positions.get(id.index())?);
            (
                id,
                positions.max().unwrap_or(Position::ZERO)..engine.replica_of(id).position(),
            )
        }));
        if baselines.is_empty() || !offload(move || engine.save_changes(lost)).await {
            tracing::error!(
                "can't tell all writes that the recovered cluster lacks: keep this node's data directory, which has them. \
                 `coterie-ctl wal dump` prints its write-ahead log"
            );
        } else {
            tracing::info!(
                "finished saving the linearizable writes that the recovered cluster lacks, if there were any"
            );
        }
    }

    /// Returns those of the survivors that answer first. With only some of them, more writes seem lost, but never fewer.
    async fn baselines(&self, cluster: ClusterId) -> Vec<Baseline> {
        let node = self.node();
        let topology = Topology {
            cluster,
            ..Topology::clone(&self.topology.current())
        };
        for _ in 0..ATTEMPTS {
            let answers =
                inquiry::ask(&node.config.load_full(), node.certificates.get(), &topology).await;
            if let Some(answers) = answers.ok().filter(|it| !it.is_empty()) {
                let baselines = answers.into_iter().filter_map(|it| it.baseline);
                return baselines.filter(|it| it.lost.contains(&self.own)).collect();
            }
            tokio::time::sleep(PAUSE).await;
        }
        Vec::new()
    }
}
