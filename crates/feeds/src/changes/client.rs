//! Sends the requests of a subscription to this node or another.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coterie_protocol::internal::Capability;
use coterie_protocol::{NodeId, PartitionId};
use tokio::time::{Instant, sleep};

use super::ChangesError::{self, Unavailable};
use super::message::{Answer, Delivery, Plan, Request, decode_answer};
use super::{Feed, source};
use crate::node::Node;
use crate::replication::ordered::Leader;
use crate::transport::{Link, Service};

/// Time limit for a node that is still heard. It exceeds the longest heartbeat interval.
const ANSWERED_WITHIN: Duration = Duration::from_secs(120);
/// A node that has the only copy of some history may be away for this long without causing a reset.
pub(super) const RETRIED_FOR: Duration = Duration::from_secs(5);

/// Another node; `None` for this one.
pub(super) type Host = Option<NodeId>;

/// Returns those of some partitions that have a leader, by leader.
pub(super) fn by_leader(
    node: &Node,
    partitions: &[PartitionId],
) -> BTreeMap<Host, Vec<PartitionId>> {
    let mut led = BTreeMap::<Host, Vec<PartitionId>>::new();
    for &partition in partitions {
        let host = match node.others().map(|it| it.leader(partition)) {
            None | Some(Leader::Own(_)) => None,
            // That peer may only be a relay.
            Some(Leader::Peer(peer)) => Some(elected(node, partition).unwrap_or(peer.id)),
            Some(Leader::Nobody) => continue,
        };
        led.entry(host).or_default().push(partition);
    }
    led
}

fn elected(node: &Node, partition: PartitionId) -> Option<NodeId> {
    let replication = node.others()?;
    let term = replication.ordered.leaders.term(partition);
    replication.peer_of(term.leader()).map(|it| it.id)
}

/// Returns a live node that may reach another, if this one can't (R15).
fn relay_to(node: &Node, id: NodeId) -> Option<NodeId> {
    let peers = &node.others()?.peers;
    peers.find(id).filter(|it| it.is_out_of_reach())?;
    let all = peers.all();
    let live: Vec<_> = all[1..]
        .iter()
        .filter(|it| it.id != id && it.is_live())
        .collect();
    live.get(crate::seams::random_range(0..live.len().max(1)))
        .map(|it| it.id)
}

/// Returns all nodes, to be asked from the end: this one, the connected ones, and then the rest.
pub(super) fn hosts(node: &Node) -> Vec<Host> {
    let mut others = node
        .others()
        .map_or_else(Vec::new, |it| it.peers.all()[1..].to_vec());
    others.retain(|it| it.link().is_some());
    others.sort_by_cached_key(|it| it.is_connected());
    others.iter().map(|it| Some(it.id)).chain([None]).collect()
}

/// Returns whether to ask a node for its history again, after failures since a time. One that has long been down must not
/// delay every reset: other partitions could lose their history meanwhile.
pub(super) fn is_worth_retrying(node: &Node, host: Host, failing_since: Instant) -> bool {
    let peer = host.and_then(|id| node.others()?.peers.find(id));
    failing_since.elapsed() < RETRIED_FOR && peer.is_none_or(|it| it.silent_for() < RETRIED_FOR)
}

/// An older node would close the connection after a request.
fn link_to(node: &Node, id: NodeId) -> Option<Arc<Link>> {
    let link = node.replication()?.transport.link(id);
    link.filter(|it| it.supports(Capability::Regions))
}

pub(super) async fn ask(node: &Arc<Node>, host: Host, request: Request) -> Answer {
    let Some(id) = host else {
        return source::answer(node, request).await;
    };
    match relay_to(node, id) {
        Some(relay) => call(node, relay, &Request::Relay(id, request.encode()).encode()).await,
        None => call(node, id, &request.encode()).await,
    }
}

/// Sends an encoded request over the link to a node.
pub(super) async fn call(node: &Node, id: NodeId, request: &[u8]) -> Answer {
    let peer = node.replication().and_then(|it| it.peers.find(id));
    let (peer, link) = peer.zip(link_to(node, id)).ok_or(Unavailable)?;
    let reply = link.call_in_background(Service::Order, request);
    tokio::select! {
        biased;
        reply = reply => decode_answer(&reply.map_err(|_| Unavailable)?),
        () = peer.lost() => Err(Unavailable),
        () = sleep(ANSWERED_WITHIN) => Err(Unavailable),
    }
}

/// A whole delivery, and the time on this node before which it completes all commits.
pub(super) type Fetched = Result<(Delivery, Option<Instant>), ChangesError>;

/// A source, which is closed when this is dropped.
pub(super) struct SourceHandle {
    node: Arc<Node>,
    pub host: Host,
    id: u64,
}

impl SourceHandle {
    pub fn new(node: Arc<Node>, host: Host) -> Arc<SourceHandle> {
        let id = crate::seams::random_range(0..u64::MAX);
        Arc::new(SourceHandle { node, host, id })
    }

    /// Fetches the next delivery. The first needs a plan.
    pub async fn fetch(self: Arc<Self>, plan: Option<Box<Plan>>) -> Fetched {
        let request = plan.map_or(Request::Next(self.id), |it| Request::Open(self.id, it));
        let (asked, mut parts) = (Instant::now(), Vec::new());
        let mut delivery = ask(&self.node, self.host, request).await?;
        while delivery.is_partial {
            parts.extend_from_slice(&delivery.items);
            delivery = ask(&self.node, self.host, Request::Next(self.id)).await?;
        }
        if !parts.is_empty() {
            parts.extend_from_slice(&delivery.items);
            delivery.items = parts.into();
        }
        let complete_at = delivery.complete.and_then(|it| it.earliest(asked));
        Ok((delivery, complete_at))
    }
}

impl Drop for SourceHandle {
    fn drop(&mut self) {
        match self.host.map(|id| link_to(&self.node, id)) {
            None => Feed::of(&self.node).sources.close(self.id),
            Some(Some(link)) => {
                drop(link.call_in_background(Service::Order, &Request::Close(self.id).encode()))
            }
            // It ends by itself when nobody asks.
            Some(None) => {}
        }
    }
}
