//! Finds the sets of nodes that share partitions, and the failures after which each set still serves.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::Serialize;

use super::short;
use super::table::Table;
use super::topology::Topology;

/// The members of each set by their indices, and its number of partitions. A node that has left is no member.
pub struct ReplicaSets<'t>(&'t Topology, BTreeMap<BTreeSet<i64>, usize>);

/// How many of the possible failures of one kind leave all data available.
#[derive(Serialize, PartialEq, Eq, Debug)]
pub struct Survived {
    survived: usize,
    possible: usize,
}

/// What may fail besides the nodes that are down already.
#[derive(Serialize, PartialEq, Eq, Debug)]
pub struct Survival {
    nodes: Survived,
    pairs: Survived,
    zones: Survived,
}

impl<'t> ReplicaSets<'t> {
    /// Returns the sets of a database that has at most this many replicas.
    pub fn of(topology: &'t Topology, replicas_max: usize) -> Self {
        let mut sets = BTreeMap::new();
        for replicas in &topology.partitions {
            *sets
                .entry(replicas.iter().copied().take(replicas_max).collect())
                .or_default() += 1;
        }
        ReplicaSets(topology, sets)
    }

    pub fn count(&self) -> usize {
        self.1.len()
    }

    /// A set needs a majority, unless `is_one_enough`.
    pub fn survival(&self, is_one_enough: bool) -> Survival {
        let members = (0..).zip(&self.0.members);
        let up = Vec::from_iter(members.filter(|(_, it)| it.liveness == "up"));
        let indices = Vec::from_iter(up.iter().map(|it| it.0));
        let mut zones = BTreeMap::<_, Vec<i64>>::new();
        for (index, member) in &up {
            zones.entry(&member.zone).or_default().push(*index);
        }
        let pairs = (indices.iter().enumerate())
            .flat_map(|(at, one)| indices[..at].iter().map(|other| vec![*one, *other]));
        let needed = |size: usize| if is_one_enough { 1 } else { size / 2 + 1 };
        Survival {
            nodes: self.count_survived(&indices, needed, indices.iter().map(|it| vec![*it])),
            pairs: self.count_survived(&indices, needed, pairs),
            zones: self.count_survived(&indices, needed, zones.into_values()),
        }
    }

    fn count_survived(
        &self,
        up: &[i64],
        needed: impl Fn(usize) -> usize,
        failures: impl Iterator<Item = Vec<i64>>,
    ) -> Survived {
        let is_survived = |failed: Vec<i64>| {
            let runs = |node: &&i64| up.binary_search(node).is_ok() && !failed.contains(node);
            (self.1.keys()).all(|set| set.iter().filter(runs).count() >= needed(set.len()))
        };
        let verdicts = Vec::from_iter(failures.map(is_survived));
        Survived {
            survived: verdicts.iter().filter(|it| **it).count(),
            possible: verdicts.len(),
        }
    }

    /// Returns the ids of each set's members, and its number of partitions.
    pub fn listed(&self) -> impl Iterator<Item = (Vec<&str>, usize)> {
        let id = |index: &i64| {
            Some(
                self.0
                    .members
                    .get(usize::try_from(*index).ok()?)?
                    .id
                    .as_str(),
            )
        };
        (self.1.iter()).map(move |(set, count)| (set.iter().filter_map(id).collect(), *count))
    }

    pub fn table(&self) -> Table {
        let mut table = Table::default();
        table.row(["REPLICA SET", "PARTITIONS"].map(str::to_owned));
        for (ids, count) in self.listed() {
            let ids = Vec::from_iter(ids.into_iter().map(short));
            table.row([ids.join(" "), count.to_string()]);
        }
        table
    }
}

impl Survived {
    fn describe(&self, one: &str, several: &str) -> String {
        match (self.survived, self.possible) {
            (0, _) => format!("no {one}"),
            (survived, possible) if survived == possible => format!("any {one}"),
            (survived, possible) => format!("{survived} of {possible} {several}"),
        }
    }
}

impl fmt::Display for Survival {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nodes = self.nodes.describe("node", "nodes");
        let pairs = self.pairs.describe("pair of nodes", "pairs of nodes");
        write!(f, "the failure of {nodes}, {pairs}")?;
        match self.zones.possible {
            0 | 1 => Ok(()),
            _ => write!(f, ", {}", self.zones.describe("zone", "zones")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::topology::Member;
    use super::*;

    #[test]
    fn a_failure_is_survived_if_each_set_keeps_its_majority() {
        let mut topology = Topology::default();
        for number in 0..6 {
            let mut member = Member::default();
            (member.zone, member.liveness) = ((number % 3).to_string(), "up".into());
            topology.members.push(member);
        }
        topology.partitions = vec![vec![0, 1, 2], vec![2, 1, 0], vec![3, 4, 5]];
        let said = |topology: &Topology| ReplicaSets::of(topology, 3).survival(false).to_string();
        assert_eq!(ReplicaSets::of(&topology, 3).count(), 2);
        assert_eq!(
            said(&topology),
            "the failure of any node, 9 of 15 pairs of nodes, any zone"
        );
        assert_eq!(
            ReplicaSets::of(&topology, 2).survival(false).nodes.survived,
            1
        );
        assert_eq!(
            ReplicaSets::of(&topology, 2).survival(true).nodes.survived,
            6
        );
        topology.members[0].liveness = "down".into();
        assert_eq!(
            said(&topology),
            "the failure of 3 of 5 nodes, no pair of nodes, 1 of 3 zones"
        );
    }
}
