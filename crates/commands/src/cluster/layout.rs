//! Slots of the cluster as clients see them: as ranges and as shards.

use std::collections::BTreeMap;

use coterie_executor::cluster::{ClusterView, Liveness};
use coterie_protocol::NodeId;

/// A range of slots with the same replicas.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Range {
    /// The first slot.
    pub first: u16,
    /// The last slot.
    pub last: u16,
    /// Replicas in the order in which clients should ask them; never empty.
    pub replicas: Vec<NodeId>,
}

/// Returns all slots in order. Adjacent slots with the same replicas are one range.
pub fn ranges(view: &ClusterView) -> Vec<Range> {
    let partitions = view.partitions();
    let mut ranges: Vec<Range> = Vec::new();
    for partition in partitions.iter() {
        let slots = partitions.slots(partition);
        let mut replicas = view.replicas(partition);
        if replicas.is_empty() {
            // Without replicas, any node answers for any slot.
            replicas.push(view.own);
        }
        match ranges.last_mut() {
            Some(range) if range.replicas == replicas => range.last = slots.end - 1,
            _ => ranges.push(Range {
                first: slots.start,
                last: slots.end - 1,
                replicas,
            }),
        }
    }
    ranges
}

/// Reorders the ranges, so that they begin with one slot of each master, without its replicas. Many clients decide
/// whether a node is a master or a replica where they first read of it. Here, a node is the master of some slots and a
/// replica of others, so such clients would not ask all masters.
pub fn masters_first(ranges: Vec<Range>) -> Vec<Range> {
    let (mut masters, mut rest): (Vec<Range>, Vec<Range>) = Default::default();
    for mut range in ranges {
        let master = range.replicas[0];
        if !masters.iter().any(|known| known.replicas[0] == master) {
            masters.push(Range {
                first: range.first,
                last: range.first,
                replicas: vec![master],
            });
            range.first += 1;
        }
        if range.first <= range.last {
            rest.push(range);
        }
    }
    masters.append(&mut rest);
    masters
}

/// Returns the replicas that clients should connect to: without dead ones, unless all are dead.
pub fn reachable<'a>(view: &ClusterView, replicas: &'a [NodeId]) -> &'a [NodeId] {
    let is_live = |id: &NodeId| view.peer(*id).liveness != Liveness::Down;
    // Live replicas come first.
    match replicas.iter().take_while(|id| is_live(id)).count() {
        0 => replicas,
        live => &replicas[..live],
    }
}

/// The slots of one master.
#[derive(Default, PartialEq, Eq, Debug)]
pub struct Shard {
    /// The first and last slot of each range.
    pub slots: Vec<(u16, u16)>,
    /// The other nodes that hold all of these slots, since a client may read any of them from any replica.
    pub replicas: Vec<NodeId>,
}

/// Returns exactly one shard for each member that is not just a follower: clients keep shards by their master.
pub fn shards(view: &ClusterView) -> BTreeMap<NodeId, Shard> {
    let followers = view.followers();
    let members = view.topology.members.keys();
    let members = members.filter(|id| !followers.contains(id));
    let mut shards: BTreeMap<_, _> = members.map(|id| (*id, Shard::default())).collect();
    for range in ranges(view) {
        // A partition may still name a node that has left.
        let master = range.replicas.iter().find(|id| shards.contains_key(*id));
        let Some(shard) = master.and_then(|id| shards.get_mut(id)) else {
            continue;
        };
        if shard.slots.is_empty() {
            shard.replicas.clone_from(&range.replicas);
        }
        shard.replicas.retain(|id| range.replicas.contains(id));
        match shard.slots.last_mut() {
            Some((_, last)) if *last + 1 == range.first => *last = range.last,
            _ => shard.slots.push((range.first, range.last)),
        }
    }
    for (master, shard) in &mut shards {
        shard.replicas.retain(|id| id != master);
    }
    shards
}
