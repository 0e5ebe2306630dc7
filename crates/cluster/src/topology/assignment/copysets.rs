//! Divides the partitions among few replica sets, so that few nodes share data and few failures stop any.
//!
//! Each step takes a set, and gives it as many partitions as it can without making the rest impossible. A node is then full, or
//! is needed in all further sets, or a zone's count in those is fixed. That removes a degree of freedom, so there are at most
//! as many sets as nodes, whatever their weights and zones. Equal nodes form disjoint sets, except for the last few.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::{Zones, bounds};
use crate::topology::flow::Network;

/// Indexes of candidates, in ascending order.
pub(super) type Set = Vec<usize>;

/// Returns the new holders of each partition, given those of its present ones that are candidates.
pub(super) fn choose(zones: &Zones, present: &[Set], replicas: usize) -> Vec<Set> {
    let mut old = by_popularity(present);
    let mut rest = Rest {
        zones,
        replicas,
        partitions: present.len() as u32,
        quotas: quotas(zones, &old, (present.len() * replicas) as u32),
    };
    let mut sets = Vec::new();
    while rest.partitions > 0 {
        let roomiest = rest.roomiest();
        let options = old.iter_mut().map(|(seed, unclaimed)| {
            let set = rest.set_from(seed.iter().chain(&roomiest).copied());
            let count = rest.capacity(&set);
            (overlap(seed, &set) as u32, set, count, unclaimed)
        });
        // The set that leaves the most replicas where they are.
        let best =
            options.min_by_key(|(kept, _, count, unclaimed)| Reverse(kept * *count.min(unclaimed)));
        let (_, set, count, unclaimed) = best.expect("there are partitions");
        *unclaimed = unclaimed.saturating_sub(count);
        rest.take(&set, count);
        sets.push((set, count));
    }
    distribute(present, &sets)
}

/// Returns the distinct sets with their numbers of partitions, the largest first.
pub(super) fn by_popularity(holders: &[Set]) -> Vec<(&Set, u32)> {
    let mut counts = BTreeMap::new();
    holders
        .iter()
        .for_each(|set| *counts.entry(set).or_insert(0) += 1);
    let mut sets = Vec::from_iter(counts);
    sets.sort_by_key(|(_, count)| Reverse(*count));
    sets
}

fn overlap(one: &Set, other: &Set) -> usize {
    one.iter().filter(|node| other.contains(node)).count()
}

/// Rounds the shares to whole replicas. Nodes of one set are rounded alike, since a remainder would need a set of its own.
fn quotas(zones: &Zones, sets: &[(&Set, u32)], total: u32) -> Vec<u32> {
    let mut quotas = Vec::from_iter(zones.shares.iter().map(|it| bounds(*it).0));
    let mut of_zones = zones.sums(&quotas);
    let mut left = total - quotas.iter().sum::<u32>();
    let ceiling = |share| bounds(share).0 + bounds(share).1;
    for zone_limit in [|share| bounds(share).0, ceiling] {
        for node in sets
            .iter()
            .flat_map(|it| it.0)
            .copied()
            .chain(0..quotas.len())
        {
            let zone = zones.of[node];
            if left > 0
                && quotas[node] < ceiling(zones.shares[node])
                && of_zones[zone] < zone_limit(zones.zone_shares[zone])
            {
                quotas[node] += 1;
                of_zones[zone] += 1;
                left -= 1;
            }
        }
    }
    quotas
}

/// The partitions without a set, and how many of them each node has to take.
struct Rest<'z> {
    zones: &'z Zones,
    replicas: usize,
    partitions: u32,
    quotas: Vec<u32>,
}

impl Rest<'_> {
    fn roomiest(&self) -> Vec<usize> {
        let mut nodes = Vec::from_iter(0..self.quotas.len());
        nodes.sort_by_key(|node| Reverse(self.quotas[*node]));
        nodes
    }

    /// Returns a set that can take a partition, as far as possible of the first nodes.
    fn set_from(&self, nodes: impl Iterator<Item = usize> + Clone) -> Set {
        let mut set =
            Set::from_iter((0..self.quotas.len()).filter(|it| self.quotas[*it] == self.partitions));
        let of_zones = self.zones.sums(&self.quotas);
        for zone_limit in [u32::div_euclid, u32::div_ceil] {
            for node in nodes.clone().filter(|it| self.quotas[*it] > 0) {
                let zone = self.zones.of[node];
                if set.len() < self.replicas
                    && !set.contains(&node)
                    && self.zones.count(&set, zone) < zone_limit(of_zones[zone], self.partitions)
                {
                    set.push(node);
                }
            }
        }
        set.sort_unstable();
        set
    }

    /// Returns how many partitions a set can take.
    fn capacity(&self, set: &Set) -> u32 {
        // Each node and zone has its average over the partitions rounded up in some of them, and rounded down in the others.
        let limit = |count: u32, quota: u32| match count > quota / self.partitions {
            true => quota % self.partitions,
            false => self.partitions - quota % self.partitions,
        };
        let nodes = self
            .quotas
            .iter()
            .enumerate()
            .map(|(node, quota)| limit(set.contains(&node).into(), *quota));
        let zones = self.zones.sums(&self.quotas).into_iter().enumerate();
        nodes
            .chain(zones.map(|(zone, quota)| limit(self.zones.count(set, zone), quota)))
            .fold(self.partitions, u32::min)
    }

    fn take(&mut self, set: &Set, count: u32) {
        assert!(
            count > 0 && set.len() == self.replicas,
            "the quotas are feasible"
        );
        set.iter().for_each(|node| self.quotas[*node] -= count);
        self.partitions -= count;
    }
}

/// Gives each set its number of partitions, so that the fewest replicas move.
fn distribute(present: &[Set], sets: &[(Set, u32)]) -> Vec<Set> {
    let mut network = Network::new();
    let (source, sink) = (network.vertex(), network.vertex());
    let vertices = Vec::from_iter(sets.iter().map(|(_, count)| {
        let vertex = network.vertex();
        network.edge(vertex, sink, *count, 0);
        vertex
    }));
    let edges = BTreeMap::from_iter(by_popularity(present).into_iter().map(|(old, count)| {
        let from = network.vertex();
        network.edge(source, from, count, 0);
        let edges = sets.iter().zip(&vertices).map(|((new, _), to)| {
            (
                new,
                network.edge(from, *to, count, -(overlap(old, new) as i128)),
            )
        });
        (old, Vec::from_iter(edges))
    }));
    network.run(source, sink);
    let mut targets = BTreeMap::from_iter(edges.into_iter().map(|(old, edges)| {
        let each = edges
            .into_iter()
            .flat_map(|(new, edge)| std::iter::repeat_n(new, network.flow(edge) as usize));
        (old, each)
    }));
    let target = |old| {
        targets
            .get_mut(old)
            .and_then(Iterator::next)
            .expect("the sets take all partitions")
            .clone()
    };
    present.iter().map(target).collect()
}
