//! Passes messages from other nodes to the components that they are for.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use coterie_base::lock::Mutex;
use coterie_base::offload::offload;
use coterie_cluster::topology::bootstrap::Bootstrap;
use coterie_cluster::topology::{
    BoxFuture, Channel, JoinError, RaftTransport, TransportError, encode_answer,
};
use coterie_cluster::transport::endpoint::Endpoints;
use coterie_cluster::transport::{CallId, Handler, Inbound, Refusal, Service, Transport, outdated};
use coterie_executor::node::Node;
use coterie_executor::upgrade;
use coterie_feeds::{changes, regions};
use coterie_protocol::{ClusterId, NodeId};
use coterie_replication::linearizable::term_ends;
use coterie_replication::wire::leases::LEASE;
use coterie_server::forwarded::Executors;
use coterie_server::native::NativeClients;

use super::start::bootstrap;
use super::{
    ClusterNode, agreement, healing, metadata_lease, ports, recorded_replies, recovery, restore,
    search,
};

/// Message handler of the transport, which starts before the other components. It keeps the node alive until the
/// transport has stopped.
pub(super) struct Dispatch {
    pub(super) node: Arc<Node>,
    /// Members that have called while this node was starting, and their addresses.
    pub(super) early_callers: Mutex<BTreeMap<NodeId, SocketAddr>>,
    /// Set if the node has started empty, with a `cluster-size`.
    pub(super) bootstrap: OnceLock<Mutex<Bootstrap>>,
    endpoints: Endpoints,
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
        let dispatch = Arc::new(Dispatch {
            node,
            early_callers: Mutex::default(),
            bootstrap: OnceLock::new(),
            endpoints: Endpoints::default(),
            executors: Executors::default(),
            clients: NativeClients::new(tokio::runtime::Handle::current()),
            cluster: OnceLock::new(),
        });
        let (endpoints, node) = (&dispatch.endpoints, &dispatch.node);
        bootstrap::register(endpoints, &dispatch);
        healing::register(endpoints, &dispatch);
        search::register(endpoints, &dispatch);
        ports::register(endpoints, node);
        restore::register(endpoints, node);
        crate::http::register(endpoints, node);
        dispatch
    }

    /// Begins to serve as a member. Call once, on the transport's runtime.
    pub(super) fn enter(&self, cluster: &Arc<ClusterNode>) {
        agreement::register(&self.endpoints, cluster);
        metadata_lease::register(&self.endpoints, cluster);
        recovery::register(&self.endpoints, cluster);
        recorded_replies::register(&self.endpoints, &self.node);
        if let Some(replication) = self.node.replication() {
            term_ends::register(&self.endpoints, replication);
        }
        upgrade::register(&self.endpoints, &self.node);
        changes::register(&self.endpoints, &self.node);
        regions::apply::register(&self.endpoints, &self.node);
        super::eviction::register(&self.endpoints, &self.node);
        super::log_ends::register(&self.endpoints, cluster);
        super::overfull::register(&self.endpoints, &self.node);
        let _ = self.cluster.set(cluster.clone());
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
            (Service::Execute, Some(call), Some(_)) => {
                self.executors.received(&self.node, from, call, body);
            }
            (Service::Client, Some(call), Some(_)) => {
                self.clients.received(&self.node, from, call, body);
            }
            (_, Some(call), _) if self.endpoints.take(from, service, call, &body) => {}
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
                    from.reply_in(service, call, &answer);
                });
            }
            (Service::Membership, None, Some(cluster)) => {
                cluster.membership.received(from.node(), &body);
            }
            (Service::Functions, Some(call), _) => {
                let (node, from) = (self.node.clone(), from.clone());
                tokio::spawn(async move {
                    coterie_commands::hear_of_library(node, &body).await;
                    from.reply(call, &[]);
                });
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
            cluster.metadata_leases.changed.notify_one();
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
            coterie_commands::tell_of_libraries(&self.node, peer);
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
async fn admit(cluster: &ClusterNode, protocol: u16, request: &[u8]) -> Vec<u8> {
    // The directory has the cluster version already while that is being agreed.
    let node = cluster.node();
    let version = offload(move || node.engine.log().format().version).await;
    if let Some(reason) = outdated(protocol, Some(version)) {
        return encode_answer(&Err(JoinError::Refused(format!("the node {reason}"))));
    }
    if cluster.topology.current().members.len() == 1 && cluster.topology.would_admit(request) {
        // The new node then has the users of this one before it serves. After a failure, they follow soon.
        cluster.share().await;
        if let Err(error) = cluster.store_first_layout().await {
            return encode_answer(&Err(error));
        }
    }
    if cluster.topology.current().version().is_none() && cluster.topology.would_admit(request) {
        // The node would take this cluster for one whose upgrade to the last release is held.
        let reason = "its version is not stored yet".to_owned();
        return encode_answer(&Err(JoinError::Unavailable(reason)));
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
    use coterie_config::Config;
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
            coterie_commands::known_commands(),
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
