//! State of the whole cluster, for `INFO cluster` and `CLUSTER INFO` (<https://redis.io/docs/latest/commands/cluster-info/>).

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::Relaxed;

use coterie_executor::cluster::{ClusterView, LayoutStatus, Liveness, PeerView, Slots};
use coterie_executor::node::Node;
use coterie_executor::readiness::{catching_up, obstacles_line, stalled_partitions};
use coterie_protocol::NodeId;

use crate::report::{Field, Value};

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

fn count(name: &'static str, count: impl TryInto<i64>) -> Field {
    Field::new(name, Value::count(count))
}

fn words(name: &'static str, text: impl ToString) -> Field {
    Field::new(name, Value::text(text.to_string()))
}

/// Returns the text of `CLUSTER INFO`. The node adds what its view does not have.
pub fn text(view: &ClusterView, node: Option<&Node>) -> String {
    let fields = with_counters(view, node, bus_counters(view));
    let line = |it: &Field| format!("{}{}:{}\r\n", it.name, it.label, it.value);
    fields.iter().map(line).collect()
}

/// Returns the fields of `CLUSTER INFO` that `INFO` has too.
pub fn fields(view: &ClusterView, node: &Node) -> Vec<Field> {
    with_counters(view, Some(node), Vec::new())
}

/// Redis' fields come first, in its order.
fn with_counters(view: &ClusterView, node: Option<&Node>, counters: Vec<Field>) -> Vec<Field> {
    let slots = Slots::count(view);
    let mut fields = state(view, &slots, node.is_some_and(Node::has_stale_topology));
    fields.extend(counters);
    fields.extend(health(view, &slots));
    fields.extend(node.into_iter().flat_map(|it| of_node(view, it)));
    fields.extend(view.peers.iter().map(|(id, it)| peer(*id, it, node)));
    fields
}

fn state(view: &ClusterView, slots: &Slots, is_stale: bool) -> Vec<Field> {
    let topology = &view.topology;
    let placements = topology.placements.iter();
    let holders: BTreeSet<&NodeId> = placements.flat_map(|it| &it.replicas).collect();
    let is_ok = slots.failed == 0 && !is_stale;
    vec![
        words("cluster_state", if is_ok { "ok" } else { "fail" }),
        count(
            "cluster_slots_assigned",
            slots.ok + slots.doubtful + slots.failed,
        ),
        count("cluster_slots_ok", slots.ok),
        count("cluster_slots_pfail", slots.doubtful),
        count("cluster_slots_fail", slots.failed),
        count("cluster_known_nodes", topology.members.len()),
        count("cluster_size", holders.len()),
    ]
}

fn bus_counters(view: &ClusterView) -> Vec<Field> {
    let mut fields = vec![
        words("cluster_current_epoch", view.topology.epoch),
        words("cluster_my_epoch", view.topology.epoch),
        count("cluster_stats_messages_sent", view.messages_sent),
        count("cluster_stats_messages_received", view.messages_received),
        count("total_cluster_links_buffer_limit_exceeded", 0),
    ];
    let migration = |name| Field::of("cluster_slot_migration_", name, Value::Integer(0));
    fields.extend(SLOT_MIGRATION.map(migration));
    fields
}

fn health(view: &ClusterView, slots: &Slots) -> Vec<Field> {
    let topology = &view.topology;
    let down = |id: &&NodeId| view.peer(**id).liveness == Liveness::Down;
    let leader = view.leader.map(|id| id.to_string());
    vec![
        words("cluster_topology_epoch", topology.epoch),
        count("cluster_partitions", topology.placements.len()),
        count("cluster_moving_partitions", topology.unsettled()),
        count(
            "cluster_nodes_down",
            topology.members.keys().filter(down).count(),
        ),
        words("cluster_topology_leader", leader.unwrap_or_default()),
        count("cluster_topology_quorum", view.has_quorum),
        count("coterie_partitions_unreadable", slots.unreadable),
        count("coterie_partitions_unwritable", slots.unwritable),
        count(
            "coterie_partitions_under_replicated",
            view.under_replicated(),
        ),
        words(
            "coterie_log_failure",
            view.log_failure.as_deref().unwrap_or_default(),
        ),
        count("coterie_tolerated_failures", view.tolerated_failures()),
        count("coterie_fewest_replicas", view.fewest_replicas()),
        count("coterie_needs_majority", view.needs_majority()),
    ]
}

fn of_node(view: &ClusterView, node: &Node) -> impl Iterator<Item = Field> {
    let layout = LayoutStatus::of(node, view).fields();
    let copied = node.others().map_or(0, |it| it.copied_partitions());
    let blocked = node.cluster().and_then(|it| it.healing_blocked());
    let blocked = blocked.map(|it| format!("{} {}", it.node, it.cause.code()));
    let fullness = node.fullness();
    let fields = [
        words("coterie_layout_reason", view.topology.layout_reason()),
        count("coterie_data_percent", fullness.percent),
        words("coterie_data_limit", fullness.limit),
        count("coterie_partitions_stalled", stalled_partitions(node, view)),
        words(
            "coterie_catching_up",
            catching_up(node, view).unwrap_or_default(),
        ),
        count("coterie_missing_nodes", view.topology.missing_nodes()),
        count("coterie_partitions_copied", copied),
        count("coterie_auto_heal", node.config.load().auto_heal),
        words("coterie_healing_blocked", blocked.unwrap_or_default()),
        words(
            "coterie_restricted_library",
            node.restricted_library().unwrap_or_default(),
        ),
        count(
            "coterie_distributed_commits",
            node.distributed.commits.load(Relaxed),
        ),
        count(
            "coterie_distributed_aborts",
            node.distributed.aborts.load(Relaxed),
        ),
        words(
            "coterie_topology_failure",
            node.topology_failure().unwrap_or_default(),
        ),
        words("coterie_not_ready", obstacles_line(node, view)),
    ];
    let layout = layout.map(|(name, value)| words(name, value));
    layout.into_iter().chain(fields)
}

fn peer(id: NodeId, peer: &PeerView, node: Option<&Node>) -> Field {
    let needs_copies = (node.and_then(Node::cluster)).is_some_and(|it| it.needs_copies(id));
    let round_trip = node.and_then(|it| it.replication()?.transport.measured_round_trip(id));
    let round_trip = round_trip.map(|it| Value::count(it.as_micros()));
    let unknown = || Value::Integer(-1);
    let values = vec![
        ("answers".into(), Value::flag(peer.answers)),
        (
            "behind_bytes".into(),
            peer.behind_bytes.map_or_else(unknown, Value::count),
        ),
        ("needs_copies".into(), Value::flag(needs_copies)),
        ("round_trip_us".into(), round_trip.unwrap_or_else(unknown)),
    ];
    Field::of("coterie_peer_", id.to_string(), Value::Record(values))
}
