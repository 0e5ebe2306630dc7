//! State of the whole cluster: `CLUSTER INFO` (<https://redis.io/docs/latest/commands/cluster-info/>).

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt::Write;
use std::sync::atomic::Ordering::Relaxed;

use coterie_protocol::NodeId;

use crate::config::Layout;
use crate::executor::readiness::{catching_up, obstacles_line, stalled_partitions};
use crate::node::Node;
use crate::node::cluster_view::{ClusterView, LayoutStatus, Liveness, Slots};
use crate::node::sharding::Fullness;
use crate::topology::layout::OUTGROWN_PERCENT;

/// Counters of Redis' `CLUSTER MIGRATION`, which never runs here.
const SLOT_MIGRATION: [&str; 7] = [
    "active_tasks",
    "active_trim_running",
    "active_trim_current_job_keys",
    "active_trim_current_job_trimmed",
    "stats_active_trim_started",
    "stats_active_trim_completed",
    "stats_active_trim_cancelled",
];

/// Returns why the cluster has its layout. The topology takes the data to fit until a node decides to shard.
fn layout_reason(view: &ClusterView, Fullness { percent, limit, .. }: Fullness) -> Cow<'_, str> {
    let (topology, down) = (&view.topology, BTreeSet::new());
    let may_shard = topology.configured_layout() == Layout::Auto
        && topology.has_spares(&down)
        && topology.aims_at_single(&down);
    if may_shard && topology.holds(view.own) == 0 {
        "no node with data has decided to shard".into()
    } else if may_shard && percent >= OUTGROWN_PERCENT {
        format!("sharding is held back although this node's data takes {percent} % of {limit}; see coterie-ctl doctor").into()
    } else {
        topology.layout_reason()
    }
}

/// Returns the text of `CLUSTER INFO`. The node adds what its view does not have.
pub fn text(view: &ClusterView, node: Option<&Node>) -> String {
    let needs_copies = |id| {
        node.and_then(Node::cluster)
            .is_some_and(|it| it.needs_copies(id))
    };
    let mut text = String::new();
    let mut field = |name: &str, value: &dyn std::fmt::Display| {
        // Writing to a string can't fail.
        let _ = write!(text, "{name}:{value}\r\n");
    };
    let slots = Slots::count(view);
    let topology = &view.topology;
    let placements = topology.placements.iter();
    let holders: BTreeSet<&NodeId> = placements.flat_map(|it| &it.replicas).collect();
    let is_ok = slots.failed == 0 && !node.is_some_and(Node::has_stale_topology);
    let state = if is_ok { "ok" } else { "fail" };
    let assigned = slots.ok + slots.doubtful + slots.failed;
    field("cluster_state", &state);
    field("cluster_slots_assigned", &assigned);
    field("cluster_slots_ok", &slots.ok);
    field("cluster_slots_pfail", &slots.doubtful);
    field("cluster_slots_fail", &slots.failed);
    field("cluster_known_nodes", &topology.members.len());
    field("cluster_size", &holders.len());
    field("cluster_current_epoch", &topology.epoch);
    field("cluster_my_epoch", &topology.epoch);
    field("cluster_stats_messages_sent", &view.messages_sent);
    field("cluster_stats_messages_received", &view.messages_received);
    field("total_cluster_links_buffer_limit_exceeded", &0);
    for name in SLOT_MIGRATION {
        field(&format!("cluster_slot_migration_{name}"), &0);
    }

    let down = |id: &&NodeId| view.peer(**id).liveness == Liveness::Down;
    let leader = view.leader.map(|id| id.to_string()).unwrap_or_default();
    field("cluster_topology_epoch", &topology.epoch);
    field("cluster_partitions", &topology.placements.len());
    field("cluster_moving_partitions", &topology.unsettled());
    let nodes_down = topology.members.keys().filter(down).count();
    field("cluster_nodes_down", &nodes_down);
    field("cluster_topology_leader", &leader);
    field("cluster_topology_quorum", &u8::from(view.has_quorum));
    if let Some(node) = node {
        for (name, value) in LayoutStatus::of(node, view).fields() {
            field(name, &value);
        }
        field(
            "coterie_partitions_stalled",
            &stalled_partitions(node, view),
        );
        field(
            "coterie_catching_up",
            &catching_up(node, view).unwrap_or_default(),
        );
        field("coterie_missing_nodes", &topology.missing_nodes());
        let copied = node.others().map_or(0, |it| it.copied_partitions());
        field("coterie_partitions_copied", &copied);
        field("coterie_auto_heal", &u8::from(node.config.load().auto_heal));
        let blocked = node.cluster().and_then(|it| it.healing_blocked());
        let blocked = blocked.map(|it| format!("{} {}", it.node, it.cause.code()));
        field("coterie_healing_blocked", &blocked.unwrap_or_default());
        let (fullness, (commands, spanning)) = (node.fullness(), node.recent_requests());
        field("coterie_layout_reason", &layout_reason(view, fullness));
        field("coterie_data_percent", &fullness.percent);
        field("coterie_data_limit", &fullness.limit);
        field("coterie_recent_commands", &commands);
        field("coterie_recent_spanning_requests", &spanning);
        field(
            "coterie_recent_unshardable_commands",
            &node.sharding.refusable(),
        );
        field(
            "coterie_sharding_obstacle",
            &node.sharding_obstacle().unwrap_or_default(),
        );
        field(
            "coterie_restricted_library",
            &node.restricted_library().unwrap_or_default(),
        );
    }

    field("coterie_partitions_unreadable", &slots.unreadable);
    field("coterie_partitions_unwritable", &slots.unwritable);
    field(
        "coterie_partitions_under_replicated",
        &view.under_replicated(),
    );
    if let Some(counters) = node.map(|it| &it.distributed) {
        field(
            "coterie_distributed_commits",
            &counters.commits.load(Relaxed),
        );
        field("coterie_distributed_aborts", &counters.aborts.load(Relaxed));
    }
    // A line break would end the field.
    let failure = view.log_failure.as_deref().unwrap_or_default();
    field("coterie_log_failure", &failure.replace(['\r', '\n'], " "));
    let failure = node.and_then(Node::topology_failure).unwrap_or_default();
    field("coterie_topology_failure", &failure);
    let obstacles = node.map(|it| obstacles_line(it, view));
    field("coterie_not_ready", &obstacles.unwrap_or_default());
    field("coterie_tolerated_failures", &view.tolerated_failures());
    field("coterie_fewest_replicas", &view.fewest_replicas());
    field("coterie_needs_majority", &u8::from(view.needs_majority()));
    for (id, peer) in &view.peers {
        let answers = u8::from(peer.answers);
        let behind = peer.behind_bytes.map_or(-1, |bytes| bytes as i64);
        let needs_copies = u8::from(needs_copies(*id));
        let round_trip = node.and_then(|it| it.replication()?.transport.measured_round_trip(*id));
        let round_trip = round_trip.map_or(-1, |time| time.as_micros() as i64);
        field(
            &format!("coterie_peer_{id}"),
            &format_args!(
                "answers={answers},behind_bytes={behind},needs_copies={needs_copies},round_trip_us={round_trip}"
            ),
        );
    }
    text
}
