//! Balances a cluster whose partitions are scattered over many replica sets, as before 0.1.15, with the fewest moves.
//!
//! Merging its sets would copy most of its data, which neither a join nor a healing may do unasked.

use super::copysets::Set;
use super::{Candidate, Present, Rewards, Zones, bounded_edge};
use crate::topology::flow::{Edge, Network, Vertex};

/// Returns the new holders of each partition.
pub(super) fn choose(
    candidates: &[&Candidate],
    zones: &Zones,
    present: &[Present],
    replicas: usize,
) -> Vec<Set> {
    let rewards = Rewards::new(present.len() * replicas);
    let mut network = Network::new();
    let source = network.vertex();
    let sink = network.vertex();
    let nodes: Vec<Vertex> = candidates.iter().map(|_| network.vertex()).collect();
    for (index, &node) in nodes.iter().enumerate() {
        bounded_edge(&mut network, node, sink, zones.shares[index], rewards.node);
    }
    let mut edges: Vec<Vec<(usize, Edge)>> = Vec::with_capacity(present.len());
    for (number, present) in present.iter().enumerate() {
        let partition = network.vertex();
        network.edge(source, partition, replicas as u32, 0);
        let mut of_partition = Vec::with_capacity(candidates.len());
        for (zone, members) in zones.members.iter().enumerate() {
            let vertex = network.vertex();
            let share = zones.zone_shares[zone] / zones_partitions(zones, replicas);
            bounded_edge(&mut network, partition, vertex, share, rewards.zone);
            // Each partition starts at another node. So a node shares its partitions with many others, and many take
            // over work when it dies.
            for turn in 0..members.len() {
                let index = members[(turn + number) % members.len()];
                let node = candidates[index].node;
                let mut reward = 0;
                if present.replicas.contains(&node) {
                    reward += rewards.kept;
                }
                if present.planned.contains(&node) {
                    reward += rewards.planned;
                }
                of_partition.push((index, network.edge(vertex, nodes[index], 1, -reward)));
            }
        }
        edges.push(of_partition);
    }
    let flow = network.run(source, sink);
    debug_assert_eq!(
        flow as usize,
        present.len() * replicas,
        "shares are feasible"
    );
    let chosen = |edges: Vec<(usize, Edge)>| {
        let mut chosen: Vec<usize> = (edges.into_iter())
            .filter(|&(_, edge)| network.flow(edge) > 0)
            .map(|(index, _)| index)
            .collect();
        chosen.sort_unstable();
        chosen
    };
    edges.into_iter().map(chosen).collect()
}

/// Returns the number of partitions, computed from the shares.
fn zones_partitions(zones: &Zones, replicas: usize) -> f64 {
    zones.zone_shares.iter().sum::<f64>() / replicas as f64
}
