//! Chooses the one set of replicas that all partitions have in the single layout.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use coterie_protocol::NodeId;

use super::assignment::{Candidate, Present};

/// Returns the replicas, the preferred leader first; none if no candidate may hold data. Only a better spread over zones,
/// or the leader zone, displaces a node that has all partitions, since another one would have to copy them.
pub(super) fn choose(
    candidates: &[Candidate],
    present: &[Present],
    replicas: usize,
    down: &BTreeSet<NodeId>,
    leader_zone: Option<&str>,
) -> Vec<NodeId> {
    let mut ranked = Vec::from_iter(candidates.iter().filter(|it| it.weight > 0));
    ranked.sort_by_cached_key(|&&Candidate { node, weight, .. }| {
        let held = present.iter().filter(|it| it.replicas.contains(&node));
        let held = held.count();
        let (has_all, is_up) = (held == present.len(), !down.contains(&node));
        let merit = (has_all, is_up, weight, held);
        (Reverse(merit), position(node, present))
    });
    let can_lead = |it: &&Candidate| {
        let has_all = || present.iter().all(|held| held.replicas.contains(&it.node));
        Some(it.zone.as_str()) == leader_zone && (!down.contains(&it.node) || has_all())
    };
    if let Some(at) = ranked.iter().position(can_lead) {
        ranked[..=at].rotate_right(1);
    }
    let mut chosen = across_zones(ranked, replicas);
    chosen.sort_by_cached_key(|it| position(it.node, present));
    // A database with fewer replicas uses the first ones, so the order alternates between zones too.
    let ordered = across_zones(chosen, replicas);
    ordered.iter().map(|it| it.node).collect()
}

/// Returns the sum of a node's positions among the intended replicas. Ordering by it keeps an earlier choice.
fn position(node: NodeId, present: &[Present]) -> usize {
    let within = |present: &Present| {
        let intended = match present.planned.is_empty() {
            true => &present.replicas,
            false => &present.planned,
        };
        let found = intended.iter().position(|it| *it == node);
        found.unwrap_or(intended.len())
    };
    present.iter().map(within).sum()
}

/// Takes up to `count` candidates: always the first one in a zone that was used least.
fn across_zones(mut ranked: Vec<&Candidate>, count: usize) -> Vec<&Candidate> {
    let mut taken: Vec<&Candidate> = Vec::new();
    while taken.len() < count {
        let used = |&at: &usize| taken.iter().filter(|it| it.zone == ranked[at].zone).count();
        let Some(next) = (0..ranked.len()).min_by_key(used) else {
            break;
        };
        taken.push(ranked.remove(next));
    }
    taken
}
