//! `/api/cluster`: nodes, partitions and moves, as this node sees them.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use coterie_cluster::topology::{Member, MemberState, Policy, Step, Wait};
use coterie_commands::replicaof::report::Summary;
use coterie_executor::cluster::leads::{Lead, leads};
use coterie_executor::cluster::{ClusterView, LayoutStatus, Liveness};
use coterie_executor::readiness::failures;
use coterie_protocol::{DatabaseId, NodeId, PartitionId};
use serde_json::{Value, json};

use crate::http::Site;
use crate::http::refusal::Refusal;
use crate::http::visitor::Visitor;

/// Describes the cluster. Nodes are referred to by their index in the list of nodes.
pub async fn cluster(
    State(site): State<Arc<Site>>,
    visitor: Visitor,
) -> Result<Json<Value>, Refusal> {
    visitor.check_right(&["COTERIE.TOPOLOGY"])?;
    let view = ClusterView::of(&site.node);
    let members = view.topology.members.iter();
    let nodes = members.map(|(id, member)| node(&view, *id, member));
    let numbers = (0..view.topology.placements.len()).map(|number| PartitionId(number as u16));
    let partitions = numbers.zip(leads(&site.node, &view));
    let partitions = partitions.map(|(id, lead)| partition(&view, id, lead));
    let layout = LayoutStatus::of(&site.node, &view);
    Ok(Json(json!({
        "layout": {
            "configured": layout.configured.as_str(),
            "effective": layout.effective.as_str(),
            "state": layout.state.as_str(),
        },
        "epoch": view.topology.epoch.0,
        "hasQuorum": view.has_quorum,
        "toleratedFailures": view.tolerated_failures(),
        "fewestCopies": fewest_copies(&view),
        "obstacles": failures(&site.node, &view),
        "following": Summary::of(&site.node).map(|it| json!({"isUp": it.is_up(), "text": it.sentence()})),
        "nodes": nodes.collect::<Vec<_>>(),
        "partitions": partitions.collect::<Vec<_>>(),
        "moves": moves(&view),
    })))
}

/// Returns on how few nodes a write of some database may be when it is acknowledged.
fn fewest_copies(view: &ClusterView) -> usize {
    let topology = &view.topology;
    let copies = |it: &Policy| match it.sloppy_quorum {
        true => 1,
        false => it.acknowledgements(topology.members.len().min(it.replicas.into())),
    };
    let others = topology.policies.values().map(copies);
    others.fold(copies(&topology.default_policy), usize::min)
}

fn index(view: &ClusterView, id: NodeId) -> Option<usize> {
    view.topology
        .members
        .keys()
        .position(|member| *member == id)
}

fn indices(view: &ClusterView, ids: &[NodeId]) -> Vec<usize> {
    ids.iter().filter_map(|id| index(view, *id)).collect()
}

fn node(view: &ClusterView, id: NodeId, member: &Member) -> Value {
    let peer = view.peer(id);
    let liveness = match peer.liveness {
        Liveness::Up => "up",
        Liveness::Suspect => "suspect",
        Liveness::Down => "down",
    };
    let state = match member.state {
        MemberState::Normal => "normal",
        MemberState::Draining => "draining",
        MemberState::Replaced(_) => "replaced",
    };
    json!({
        "id": id.to_string(),
        "address": member.address.to_string(),
        "zone": member.zone,
        "isOwn": id == view.own,
        "liveness": liveness,
        "state": state,
        "lagBytes": peer.behind_bytes,
    })
}

fn partition(view: &ClusterView, id: PartitionId, lead: Lead) -> Value {
    let (placement, serving) = (view.topology.placement(id), view.serving(id));
    let replicas = placement.read_set(view.policy(DatabaseId::DEFAULT).replicas.into());
    let state = if !serving.can_read() || !serving.can_write() {
        "unavailable"
    } else if view.is_under_replicated(placement) {
        "under-replicated"
    } else {
        "whole"
    };
    json!({
        "leader": lead.leader.and_then(|leader| index(view, leader)),
        "term": lead.term,
        "replicas": indices(view, replicas),
        "state": state,
    })
}

fn moves(view: &ClusterView) -> Vec<Value> {
    let waits: BTreeMap<usize, Wait> = (view.waits().into_iter())
        .map(|(partition, wait)| (partition.index(), wait))
        .collect();
    let placements = view.topology.placements.iter().enumerate();
    let moves = placements.filter_map(|(number, placement)| {
        let change = placement.change.as_ref()?;
        let step = match change.step {
            Step::Planned => 0,
            Step::WriteBothReadOld => 1,
            Step::WriteBothReadNew => 2,
        };
        Some(json!({
            "partition": number,
            "from": indices(view, &placement.replicas),
            "to": indices(view, &change.to),
            "step": step,
            "waitsFor": waits.get(&number).map(Wait::to_string),
        }))
    });
    moves.collect()
}
