//! Members of the cluster: `CLUSTER NODES` and `CLUSTER REPLICAS`
//! (<https://redis.io/docs/latest/commands/cluster-nodes/>).

use std::collections::BTreeSet;
use std::fmt::Write;

use coterie_executor::cluster::endpoints::Endpoints;
use coterie_executor::cluster::{ClusterView, Liveness};
use coterie_protocol::NodeId;

use super::layout::{Range, ranges};

/// Returns a line for each member, each with a line break at its end. Every member is the master of those slots whose
/// first replica it is, except for followers in the single layout.
pub fn lines(view: &ClusterView, endpoints: &Endpoints) -> String {
    let ranges = ranges(view);
    let (master, followers) = (view.sole_master(), view.followers());
    let mut text = String::new();
    for &id in view.topology.members.keys() {
        text += &line(
            view,
            endpoints,
            id,
            master.filter(|_| followers.contains(&id)),
        );
        for range in ranges.iter().filter(|range| range.replicas[0] == id) {
            // Writing to a string can't fail.
            let _ = match range {
                Range { first, last, .. } if first == last => write!(text, " {first}"),
                Range { first, last, .. } => write!(text, " {first}-{last}"),
            };
        }
        text.push('\n');
    }
    text
}

/// Returns a line for each other replica of the slots whose first replica is `master`.
pub fn replicas(view: &ClusterView, endpoints: &Endpoints, master: NodeId) -> Vec<String> {
    let ranges = ranges(view).into_iter();
    let of_master = ranges.filter(|range| range.replicas[0] == master);
    let replicas: BTreeSet<NodeId> = of_master.flat_map(|range| range.replicas).collect();
    let others = replicas.into_iter().filter(|id| *id != master);
    others
        .map(|id| line(view, endpoints, id, Some(master)))
        .collect()
}

/// Returns the line of a member, up to its slots.
fn line(view: &ClusterView, endpoints: &Endpoints, id: NodeId, master: Option<NodeId>) -> String {
    let peer = view.peer(id);
    let mut flags = Vec::new();
    if id == view.own {
        flags.push("myself");
    }
    flags.push(if master.is_some() { "slave" } else { "master" });
    match peer.liveness {
        Liveness::Up => {}
        Liveness::Suspect => flags.push("fail?"),
        Liveness::Down => flags.push("fail"),
    }
    format!(
        "{id} {address} {flags} {master} {ping} {pong} {epoch} {link}",
        address = address(view, endpoints, id),
        flags = flags.join(","),
        master = master.map_or_else(|| "-".to_owned(), |id| id.to_string()),
        ping = peer.ping_sent_ms,
        pong = peer.pong_received_ms,
        epoch = view.topology.epoch,
        link = if peer.connected {
            "connected"
        } else {
            "disconnected"
        },
    )
}

/// Returns the address of a member: `ip:port@bus-port[,hostname]`.
fn address(view: &ClusterView, endpoints: &Endpoints, id: NodeId) -> String {
    let Some(member) = view.topology.members.get(&id) else {
        // The node has left the cluster while a partition still named it.
        return format!("{}:0@0", endpoints.local);
    };
    let ip = endpoints.ip(member);
    let (port, bus_port) = (endpoints.port(id, member), member.internal.port());
    let hostname = member.hostname.iter().map(|name| format!(",{name}"));
    format!("{ip}:{port}@{bus_port}{}", hostname.collect::<String>())
}
