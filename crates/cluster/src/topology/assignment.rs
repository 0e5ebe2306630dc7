//! Computes which nodes should hold each partition: balanced by weight, spread over zones, and in few replica sets.
//!
//! Each node's *share* of all replicas is proportional to its weight, as far as a partition's replicas can be in
//! different nodes and zones. An assignment is *balanced* if each node and each zone has its share, rounded down or up. Such a
//! one is kept, and `copysets` replaces any other. A minimum-cost flow then chooses each partition's preferred coordinator,
//! and further ones the replica that takes over from it. The idea of computing a layout as a flow is Garage's
//! (<https://garagehq.deuxfleurs.fr/_/pdf/>).

mod copysets;
mod fewest_moves;

use std::collections::{BTreeMap, BTreeSet};

use coterie_protocol::NodeId;

use super::flow::{Edge, Network, Vertex};
use copysets::Set;

/// Shares this close to a whole number count as one.
const ROUNDING: f64 = 1e-6;

/// A node that may hold partitions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Candidate {
    /// The node.
    pub node: NodeId,
    /// Its zone.
    pub zone: String,
    /// Share of the partitions, relative to other nodes. A node with 0 gets none.
    pub weight: u32,
}

/// Present replicas of a partition, and those of its last plan.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Present {
    /// Its replicas, the preferred coordinator first.
    pub replicas: Vec<NodeId>,
    /// Replicas of the last plan, if there is one. A balanced plan is continued.
    pub planned: Vec<NodeId>,
}

impl Present {
    fn meant(&self) -> &[NodeId] {
        match self.planned.is_empty() {
            true => &self.replicas,
            false => &self.planned,
        }
    }
}

/// What an assignment should have besides balance.
#[derive(Clone, Copy, Default)]
pub(super) struct Wishes<'a> {
    /// The zone of each partition's first replica, if it has a candidate.
    pub leader_zone: Option<&'a str>,
    /// Whether the replica sets are merged even if there are more of them than nodes.
    pub limits_sets: bool,
}

/// Returns the new replicas of each partition, the preferred coordinator first: `replicas` of them, or one on each
/// candidate if there are fewer. Without candidates everything stays.
pub(super) fn assign(
    Wishes {
        leader_zone,
        limits_sets,
    }: Wishes<'_>,
    candidates: &[Candidate],
    present: &[Present],
    replicas: usize,
) -> Vec<Vec<NodeId>> {
    let mut candidates: Vec<&Candidate> = candidates.iter().filter(|c| c.weight > 0).collect();
    candidates.sort_by_key(|candidate| candidate.node);
    candidates.dedup_by_key(|candidate| candidate.node);
    let replicas = replicas.min(candidates.len());
    if replicas == 0 || present.is_empty() {
        return present.iter().map(|p| p.replicas.clone()).collect();
    }
    let leads = |index: &usize| Some(candidates[*index].zone.as_str()) == leader_zone;
    let zones = Zones::new(&candidates, present.len(), replicas, &leads);
    let holders = choose_holders(&candidates, &zones, present, replicas, limits_sets);
    let options: Vec<_> = holders.iter().cloned().zip(present).collect();
    let mut leaders = options.clone();
    for (holders, _) in &mut leaders {
        if holders.iter().any(leads) {
            holders.retain(leads);
        }
    }
    let first = choose_at(0, &leaders, &candidates);
    let mut heads: Vec<Vec<usize>> = first.into_iter().map(|first| vec![first]).collect();
    if replicas > 1 {
        add_successors(&mut heads, &options, &candidates, &zones);
    }
    let mut targets = Vec::with_capacity(present.len());
    for ((holders, head), present) in holders.iter().zip(heads).zip(present) {
        targets.push(order(holders, &head, present, &candidates, &zones));
    }
    targets
}

/// The candidates by zone, and the share of all replicas that each candidate and each zone gets.
struct Zones {
    /// Indexes of the candidates in each zone.
    members: Vec<Vec<usize>>,
    /// Index of each candidate's zone.
    of: Vec<usize>,
    /// Number of replicas that each candidate should get, not rounded.
    shares: Vec<f64>,
    /// Number of replicas that each zone should get, not rounded.
    zone_shares: Vec<f64>,
}

impl Zones {
    fn new(
        candidates: &[&Candidate],
        partitions: usize,
        replicas: usize,
        leads: &dyn Fn(&usize) -> bool,
    ) -> Zones {
        let mut by_name: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
        for (index, candidate) in candidates.iter().enumerate() {
            by_name.entry(&candidate.zone).or_default().push(index);
        }
        let members: Vec<Vec<usize>> = by_name.into_values().collect();
        let mut of = vec![0; candidates.len()];
        for (zone, indexes) in members.iter().enumerate() {
            indexes.iter().for_each(|&index| of[index] = zone);
        }
        let partitions = partitions as f64;
        // The most even spread: no zone has more than `level` replicas of a partition, and each zone has at least one
        // if there are enough replicas. The leader zone always has.
        let level = (1..=replicas)
            .find(|&level| members.iter().map(|m| m.len().min(level)).sum::<usize>() >= replicas)
            .unwrap_or(replicas);
        let weight = |index: &usize| f64::from(candidates[*index].weight);
        let held = |zone: &Vec<usize>, level: f64| -> f64 {
            let shares = zone
                .iter()
                .map(|index| (weight(index) * level).min(partitions));
            shares.sum()
        };
        let bounded = |zone: &Vec<usize>, water: f64| -> f64 {
            let most = zone.len().min(level) as f64 * partitions;
            let has_one = members.len() <= replicas || leads(&zone[0]);
            held(zone, water).clamp(if has_one { partitions } else { 0.0 }, most)
        };
        let total = partitions * replicas as f64;
        let water = solve(total, |water| {
            members.iter().map(|zone| bounded(zone, water)).sum()
        });
        let zone_shares: Vec<f64> = members.iter().map(|zone| bounded(zone, water)).collect();
        let mut shares = vec![0.0; candidates.len()];
        for (zone, &share) in members.iter().zip(&zone_shares) {
            let water = solve(share, |water| held(zone, water));
            for index in zone {
                shares[*index] = (weight(index) * water).min(partitions);
            }
        }
        Zones {
            members,
            of,
            shares,
            zone_shares,
        }
    }

    /// Adds numbers of the candidates up by zone.
    fn sums(&self, numbers: &[u32]) -> Vec<u32> {
        Vec::from_iter(
            self.members
                .iter()
                .map(|zone| zone.iter().map(|it| numbers[*it]).sum()),
        )
    }

    /// Returns how many nodes of a set are in a zone.
    fn count(&self, set: &Set, zone: usize) -> u32 {
        set.iter().filter(|it| self.of[**it] == zone).count() as u32
    }

    fn is_balanced(&self, holders: &[Set], replicas: usize) -> bool {
        let fits = |count: u32, share: f64| {
            let (must, may) = bounds(share);
            (must..=must + may).contains(&count)
        };
        let is_spread = |set: &Set| {
            let mut zones = self.zone_shares.iter().enumerate();
            set.len() == replicas
                && zones
                    .all(|(zone, share)| fits(self.count(set, zone), share / holders.len() as f64))
        };
        let mut counts = vec![0; self.shares.len()];
        holders.iter().flatten().for_each(|node| counts[*node] += 1);
        holders.iter().all(is_spread)
            && counts
                .into_iter()
                .zip(&self.shares)
                .all(|(count, share)| fits(count, *share))
    }
}

/// Finds where a function that grows from 0 reaches `value`, by bisection.
fn solve(value: f64, function: impl Fn(f64) -> f64) -> f64 {
    let (mut low, mut high) = (0.0, 1.0);
    while function(high) < value - ROUNDING / 4.0 && high < 1e18 {
        high *= 2.0;
    }
    for _ in 0..128 {
        let middle = (low + high) / 2.0;
        if function(middle) < value {
            low = middle;
        } else {
            high = middle;
        }
    }
    high
}

/// Returns a share rounded down, and what rounding it up adds.
fn bounds(share: f64) -> (u32, u32) {
    let down = (share + ROUNDING).floor();
    let up = (share - ROUNDING).ceil().max(down);
    (down as u32, (up - down) as u32)
}

/// Rewards for the goals of an assignment. Each one outweighs all lower ones together.
struct Rewards {
    zone: i128,
    node: i128,
    kept: i128,
    planned: i128,
}

impl Rewards {
    fn new(units: usize) -> Rewards {
        let more = units as i128 + 1;
        Rewards {
            planned: 1,
            kept: more,
            node: 2 * more * more,
            zone: 4 * more * more * more,
        }
    }
}

/// Adds an edge for the units that must flow and one for those that may.
fn bounded_edge(network: &mut Network, from: Vertex, to: Vertex, share: f64, reward: i128) {
    let (must, may) = bounds(share);
    if must > 0 {
        network.edge(from, to, must, -reward);
    }
    if may > 0 {
        network.edge(from, to, may, 0);
    }
}

/// Chooses the nodes that hold each partition.
fn choose_holders(
    candidates: &[&Candidate],
    zones: &Zones,
    present: &[Present],
    replicas: usize,
    limits_sets: bool,
) -> Vec<Set> {
    let sets = BTreeSet::from_iter(present.iter().map(|it| BTreeSet::from_iter(it.meant())));
    if !limits_sets && sets.len() > BTreeSet::from_iter(sets.iter().flatten()).len().max(1) {
        return fewest_moves::choose(candidates, zones, present, replicas);
    }
    let set_of = |nodes: &[NodeId]| {
        Set::from_iter((0..candidates.len()).filter(|it| nodes.contains(&candidates[*it].node)))
    };
    let held = Vec::from_iter(present.iter().map(|it| set_of(&it.replicas)));
    let planned = Vec::from_iter(present.iter().map(|it| set_of(it.meant())));
    let is_good = |sets: &&Vec<Set>| {
        zones.is_balanced(sets, replicas) && copysets::by_popularity(sets).len() <= candidates.len()
    };
    let kept = [&planned, &held].into_iter().find(is_good).cloned();
    kept.unwrap_or_else(|| copysets::choose(zones, &held, replicas))
}

/// Indexes of the candidates among which one is chosen for a partition, and the partition's present replicas.
type Options<'p> = (Vec<usize>, &'p Present);

/// Appends the second replica to the first of each partition. It leads when the first is lost, so the partitions of each
/// first replica are divided among the other nodes.
fn add_successors(
    heads: &mut [Vec<usize>],
    holders: &[Options<'_>],
    candidates: &[&Candidate],
    zones: &Zones,
) {
    for first in 0..candidates.len() {
        let is_elsewhere = |index: &usize| zones.of[*index] != zones.of[first];
        let led = heads.iter_mut().zip(holders);
        let led = led.filter(|(head, _)| head[0] == first);
        let (heads, options): (Vec<_>, Vec<_>) = led
            .map(|(head, (holders, present))| {
                let mut others = holders.clone();
                others.retain(|index| *index != first);
                // A database with two replicas must have them in two zones.
                if others.iter().any(is_elsewhere) {
                    others.retain(is_elsewhere);
                }
                (head, (others, *present))
            })
            .unzip();
        for (head, second) in heads.into_iter().zip(choose_at(1, &options, candidates)) {
            head.push(second);
        }
    }
}

/// Chooses the replica at one position of each partition's order. Each node gets its part of the partitions for which it
/// is an option.
fn choose_at(position: usize, options: &[Options<'_>], candidates: &[&Candidate]) -> Vec<usize> {
    let rewards = Rewards::new(options.len());
    let mut network = Network::new();
    let source = network.vertex();
    let sink = network.vertex();
    let nodes: Vec<Vertex> = candidates.iter().map(|_| network.vertex()).collect();
    let mut shares = vec![0.0; candidates.len()];
    for (holders, _) in options {
        for &index in holders {
            shares[index] += 1.0 / holders.len() as f64;
        }
    }
    for (&node, &share) in nodes.iter().zip(&shares) {
        bounded_edge(&mut network, node, sink, share, rewards.node);
    }
    let mut edges: Vec<Vec<(usize, Edge)>> = Vec::with_capacity(options.len());
    for (number, (holders, present)) in options.iter().enumerate() {
        let partition = network.vertex();
        network.edge(source, partition, 1, 0);
        let mut of_partition = Vec::with_capacity(holders.len());
        for turn in 0..holders.len() {
            let index = holders[(turn + number) % holders.len()];
            let node = candidates[index].node;
            let is_there = |order: &[NodeId]| order.iter().take(position + 1).any(|it| *it == node);
            let mut reward = 0;
            if is_there(&present.replicas) {
                reward += rewards.kept;
            }
            if is_there(&present.planned) {
                reward += rewards.planned;
            }
            of_partition.push((index, network.edge(partition, nodes[index], 1, -reward)));
        }
        edges.push(of_partition);
    }
    network.run(source, sink);
    let chosen = |edges: Vec<(usize, Edge)>| {
        let fallback = edges[0].0;
        (edges.into_iter())
            .find(|&(_, edge)| network.flow(edge) > 0)
            .map_or(fallback, |(index, _)| index)
    };
    edges.into_iter().map(chosen).collect()
}

/// Orders the replicas of a partition: those of `head` first, then always one in the zone that was used least, and
/// among those the nodes that hold the partition already first.
fn order(
    holders: &[usize],
    head: &[usize],
    present: &Present,
    candidates: &[&Candidate],
    zones: &Zones,
) -> Vec<NodeId> {
    let place = |index: &usize| {
        let place = |nodes: &[NodeId]| {
            let found = nodes
                .iter()
                .position(|&node| node == candidates[*index].node);
            found.unwrap_or(nodes.len())
        };
        (place(&present.replicas), place(&present.planned), *index)
    };
    let mut rest: Vec<usize> = holders
        .iter()
        .copied()
        .filter(|i| !head.contains(i))
        .collect();
    rest.sort_by_key(place);
    let mut used = vec![0; zones.members.len()];
    head.iter().for_each(|&index| used[zones.of[index]] += 1);
    let mut ordered: Vec<NodeId> = head.iter().map(|&index| candidates[index].node).collect();
    while let Some(next) = (0..rest.len()).min_by_key(|&at| used[zones.of[rest[at]]]) {
        let index = rest.remove(next);
        used[zones.of[index]] += 1;
        ordered.push(candidates[index].node);
    }
    ordered
}
