//! Sends the requests of a subscription to this node or another.

use std::sync::Arc;
use std::time::Duration;

use coterie_cluster::transport::endpoint::EndpointError;
use coterie_executor::forward::leaders::{Carrier, Host, LeaderCall};
use coterie_executor::node::Node;
use tokio::time::Instant;

use super::ChangesError::{self, Unavailable};
use super::message::{Answer, Delivery, ENDPOINT, Plan, Request};
use super::{Feed, source};

pub(super) static CHANGES: LeaderCall<Request, Answer> = LeaderCall {
    endpoint: ENDPOINT,
    carrier: Carrier::Route(Request::Relay),
    // It exceeds the longest heartbeat interval.
    within: Duration::from_secs(120),
    answer: |node, request| Box::pin(async move { source::answer(&node, request).await }),
};
/// A node that has the only copy of some history may be away for this long without causing a reset.
pub(super) const RETRIED_FOR: Duration = Duration::from_secs(5);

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

impl From<EndpointError> for ChangesError {
    fn from(error: EndpointError) -> Self {
        match error {
            EndpointError::Call(_) | EndpointError::Unsupported => Unavailable,
            EndpointError::Declined | EndpointError::Malformed => ChangesError::Malformed,
        }
    }
}

pub(super) async fn ask(node: &Arc<Node>, host: Host, request: Request) -> Answer {
    CHANGES.ask(node, host, request).await?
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
        let id = coterie_base::test_hooks::random_range(0..u64::MAX);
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
        let link_to = |id| self.node.replication()?.transport.link(id);
        match self.host.map(link_to) {
            None => Feed::of(&self.node).sources.close(self.id),
            Some(Some(link)) => {
                drop(ENDPOINT.send(&link, &ENDPOINT.body(&Request::Close(self.id))))
            }
            // It ends by itself when nobody asks.
            Some(None) => {}
        }
    }
}
