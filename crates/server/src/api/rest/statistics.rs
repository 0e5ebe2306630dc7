//! Health and statistics of the answering node. They need no quorum.

use std::sync::atomic::Ordering::Relaxed;

use coterie_base::offload::offload;
use coterie_cluster::topology::Policy;
use coterie_executor::cluster::leads::leads;
use coterie_executor::cluster::{ClusterView, Liveness, Slots};
use coterie_executor::node::{Node, Phase};
use coterie_executor::readiness::obstacles;
use coterie_executor::telemetry::key_count::count_keys;
use hyper::StatusCode;
use serde_json::{Value, json};

use super::call::Call;
use crate::api::{ApiError, Caller, Connection, Response, response};

pub fn health(connection: &Connection) -> Response {
    let view = ClusterView::of(&connection.node);
    let reasons = obstacles(&connection.node, &view);
    let mut response = response::json_value(&json!({
        "healthy": reasons.is_empty(),
        "reasons": reasons,
        "node_id": view.own.to_string(),
        "address": connection.client().local_address,
        "timestamp": connection.node.now_ms() / 1000,
    }));
    if !reasons.is_empty() {
        *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
    }
    response
}

pub async fn cluster(call: Call<'_>) -> Result<Response, ApiError> {
    Ok(response::json_value(&of_node(&call.caller).await?))
}

pub async fn admin(call: Call<'_>) -> Result<Response, ApiError> {
    let (statistics, node) = (of_node(&call.caller).await?, call.caller.node());
    Ok(response::json_value(&json!({
        "node_stats": statistics,
        "server_info": {
            "version": env!("CARGO_PKG_VERSION"),
            "run_id": node.run_id,
            "uptime_seconds": node.now_ms().saturating_sub(node.started_ms) / 1000,
            "connected_clients": node.clients.len(),
            "commands_processed": node.statistics.commands_processed.load(Relaxed),
            "error_replies": node.statistics.error_replies.load(Relaxed),
        },
    })))
}

async fn of_node(caller: &Caller) -> Result<Value, ApiError> {
    caller.check_permission(&["INFO"])?;
    caller.check_permission(&["COTERIE.TOPOLOGY"])?;
    let (node, counted) = (caller.node(), caller.node().clone());
    let keys = offload(move || count_keys(&counted)).await;
    let view = ClusterView::of(node);
    let is_running = *node.phase().borrow() == Phase::Running;
    Ok(json!({
        "node_id": view.own.to_string(),
        "address": caller.connection().client().local_address,
        "is_running": is_running,
        "storage_stats": storage(node, keys),
        "partition_stats": partitions(node, &view),
        "quorum_stats": quorums(view.policy(caller.database()), view.topology.members.len()),
        "failure_stats": failures(&view),
    }))
}

fn storage(node: &Node, keys: Option<usize>) -> Value {
    json!({
        "keys": keys,
        "memory_bytes": node.used_memory(),
        "hits": node.statistics.keyspace_hits.load(Relaxed),
        "misses": node.statistics.keyspace_misses.load(Relaxed),
        "evicted_keys": node.statistics.evicted_keys.load(Relaxed),
    })
}

fn partitions(node: &Node, view: &ClusterView) -> Value {
    let (placements, slots) = (&view.topology.placements, Slots::count(view));
    json!({
        "total": placements.len(),
        "held": placements.iter().filter(|it| it.replicas.contains(&view.own)).count(),
        "led": leads(node, view).iter().filter(|it| it.leader == Some(view.own)).count(),
        "moving": view.moving(),
        "unreadable": slots.unreadable,
        "unwritable": slots.unwritable,
    })
}

fn quorums(policy: Policy, nodes: usize) -> Value {
    let replicas = usize::from(policy.replicas).min(nodes);
    json!({
        "consistency": if policy.merges() { "available" } else { "strict" },
        "replicas": replicas,
        "read_quorum": policy.read_quorum.of(replicas),
        "write_quorum": policy.acknowledgements(replicas),
    })
}

fn failures(view: &ClusterView) -> Value {
    let members = &view.topology.members;
    let count = |state: Liveness| {
        members
            .keys()
            .filter(|id| view.peer(**id).liveness == state)
            .count()
    };
    json!({
        "nodes": members.len(),
        "up": count(Liveness::Up),
        "suspect": count(Liveness::Suspect),
        "down": count(Liveness::Down),
    })
}
