//! The lists of members and of partitions, for programs.

use serde_json::{Value, json};

use super::SLOTS;
use super::topology::{Member, Move, Topology};

pub fn nodes(topology: &Topology) -> Value {
    let node = |(index, member): (usize, &Member)| {
        json!({
            "id": member.id,
            "address": member.address,
            "name": member.name,
            "zone": member.zone,
            "weight": member.weight,
            "state": member.state,
            "liveness": member.liveness,
            "first": topology.first_of(index),
            "holds": topology.held_by(&member.id),
            "leader": topology.is_led_by(index),
            "metadata_leader": topology.leader.as_ref() == Some(&member.id),
        })
    };
    let nodes: Value = topology.members.iter().enumerate().map(node).collect();
    json!({ "nodes": nodes })
}

/// Lists each partition by itself. A replica that has left the cluster is `null`.
pub fn partitions(topology: &Topology) -> Value {
    let slots_each = SLOTS / topology.partitions.len().max(1);
    let ids = |indices: &[i64]| -> Value {
        let members = indices.iter().map(|index| topology.member(*index));
        members.map(|it| it.map(|it| it.id.as_str())).collect()
    };
    let change = |it: &Move| json!({"to": ids(&it.to), "step": it.step, "waits_for": it.waits_for});
    let partition = |(number, holders): (usize, &Vec<i64>)| {
        let moving = topology
            .moves
            .iter()
            .find(|it| it.partition == number as i64);
        let unserved = topology.unserved.iter().find(|it| it.0 == number as i64);
        json!({
            "partition": number,
            "first_slot": number * slots_each,
            "last_slot": (number + 1) * slots_each - 1,
            "replicas": ids(holders),
            "move": moving.map(change),
            "readable": unserved.is_none_or(|(_, read, _)| *read),
            "writable": unserved.is_none_or(|(_, _, write)| *write),
        })
    };
    let all = topology.partitions.iter().enumerate();
    json!({ "partitions": all.map(partition).collect::<Value>() })
}
