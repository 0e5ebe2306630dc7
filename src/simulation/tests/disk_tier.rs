//! Values on disk change no guarantee, and damaged ones are repaired.

use super::{
    InjectedBug, Layouts, SHORTEST_TIMEOUT, Verdict, World, one_of, seeds, simulate, sweep,
};

fn three_with_tier(seed: u64, latency: u64) -> World {
    let world = World::of(3, 2, latency, SHORTEST_TIMEOUT).with_tier(3);
    if seed.is_multiple_of(2) {
        world
    } else {
        world.in_single_layout()
    }
}

fn cold(seed: u64, bug: Option<InjectedBug>) -> Verdict {
    simulate(seed, bug, move || {
        let (layouts, machines) = (Layouts::choose(), one_of(&[2, 5, 5]));
        match seed % 7 {
            0 => three_with_tier(seed, 1).run_rewind(),
            1 => three_with_tier(seed, 1).run_catch_up(),
            2 | 3 => World::with_layouts(layouts, SHORTEST_TIMEOUT)
                .with_tier(machines)
                .run_transactions(layouts),
            _ => World::new(SHORTEST_TIMEOUT).with_tier(machines).run(),
        }
    })
}

fn damaged(seed: u64, bug: Option<InjectedBug>) -> Verdict {
    simulate(seed, bug, move || three_with_tier(seed, 8).run_damage())
}

#[test]
fn faults_lose_no_cold_value() {
    sweep(cold, seeds(7));
}

#[test]
fn damaged_values_are_repaired_while_they_change() {
    sweep(damaged, seeds(2));
}

/// With this seed, only some replicas have removed a key that has expired on all.
#[test]
fn an_expired_key_makes_no_difference_between_replicas() {
    sweep(damaged, 4_200_282..4_200_283);
}

#[test]
fn a_repair_needs_the_changes_since_its_snapshot() {
    let wrong =
        (0..20).find_map(|seed| damaged(seed, Some(InjectedBug::RepairsWithoutReplay)).err());
    assert!(
        wrong
            .as_ref()
            .is_some_and(|it| ["unequal", "lost", "surplus"]
                .iter()
                .any(|verdict| it.starts_with(verdict))),
        "{wrong:?}"
    );
}

#[test]
fn a_diverged_list_is_copied_by_page() {
    let verdict = simulate(0, None, || three_with_tier(0, 1).run_rewind_of_long_list());
    assert_eq!(verdict.err(), None);
}
