//! Metrics of the cluster as this node sees it: members, partitions, terms, leases, moves, lag.

use std::fmt::Display;

use coterie_cluster::topology::Wait;
use coterie_config::Layout;
use coterie_executor::cluster::leads::{Lead, leads};
use coterie_executor::cluster::{
    ClusterView, LayoutState, LayoutStatus, Liveness, PeerView, Slots,
};
use coterie_executor::node::Node;
use coterie_executor::readiness::obstacles;
use coterie_protocol::NodeId;

use super::exposition::{Exposition, Kind};

/// Name and help of a gauge of each other member, and how to read it.
type Row = (&'static str, &'static str, fn(&PeerView) -> Option<u64>);

#[rustfmt::skip]
const OF_PEERS: [Row; 3] = [
    ("coterie_peer_up", "Whether another node has responded recently and has the current topology.", |it| Some(it.answers.into())),
    ("coterie_replica_lag_bytes", "Bytes of this node's WAL that another node has not acknowledged.", |it| it.behind_bytes),
    ("coterie_peer_unsent_bytes", "Bytes queued for another node.", |it| Some(it.unsent_bytes as u64)),
];

/// Writes these metrics. A node without a cluster is a cluster of one.
pub fn write(node: &Node, out: &mut Exposition) {
    let view = ClusterView::of(node);
    let is_ready = obstacles(node, &view).is_empty();
    out.gauge(
        "coterie_ready",
        "Whether /health/ready succeeds, apart from maxclients.",
        u8::from(is_ready),
    );
    members(&view, out);
    availability(node, &view, out);
    leaders(&view, &leads(node, &view), out);
    layout(&LayoutStatus::of(node, &view), out);
    peers(&view, out);
    round_trips(node, &view, out);
}

#[rustfmt::skip]
fn layout(status: &LayoutStatus, out: &mut Exposition) {
    out.gauge("coterie_layout_single", "Whether the effective layout is single rather than sharded.", u8::from(status.effective == Layout::Single));
    out.gauge("coterie_layout_stable", "Whether partitions and leaders are arranged as the layout requires.", u8::from(status.state == LayoutState::Stable));
}

#[rustfmt::skip]
fn members(view: &ClusterView, out: &mut Exposition) {
    let topology = &view.topology;
    let down = view.peers.values().filter(|peer| peer.liveness == Liveness::Down).count();
    out.gauge("redis_cluster_known_nodes", "Members of the cluster.", topology.members.len());
    out.gauge("redis_cluster_current_epoch", "Epoch of the current topology.", topology.epoch);
    out.gauge("redis_cluster_messages_sent_total", "Datagrams sent to other nodes.", view.messages_sent);
    out.gauge("redis_cluster_messages_received_total", "Datagrams from other nodes.", view.messages_received);
    out.gauge("coterie_nodes_down", "Nodes that are considered down.", down);
    out.gauge("coterie_topology_quorum", "Whether a majority of the voting nodes is available, so that the topology can change.", u8::from(view.has_quorum));
    out.gauge("coterie_moves", "Partition moves that are running or planned for rebalancing.", view.moving());
    let stuck = view.waits().into_iter().filter(|(_, wait)| *wait != Wait::Turn).count();
    out.gauge("coterie_moves_blocked", "Partition moves that are waiting for a node that is down.", stuck);
}

#[rustfmt::skip]
fn availability(node: &Node, view: &ClusterView, out: &mut Exposition) {
    let slots = Slots::count(view);
    let is_ok = slots.failed == 0 && !node.has_stale_topology();
    out.gauge("redis_cluster_state", "Whether all slots have a quorum and the topology is current.", u8::from(is_ok));
    out.gauge("redis_cluster_slots_assigned", "Total number of slots.", slots.ok + slots.doubtful + slots.failed);
    out.gauge("redis_cluster_slots_ok", "Slots that have a quorum.", slots.ok);
    out.gauge("redis_cluster_slots_pfail", "Slots that depend on a suspected node or a full WAL.", slots.doubtful);
    out.gauge("redis_cluster_slots_fail", "Slots without a quorum.", slots.failed);
    out.gauge("coterie_partitions", "Total number of partitions.", view.topology.placements.len());
    out.gauge("coterie_partitions_unreadable", "Partitions that can't be read through this node.", slots.unreadable);
    out.gauge("coterie_partitions_unwritable", "Partitions that can't be written through this node.", slots.unwritable);
    out.gauge("coterie_partitions_under_replicated", "Partitions that lack a replica.", view.under_replicated());
}

#[rustfmt::skip]
fn leaders(view: &ClusterView, leads: &[Lead], out: &mut Exposition) {
    let led_by = |leader| leads.iter().filter(|lead| lead.leader == leader).count();
    let leases = leads.iter().filter(|lead| lead.has_lease).count();
    let terms: u64 = leads.iter().map(|lead| lead.term).sum();
    out.gauge("coterie_partitions_led", "Partitions that this node leads.", led_by(Some(view.own)));
    out.gauge("coterie_partitions_leaderless", "Partitions without a leader that this node can reach.", led_by(None));
    out.gauge("coterie_leases", "Partitions for which this node holds a read lease, or is idle and can get one.", leases);
    out.counter("coterie_terms_total", "Sum of the terms of all partitions; elections raise it.", terms);
}

fn peers(view: &ClusterView, out: &mut Exposition) {
    for (name, help, read) in OF_PEERS {
        of_each_peer(view, (name, help), out, |id| {
            view.peers.get(&id).and_then(read)
        });
    }
}

fn round_trips(node: &Node, view: &ClusterView, out: &mut Exposition) {
    let help = "Shortest round trip of the recent pings to another node.";
    of_each_peer(view, ("coterie_peer_round_trip_seconds", help), out, |id| {
        Some(
            node.replication()?
                .transport
                .measured_round_trip(id)?
                .as_secs_f64(),
        )
    });
}

fn of_each_peer<T: Display>(
    view: &ClusterView,
    (name, help): (&'static str, &'static str),
    out: &mut Exposition,
    read: impl Fn(NodeId) -> Option<T>,
) {
    let mut family = out.family(Kind::Gauge, name, help);
    for (id, member) in &view.topology.members {
        if let Some(value) = read(*id) {
            let (id, address) = (id.to_string(), member.address.to_string());
            family.sample(
                &[("peer", &id), ("address", &address), ("zone", &member.zone)],
                value,
            );
        }
    }
}
