//! The planner and the mover in each layout, with nodes that report their partitions one at a time.

use std::collections::BTreeSet;

use coterie_config::Layout;
use coterie_protocol::{DatabaseId, NodeId, PartitionId};
use proptest::prelude::*;

use super::changes::{apply, founded};
use super::{describe, node};
use crate::topology::{
    Amendment, Change, Entries, Mover, Placement, Policy, Report, Topic, Topology, layout,
};

/// Number of partitions that a node fetches at a time; fewer than there are.
const LIMIT: usize = 2;

struct World {
    topology: Topology,
    mover: Mover,
    down: BTreeSet<NodeId>,
    /// Whether every epoch has asked for a group.
    was_grouped: bool,
}

impl World {
    /// Returns a settled cluster. Its first node is in zone `a`, and there is another for each of these zones.
    fn new(layout: Layout, zones: &str) -> World {
        World::with_partitions(8, layout, zones)
    }

    fn with_partitions(count: u16, layout: Layout, zones: &str) -> World {
        let first = founded(count);
        let mut world = World {
            topology: apply(&first, first.layout_change(layout)),
            mover: Mover::new(LIMIT),
            down: BTreeSet::new(),
            was_grouped: true,
        };
        for (zone, number) in zones.chars().zip(2..) {
            world.add(number, &zone.to_string());
        }
        world
    }

    fn add(&mut self, number: u8, zone: &str) {
        let (node, description) = (node(number), describe(number, zone));
        self.settle(Change::AddMember { node, description });
    }

    fn agree(&mut self, change: Change) {
        self.topology = apply(&self.topology, change);
        self.was_grouped &= self.topology.wants_group();
    }

    fn settle(&mut self, change: Change) {
        self.agree(change);
        assert!((0..500).any(|_| !self.step()), "moves end");
        assert_eq!(self.topology.unsettled(), 0);
        assert!(!self.topology.awaits_layout(&self.down));
    }

    /// Returns whether anything was left to do.
    fn step(&mut self) -> bool {
        let moves = self.topology.plan_with(&self.down);
        self.agree(Change::Plan { moves });
        let live = |node| !self.down.contains(&node);
        let mut fetches = self.mover.fetches(&self.topology, &live);
        let mut has_news = false;
        for node in self.topology.members.keys().filter(|it| live(**it)) {
            let ordered = fetches.remove(node).unwrap_or_default();
            assert!(ordered.len() <= LIMIT);
            let in_sync = Vec::from_iter(ordered.first().map(|it| (it.partition, it.since)));
            let drained = self.topology.epoch;
            has_news |= self.mover.report(*node, Report { drained, in_sync });
        }
        let next = self.mover.next(&self.topology, &live);
        has_news |= next.is_some();
        next.into_iter().for_each(|change| self.agree(change));
        has_news
    }

    fn set_layout(&mut self, layout: Layout) {
        self.settle(self.topology.layout_change(layout));
    }

    fn replicas(&self) -> Vec<u8> {
        assert!(self.topology.wants_group());
        let replicas = &self.topology.placements[0].replicas;
        replicas.iter().map(|id| id.0[0]).collect()
    }
}

#[test]
fn the_group_outlasts_growth_replacement_and_removal() {
    let mut world = World::new(Layout::Single, "aaaa");
    assert_eq!(world.replicas(), [1, 2, 3]);
    let (old, new) = (node(2), node(5));
    world.settle(Change::Replace { old, new });
    assert_eq!(world.replicas(), [1, 5, 3]);
    world.add(6, "a");
    world.down.insert(node(4));
    world.settle(Change::Drain { node: node(1) });
    assert_eq!(world.replicas(), [5, 3, 6], "a live spare takes over");
    world.add(7, "b");
    assert_eq!(world.replicas(), [5, 7, 3], "zones alternate");
    assert!(world.was_grouped);
}

#[test]
fn a_node_that_exchanges_partitions_holds_hardly_more_than_before_or_after() {
    let mut world = World::with_partitions(64, Layout::Sharded, "aaaaa");
    // One set takes all partitions of the other before it could give up any, if moves went by their numbers.
    let sets = BTreeSet::from_iter(
        world
            .topology
            .placements
            .iter()
            .map(|it| BTreeSet::from_iter(it.replicas.iter().copied())),
    );
    let [one, other] = <[_; 2]>::try_from(Vec::from_iter(sets))
        .unwrap()
        .map(Vec::from_iter);
    for (index, placement) in world.topology.placements.iter_mut().enumerate() {
        placement.replicas = if index < 32 { &one } else { &other }.clone();
    }
    let moves = (0..64).map(|it| (PartitionId(it), if it < 32 { &other } else { &one }.clone()));
    world.agree(Change::Plan {
        moves: moves.collect(),
    });
    let mut most = 0;
    while world.step() {
        let placements = &world.topology.placements;
        let holds = |node: &NodeId| {
            let arrives = |it: &Placement| it.under_way().is_some_and(|it| it.to.contains(node));
            (placements
                .iter()
                .filter(|it| it.replicas.contains(node) || arrives(it)))
            .count()
        };
        most = world
            .topology
            .members
            .keys()
            .map(holds)
            .fold(most, usize::max);
    }
    assert!(other.contains(&world.topology.placements[0].replicas[0]));
    assert_eq!((world.topology.unsettled(), most), (0, 34));
}

#[test]
fn the_leader_zone_gets_a_replica_of_every_partition() {
    let mut single = World::new(Layout::Single, "bcd");
    single.settle(single.topology.leader_zone_change("d"));
    assert_eq!(single.replicas(), [1, 2, 4]);
    for zones in ["bcdd", "aadd"] {
        let mut world = World::new(Layout::Sharded, zones);
        let led_by = |world: &World| {
            [4, 5].map(|number| {
                let placements = world.topology.placements.iter();
                placements
                    .filter(|it| it.replicas[0] == node(number))
                    .count()
            })
        };
        world.settle(world.topology.leader_zone_change("d"));
        assert!(matches!(led_by(&world), [3, 5] | [4, 4] | [5, 3]));
        world.settle(world.topology.leader_zone_change("nowhere"));
        assert!(led_by(&world).iter().all(|count| *count <= 2));
    }
}

#[test]
fn all_partitions_roll_back_together() {
    let mut world = World::new(Layout::Single, "aaaa");
    world.agree(Change::Drain { node: node(1) });
    (0..4).for_each(|_| _ = world.step());
    assert_eq!(world.topology.progress().moving, 8);
    world.down.insert(node(4));
    world.settle(Change::Drain { node: node(1) });
    assert_eq!(world.replicas(), [2, 3, 5]);
    assert!(world.was_grouped);
}

#[test]
fn auto_keeps_spares_until_the_cluster_is_told_to_shard() {
    let mut world = World::new(Layout::Auto, "aaaa");
    assert_eq!(world.replicas(), [1, 2, 3]);
    assert!(world.was_grouped);
    world.set_layout(Layout::Sharded);
    assert!(world.topology.holds(node(5)) > 0);
    // Its data may no longer fit on one node.
    world.set_layout(Layout::Auto);
    assert!(!world.topology.wants_group());
}

#[test]
fn auto_gathers_a_sharded_cluster_for_a_drain_but_not_for_a_failure() {
    let mut world = World::new(Layout::Sharded, "aa");
    world.add(5, "a");
    world.set_layout(Layout::Auto);
    assert_eq!(world.topology.holds(node(5)), 6);
    world.down.insert(node(5));
    assert_eq!(world.topology.plan_with(&world.down), []);
    world.settle(Change::Drain { node: node(5) });
    assert!(world.topology.wants_group());
}

#[test]
fn auto_is_sharded_without_strict_databases_and_for_cluster_clients() {
    let mut world = World::new(Layout::Auto, "aa");
    let policy = Policy {
        sloppy_quorum: true,
        ..Policy::default()
    };
    world.settle(Change::SetDefaultPolicy { policy });
    assert!(!world.topology.wants_group());
    let (database, policy) = (DatabaseId(1), Policy::default());
    world.settle(Change::SetPolicy { database, policy });
    assert!(world.topology.wants_group());

    let entries = Entries::from([((Topic::Setting, layout::REDIRECT.into()), "moved".into())]);
    let (id, base) = (99, world.topology.common.revision);
    world.settle(Change::Amend(Amendment { id, base, entries }));
    assert!(!world.topology.wants_group());
    world.set_layout(Layout::Single);
    assert!(world.topology.wants_group());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn partitions_are_gathered_across_zones_and_spread_again(zones in "[abc]{2,5}") {
        let mut world = World::new(Layout::Sharded, &zones);
        world.set_layout(Layout::Single);
        let members = world.topology.members.clone();
        let used = BTreeSet::from_iter(world.replicas().into_iter().map(|it| &members[&node(it)].zone));
        prop_assert_eq!(used, BTreeSet::from_iter(members.values().map(|it| &it.zone)));
        world.set_layout(Layout::Sharded);
        prop_assert!(members.keys().all(|id| world.topology.holds(*id) > 0));
    }
}
