//! The known topology with a link to each node, and the choice of the node for a command.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use coterie_protocol::internal::client::{ClientTopology, topology_call};
use coterie_protocol::{ClusterId, Epoch, NodeId, Slot};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::task::AbortOnDropHandle;

use crate::connection::Connection;
use crate::error::{ConnectError, Error};
use crate::handshake::dial;
use crate::link::{Backoff, Change, Link};
use crate::options::Options;

/// Interval at which a client in use asks for the leaders. No reply tells them, since any node forwards requests.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Connections to all nodes of a cluster, with a task that keeps the topology up to date.
pub(crate) struct Pool {
    pub(crate) options: Arc<Options>,
    shared: Arc<Shared>,
    _refresher: AbortOnDropHandle<()>,
}

struct Shared {
    view: watch::Sender<View>,
    /// Notified when the topology may be out of date.
    stale: Notify,
    /// Whether a reply has come since the last check of the leader.
    is_used: AtomicBool,
    /// Random start of the search for any node, so that clients spread over the nodes.
    start: usize,
}

/// Known topology, and the links to its nodes.
struct View {
    topology: Arc<ClientTopology>,
    links: HashMap<NodeId, Link>,
}

impl Pool {
    /// Finds the cluster through the seeds.
    pub(crate) async fn connect(options: Options) -> Result<Pool, Error> {
        let options = Arc::new(options);
        let deadline = Instant::now() + options.deadline;
        let topology = first_topology(&options, deadline).await?;
        let shared = Arc::new(Shared {
            view: watch::Sender::new(View {
                topology: topology.clone(),
                links: HashMap::new(),
            }),
            stale: Notify::new(),
            is_used: AtomicBool::new(false),
            start: rand::random_range(0..1024),
        });
        shared.adopt(topology, &options);
        // Until a key's leader is connected, its calls would go to another node, and later ones could overtake them.
        let patience = deadline.saturating_duration_since(Instant::now());
        let _ = timeout(patience.min(options.silence), shared.until_dialled()).await;
        let refresher = keep_fresh(shared.clone(), options.clone());
        Ok(Pool {
            _refresher: AbortOnDropHandle::new(tokio::spawn(refresher)),
            options,
            shared,
        })
    }

    /// Returns the epoch of the known topology.
    pub(crate) fn epoch(&self) -> Epoch {
        self.shared.view.borrow().topology.epoch
    }

    /// Returns whether the known topology has only one node.
    pub(crate) fn is_standalone(&self) -> bool {
        self.shared.view.borrow().topology.members.len() == 1
    }

    /// Notes a reply. Requests a new topology if its node is in a later epoch than the known one.
    pub(crate) fn seen(&self, epoch: Epoch) {
        self.shared.is_used.store(true, Relaxed);
        if epoch > self.epoch() {
            self.outdated();
        }
    }

    /// Requests a new topology, as the known one may be out of date.
    pub(crate) fn outdated(&self) {
        self.shared.stale.notify_one();
    }

    /// Returns the connection for a key: to its first responsive replica, else to any responsive node, else to a silent
    /// one. `None` if no node is connected.
    pub(crate) fn pick(&self, slot: Option<Slot>) -> Option<Arc<Connection>> {
        let view = self.shared.view.borrow();
        let connection = |node| view.links.get(node).and_then(Link::connection);
        let replicas = slot.into_iter().flat_map(|slot| {
            let replicas = view.topology.replicas(slot);
            replicas.map(|member| &member.node)
        });
        let members = &view.topology.members;
        let others = members.iter().cycle().skip(self.shared.start);
        let others = others.take(members.len()).map(|member| &member.node);
        let mut silent = None;
        for found in replicas.chain(others).filter_map(connection) {
            if found.is_responsive() {
                return Some(found);
            }
            silent.get_or_insert(found);
        }
        silent
    }

    /// Returns a future that ends when a connection opens or breaks, or the topology changes.
    pub(crate) fn changes(&self) -> impl Future<Output = ()> + use<> {
        let mut view = self.shared.view.subscribe();
        async move {
            // Can't fail while the pool exists, and it outlives its users.
            let _ = view.changed().await;
        }
    }

    /// Returns why there is no connection, for each node.
    pub(crate) fn error(&self) -> String {
        let view = self.shared.view.borrow();
        let errors = view.links.values().filter_map(Link::error);
        match errors.reduce(|all, error| format!("{all}; {error}")) {
            Some(errors) => errors,
            None => "no node is connected".to_owned(),
        }
    }
}

impl Shared {
    /// Waits until each node is connected, or has failed to connect.
    async fn until_dialled(&self) {
        let is_dialled = |link: &Link| link.connection().is_some() || link.error().is_some();
        let mut view = self.view.subscribe();
        // Can't fail: `self` holds the sender.
        let _ = view.wait_for(|it| it.links.values().all(is_dialled)).await;
    }

    /// Waits until the topology may be out of date.
    async fn until_stale(&self) {
        while timeout(LEADER_CHECK_INTERVAL, self.stale.notified())
            .await
            .is_err()
        {
            if self.is_used.swap(false, Relaxed) && self.view.borrow().topology.members.len() > 1 {
                return;
            }
        }
    }

    /// Switches to a new topology. Links to nodes whose address has not changed are kept.
    fn adopt(self: &Arc<Self>, topology: Arc<ClientTopology>, options: &Arc<Options>) {
        self.view.send_modify(|view| {
            let mut kept = std::mem::take(&mut view.links);
            let links = topology.members.iter().map(|member| {
                let same = kept.remove(&member.node);
                let link = same.filter(|link| link.address == member.internal);
                let new = || {
                    let shared = Arc::downgrade(self);
                    let changed = move |change| tell(&shared, change);
                    Link::new(member.node, member.internal, options.clone(), changed)
                };
                (member.node, link.unwrap_or_else(new))
            });
            view.links = links.collect();
            view.topology = topology;
        });
    }
}

fn tell(shared: &Weak<Shared>, change: Change) {
    if let Some(shared) = shared.upgrade() {
        if change == Change::Down {
            shared.stale.notify_one();
        }
        shared.view.send_modify(|_| {});
    }
}

/// Fetches the topology whenever the known one may be out of date.
async fn keep_fresh(shared: Arc<Shared>, options: Arc<Options>) {
    let mut pause = Backoff::new(&options);
    loop {
        shared.until_stale().await;
        let (known, connections) = {
            let view = shared.view.borrow();
            let connected = |link: &Link| Some((link.address, link.connection()?));
            let connections: Vec<_> = view.links.values().filter_map(connected).collect();
            (view.topology.clone(), connections)
        };
        match newest(&known, connections, &options).await {
            Some(topology) => {
                pause = Backoff::new(&options);
                // Leaders are listed first, and change without a new epoch.
                let is_new = topology.epoch >= known.epoch && topology != *known;
                if is_new && is_same_cluster(&topology, &known) {
                    shared.adopt(Arc::new(topology), &options);
                }
            }
            None => shared.stale.notify_one(),
        }
        tokio::time::sleep(pause.next()).await;
    }
}

/// Returns the latest topology of all responsive nodes; if there are none, that of the first member or seed that can be
/// reached.
async fn newest(
    known: &ClientTopology,
    connections: Vec<(SocketAddr, Arc<Connection>)>,
    options: &Options,
) -> Option<ClientTopology> {
    let limit = options.connect_timeout;
    let mut told = Vec::new();
    for (address, connection) in connections {
        let ask = async {
            let answer = connection.call(&topology_call()).await.ok()?;
            decode(&answer.await.ok()?.ok()?, address, options).ok()
        };
        if connection.is_responsive() {
            told.extend(timeout(limit, ask).await.ok().flatten());
        }
    }
    if let Some(latest) = most_credible(&told) {
        return Some(latest.clone());
    }
    let members = known.members.iter().map(|member| member.internal);
    let mut addresses: Vec<SocketAddr> = members.collect();
    for seed in &options.seeds {
        addresses.extend(tokio::net::lookup_host(seed).await.into_iter().flatten());
    }
    for address in addresses {
        if let Ok(topology) = fetch(address, options).await
            && is_same_cluster(&topology, known)
        {
            return Some(topology);
        }
    }
    None
}

/// Returns the topology of the latest epoch that most nodes report. An isolated node may still take itself for the leader.
fn most_credible(told: &[ClientTopology]) -> Option<&ClientTopology> {
    told.iter()
        .max_by_key(|one| (one.epoch, told.iter().filter(|other| other == one).count()))
}

/// A cluster that was recovered from the loss of its majority has a new id with the same seed. A server without a cluster
/// port has no id.
fn is_same_cluster(told: &ClientTopology, known: &ClientTopology) -> bool {
    told.cluster.seed() == known.cluster.seed() || known.cluster == ClusterId::default()
}

async fn first_topology(
    options: &Options,
    deadline: Instant,
) -> Result<Arc<ClientTopology>, Error> {
    let mut pause = Backoff::new(options);
    let mut failure = "no address was given".to_owned();
    loop {
        let mut refusals = Vec::new();
        for seed in &options.seeds {
            match timeout_at(deadline, fetch_from(seed, options)).await {
                Ok(Ok(topology)) => return Ok(Arc::new(topology)),
                Ok(Err(error)) => {
                    failure = format!("{seed}: {error}");
                    refusals.extend(error.refusal().cloned());
                }
                Err(_) => return Err(Error::Deadline(failure)),
            }
        }
        // Retrying won't help if all seeds refuse.
        if let Some(refusal) = refusals.pop()
            && refusals.len() + 1 == options.seeds.len()
        {
            return Err(Error::Refused(refusal));
        }
        let next = Instant::now() + pause.next();
        if next >= deadline || options.seeds.is_empty() {
            return Err(Error::Deadline(failure));
        }
        tokio::time::sleep_until(next).await;
    }
}

async fn fetch_from(seed: &str, options: &Options) -> Result<ClientTopology, ConnectError> {
    let mut failure = ConnectError::Timeout;
    for address in tokio::net::lookup_host(seed).await? {
        match fetch(address, options).await {
            Ok(topology) => return Ok(topology),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

/// Asks a node for the topology, over a separate connection.
async fn fetch(address: SocketAddr, options: &Options) -> Result<ClientTopology, ConnectError> {
    let opened = dial(address, options).await?;
    let call = topology_call();
    let asked = Connection::call_once(opened, options, &call);
    let answer = timeout(options.connect_timeout, asked).await;
    decode(
        &answer.map_err(|_| ConnectError::Timeout)??,
        address,
        options,
    )
}

fn decode(
    body: &Bytes,
    from: SocketAddr,
    options: &Options,
) -> Result<ClientTopology, ConnectError> {
    let mut topology = ClientTopology::decode(body).map_err(|_| ConnectError::Malformed)?;
    match &mut topology.members[..] {
        [] => return Err(ConnectError::NotReady),
        // A standalone server behind a port mapping does not know the address that reaches it.
        [only] if options.logs_in() => only.internal = from,
        _ => {}
    }
    Ok(topology)
}

#[cfg(test)]
mod tests {
    use coterie_protocol::internal::client::ClientMember;

    use super::*;

    #[test]
    fn most_nodes_of_the_latest_epoch_name_the_leader() {
        let topology = |epoch, leader| {
            let members = [1, 2].map(|number| ClientMember {
                node: NodeId([number; 20]),
                internal: SocketAddr::from(([127, 0, 0, number], 1)),
            });
            ClientTopology::new(
                ClusterId(1),
                Epoch(epoch),
                members.into(),
                vec![vec![leader]],
            )
            .unwrap()
        };
        let mut told = vec![topology(1, 0), topology(1, 1), topology(1, 1)];
        for _ in 0..3 {
            told.rotate_left(1);
            assert_eq!(most_credible(&told), Some(&topology(1, 1)));
        }
        told.insert(1, topology(2, 0));
        assert_eq!(most_credible(&told), Some(&topology(2, 0)));
    }
}
