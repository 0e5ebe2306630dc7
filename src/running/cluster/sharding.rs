//! Has `layout auto` shard if the data needs the room of the spares and no client would suffer, and logs each change of the layout.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use coterie_cluster::membership::Liveness;
use coterie_cluster::topology::{Entries, MemberState, Topology, layout};
use coterie_cluster::transport::endpoint::{Endpoint, Endpoints};
use coterie_config::config::Layout;
use coterie_executor::executor::consensus::agree_for_node;
use coterie_executor::node::Node;
use coterie_protocol::NodeId;
use coterie_protocol::internal::Capability;
use futures_util::future::join_all;

use super::upkeep::Upkeep;

/// Asks a node what speaks against sharding.
const OBSTACLE: Endpoint<(), Option<String>> = Endpoint {
    is_periodic: true,
    ..Endpoint::new("sharding obstacle", Capability::TypedCalls)
};

const ANSWER_WITHIN: Duration = Duration::from_secs(2);
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// Number of checks in a row that must find the node full. Sharding is not undone, and a burst of replies takes room too.
const FULL_CHECKS: u32 = 3;
/// Number of checks after which the counts of recent requests begin another period.
const PERIOD_CHECKS: u64 = 600;

/// Each node watches its own room, so the smallest one decides.
pub(super) async fn watch_room(upkeep: Upkeep) {
    upkeep.replication.joined().await;
    let (node, mut ticks) = (
        upkeep.cluster.node(),
        coterie_base::clock::ticks(CHECK_EVERY),
    );
    let (mut full_for, mut logged) = (0, None);
    for check in 1..u64::MAX {
        ticks.tick().await;
        if check.is_multiple_of(PERIOD_CHECKS) {
            node.begin_sharding_period();
            logged = None;
        }
        let topology = upkeep.topology.current();
        if has_failure(&upkeep, &topology) {
            node.sharding.note_failure();
        }
        amend(&node, || withdrawal(&upkeep)).await;
        let Some(reason) = need(&upkeep, &node) else {
            full_for = 0;
            continue;
        };
        full_for += 1;
        if full_for < FULL_CHECKS {
            continue;
        }
        let obstacle = obstacle(&upkeep, &topology).await;
        match &obstacle {
            None => {
                amend(&node, || {
                    Some(layout::outgrown_entries(Some(&need(&upkeep, &node)?)))
                })
                .await
            }
            Some(_) if obstacle == logged => {}
            Some(obstacle) => tracing::warn!(
                "{reason}, but the cluster does not shard, because {obstacle}. {}",
                layout::CHOICES
            ),
        }
        logged = obstacle;
    }
}

/// Has the cluster agree on entries, if there are any. After a failure, the next check tries again.
async fn amend(node: &Node, draft: impl Fn() -> Option<Entries>) {
    if draft().is_some() {
        let _ = agree_for_node(node, |_| Ok((draft().unwrap_or_default(), ()))).await;
    }
}

/// Returns whether a member is down and still counted on, or has returned after it was healed.
fn has_failure(upkeep: &Upkeep, topology: &Topology) -> bool {
    topology
        .members
        .iter()
        .any(|(id, member)| match upkeep.membership.state(*id) {
            Liveness::Down => member.state == MemberState::Normal || topology.holds(*id) > 0,
            _ => topology.healed_nodes().any(|it| it == *id),
        })
}

fn may_shard(topology: &Topology) -> bool {
    topology.configured_layout() == Layout::Auto && topology.has_spares(&BTreeSet::new())
}

/// Returns why this node needs the room of the spares, if it does.
fn need(upkeep: &Upkeep, node: &Node) -> Option<String> {
    let (topology, own) = (upkeep.topology.current(), upkeep.cluster.own);
    if !may_shard(&topology)
        || !topology.aims_at_single(&BTreeSet::new())
        || topology.holds(own) == 0
    {
        return None;
    }
    let fullness = node.fullness();
    let (percent, limit) = (fullness.percent, fullness.limit);
    (percent >= layout::OUTGROWN_PERCENT)
        .then(|| format!("the data of node {own} has reached {percent} % of {limit}"))
}

/// Returns the entries that withdraw a decision to shard which can't be carried out now. Later, the need may be gone.
fn withdrawal(upkeep: &Upkeep) -> Option<Entries> {
    let topology = upkeep.topology.current();
    topology.outgrown()?;
    let is_held_up = topology.wants_group() && has_failure(upkeep, &topology);
    (is_held_up || !may_shard(&topology)).then(|| layout::outgrown_entries(None))
}

/// Returns what speaks against sharding on any member. Followers execute reads, and any replica may have led.
async fn obstacle(upkeep: &Upkeep, topology: &Topology) -> Option<String> {
    let members = topology.members.iter();
    let asked =
        members.filter(|(id, it)| it.state == MemberState::Normal || upkeep.cluster.is_live(**id));
    let answers = join_all(Vec::from_iter(asked.map(|(id, _)| ask(upkeep, *id)))).await;
    let distinct = BTreeSet::from_iter(answers.into_iter().flatten());
    (!distinct.is_empty()).then(|| Vec::from_iter(distinct).join(", and "))
}

async fn ask(upkeep: &Upkeep, id: NodeId) -> Option<String> {
    if id == upkeep.cluster.own {
        return upkeep.cluster.node().sharding_obstacle();
    }
    let transport = &upkeep.cluster.transport;
    let answer = OBSTACLE.ask(transport, id, &(), ANSWER_WITHIN).await;
    answer.unwrap_or_else(|_| Some(format!("node {id} is down or runs an older version")))
}

pub(super) fn register(endpoints: &Endpoints, node: &Arc<Node>) {
    endpoints.serve(&OBSTACLE, node, |node, _, ()| async move {
        Some(node.sharding_obstacle())
    });
}

/// Logs the layout whenever it changes, or a spare joins.
pub(super) async fn log_changes(upkeep: Upkeep) {
    upkeep.replication.joined().await;
    let (mut watch, mut logged) = (upkeep.topology.watch(), None);
    loop {
        let topology = watch.borrow_and_update().clone();
        let is_single = topology.aims_at_single(&BTreeSet::new());
        let now = (
            is_single,
            is_single && topology.has_spares(&BTreeSet::new()),
        );
        if topology.uses_layouts() && logged.replace(now) != Some(now) {
            let reason = topology.layout_reason();
            match now {
                (true, true) => tracing::info!(
                    "the layout is single and further nodes are spares, because {reason}"
                ),
                (true, false) => tracing::info!("the layout is single, because {reason}"),
                (false, _) => tracing::info!("the layout is sharded, because {reason}"),
            }
        }
        if watch.changed().await.is_err() {
            return;
        }
    }
}
