//! Tests which lost members are replaced, and simulates healing while nodes fail, return and lose their data.

use std::collections::{BTreeMap, BTreeSet};

use coterie_config::Layout;
use coterie_protocol::{ClusterId, DatabaseId, NodeId};
use rand::rngs::StdRng;
use rand::seq::IteratorRandom;
use rand::{RngExt, SeedableRng};

use super::{describe, node};
use crate::topology::healing::{Cause, Observed, Remedy, Room};
use crate::topology::{Amendment, Change, MemberState, Policy, Quorum, Stage, Step, Topology};

const PARTITIONS: u16 = 16;
const PARTITION_BYTES: u64 = 100;

#[derive(Clone)]
struct World {
    topology: Topology,
    down: BTreeSet<NodeId>,
    /// Whether all have been up, or down, for long enough.
    is_steady: bool,
    limit_bytes: u64,
    /// The nodes that have met another of their name.
    sharing: BTreeSet<NodeId>,
}

impl World {
    fn new(layout: Layout, zones: &[&str]) -> World {
        let mut world = World {
            topology: Topology::empty(),
            down: BTreeSet::new(),
            is_steady: true,
            limit_bytes: 1 << 20,
            sharing: BTreeSet::new(),
        };
        world.apply(Change::Found {
            cluster: ClusterId(1),
            partitions: PARTITIONS,
            node: node(1),
            description: describe(1, zones[0]),
            policy: Policy::default(),
        });
        world.apply(world.topology.layout_change(layout));
        for (number, zone) in (2..).zip(&zones[1..]) {
            let (node, description) = (node(number), describe(number, zone));
            world.apply(Change::AddMember { node, description });
            while world.migrate() {}
        }
        world
    }

    fn apply(&mut self, change: Change) {
        self.topology = self.topology.apply(&change).unwrap();
    }

    /// Plans, or takes the steps of moves that need no node that is down. Returns whether anything has changed.
    fn migrate(&mut self) -> bool {
        let (moves, counts) = (
            self.topology.plan_with(&self.down),
            self.topology.replica_counts(),
        );
        let stages = (0..)
            .zip(&self.topology.placements)
            .filter_map(|(index, placement)| {
                let (change, partition) = (
                    placement.change.as_ref()?,
                    coterie_protocol::PartitionId(index),
                );
                let (step, since) = (change.step, change.since);
                (placement.joining(&counts).is_disjoint(&self.down)).then_some(Stage {
                    partition,
                    step,
                    since,
                })
            });
        let (stages, before) = (stages.collect(), self.topology.epoch);
        self.apply(match moves.is_empty() {
            true => Change::Advance { stages },
            false => Change::Plan { moves },
        });
        self.topology.epoch != before
    }

    /// Rolls the moves back that are under way, or completes them, as the mover does when their target fails.
    fn end_moves(&mut self) {
        for partition in (0..PARTITIONS).map(coterie_protocol::PartitionId) {
            if let Some(change) = self.topology.placement(partition).under_way() {
                let (step, since) = (change.step, change.since);
                let stages = vec![Stage {
                    partition,
                    step,
                    since,
                }];
                self.apply(match step {
                    Step::WriteBothReadNew => Change::Advance { stages },
                    _ => Change::RollBack { stages },
                });
            }
        }
    }

    fn observed(&self) -> BTreeMap<NodeId, Observed> {
        let observe = |id: &NodeId| {
            let (is_up, used_bytes) = (
                !self.down.contains(id),
                self.topology.holds(*id) as u64 * PARTITION_BYTES,
            );
            let room = Room {
                used_bytes,
                limit_bytes: self.limit_bytes,
                has_keys: used_bytes > 0,
            };
            (
                *id,
                Observed {
                    is_up,
                    is_steady: self.is_steady,
                    room: is_up.then_some(room),
                    is_successor: !self.sharing.contains(id),
                },
            )
        };
        self.topology.members.keys().map(observe).collect()
    }

    /// Applies one remedy. Returns whether there was one.
    fn treat(&mut self) -> Result<bool, Cause> {
        let base = self.topology.common.revision;
        match self
            .topology
            .remedy(&self.observed())
            .map_err(|it| it.cause)?
        {
            Some(Remedy::Propose(change)) => self.apply(change),
            Some(Remedy::Record(entries)) => self.apply(Change::Amend(Amendment {
                id: base,
                base,
                entries,
            })),
            None => return Ok(false),
        }
        Ok(true)
    }

    fn heal(&mut self) -> Result<(), Cause> {
        for _ in 0..1000 {
            if self.treat() != Ok(true) && !self.migrate() {
                return self.treat().map(drop);
            }
        }
        panic!("healing does not end");
    }

    fn lose(mut self, numbers: &[u8]) -> World {
        self.down.extend(numbers.iter().map(|it| node(*it)));
        self
    }

    fn come_back_empty(&mut self, old: NodeId, node: NodeId) {
        let description = self.topology.members[&old].description();
        self.down.insert(old);
        self.apply(Change::AddMember { node, description });
    }

    fn is_whole(&self) -> bool {
        let is_whole = |replicas: &[NodeId]| {
            replicas.len() == 3 && replicas.iter().all(|it| !self.down.contains(it))
        };
        self.topology
            .placements
            .iter()
            .all(|it| is_whole(&it.replicas))
    }
}

#[test]
fn a_member_that_stays_down_is_drained_and_used_again_when_it_returns() {
    for layout in [Layout::Auto, Layout::Single, Layout::Sharded] {
        let mut world = World::new(layout, &["a", "b", "c", "c"]).lose(&[3]);
        world.is_steady = false;
        assert_eq!(world.treat(), Ok(false));
        world.is_steady = true;
        assert_eq!(world.heal(), Ok(()));
        assert!(world.is_whole());

        world.down.clear();
        world.is_steady = false;
        assert_eq!(world.treat(), Ok(false), "it may be flapping");
        world.is_steady = true;
        let mut observed = world.observed();
        observed
            .values_mut()
            .for_each(|it| it.room.as_mut().unwrap().has_keys = true);
        assert_eq!(
            world.topology.remedy(&observed),
            Ok(None),
            "it has its old data"
        );
        assert_eq!(world.heal(), Ok(()));
        assert_eq!(world.topology.members[&node(3)].state, MemberState::Normal);

        world.apply(Change::Drain { node: node(3) });
        assert_eq!(world.treat(), Ok(false), "an operator's drain stands");
    }
}

#[test]
fn a_member_is_left_alone_if_replacing_it_could_do_harm() {
    let cause = |world: World| world.clone().treat().unwrap_err();
    let four = World::new(Layout::Sharded, &[""; 4]).lose(&[1]);
    assert_eq!(
        cause(World::new(Layout::Auto, &[""; 3]).lose(&[1])),
        Cause::NoNode
    );
    assert_eq!(
        cause(World::new(Layout::Auto, &[""; 4]).lose(&[1, 4])),
        Cause::NoNode
    );
    assert_eq!(
        cause(World::new(Layout::Auto, &[""; 5]).lose(&[1, 2])),
        Cause::NoQuorum
    );
    assert_eq!(
        cause(World::new(Layout::Auto, &["a", "b", "c", "a"]).lose(&[3])),
        Cause::Zones
    );

    let limit_bytes = u64::from(PARTITIONS) * PARTITION_BYTES * 10 / 9;
    assert_eq!(
        cause(World {
            limit_bytes,
            ..four.clone()
        }),
        Cause::NoRoom
    );
    let mut with_spare = World {
        limit_bytes,
        ..World::new(Layout::Single, &[""; 4]).lose(&[1])
    };
    assert_eq!(
        with_spare.heal(),
        Ok(()),
        "a spare may be as full as the replicas"
    );

    let usual = Policy::default();
    let single_write = Policy {
        write_quorum: Quorum::Count(1),
        ..usual
    };
    for policy in [
        Policy {
            replicas: 1,
            ..usual
        },
        Policy {
            sloppy_quorum: true,
            ..usual
        },
        single_write,
    ] {
        let (mut world, database) = (four.clone(), DatabaseId(1));
        world.apply(Change::SetPolicy { database, policy });
        assert_eq!(cause(world), Cause::WeakPolicy);
    }
    let mut draining = World::new(Layout::Sharded, &[""; 5]).lose(&[1]);
    draining.apply(Change::Drain { node: node(2) });
    assert_eq!(cause(draining), Cause::Busy);
}

#[test]
fn a_drain_that_needs_a_lost_node_does_not_hold_up_its_replacement() {
    let mut world = World::new(Layout::Sharded, &[""; 5]);
    world.apply(Change::Drain { node: node(1) });
    world.migrate();
    world.come_back_empty(node(2), node(6));
    assert_eq!(world.heal(), Ok(()));
    assert!(world.is_whole() && world.topology.holds(node(1)) == 0);
}

#[test]
fn a_node_is_known_by_its_hostname_before_its_address() {
    let named = |number, hostname: &str| {
        let mut description = describe(number, "");
        description.address = ([10, 0, 0, number], 6379).into();
        description.hostname = Some(hostname.to_owned());
        description
    };
    let mut world = World::new(Layout::Auto, &[""; 3]).lose(&[1]);
    world.is_steady = false;
    world.apply(Change::UpdateMember {
        node: node(1),
        description: named(1, "one"),
    });
    world.apply(Change::AddMember {
        node: node(4),
        description: named(1, "four"),
    });
    assert_eq!(world.treat(), Ok(false), "it only has the address");
    world.apply(Change::AddMember {
        node: node(5),
        description: named(5, "ONE"),
    });
    let mut shared = world.clone();
    shared.apply(Change::UpdateMember {
        node: node(2),
        description: named(2, "one"),
    });
    assert_eq!(shared.treat(), Ok(false), "several nodes have that name");
    assert_eq!(world.heal(), Ok(()));
    assert_eq!(
        [1, 4, 5].map(|it| world.topology.holds(node(it))),
        [0, 0, 16]
    );
    assert!(!world.topology.members.contains_key(&node(1)));
}

#[test]
fn nodes_that_share_a_name_are_healed_like_any_others() {
    let mut world = World::new(Layout::Sharded, &["a", "b", "c", "c", "c"]);
    for number in [3, 4] {
        let mut description = describe(number, "c");
        description.address = ([10, 0, 0, number], 6379).into();
        description.hostname = Some("balancer".to_owned());
        let node = node(number);
        world.apply(Change::UpdateMember { node, description });
    }
    world.sharing.insert(node(4));
    let mut restarting = world.clone().lose(&[3]);
    restarting.is_steady = false;
    assert_eq!(restarting.treat(), Ok(false));

    let mut weak = world.clone().lose(&[3]);
    let policy = Policy {
        write_quorum: Quorum::Count(1),
        ..Policy::default()
    };
    weak.apply(Change::SetDefaultPolicy { policy });
    assert_eq!(weak.treat(), Err(Cause::WeakPolicy));

    world.apply(Change::Drain { node: node(4) });
    assert_eq!(world.lose(&[3]).treat(), Err(Cause::Busy));
}

#[test]
fn two_dead_members_of_a_sharded_cluster_are_drained_in_turn() {
    let mut five_replicas = World::new(Layout::Sharded, &[""; 7]);
    let policy = Policy {
        replicas: 5,
        ..Policy::default()
    };
    five_replicas.apply(Change::SetDefaultPolicy { policy });
    while five_replicas.migrate() {}
    for world in [
        World::new(Layout::Sharded, &["a", "b", "c", "c", "c"]),
        World::new(
            Layout::Sharded,
            &["a", "b", "c", "c", "c", "c", "c", "a", "b"],
        ),
        five_replicas,
    ] {
        let mut world = world.lose(&[3, 4]);
        for _ in 0..100 {
            while world.treat() == Ok(true) {}
            assert!(leaving(&world.topology).len() <= 1);
            world.migrate();
        }
        assert_eq!([3, 4].map(|it| world.topology.holds(node(it))), [0, 0]);
        let wanted = world.topology.wanted_replicas();
        assert!(
            world
                .topology
                .placements
                .iter()
                .all(|it| it.replicas.len() == wanted)
        );
    }
}

#[test]
fn the_share_of_a_second_dead_member_goes_only_where_it_fits() {
    let world = World::new(Layout::Sharded, &["a", "b", "c", "c", "c"]).lose(&[3]);
    let mut restarting = world.clone();
    while restarting.treat() == Ok(true) {}
    restarting.down.insert(node(4));
    while restarting.migrate() {}
    assert_eq!(restarting.topology.holds(node(5)), 8);

    let world = world.lose(&[4]);
    let mut observed = world.observed();
    let room = observed.get_mut(&node(5)).unwrap().room.as_mut().unwrap();
    room.limit_bytes = 11 * PARTITION_BYTES;
    assert_eq!(
        world.topology.remedy(&observed).unwrap_err().cause,
        Cause::NoRoom
    );

    let zone = World::new(Layout::Sharded, &["a", "b", "c", "c", "a", "b"]);
    assert_eq!(zone.lose(&[3, 4]).treat(), Err(Cause::Zones));
}

/// Returns the members that are being drained or replaced.
fn leaving(topology: &Topology) -> Vec<NodeId> {
    let members = topology
        .members
        .iter()
        .filter(|(_, it)| it.state != MemberState::Normal);
    members
        .map(|(id, _)| *id)
        .filter(|id| topology.holds(*id) > 0)
        .collect()
}

#[test]
fn whatever_happens_one_node_is_replaced_at_a_time_and_the_cluster_ends_whole() {
    let mut replaced = 0;
    for seed in 0..120 {
        let mut random = StdRng::seed_from_u64(seed);
        let layout = [Layout::Auto, Layout::Single, Layout::Sharded][seed as usize % 3];
        let count = random.random_range(3..7);
        let (mut world, mut gone) = (World::new(layout, &vec![""; count]), BTreeSet::new());
        for number in 10..130 {
            let present = world
                .topology
                .members
                .keys()
                .copied()
                .filter(|it| !gone.contains(it));
            let victim = present.choose(&mut random).unwrap();
            world.is_steady = random.random();
            let holds_down = world
                .down
                .iter()
                .any(|it| *it != victim && world.topology.holds(*it) > 0);
            let before = world.topology.clone();
            match random.random_range(0..20) {
                0 => _ = world.down.insert(victim),
                1 | 2 => _ = world.down.remove(&victim),
                // More lost volumes than one at a time would take the majority of a partition.
                3 if !holds_down => {
                    world.come_back_empty(victim, node(number));
                    gone.insert(victim);
                }
                4..12 => _ = world.treat(),
                _ => _ = world.migrate(),
            }
            let topology = &world.topology;
            let (earlier, now) = (leaving(&before), leaving(topology));
            for new in now
                .iter()
                .filter(|it| before.members[*it].state == MemberState::Normal)
            {
                let name = |id| before.members[id].address;
                // Another drain does not hold it up if that has to wait for this node.
                let gaining = before
                    .placements
                    .iter()
                    .filter(|it| !it.replicas.contains(new));
                let mut moves = gaining.flat_map(|it| &it.change);
                let is_needed = moves.any(|it| it.to.contains(new));
                assert!(
                    is_needed || earlier.iter().all(|it| name(it) == name(new)),
                    "seed {seed}"
                );
            }
            assert!(
                topology.placements.iter().all(|it| it.replicas.len() == 3),
                "seed {seed}"
            );
        }
        replaced += gone.len();
        (world.down, world.is_steady) = (gone, true);
        world.end_moves();
        assert_eq!(world.heal(), Ok(()), "seed {seed}");
        assert!(world.is_whole(), "seed {seed}");
        let states = Vec::from_iter(world.topology.members.values().map(|it| it.state));
        assert_eq!(states, vec![MemberState::Normal; count], "seed {seed}");
    }
    assert!(replaced > 100);
}

#[test]
fn a_member_that_returns_at_any_step_of_its_replacement_takes_its_place_again() {
    let (old, new) = (node(3), node(4));
    for (layout, steps) in (0..5).flat_map(|it| [(Layout::Single, it), (Layout::Sharded, it)]) {
        let mut world = World::new(layout, &["", "", ""]);
        (world.down, world.is_steady) = ([old].into(), false);
        world.apply(Change::AddMember {
            node: new,
            description: describe(3, ""),
        });
        while world.treat() == Ok(true) {}
        assert_eq!(
            world.topology.members[&old].state,
            MemberState::Replaced(new)
        );
        (0..steps).for_each(|_| _ = world.migrate());

        world.down = [new].into();
        let from = world.topology.members[&old].incarnation;
        world.apply(Change::RenewIncarnation { node: old, from });
        world.end_moves();
        assert_eq!(world.heal(), Ok(()), "{layout:?}, {steps}");
        assert!(
            !world.topology.members.contains_key(&new),
            "{layout:?}, {steps}"
        );
        assert_eq!(world.topology.holds(old), usize::from(PARTITIONS));
    }
}
