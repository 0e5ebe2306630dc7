//! Lets a member that can't open its data find out whether the others have all of it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use coterie_cluster::topology::{RecoveryPlan, Remains, Survivors, Topology};
use coterie_cluster::transport::{CallId, Handler, Inbound, Service, Transport};
use coterie_config::config::Config;
use coterie_config::tls::Certificates;
use coterie_protocol::{NodeId, Partitions};
use futures_util::future::join_all;
use tokio::net::lookup_host;

use super::survivor::{Report, Request, Response, decode, encode};
use crate::running::cluster::start::transport_options;
use crate::running::cluster::{ClusterError, seed};

const RESPOND_WITHIN: Duration = Duration::from_secs(5);

/// Returns whether the members that answer have every write that a majority has acknowledged.
pub(crate) async fn others_have_everything(
    config: &Config,
    certificates: Option<&Arc<Certificates>>,
    topology: &Topology,
) -> Result<bool, ClusterError> {
    let count = topology.placements.len();
    let Some(partitions) = u16::try_from(count).ok().and_then(Partitions::new) else {
        return Ok(false);
    };
    // Its own id may be unreadable, and the others must not take it for running.
    let mut options = transport_options(config, NodeId(rand::random()), partitions, certificates)?;
    options.listen.clear();
    let transport = Transport::start(options, Arc::new(OnlyCalls)).await?;
    transport.set_cluster(topology.cluster);
    let mut reports = ask_all(&transport, config, topology).await;
    transport.stop().await;
    reports.retain(|it| topology.members.contains_key(&it.node) && it.replicas.len() == count);
    let standings = |it: &Report| {
        (
            it.node,
            it.replicas.iter().map(|it| it.standing()).collect(),
        )
    };
    let others = Survivors::from_iter(reports.iter().map(standings));
    let is_intact = |it: &Remains| *it == Remains::Intact;
    Ok(!others.is_empty()
        && RecoveryPlan::new(topology, &others)
            .remains
            .iter()
            .all(is_intact))
}

async fn ask_all(transport: &Transport, config: &Config, topology: &Topology) -> Vec<Report> {
    let mut addresses = BTreeSet::from_iter(topology.members.values().map(|it| it.internal));
    // The members may have new addresses.
    for name in &config.join {
        let found = lookup_host(name).await.into_iter().flatten();
        addresses.extend(found.map(|it| seed::usual(it, config)));
    }
    let (request, deadline) = (encode(&Request::Inquire), Instant::now() + RESPOND_WITHIN);
    let ask = async |address| {
        let answer = transport.call_address(address, Service::Membership, &request, deadline);
        decode::<Response>(&answer.await.ok()?)?.ok()
    };
    join_all(addresses.into_iter().map(ask))
        .await
        .into_iter()
        .flatten()
        .collect()
}

/// The handler of a transport without a port and without links.
struct OnlyCalls;

impl Handler for OnlyCalls {
    fn received(&self, _: &Arc<Inbound>, _: Service, _: Option<CallId>, _: Bytes) {}
    fn pushed(&self, _: NodeId, _: Service, _: Bytes) {}
    fn link_changed(&self, _: NodeId, _: bool) {}
}
