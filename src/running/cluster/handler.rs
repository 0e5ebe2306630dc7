//! Passes messages from other nodes to the components that they are for.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use coterie_base::lock::Mutex;
use coterie_cluster::topology::bootstrap::{Answer, Bootstrap, Question};
use coterie_cluster::topology::{
    self, BoxFuture, Channel, RaftTransport, TransportError, answer_to_outdated, encode_answer,
};
use coterie_cluster::transport::{CallId, Handler, Inbound, Refusal, Service, Transport};
use coterie_commands::commands;
use coterie_executor::node::Node;
use coterie_executor::node::cluster_view::own_id;
use coterie_feeds::changes;
use coterie_protocol::internal::Capability;
use coterie_protocol::{ClusterId, NodeId};
use coterie_replication::replication::ordered::wire::LEASE;
use coterie_server::server::forwarded::Executors;
use coterie_server::server::native::NativeClients;

use super::{ClusterNode, agreement, healing, ports, recovery, restore, search, sharding};
use crate::http::answer_survey;

/// Message handler of the transport, which starts before the other components. It keeps the node alive until the
/// transport has stopped.
pub(super) struct Dispatch {
    pub(super) node: Arc<Node>,
    /// Members that have called while this node was starting, and their addresses.
    pub(super) early_callers: Mutex<BTreeMap<NodeId, SocketAddr>>,
    /// Set if the node has started empty, with a `cluster-size`.
    pub(super) bootstrap: OnceLock<Mutex<Bootstrap>>,
    executors: Executors,
    clients: NativeClients,
    /// The node's place in the cluster. Until this is set, the node executes nothing for others, since it could not
    /// replicate their writes.
    pub(super) cluster: OnceLock<Arc<ClusterNode>>,
}

impl Dispatch {
    /// Creates the handler of a starting node. Call within the runtime that is to execute the requests of native
    /// clients.
    pub(super) fn new(node: Arc<Node>) -> Arc<Self> {
        Arc::new(Dispatch {
            node,
            early_callers: Mutex::default(),
            bootstrap: OnceLock::new(),
            executors: Executors::default(),
            clients: NativeClients::new(tokio::runtime::Handle::current()),
            cluster: OnceLock::new(),
        })
    }

    /// Returns `None` for another request, and while a node starts that may have data.
    fn answer_bootstrap(&self, request: &[u8]) -> Option<Answer> {
        let question = Question::decode(request)?;
        match self.cluster.get() {
            Some(cluster) => Some(Answer::Member(Some(cluster.topology.current().cluster))),
            None => Some(self.bootstrap.get()?.lock().answer(question)),
        }
    }
}

impl Handler for Dispatch {
    fn received(&self, from: &Arc<Inbound>, service: Service, call: Option<CallId>, body: Bytes) {
        let cluster = self.cluster.get();
        if cluster.is_none() && !from.is_joining() {
            self.early_callers
                .lock()
                .insert(from.node(), from.address());
        }
        match (service, call, cluster) {
            (Service::PubSub, None, _) => self.node.hear(from.node(), &body),
            (Service::Execute, None, _) => self.node.hear_of_monitors(from, &body),
            (Service::Membership, Some(call), _) if body == restore::QUESTION => {
                let own = own_id(self.node.engine.log().id());
                let (directory, from) = (
                    topology::directory(&self.node.config.load().dir),
                    from.clone(),
                );
                tokio::spawn(
                    async move { from.reply(call, &restore::answer(own, directory).await) },
                );
            }
            (Service::Membership, Some(call), _)
                if let Some(answer) = answer_survey(&self.node, &body) =>
            {
                let from = from.clone();
                tokio::spawn(async move { from.reply(call, &answer.await) });
            }
            (Service::Membership, Some(call), Some(cluster))
                if body.starts_with(recovery::PREFIX) =>
            {
                let (cluster, from) = (cluster.clone(), from.clone());
                tokio::spawn(
                    async move { from.reply(call, &cluster.answer_recovery(&body).await) },
                );
            }
            (Service::Membership, Some(call), _) if body.starts_with(ports::PREFIX) => {
                ports::record(&self.node, from.node(), &body);
                from.reply(call, &[]);
            }
            (Service::Membership, Some(call), _) if body == healing::QUESTION => {
                let (node, from) = (self.node.clone(), from.clone());
                let answer = healing::answer(node, cluster.is_some_and(|it| it.is_successor()));
                tokio::spawn(async move { from.reply(call, &answer.await) });
            }
            (Service::Membership, Some(call), Some(_)) if body == sharding::QUESTION => {
                from.reply(call, &sharding::answer(&self.node));
            }
            (Service::Join, Some(call), _) if let Some(answer) = self.answer_bootstrap(&body) => {
                from.reply(call, &answer.encode());
            }
            (Service::Membership, Some(call), _) => {
                from.reply(call, &search::answer(cluster.map(|it| &*it.transport)));
            }
            (Service::Membership, None, None) => {}
            // The other node tries again.
            (_, _, None) => from.close(),
            (Service::Raft | Service::Topology | Service::Join, Some(call), Some(cluster)) => {
                let (cluster, from) = (cluster.clone(), from.clone());
                tokio::spawn(async move {
                    let topology = &cluster.topology;
                    let answer = match service {
                        Service::Raft => topology.handle_raft(from.node(), &body).await,
                        Service::Join => admit(&cluster, from.version(), &body).await,
                        _ => topology.handle_topology(from.node(), &body).await,
                    };
                    from.reply(call, &answer);
                });
            }
            (Service::Membership, None, Some(cluster)) => {
                cluster.membership.received(from.node(), &body);
            }
            (Service::Order, Some(call), _) if body.first() == Some(&changes::FEED_REQUEST) => {
                changes::answer_peer(self.node.clone(), from.clone(), call, body);
            }
            (Service::Execute, Some(call), _) => {
                self.executors.received(&self.node, from, call, body);
            }
            (Service::Functions, Some(call), _) => {
                let (node, from) = (self.node.clone(), from.clone());
                tokio::spawn(async move {
                    commands::hear_of_library(node, &body).await;
                    from.reply(call, &[]);
                });
            }
            (Service::Common, Some(call), Some(cluster)) => {
                let (cluster, from) = (cluster.clone(), from.clone());
                tokio::spawn(async move {
                    from.reply(call, &agreement::answer(&cluster, from.node(), &body).await);
                });
            }
            (Service::Client, Some(call), _) => {
                self.clients.received(&self.node, from, call, body);
            }
            (service, call, Some(cluster)) => {
                cluster.replication.received(from, service, call, body);
            }
        }
    }

    fn takes_clients(&self) -> bool {
        self.cluster.get().is_some()
    }

    fn has_password(&self) -> bool {
        let anyone = self.node.acl.default_account();
        !(anyone.is_open() && anyone.is_unrestricted())
            || self.node.config.load().requires_certificates()
    }

    fn pushed(&self, from: NodeId, service: Service, body: Bytes) {
        if service == Service::Execute && !body.is_empty() {
            self.node.hear_monitored(&body);
        } else if let Some(cluster) = self.cluster.get() {
            cluster.replication.pushed(from, service, &body);
        }
    }

    fn datagram(&self, from: NodeId, _address: SocketAddr, payload: Bytes) {
        if let Some(cluster) = self.cluster.get() {
            match payload.strip_prefix(LEASE) {
                Some(payload) => cluster.replication.lease_message(from, None, payload),
                None => cluster.membership.datagram(from, &payload),
            }
        }
    }

    fn link_changed(&self, peer: NodeId, up: bool) {
        if let Some(cluster) = self.cluster.get() {
            cluster.metadata_leases.news.notify_one();
            cluster.membership.link_changed(peer, up);
            cluster.replication.link_changed(peer, up);
            self.node.remote.steer(&cluster.replication);
            cluster.check_namesakes();
        }
        if up {
            self.node.remote.reconnected(peer);
            self.node.refresh_watch();
            self.node.share_subscribers(Some(peer));
            if self.node.monitors.any() {
                self.node.announce_monitors();
            }
            // It may have restarted with invalidations unsent, too quickly to count as failed.
            self.node.tracking.note_emptied();
            commands::tell_of_libraries(&self.node, peer);
        }
    }

    fn met_successor(&self, peer: NodeId, successor: ClusterId) {
        if let Some(cluster) = self.cluster.get().cloned() {
            tokio::spawn(async move { cluster.follow_successor(peer, successor).await });
        }
    }

    fn refused(&self, address: SocketAddr, refusal: &Refusal) {
        tracing::debug!(%address, %refusal, "refused by a node");
    }
}

/// Answers a node of this protocol version that asks to join.
async fn admit(cluster: &ClusterNode, version: u16, request: &[u8]) -> Vec<u8> {
    if !Capability::AgreedEntries.is_in(version) && cluster.all_understand() {
        // Another node may have begun the agreement. Without a majority, the join fails too.
        let _ = cluster.catch_up().await;
    }
    let topology = cluster.topology.current();
    if !Capability::BulkEffects.is_in(version)
        || !Capability::AgreedEntries.is_in(version) && topology.common.is_begun()
    {
        return answer_to_outdated();
    }
    if !Capability::Regions.is_in(version) && cluster.node().region.state().is_some() {
        return answer_to_outdated();
    }
    if !Capability::Siblings.is_in(version) && topology.common.uses_siblings() {
        return answer_to_outdated();
    }
    if !Capability::Layouts.is_in(version) && !cluster.admits_without_layouts().await {
        return answer_to_outdated();
    }
    if Capability::AgreedEntries.is_in(version)
        && topology.members.len() == 1
        && cluster.topology.would_admit(request)
    {
        // The new node then has the users of this one before it serves. After a failure, they follow soon.
        cluster.share().await;
        if Capability::Layouts.is_in(version)
            && let Err(error) = cluster.store_first_layout().await
        {
            return encode_answer(&Err(error));
        }
    }
    cluster.topology.handle_join(request).await
}

/// Sends the messages of the consensus over the transport's links.
pub(super) struct Calls(pub(super) Arc<Transport>);

impl RaftTransport for Calls {
    fn call(
        &self,
        to: NodeId,
        channel: Channel,
        body: Vec<u8>,
    ) -> BoxFuture<'static, Result<Vec<u8>, TransportError>> {
        let service = match channel {
            Channel::Raft => Service::Raft,
            Channel::Topology => Service::Topology,
        };
        let link = self.0.link(to);
        Box::pin(async move {
            let failed = |reason: String| TransportError { to, reason };
            let link = link.ok_or_else(|| failed("not connected yet".to_owned()))?;
            match link.call(service, &body).await {
                Ok(answer) => Ok(answer.to_vec()),
                Err(error) => Err(failed(error.to_string())),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;
    use std::time::Duration;

    use coterie_cluster::transport::{CallError, Options};
    use coterie_config::config::Config;
    use coterie_protocol::Partitions;
    use coterie_protocol::internal::execute::{ExecuteHead, execution};

    use super::*;

    /// Handler of a node that only makes calls.
    struct Asker;

    impl Handler for Asker {
        fn received(&self, _: &Arc<Inbound>, _: Service, _: Option<CallId>, _: Bytes) {}
        fn pushed(&self, _: NodeId, _: Service, _: Bytes) {}
        fn link_changed(&self, _: NodeId, _: bool) {}
    }

    async fn transport(number: u8, handler: Arc<dyn Handler>) -> Arc<Transport> {
        let listen = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let (id, partitions) = (NodeId([number; 20]), Partitions::new(4).unwrap());
        let options = Options::new(listen, ClusterId(7), id, partitions);
        Transport::start(options, handler).await.unwrap()
    }

    /// Its links come up before it can replicate: no other node would have what it executes.
    #[tokio::test]
    async fn a_starting_node_executes_nothing_for_others() {
        let directory = tempfile::tempdir().unwrap();
        let node = Node::made_up(
            directory.path(),
            Config::default(),
            commands::known_commands(),
        );
        let starting = transport(1, Dispatch::new(node.clone())).await;
        let asker = transport(2, Arc::new(Asker)).await;
        asker.set_peers([(starting.node(), starting.listening())]);
        let link = asker.link(starting.node()).unwrap();
        let body = execution(
            &ExecuteHead::default(),
            [&b"SET"[..], b"key", b"value"].into_iter(),
        );
        for service in [Service::Execute, Service::Client, Service::Records] {
            let answer = async {
                while !link.is_up() {
                    tokio::time::sleep(Duration::from_millis(2)).await;
                }
                link.call(service, &body).await
            };
            let answer = tokio::time::timeout(Duration::from_secs(20), answer).await;
            let answer = answer.expect("a refusal");
            assert!(matches!(answer, Err(CallError::Broken)), "{answer:?}");
        }
        assert!(!node.engine.store().has_keys());
        asker.stop().await;
        starting.stop().await;
    }
}
