//! Renews this node's metadata lease, grants those of other nodes, and fetches the changes that this node has missed.
//!
//! A node asks the voters for their revision, and has a lease once it has applied what a majority of the voters has
//! answered. This needs no Raft leader, so clients don't notice an election. A change is acknowledged only when each member
//! has applied it or lost its lease: see [`agreement`](super::agreement).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coterie_base::clock::{self, now_ns};
use coterie_base::lock::Mutex;
use coterie_base::offload::offload;
use coterie_cluster::topology::Common;
use coterie_cluster::transport::Link;
use coterie_cluster::transport::endpoint::{Endpoint, Endpoints};
use coterie_executor::metadata::lease::{Contact, LEASE_NS, RENEW_EVERY_NS};
use coterie_protocol::NodeId;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;

use super::ClusterNode;
use super::upkeep::Upkeep;

/// Asks for a lease. The reply is the grantor's revision.
const LEASE: Endpoint<(), u64> = Endpoint {
    is_periodic: true,
    ..Endpoint::new("metadata lease")
};
const ENTRIES: Endpoint<(), Common> = Endpoint {
    has_large_reply: true,
    ..Endpoint::new("metadata entries")
};

/// For how much longer each member may hold a lease.
pub(super) type Remaining = BTreeMap<NodeId, Duration>;

/// The state that the renewing task shares with the rest of the node.
pub(super) struct MetadataLeases {
    /// When this process began, before which it may have granted a lease to anyone.
    began_ns: u64,
    /// When each member was last granted a lease.
    granted_ns: Mutex<BTreeMap<NodeId, u64>>,
    /// The latest entries that came from a peer, and not through Raft.
    pub(super) fetched: watch::Sender<Arc<Common>>,
    /// Notified when a link has changed, or a revision has come into force.
    pub(super) changed: Notify,
}

impl Default for MetadataLeases {
    fn default() -> Self {
        MetadataLeases {
            began_ns: now_ns(),
            granted_ns: Mutex::default(),
            fetched: watch::Sender::default(),
            changed: Notify::new(),
        }
    }
}

pub(super) fn register(endpoints: &Endpoints, cluster: &Arc<ClusterNode>) {
    endpoints.serve(&LEASE, cluster, |cluster, from, ()| async move {
        let granted_ns = &cluster.metadata_leases.granted_ns;
        granted_ns.lock().insert(from.node(), now_ns());
        Some(cluster.latest_common().revision)
    });
    endpoints.serve(&ENTRIES, cluster, |cluster, _, ()| {
        offload(move || Some(Common::clone(&cluster.latest_common())))
    });
}

impl ClusterNode {
    /// Returns the latest agreed entries that this node has received.
    pub(super) fn latest_common(&self) -> Arc<Common> {
        let logged = self.topology.current().common.clone();
        let fetched = self.metadata_leases.fetched.borrow().clone();
        std::cmp::max_by_key(fetched, logged, |it| it.revision)
    }

    /// Returns what is left of the leases that this node has granted.
    pub(super) fn granted_leases(&self) -> Remaining {
        let (leases, topology) = (&self.metadata_leases, self.topology.current());
        let mut granted = leases.granted_ns.lock();
        granted.retain(|id, _| topology.members.contains_key(id));
        let each = topology.members.keys().map(|id| {
            let end = granted.get(id).unwrap_or(&leases.began_ns) + LEASE_NS;
            (*id, Duration::from_nanos(end.saturating_sub(now_ns())))
        });
        each.collect()
    }

    /// Returns the highest value that a majority of the voters has or exceeds.
    pub(super) fn of_majority<T: Ord + Default>(&self, value: impl Fn(NodeId) -> T) -> T {
        let mut voters = self.topology.status().voters;
        if voters.is_empty() {
            // A node that has just joined does not know them yet.
            voters.extend(self.topology.current().members.keys());
        }
        let mut values = Vec::from_iter(voters.into_iter().map(value));
        values.sort_unstable();
        let half = values.len() / 2;
        values.into_iter().nth_back(half).unwrap_or_default()
    }
}

/// A member's answer.
#[derive(Clone, Copy)]
struct Grant {
    asked_ns: u64,
    revision: u64,
}

async fn ask(link: &Link, asked_ns: u64) -> Option<Grant> {
    let revision = LEASE.call(link, &()).await.ok()?;
    Some(Grant { asked_ns, revision })
}

/// The exchange with one member.
#[derive(Default)]
struct Exchange {
    /// Whether a call is under way. There is one at a time, so that a silent member collects none.
    is_asked: bool,
    asked_ns: u64,
    /// The number of the connection on which it was last asked.
    connection: u64,
    /// Its latest answer on that connection.
    grant: Option<Grant>,
}

struct Renewer {
    cluster: Arc<ClusterNode>,
    members: BTreeMap<NodeId, Exchange>,
    calls: JoinSet<(NodeId, Option<Grant>)>,
    fetch: JoinSet<(NodeId, Option<Common>)>,
}

/// Renews the lease for as long as the node runs.
pub(super) async fn renew(upkeep: Upkeep) {
    upkeep.replication.joined().await;
    let mut ticks = clock::ticks(Duration::from_nanos(RENEW_EVERY_NS));
    let mut renewer = Renewer {
        cluster: upkeep.cluster.clone(),
        members: BTreeMap::new(),
        calls: JoinSet::new(),
        fetch: JoinSet::new(),
    };
    let mut round_ns = now_ns();
    loop {
        renewer.ask(round_ns);
        renewer.count_grants();
        renewer.fetch_missed(round_ns);
        tokio::select! {
            _ = ticks.tick() => round_ns = now_ns(),
            () = upkeep.cluster.metadata_leases.changed.notified() => {}
            Some(Ok((id, grant))) = renewer.calls.join_next() => {
                let exchange = renewer.members.entry(id).or_default();
                (exchange.is_asked, exchange.grant) = (false, grant);
            }
            Some(Ok((id, common))) = renewer.fetch.join_next() => renewer.fetched(id, common),
        }
    }
}

impl Renewer {
    fn live_link(&self, id: NodeId) -> Option<Arc<Link>> {
        self.cluster.transport.link(id).filter(|it| it.is_live())
    }

    /// Asks the voters that have not been asked in this round, or have reconnected since. While it reaches too few of them, the
    /// other members are asked too, since they may know of a change.
    fn ask(&mut self, round_ns: u64) {
        let (cluster, asked_ns) = (&self.cluster, now_ns());
        let (topology, voters) = (cluster.topology.current(), cluster.topology.status().voters);
        let asks_all = voters.is_empty()
            || !cluster.of_majority(|id| self.reaches(id))
            || !cluster.node().agreed.lease.is_held(asked_ns);
        self.members
            .retain(|id, _| topology.members.contains_key(id));
        for id in topology.members.keys().copied() {
            let exchange = self.members.entry(id).or_default();
            if id == cluster.own {
                let revision = cluster.latest_common().revision;
                exchange.grant = Some(Grant { asked_ns, revision });
                continue;
            }
            let link = cluster
                .transport
                .link(id)
                .filter(|_| asks_all || voters.contains(&id));
            let Some(link) = link.filter(|it| it.is_up() && !exchange.is_asked) else {
                continue;
            };
            if exchange.connection != link.connects() {
                (exchange.connection, exchange.grant) = (link.connects(), None);
            } else if exchange.asked_ns >= round_ns {
                continue;
            }
            (exchange.is_asked, exchange.asked_ns) = (true, asked_ns);
            self.calls
                .spawn(async move { (id, ask(&link, asked_ns).await) });
        }
    }

    /// Returns the members in reach that have a later revision than this one.
    fn ahead_of(&self, revision: u64) -> impl Iterator<Item = (NodeId, Grant)> {
        let grants = self
            .members
            .iter()
            .filter_map(|(id, it)| Some((*id, it.grant?)));
        grants.filter(move |(id, grant)| grant.revision > revision && self.reaches(*id))
    }

    fn reaches(&self, id: NodeId) -> bool {
        id == self.cluster.own || self.live_link(id).is_some()
    }

    fn count_grants(&self) {
        let (node, now) = (self.cluster.node(), now_ns());
        let (lease, applied) = (&node.agreed.lease, node.agreed.in_force().revision);
        let granted = |id| {
            let grant = self.members.get(&id)?.grant?;
            (grant.revision <= applied).then_some(grant.asked_ns)
        };
        if let Some(asked_ns) = self.cluster.of_majority(granted) {
            lease.renew(asked_ns);
        }
        let is_reconnecting =
            |it: &Exchange| it.is_asked && it.grant.is_none() && now < it.asked_ns + RENEW_EVERY_NS;
        let contact = if self.members.values().any(is_reconnecting) {
            Contact::Reconnecting
        } else if self.cluster.of_majority(|id| self.reaches(id)) {
            Contact::Majority
        } else {
            Contact::Minority
        };
        lease.report(now, contact, self.ahead_of(applied).next().is_some());
    }

    /// Fetches the entries from a member that is ahead. Raft does not deliver them without a leader in reach, or to a full
    /// disk. While the lease lasts, it has until the next round.
    fn fetch_missed(&mut self, round_ns: u64) {
        let is_urgent = !self.cluster.node().agreed.lease.is_held(now_ns());
        let ahead = self.ahead_of(self.cluster.latest_common().revision);
        let due = ahead.filter(|(_, grant)| is_urgent || grant.asked_ns < round_ns);
        if let Some((id, _)) = due.max_by_key(|(_, grant)| grant.revision)
            && let Some(link) = self.live_link(id)
            && self.fetch.is_empty()
        {
            self.fetch
                .spawn(async move { (id, ENTRIES.call(&link, &()).await.ok()) });
        }
    }

    fn fetched(&mut self, from: NodeId, common: Option<Common>) {
        let known = self.cluster.latest_common().revision;
        match common.filter(|it| it.revision >= known) {
            Some(common) => drop(
                self.cluster
                    .metadata_leases
                    .fetched
                    .send_replace(common.into()),
            ),
            // Its next answer begins another attempt.
            None => self.members.entry(from).or_default().grant = None,
        }
    }
}
