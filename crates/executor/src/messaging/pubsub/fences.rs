//! Fences: round trips in the ordered streams of pub/sub frames. Once one is acknowledged, the other node has handled
//! this node's earlier frames, and this node those that the other sent before the acknowledgement.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use coterie_protocol::NodeId;
use coterie_protocol::internal::delivery::{DeliveryFrame, Fence};
use coterie_replication::peers::{NodeSet, OWN};
use coterie_replication::{Peer, Replication};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use super::remote::Other;
use crate::messaging::messages::until;
use crate::node::Node;

/// Interval at which a fence checks whether the nodes that it waits for have failed.
const LOOK_EVERY: Duration = Duration::from_millis(10);
/// Interval at which a fence is sent again. A node that is starting, or whose link is full, may not have answered.
const REPEAT_EVERY: Duration = Duration::from_millis(100);

/// The fences of this node.
#[derive(Default)]
pub(super) struct Fences {
    /// Number of the last one.
    pub number: AtomicU64,
    acknowledged: Notify,
}

/// The latest fences of one kind between this node and another.
#[derive(Clone, Copy, Default)]
pub(super) struct Progress {
    sent: u64,
    acknowledged: u64,
    /// The latest one of the other node, while a task is acknowledging them.
    received: Option<u64>,
}

impl Node {
    /// Returns how long messages and fences wait for a node that has not failed.
    pub(crate) fn message_timeout(&self, replication: &Replication) -> Duration {
        Duration::from_millis(self.config.load().write_timeout_ms.into())
            + replication.transport.request_tolerance()
    }

    /// Returns those of some other nodes that are in reach.
    pub(super) fn reachable(&self, nodes: NodeSet) -> NodeSet {
        self.select(nodes, |other, peer| other.is_reachable(peer))
    }

    /// Returns the other members whose frames arrive, though perhaps after a short stall.
    pub(crate) fn connected_nodes(&self) -> NodeSet {
        self.select(NodeSet::MAX, |other, peer| {
            peer.is_connected() || other.is_relayed()
        })
    }

    /// Returns those of some other members that pass a test.
    fn select(&self, nodes: NodeSet, mut test: impl FnMut(&mut Other, &Peer) -> bool) -> NodeSet {
        let Some(replication) = self.others().filter(|_| nodes & !OWN != 0) else {
            return 0;
        };
        let (peers, routes) = (replication.peers.all(), replication.routes());
        let mut others = self.remote.others.lock();
        let selected = peers.iter().skip(1).filter(|peer| {
            nodes & peer.bit() != 0
                && routes.topology.members.contains_key(&peer.id)
                && test(others.entry(peer.id).or_default(), peer)
        });
        selected.fold(0, |all, peer| all | peer.bit())
    }

    /// Waits until this node and some others have passed a fence. It does not wait for nodes that fail. Returns whether
    /// all the rest have answered.
    pub async fn fence(&self, kind: Fence, nodes: NodeSet) -> bool {
        let (fences, nodes) = (&self.remote.fences, self.reachable(nodes));
        let Some(replication) = self.others().filter(|_| nodes != 0) else {
            self.pass(kind).await;
            return true;
        };
        let before = fences.number.load(SeqCst);
        // Any later fence will do, so the connections of a thread share one.
        tokio::task::yield_now().await;
        let unsent = self.send_fence(kind, nodes, before);
        let nodes = nodes & !unsent;
        let deadline = Instant::now() + self.message_timeout(replication);
        self.pass(kind).await;
        let is_awaited = |other: &mut Other, peer: &Peer| {
            other.fences[kind as usize].acknowledged <= before && other.is_reachable(peer)
        };
        let passed = || until(&fences.acknowledged, || self.select(nodes, is_awaited) == 0);
        let mut repeat_at = Instant::now() + REPEAT_EVERY;
        while timeout(LOOK_EVERY, passed()).await.is_err() && Instant::now() < deadline {
            if Instant::now() >= repeat_at {
                repeat_at = Instant::now() + REPEAT_EVERY;
                self.send_fence(kind, self.select(nodes, is_awaited), u64::MAX);
            }
        }
        self.select(nodes | unsent, is_awaited) == 0
    }

    /// Sends a fence to the nodes that have had none after number `before`. Returns those for which that has failed.
    fn send_fence(&self, kind: Fence, nodes: NodeSet, before: u64) -> NodeSet {
        let number = self.remote.fences.number.fetch_add(1, SeqCst) + 1;
        let due = self.select(nodes, |other, _| other.fences[kind as usize].sent <= before);
        let sent = self.send_delivery(due, &DeliveryFrame::Fence(kind, number));
        self.select(sent, |other, _| {
            other.fences[kind as usize].sent = number;
            true
        });
        due & !sent
    }

    /// Finds out which silent nodes are only behind a cut link: they answer through a third. To be called each second.
    pub fn probe_silent_nodes(&self) {
        let has_subscribers = super::Topic::ALL
            .into_iter()
            .any(|topic| self.pubsub.count(topic) > 0);
        if has_subscribers || self.tracking.clients() > 0 {
            let silent = self.select(NodeSet::MAX, |_, peer| !peer.is_live());
            self.send_fence(Fence::Received, silent, u64::MAX);
        }
    }

    async fn pass(&self, kind: Fence) {
        match kind {
            Fence::Sent => self.messages.flushed().await,
            Fence::Forwarded => self.messages.forwards.answered().await,
            _ => {}
        }
    }

    fn with_progress<R>(
        &self,
        node: NodeId,
        kind: Fence,
        change: impl FnOnce(&mut Progress) -> R,
    ) -> R {
        change(&mut self.remote.others.lock().entry(node).or_default().fences[kind as usize])
    }

    /// Acknowledges the fence of another node once it is passed. At most one task for each node and kind waits for that.
    pub(super) fn hear_fence(self: &Arc<Self>, from: NodeId, kind: Fence, mut number: u64) {
        if kind == Fence::Received || kind == Fence::Sent && self.messages.is_empty() {
            return self.acknowledge(from, kind, number);
        }
        let receive = |it: &mut Progress| it.received.replace(number.max(it.received.unwrap_or(0)));
        if self.with_progress(from, kind, receive).is_some() {
            return;
        }
        let node = self.clone();
        tokio::spawn(async move {
            loop {
                node.pass(kind).await;
                node.acknowledge(from, kind, number);
                let next = node.with_progress(from, kind, |it| {
                    it.received.take_if(|latest| *latest == number);
                    it.received
                });
                let Some(next) = next else { return };
                number = next;
            }
        });
    }

    fn acknowledge(&self, to: NodeId, kind: Fence, number: u64) {
        if let Some(peer) = self.replication().and_then(|it| it.peers.find(to)) {
            self.send_delivery(peer.bit(), &DeliveryFrame::Acknowledged(kind, number));
        }
    }

    pub(super) fn hear_acknowledgement(&self, from: NodeId, kind: Fence, number: u64) {
        self.with_progress(from, kind, |it| {
            it.acknowledged = it.acknowledged.max(number)
        });
        self.remote.fences.acknowledged.notify_waiters();
    }
}
