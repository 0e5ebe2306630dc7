//! Lets a node that can't take part in its cluster find out what the members have.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coterie_cluster::topology::{RecoveryPlan, Remains, Survivors, Topology};
use coterie_cluster::transport::endpoint::Endpoint;
use coterie_cluster::transport::{CallId, Handler, Inbound, Service, Transport};
use coterie_config::Config;
use coterie_config::tls::Certificates;
use coterie_protocol::{NodeId, Partitions};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::net::lookup_host;

use super::lost_writes::Baseline;
use super::survivor::Report;
use crate::running::cluster::start::transport_options;
use crate::running::cluster::{ClusterError, ClusterNode, seed};

pub(super) const INQUIRY: Endpoint<(), Answer> = Endpoint::new("recovery inquiry");
const RESPOND_WITHIN: Duration = Duration::from_secs(5);

#[derive(Serialize, Deserialize)]
pub(super) struct Answer {
    topology: Topology,
    report: Report,
    pub baseline: Option<Baseline>,
}

impl ClusterNode {
    pub(super) fn answer_inquiry(&self) -> Answer {
        Answer {
            topology: Topology::clone(&self.topology.current()),
            report: self.report(),
            baseline: Baseline::read(&self.replication.engine),
        }
    }
}

/// Returns the latest topology, if the members that answer have every write that a majority has acknowledged.
pub(crate) async fn intact_without_this_node(
    config: &Config,
    certificates: Option<&Arc<Certificates>>,
    stored: &Topology,
) -> Result<Option<Topology>, ClusterError> {
    let mut answers = ask(config, certificates, stored).await?;
    let newest = answers
        .iter()
        .map(|it| &it.topology)
        .max_by_key(|it| it.epoch);
    let latest = newest
        .filter(|it| it.epoch > stored.epoch)
        .unwrap_or(stored)
        .clone();
    if latest.members != stored.members {
        answers = ask(config, certificates, &latest).await?;
    }
    let reports = answers.iter().map(|it| &it.report);
    let others: Survivors = reports
        .filter(|it| {
            latest.members.contains_key(&it.node) && it.replicas.len() == latest.placements.len()
        })
        .map(|it| {
            (
                it.node,
                it.replicas.iter().map(|it| it.standing()).collect(),
            )
        })
        .collect();
    let remains = || RecoveryPlan::new(&latest, &others).remains;
    let is_intact = !others.is_empty() && remains().iter().all(|it| *it == Remains::Intact);
    Ok(is_intact.then_some(latest))
}

/// Asks the members of a topology, and the nodes in `join`, since the members may have new addresses.
pub(super) async fn ask(
    config: &Config,
    certificates: Option<&Arc<Certificates>>,
    topology: &Topology,
) -> Result<Vec<Answer>, ClusterError> {
    let Some(partitions) = Partitions::new(config.partitions) else {
        return Ok(Vec::new());
    };
    let mut addresses = BTreeSet::from_iter(topology.members.values().map(|it| it.internal));
    for name in &config.join {
        let found = lookup_host(name).await.into_iter().flatten();
        addresses.extend(found.map(|it| seed::usual(it, config)));
    }
    // Its own id may be unreadable, and the others must not take it for a running member.
    let mut options = transport_options(config, NodeId(rand::random()), partitions, certificates)?;
    options.listen.clear();
    let transport = Transport::start(options, Arc::new(OnlyCalls)).await?;
    transport.set_cluster(topology.cluster);
    let call = |address| INQUIRY.dial(&transport, address, &(), RESPOND_WITHIN);
    let answers = join_all(addresses.into_iter().map(call)).await;
    transport.stop().await;
    Ok(answers.into_iter().flatten().collect())
}

/// The handler of a transport without a port and without links.
struct OnlyCalls;

impl Handler for OnlyCalls {
    fn received(&self, _: &Arc<Inbound>, _: Service, _: Option<CallId>, _: Bytes) {}
    fn pushed(&self, _: NodeId, _: Service, _: Bytes) {}
    fn link_changed(&self, _: NodeId, _: bool) {}
}
