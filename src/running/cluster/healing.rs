//! Watches how long members have been down, and on the metadata leader carries out the remedies of `topology::healing`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coterie_base::audit::{Event, Kind};
use coterie_base::offload::offload;
use coterie_cluster::topology::healing::{Blocked, Observed, Remedy, Room};
use coterie_cluster::topology::{Amendment, Change, MemberState, Topology};
use coterie_cluster::transport::endpoint::{Endpoint, Endpoints, released};
use coterie_executor::cluster::ProposalError;
use coterie_executor::consensus::agree_for_node;
use coterie_executor::node::Node;
use coterie_protocol::NodeId;
use futures_util::future::join_all;
use tokio::time::{Instant, timeout};

use super::ClusterNode;
use super::handler::Dispatch;
use super::upkeep::Upkeep;

/// Asks a node for its room, and whether it is a successor.
const ROOM: Endpoint<(), (Room, bool)> = Endpoint::at(released::ROOM);

const CHECK_EVERY: Duration = Duration::from_secs(1);
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// Whether each member is up, its state, and since when both are so. Every node keeps this, so that a new leader goes on.
#[derive(Default)]
struct Timers(BTreeMap<NodeId, ((bool, MemberState), Instant)>);

impl Timers {
    fn observe(
        &mut self,
        cluster: &ClusterNode,
        topology: &Topology,
    ) -> BTreeMap<NodeId, Observed> {
        let limit = Duration::from_secs(cluster.node().config.load().heal_after.into());
        self.0.retain(|id, _| topology.members.contains_key(id));
        let each = topology.members.iter().map(|(&id, member)| {
            let is_up = cluster.is_live(id);
            let now = ((is_up, member.state), Instant::now());
            let known = self.0.entry(id).or_insert(now);
            if known.0 != now.0 {
                *known = now;
            }
            let (is_steady, room) = (known.1.elapsed() >= limit, None);
            (
                id,
                Observed {
                    is_up,
                    is_steady,
                    room,
                    is_successor: false,
                },
            )
        });
        each.collect()
    }
}

/// Heals the cluster for as long as the node runs.
pub(super) async fn heal(upkeep: Upkeep) {
    upkeep.replication.joined().await;
    let (cluster, mut ticks) = (&upkeep.cluster, coterie_base::clock::ticks(CHECK_EVERY));
    let mut timers = Timers::default();
    loop {
        let (topology, status) = (cluster.topology.current(), cluster.topology.status());
        if !status.has_quorum {
            // It may be this node that is cut off.
            timers.0.clear();
        }
        // A link may have come up before the names were the same.
        cluster.check_namesakes();
        let observed = timers.observe(cluster, &topology);
        let acts = status.has_quorum && status.leader == Some(cluster.own);
        let remedy = match acts && cluster.node().config.load().auto_heal {
            true => cluster.remedy(&topology, observed).await,
            false => Ok(None),
        };
        cluster.note_blocked(remedy.as_ref().err().copied());
        match remedy {
            Ok(Some(remedy)) if cluster.apply(&topology, remedy.clone()).await => {}
            _ => _ = ticks.tick().await,
        }
    }
}

pub(super) fn register(endpoints: &Endpoints, dispatch: &Arc<Dispatch>) {
    endpoints.serve(&ROOM, dispatch, |dispatch, _, ()| async move {
        let is_successor = dispatch.cluster.get().is_some_and(|it| it.is_successor());
        Some((room_of(dispatch.node.clone()).await, is_successor))
    });
}

async fn room_of(node: Arc<Node>) -> Room {
    offload(move || {
        let fullness = node.fullness();
        Room {
            used_bytes: fullness.used_bytes,
            limit_bytes: fullness.limit_bytes,
            has_keys: node.engine.store().has_keys(),
        }
    })
    .await
}

impl ClusterNode {
    async fn remedy(
        &self,
        topology: &Arc<Topology>,
        mut observed: BTreeMap<NodeId, Observed>,
    ) -> Result<Option<Remedy>, Blocked> {
        let has_returned = topology
            .healed_nodes()
            .any(|id| observed.get(&id).is_some_and(|it| it.is_up));
        if !has_returned && observed.values().all(|it| it.is_up) {
            return Ok(None);
        }
        let is_up = |id: NodeId| observed.get(&id).is_none_or(|it| it.is_up);
        let is_due = |(id, it): (&NodeId, &Observed)| {
            !it.is_up && (it.is_steady || topology.successor(*id, is_up).is_some())
        };
        if has_returned || observed.iter().any(is_due) {
            let up = observed.iter_mut().filter(|(_, it)| it.is_up);
            join_all(up.map(async |(id, it)| {
                if let Some((room, is_successor)) = self.ask_report(*id).await {
                    (it.room, it.is_successor) = (Some(room), is_successor);
                }
            }))
            .await;
        }
        let topology = topology.clone();
        // Planning takes milliseconds in a large cluster.
        offload(move || topology.remedy(&observed)).await
    }

    async fn ask_report(&self, id: NodeId) -> Option<(Room, bool)> {
        if id == self.own {
            let room = timeout(ANSWER_WITHIN, room_of(self.node())).await.ok()?;
            return Some((room, self.is_successor()));
        }
        ROOM.ask(&self.transport, id, &(), ANSWER_WITHIN).await.ok()
    }

    /// Has the cluster agree on a remedy, unless its members or settings have changed since `topology`. Returns whether it did.
    async fn apply(&self, topology: &Topology, remedy: Remedy) -> bool {
        if self.catch_up().await.is_err() || !self.node().config.load().auto_heal {
            return false;
        }
        let latest = self.topology.current();
        if latest.members != topology.members || latest.common.revision != topology.common.revision
        {
            return false;
        }
        match remedy {
            // Before that, a member may be too old to read an amendment.
            Remedy::Record(_) if !topology.common.is_begun() => false,
            Remedy::Record(entries) => {
                let (id, base) = (rand::random(), topology.common.revision);
                self.amend(Amendment { id, base, entries }).await == Ok(true)
            }
            Remedy::Propose(change) => {
                let agreed = self.topology.propose(change.clone()).await;
                agreed
                    .inspect(|_| self.node().audit.record(event_of(&change)))
                    .is_ok()
            }
        }
    }

    /// Keeps healing from resuming a node that an operator wants drained.
    pub(super) async fn take_from_healing(&self, node: NodeId) -> Result<(), ProposalError> {
        let topology = self.topology.current();
        if topology.healed_nodes().any(|it| it == node) {
            let draft = |_: &Node| Ok((self.topology.current().healed_entries(node, false), ()));
            let agreed = agree_for_node(&self.node(), draft).await;
            agreed.map_err(|_| {
                ProposalError::Unavailable(
                    "No majority of the voting nodes answers. Nothing was done.".into(),
                )
            })?;
        }
        Ok(())
    }

    fn note_blocked(&self, blocked: Option<Blocked>) {
        let before = std::mem::replace(&mut *self.healing_blocked.lock(), blocked);
        if let Some(blocked) = blocked.filter(|_| blocked != before) {
            tracing::warn!("{blocked}; coterie-ctl doctor has advice");
        }
    }
}

fn event_of(change: &Change) -> Event {
    let (action, reason) = match change {
        Change::Replace { old, new } => (
            format!("refills node {new}, which replaces {old}"),
            "a node has come back empty or with another volume",
        ),
        Change::Drain { node } => (
            format!("moves the partitions of node {node} to others"),
            "it has stayed down",
        ),
        Change::Resume { node } => (format!("uses node {node} again"), "it has returned"),
        Change::RemoveMember { node } => (format!("removed node {node}"), "it has been replaced"),
        other => (
            format!("made the change {other:?}"),
            "the cluster needed it",
        ),
    };
    Event::new(Kind::Cluster, format!("healing {action}")).because(reason)
}
