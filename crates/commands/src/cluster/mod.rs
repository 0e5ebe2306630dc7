//! `CLUSTER` and related commands: the cluster as clients of Redis Cluster see it. Commands that would change a Redis
//! Cluster are refused, with an error that tells what to use instead.

mod keys;
mod layout;
mod nodes;
mod ranges;
mod refusal;
mod slot_stats;
pub(crate) mod summary;
mod table;
#[cfg(test)]
mod tests;

use coterie_executor::cluster::endpoints::Endpoints;
use coterie_executor::cluster::{ClusterView, is_member, is_one_of_masters, poses_as_standalone};
use coterie_executor::{CommandError, CommandResult, Control};
use coterie_protocol::{NodeId, Slot};

pub use slot_stats::parse_slot;
pub use table::COMMANDS;

const HELP: &[&str] = &[
    "COUNT-FAILURE-REPORTS <node-id>",
    "    Tell how many members suspect <node-id> of being dead.",
    "COUNTKEYSINSLOT <slot>",
    "    Tell how many keys of <slot> this node has, in the selected database.",
    "GETKEYSINSLOT <slot> <count>",
    "    List up to <count> of these keys.",
    "INFO",
    "    Tell the state of the cluster.",
    "KEYSLOT <key>",
    "    Tell the slot of <key>.",
    "LINKS",
    "    List the connections to other nodes.",
    "MYID",
    "    Tell the id of this node.",
    "MYSHARDID",
    "    Tell the id of the shard that this node belongs to.",
    "NODES",
    "    List the members, a line each:",
    "    <id> <ip:port@cport,hostname> <flags> <master> <ping> <pong> <epoch> <link> <slot> ...",
    "REPLICAS <node-id>",
    "    List the members that hold slots which <node-id> is asked for first.",
    "SHARDS",
    "    List each member with the slots that it is asked for first, and the nodes that hold all of these.",
    "SLOT-STATS (SLOTSRANGE <first> <last> | ORDERBY <figure> [LIMIT <count>] [ASC|DESC])",
    "    Tell KEY-COUNT of the slots that this node is the master of, and with cluster-slot-stats-enabled",
    "    also CPU-USEC, NETWORK-BYTES-IN and NETWORK-BYTES-OUT.",
    "SLOTS",
    "    List the ranges of slots and their nodes, the one to ask first first.",
];

fn view(call: &Control<'_, '_>) -> (ClusterView, Endpoints) {
    let endpoints = Endpoints::of(call.node, &call.session.origin.client);
    (ClusterView::of(call.node), endpoints)
}

fn info(call: &mut Control<'_, '_>) -> CommandResult {
    // Some tools take any answer for a cluster, but the monitoring of earlier versions has no other source.
    if !(poses_as_standalone(call.node) && call.node.config.load().announces_members()) {
        call.check_cluster()?;
    }
    call.reply
        .verbatim("txt", cluster_info(call.node).as_bytes());
    Ok(())
}

/// Returns the text of `CLUSTER INFO`.
pub fn cluster_info(node: &coterie_executor::node::Node) -> String {
    summary::text(&ClusterView::of(node), Some(node))
}

fn nodes(call: &mut Control<'_, '_>) -> CommandResult {
    let (view, endpoints) = view(call);
    let text = nodes::lines(&view, &endpoints);
    call.reply.verbatim("txt", text.as_bytes());
    Ok(())
}

fn slots(call: &mut Control<'_, '_>) -> CommandResult {
    let (view, endpoints) = view(call);
    let mut ranges = layout::ranges(&view);
    if is_one_of_masters(call.node) {
        ranges = layout::masters_first(ranges);
    }
    ranges::write_slots(&view, &endpoints, ranges, call.reply);
    Ok(())
}

fn shards(call: &mut Control<'_, '_>) -> CommandResult {
    let (view, endpoints) = view(call);
    ranges::write_shards(&view, &endpoints, call.reply);
    Ok(())
}

fn my_id(call: &mut Control<'_, '_>) -> CommandResult {
    call.reply.bulk_display(ClusterView::of(call.node).own);
    Ok(())
}

/// The replicas of the single layout are one shard, whose id outlasts failovers. Any other node has a shard of its own.
fn my_shard_id(call: &mut Control<'_, '_>) -> CommandResult {
    let view = ClusterView::of(call.node);
    let name = match view.topology.wants_group() && view.topology.holds(view.own) > 0 {
        true => view.topology.cluster.to_string(),
        false => view.own.to_string(),
    };
    call.reply
        .bulk(coterie_lua::digest_of(name.as_bytes()).as_bytes());
    Ok(())
}

fn key_slot(call: &mut Control<'_, '_>) -> CommandResult {
    let slot = Slot::of(call.request.arg(2));
    call.reply.integer(slot.number().into());
    Ok(())
}

/// Returns the member that an argument names.
fn member(view: &ClusterView, word: &[u8]) -> Result<NodeId, CommandError> {
    let id = str::from_utf8(word).ok().and_then(|word| word.parse().ok());
    let known = id.filter(|id| view.topology.members.contains_key(id));
    known.ok_or_else(|| CommandError::quoting("ERR Unknown node ", word, ""))
}

fn replicas(call: &mut Control<'_, '_>) -> CommandResult {
    let (view, endpoints) = view(call);
    let lines = nodes::replicas(&view, &endpoints, member(&view, call.request.arg(2))?);
    call.reply.array(lines.len());
    for line in lines {
        call.reply.bulk(line.as_bytes());
    }
    Ok(())
}

fn count_failure_reports(call: &mut Control<'_, '_>) -> CommandResult {
    let view = ClusterView::of(call.node);
    let peer = view.peer(member(&view, call.request.arg(2))?);
    call.reply.integer(peer.suspicions as i64);
    Ok(())
}

/// Lists the connections that this node has opened. Those that it has accepted only carry its replies to other nodes.
fn links(call: &mut Control<'_, '_>) -> CommandResult {
    let view = ClusterView::of(call.node);
    let connected = view.peers.iter().filter(|(_, peer)| peer.connected);
    let reply = &mut *call.reply;
    reply.array(connected.clone().count());
    for (id, peer) in connected {
        reply.map(6);
        reply.bulk(b"direction");
        reply.bulk(b"to");
        reply.bulk(b"node");
        reply.bulk_display(id);
        reply.bulk(b"create-time");
        reply.integer(peer.connected_ms as i64);
        reply.bulk(b"events");
        reply.bulk(if peer.unsent_bytes > 0 { b"rw" } else { b"r" });
        reply.bulk(b"send-buffer-allocated");
        reply.integer(peer.buffer_bytes as i64);
        reply.bulk(b"send-buffer-used");
        reply.integer(peer.unsent_bytes as i64);
    }
    Ok(())
}

fn help(call: &mut Control<'_, '_>) -> CommandResult {
    crate::help::help(call.reply, "CLUSTER", HELP);
    Ok(())
}

fn read_only(call: &mut Control<'_, '_>) -> CommandResult {
    allow_stale_reads(call, true)
}

fn read_write(call: &mut Control<'_, '_>) -> CommandResult {
    allow_stale_reads(call, false)
}

/// Members that present themselves as standalone accept this too, as Valkey's replicas do.
fn allow_stale_reads(call: &mut Control<'_, '_>, is_allowed: bool) -> CommandResult {
    if !is_member(call.node) {
        call.check_cluster()?;
    }
    call.session.origin.consistency.local_reads = is_allowed;
    call.reply.ok();
    Ok(())
}

/// Has no effect, since no node replies with the redirection `ASK`. Clients that send the command anyway get no error.
fn asking(call: &mut Control<'_, '_>) -> CommandResult {
    call.check_cluster()?;
    call.reply.ok();
    Ok(())
}
