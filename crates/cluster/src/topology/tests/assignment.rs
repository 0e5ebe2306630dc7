//! Tests the balance, spread and movement of assignments.

use std::collections::{BTreeMap, BTreeSet};

use coterie_protocol::NodeId;
use proptest::prelude::*;

use super::node;
use crate::topology::assignment::{self, Candidate, Present, Wishes};

const PARTITIONS: usize = 64;

fn assign(candidates: &[Candidate], present: &[Present], replicas: usize) -> Vec<Vec<NodeId>> {
    assignment::assign(Wishes::default(), candidates, present, replicas)
}

fn candidate(number: u8, zone: u8, weight: u32) -> Candidate {
    Candidate {
        node: node(number),
        zone: format!("zone-{zone}"),
        weight,
    }
}

fn present(replicas: &[Vec<NodeId>]) -> Vec<Present> {
    let present = |replicas: &Vec<NodeId>| Present {
        replicas: replicas.clone(),
        planned: Vec::new(),
    };
    replicas.iter().map(present).collect()
}

fn counts(assignment: &[Vec<NodeId>]) -> BTreeMap<NodeId, usize> {
    let mut counts = BTreeMap::new();
    for node in assignment.iter().flatten() {
        *counts.entry(*node).or_default() += 1;
    }
    counts
}

/// Returns the number of replicas on nodes that did not hold the partition before.
fn moved(old: &[Vec<NodeId>], new: &[Vec<NodeId>]) -> usize {
    let moved = |(old, new): (&Vec<NodeId>, &Vec<NodeId>)| {
        new.iter().filter(|node| !old.contains(node)).count()
    };
    old.iter().zip(new).map(moved).sum()
}

fn sets(assignment: &[Vec<NodeId>]) -> BTreeSet<BTreeSet<&NodeId>> {
    assignment.iter().map(BTreeSet::from_iter).collect()
}

/// Checks the invariants of every assignment.
fn check(candidates: &[Candidate], assignment: &[Vec<NodeId>], replicas: usize) {
    let eligible: Vec<&Candidate> = candidates.iter().filter(|c| c.weight > 0).collect();
    let replicas = replicas.min(eligible.len());
    let zone_of: BTreeMap<NodeId, &str> = (eligible.iter())
        .map(|c| (c.node, c.zone.as_str()))
        .collect();
    let zones: BTreeSet<&str> = zone_of.values().copied().collect();
    for nodes in assignment {
        let distinct: BTreeSet<_> = nodes.iter().collect();
        assert_eq!((nodes.len(), distinct.len()), (replicas, replicas));
        let used: BTreeSet<&str> = nodes.iter().map(|node| zone_of[node]).collect();
        assert_eq!(used.len(), zones.len().min(replicas), "spread over zones");
        // Databases with fewer replicas use the first ones, which must be spread over zones as well.
        for fewer in 1..replicas {
            let used: BTreeSet<&str> = nodes[..fewer].iter().map(|node| zone_of[node]).collect();
            assert_eq!(used.len(), zones.len().min(fewer), "prefixes are spread");
        }
    }
    assert!(sets(assignment).len() <= eligible.len());
    let counts = counts(assignment);
    let first = counts_of_first(assignment);
    for candidate in &eligible {
        let held = counts.get(&candidate.node).copied().unwrap_or(0) as f64;
        let leads = first.get(&candidate.node).copied().unwrap_or(0) as f64;
        assert!(
            (leads - held / replicas as f64).abs() < 1.0,
            "{leads} of {held}"
        );
        if let Some(share) = plain_share(&eligible, candidate, replicas, assignment.len()) {
            assert!((held - share).abs() < 1.0 + 1e-6, "{held}, share {share}");
        }
    }
    // Equal nodes of a zone get equally much, even where zones limit their shares.
    for a in &eligible {
        for b in &eligible {
            let held = |c: &Candidate| counts.get(&c.node).copied().unwrap_or(0);
            if (a.weight, &a.zone) == (b.weight, &b.zone) {
                assert!(held(a).abs_diff(held(b)) <= 1);
            }
        }
    }
}

fn counts_of_first(assignment: &[Vec<NodeId>]) -> BTreeMap<NodeId, usize> {
    let first: Vec<Vec<NodeId>> = assignment.iter().map(|nodes| vec![nodes[0]]).collect();
    counts(&first)
}

/// Returns a node's share by weight. `None` if any node or zone is so heavy or so light that the spread of replicas
/// limits its share.
fn plain_share(
    all: &[&Candidate],
    of: &Candidate,
    replicas: usize,
    partitions: usize,
) -> Option<f64> {
    let total: u32 = all.iter().map(|c| c.weight).sum();
    let part = |weight: u32| f64::from(weight) / f64::from(total) * replicas as f64;
    let mut zones: BTreeMap<&str, (u32, usize)> = BTreeMap::new();
    for candidate in all {
        let zone = zones.entry(&candidate.zone).or_default();
        zone.0 += candidate.weight;
        zone.1 += 1;
    }
    let spread = replicas as f64 / zones.len() as f64;
    let even = |&(weight, nodes): &(u32, usize)| {
        let most = spread.ceil().min(nodes as f64);
        part(weight) <= most && (zones.len() > replicas || part(weight) >= 1.0)
    };
    let limited = all.iter().any(|c| part(c.weight) > 1.0) || !zones.values().all(even);
    (!limited).then(|| part(of.weight) * partitions as f64)
}

#[derive(Clone, Debug)]
enum Event {
    Join { zone: u8, weight: u32 },
    Leave(prop::sample::Index),
    Weigh(prop::sample::Index, u32),
}

fn event() -> impl Strategy<Value = Event> {
    let weight = || prop_oneof![3 => Just(100u32), 1 => 0..400u32];
    prop_oneof![
        4 => (0..4u8, weight()).prop_map(|(zone, weight)| Event::Join { zone, weight }),
        2 => any::<prop::sample::Index>().prop_map(Event::Leave),
        1 => (any::<prop::sample::Index>(), weight()).prop_map(|(i, w)| Event::Weigh(i, w)),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]

    #[test]
    fn any_history_of_nodes_stays_balanced_and_spread(
        events in prop::collection::vec(event(), 1..14),
        replicas in 1..6usize,
    ) {
        let mut candidates = vec![candidate(0, 0, 100)];
        let mut placed = vec![vec![node(0)]; PARTITIONS];
        for (number, event) in events.into_iter().enumerate() {
            match event {
                Event::Join { zone, weight } => {
                    candidates.push(candidate(number as u8 + 1, zone, weight));
                }
                Event::Leave(index) => {
                    candidates.remove(index.index(candidates.len()));
                }
                Event::Weigh(index, weight) => {
                    let index = index.index(candidates.len());
                    candidates[index].weight = weight;
                }
            }
            if candidates.iter().all(|c| c.weight == 0) {
                prop_assert_eq!(assign(&candidates, &present(&placed), replicas), placed);
                return Ok(());
            }
            let next = assign(&candidates, &present(&placed), replicas);
            check(&candidates, &next, replicas);
            // A complete assignment stays as it is, and a plan that is half done is continued.
            prop_assert_eq!(&assign(&candidates, &present(&next), replicas), &next);
            let half: Vec<Present> = (0..PARTITIONS)
                .map(|i| Present {
                    replicas: if i % 2 == 0 { next[i].clone() } else { placed[i].clone() },
                    planned: if i % 2 == 0 { Vec::new() } else { next[i].clone() },
                })
                .collect();
            prop_assert_eq!(&assign(&candidates, &half, replicas), &next);
            placed = next;
        }
    }

    #[test]
    fn a_join_or_leave_moves_at_most_thrice_what_the_node_holds(nodes in 4..12u8, replicas in 1..4usize) {
        let candidates: Vec<Candidate> = (0..nodes).map(|n| candidate(n, 0, 100)).collect();
        let empty = vec![Present::default(); PARTITIONS];
        let before = assign(&candidates[1..], &empty, replicas);
        let joined = assign(&candidates, &present(&before), replicas);
        prop_assert!(moved(&before, &joined) <= 3 * counts(&joined)[&node(0)]);
        let left = assign(&candidates[..candidates.len() - 1], &present(&joined), replicas);
        prop_assert!(moved(&joined, &left) <= 3 * counts(&joined)[&node(nodes - 1)]);
    }
}

#[test]
fn a_heavy_node_holds_each_partition_once_and_no_more() {
    let candidates = [
        candidate(1, 0, 1000),
        candidate(2, 0, 1),
        candidate(3, 0, 1),
    ];
    let assignment = assign(&candidates, &vec![Present::default(); PARTITIONS], 2);
    let counts = counts(&assignment);
    assert_eq!(counts[&node(1)], PARTITIONS);
    assert_eq!(
        (counts[&node(2)], counts[&node(3)]),
        (PARTITIONS / 2, PARTITIONS / 2)
    );
}

/// Returns how many partitions of a lost node each of the others takes over.
fn successors(assignment: &[Vec<NodeId>], lost: NodeId) -> Vec<usize> {
    let led = assignment.iter().filter(|nodes| nodes[0] == lost);
    let rest: Vec<_> = led.map(|nodes| nodes[1..].to_vec()).collect();
    counts_of_first(&rest).into_values().collect()
}

#[test]
fn no_survivor_gets_more_than_half_of_a_lost_nodes_partitions() {
    for zones in [1, 3] {
        let all: Vec<Candidate> = (0..9).map(|n| candidate(n, n % zones, 100)).collect();
        let mut placed = assign(&all[..2], &present(&vec![vec![node(0)]; PARTITIONS]), 3);
        for count in 3..=all.len() {
            placed = assign(&all[..count], &present(&placed), 3);
            for lost in &all[..count] {
                let shares = successors(&placed, lost.node);
                let half = shares.iter().sum::<usize>().div_ceil(2);
                assert!(shares.iter().all(|it| *it <= half), "{count}: {shares:?}");
            }
        }
    }
}

#[test]
fn a_layout_with_one_successor_for_each_node_is_reordered_in_place() {
    let all: Vec<Candidate> = (0..3).map(|n| candidate(n, 0, 100)).collect();
    let rotated = |first: u8| (first..first + 3).map(|n| node(n % 3)).collect();
    let before: Vec<Vec<NodeId>> = (0..60).map(rotated).collect();
    let after = assign(&all, &present(&before), 3);
    assert!(before.iter().zip(&after).all(|(old, new)| old[0] == new[0]));
    for lost in &all {
        assert_eq!(successors(&before, lost.node), [20]);
        assert_eq!(successors(&after, lost.node), [10, 10]);
    }
}

/// Returns the assignments of a cluster that grows node by node, from one node on.
fn growth(all: &[Candidate]) -> Vec<Vec<Vec<NodeId>>> {
    let mut placed = vec![vec![node(0)]; 256];
    Vec::from_iter((1..=all.len()).map(|count| {
        placed = assign(&all[..count], &present(&placed), 3);
        placed.clone()
    }))
}

#[test]
fn equal_nodes_form_disjoint_sets() {
    for zones in [1, 3] {
        let placed = growth(&Vec::from_iter(
            (0..12).map(|n| candidate(n, n % zones, 100)),
        ));
        assert_eq!(
            [3, 6, 12].map(|count| sets(&placed[count - 1]).len()),
            [1, 2, 4]
        );
    }
}

#[test]
fn a_cluster_with_many_sets_merges_them_only_on_request() {
    let all = Vec::from_iter((0..8).map(|n| candidate(n, 0, 100)));
    let scattered = Vec::from_iter(
        (0..64).map(|n: u8| Vec::from([n, n + 1, n + 2 + n / 16].map(|it| node(it % 8)))),
    );
    assert_eq!(sets(&scattered).len(), 32);
    assert_eq!(moved(&scattered, &assign(&all, &present(&scattered), 3)), 0);
    let healed = assign(&all[1..], &present(&scattered), 3);
    assert_eq!(moved(&scattered, &healed), counts(&scattered)[&node(0)]);
    let wishes = Wishes {
        limits_sets: true,
        ..Wishes::default()
    };
    check(
        &all,
        &assignment::assign(wishes, &all, &present(&scattered), 3),
        3,
    );
}

#[test]
#[ignore = "prints a table"]
fn placement_by_size() {
    println!(
        "zones, nodes: sets, most neighbors; replicas moved by the last join (its own), and by a loss (its own)"
    );
    for zones in [1, 3] {
        let all = Vec::from_iter((0..128).map(|n| candidate(n, n % zones, 100)));
        let placed = growth(&all);
        for count in (4..=16).chain([32, 64, 126, 127, 128]) {
            let (before, now) = (&placed[count - 2], &placed[count - 1]);
            let (held, sets) = (counts(now), sets(now));
            let neighbors = |it| {
                BTreeSet::from_iter(sets.iter().filter(|set| set.contains(it)).flatten()).len() - 1
            };
            let most = held.keys().map(neighbors).max().unwrap();
            let lost = moved(now, &assign(&all[1..count], &present(now), 3));
            let (joined, own) = (moved(before, now), held[&all[count - 1].node]);
            println!(
                "{zones}, {count}: {}, {most}; {joined} ({own}), {lost} ({})",
                sets.len(),
                held[&node(0)]
            );
        }
    }
}
