//! Sends typed calls to the leaders of partitions, with time limits. If the link to one has failed, a peer relays the call (R15).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coterie_cluster::topology::BoxFuture;
use coterie_cluster::transport::CallError;
use coterie_cluster::transport::endpoint::{DOWN, Endpoint, EndpointError};
use coterie_protocol::{NodeId, OwnedRequest, PartitionId};
use coterie_replication::linearizable::Leader;
use coterie_replication::{Peer, Replication, wire};
use futures_util::future::join_all;

use crate::node::Node;
use crate::reply::{bulk, encoded};
use crate::waiting::message::Verb;
use crate::{CommandError, Control, Deferred};

/// Another node; `None` for this one.
pub type Host = Option<NodeId>;

/// An endpoint at which a node answers for the partitions that it leads.
pub struct LeaderCall<Q, R> {
    pub endpoint: Endpoint<Q, R>,
    pub carrier: Carrier<Q>,
    /// Time limit for a node that is still heard.
    pub within: Duration,
    pub answer: fn(Arc<Node>, Q) -> BoxFuture<'static, R>,
}

/// The way of a request to another node.
pub enum Carrier<Q> {
    /// In the internal command with this name, whose handler is [`LeaderCall::serve`] and may lock partitions.
    Command(&'static str),
    /// By the endpoint's route. The function wraps an encoded request for a relay.
    Route(fn(NodeId, Vec<u8>) -> Q),
}

impl<Q: Send, R: Send> LeaderCall<Q, R> {
    /// Asks all leaders at once. `request` is given the partitions that a node is known to lead, and may skip that node.
    /// Connected nodes without any are offered too, since they may just have been elected.
    pub async fn ask_all(
        &'static self,
        node: &Arc<Node>,
        request: impl Fn(Vec<PartitionId>) -> Option<Q>,
    ) -> Vec<(Host, Result<R, EndpointError>)> {
        let mut led = by_leader(node, &Vec::from_iter(node.engine.store().ids()));
        let peers = node.replication().map(|it| it.peers.all()[1..].to_vec());
        let connected = peers.iter().flatten().filter(|it| it.is_connected());
        for host in connected.map(|it| Some(it.id)).chain([None]) {
            led.entry(host).or_default();
        }
        let calls = Vec::from_iter(led.into_iter().filter_map(|(host, partitions)| {
            let reply = self.ask(node, host, request(partitions)?);
            Some(async move { (host, reply.await) })
        }));
        join_all(calls).await
    }

    /// Asks one node. The request is sent at most once.
    pub async fn ask(
        &'static self,
        node: &Arc<Node>,
        host: Host,
        request: Q,
    ) -> Result<R, EndpointError> {
        let Some((id, replication)) = host.zip(node.replication()) else {
            return Ok((self.answer)(node.clone(), request).await);
        };
        let peer = replication.peers.find(id).ok_or(DOWN)?;
        let (relay, body) = (relay_to(replication, &peer), self.endpoint.body(&request));
        let beyond = relay.is_some().then_some(&*peer);
        let body = match self.carrier {
            Carrier::Command(name) => command(replication, name, &body, beyond),
            Carrier::Route(wrap) if relay.is_some() => self.endpoint.body(&wrap(id, body)),
            Carrier::Route(_) => body,
        };
        match self.send(relay.as_ref().unwrap_or(&peer), &body).await {
            // A relay answers a command with an error if it does not reach the leader either.
            Err(EndpointError::Malformed) if relay.is_some() => Err(DOWN),
            reply => reply,
        }
    }

    /// Sends an encoded request over the link to a node.
    pub async fn send(&'static self, to: &Peer, body: &[u8]) -> Result<R, EndpointError> {
        let reply = self.endpoint.send(&*to.link().ok_or(DOWN)?, body)?;
        let reply = tokio::time::timeout(self.within, to.unless_lost(reply)).await;
        let reply = reply.map_err(|_| CallError::Timeout)?;
        let mut reply = reply.ok_or(CallError::Broken)??;
        if let Carrier::Command(_) = self.carrier {
            reply = reply.slice_ref(bulk(&reply).ok_or(EndpointError::Malformed)?);
        }
        self.endpoint.read(reply).await
    }

    /// Executes the command that carries a request.
    pub fn serve(&'static self, call: &Control<'_, '_>) -> Result<Deferred, CommandError> {
        let request = (self.endpoint.decode_request)(call.request.get(1).unwrap_or_default());
        let reply = (self.answer)(call.node.clone(), request.ok_or(CommandError::Syntax)?);
        let resp = call.session.origin.resp;
        Ok(Box::pin(async move {
            let reply = (self.endpoint.encode_reply)(&reply.await);
            encoded(resp, |out| out.bulk(&reply))
        }))
    }
}

/// Encodes a command, which its receiver executes or passes on to a node `beyond`.
fn command(replication: &Replication, name: &str, body: &[u8], beyond: Option<&Peer>) -> Vec<u8> {
    let mut words = OwnedRequest::new(&[name]);
    if !body.is_empty() {
        words.push(body);
    }
    if let Some(leader) = beyond {
        words = Verb::Pass.request(leader.incarnation().0.into(), words.request().iter());
    }
    let head = wire::ExecuteHead {
        epoch: replication.routes().epoch,
        touch: true,
        ..Default::default()
    };
    wire::execution(&head, words.request().iter())
}

/// Returns those of some partitions that have a leader, by leader.
pub fn by_leader(node: &Node, partitions: &[PartitionId]) -> BTreeMap<Host, Vec<PartitionId>> {
    let mut led = BTreeMap::<Host, Vec<PartitionId>>::new();
    for &partition in partitions {
        let host = match node.others().map(|it| (it, it.leader(partition))) {
            None | Some((_, Leader::Own(_))) => None,
            // That peer may only be a relay.
            Some((replication, Leader::Peer(peer))) => {
                let elected = replication.linearizable.leaders.term(partition).leader();
                Some(replication.peer_of(elected).unwrap_or(peer).id)
            }
            Some((_, Leader::Nobody)) => continue,
        };
        led.entry(host).or_default().push(partition);
    }
    led
}

/// Returns a live node that may reach another, if this one can't.
fn relay_to(replication: &Replication, to: &Peer) -> Option<Arc<Peer>> {
    let mut live = to.is_out_of_reach().then(|| replication.peers.all())?[1..].to_vec();
    live.retain(|it| it.id != to.id && it.is_live());
    let chosen = coterie_base::test_hooks::random_range(0..live.len().max(1));
    live.get(chosen).cloned()
}
