//! A scan of the model explains every query, and each of the rules Q1 to Q10 is needed.

use coterie_base::test_hooks::unit_tests::quick_or_full;
use coterie_config::Layout;

use super::{
    InjectedBug, Layouts, Run, SHORTEST_TIMEOUT, Verdict, World, is_found_by, seeds, simulate,
    sweep, three_nodes,
};
use crate::simulation::world::regions::Regions;
use crate::simulation::world::workload::Workload;

/// Every third seed has all values on disk.
fn random_faults(seed: u64, bug: Option<InjectedBug>) -> Verdict {
    simulate(seed, bug, move || {
        let (layouts, tiered) = (Layouts::choose(), if seed % 3 == 2 { 5 } else { 0 });
        (World::with_layouts(layouts, SHORTEST_TIMEOUT).with_tier(tiered)).run_search(layouts)
    })
}

fn standby(seed: u64, bug: Option<InjectedBug>) -> Verdict {
    simulate(seed, bug, || {
        let [primary, standby] = [(); 2].map(|()| Workload::steady(Layouts::choose()));
        Regions::new(primary, standby, SHORTEST_TIMEOUT).run_search()
    })
}

fn eventual(seed: u64, bug: Option<InjectedBug>) -> Verdict {
    simulate(seed, bug, || {
        World::new(SHORTEST_TIMEOUT).run_eventual_search()
    })
}

fn stalled_intents(seed: u64, bug: Option<InjectedBug>) -> Verdict {
    simulate(seed, bug, || {
        three_nodes(SHORTEST_TIMEOUT)
            .in_layout(Layout::Sharded)
            .run_search_past_intents()
    })
}

fn lost_writes(seed: u64, bug: Option<InjectedBug>) -> Verdict {
    simulate(seed, bug, || group().run_search_of_lost_writes())
}

fn backfill(seed: u64, bug: Option<InjectedBug>) -> Verdict {
    simulate(seed, bug, || group().run_search_during_backfill())
}

fn group() -> World {
    three_nodes(SHORTEST_TIMEOUT).in_single_layout()
}

#[test]
fn queries_agree_with_a_scan() {
    sweep(random_faults, seeds(quick_or_full(4, 24)));
    sweep(lost_writes, seeds(2));
    sweep(stalled_intents, seeds(2));
    sweep(backfill, seeds(2));
}

#[test]
fn a_new_leader_of_a_group_waits_for_the_transactions_that_it_inherits() {
    let run = |seed, bug| {
        simulate(seed, bug, || {
            three_nodes(SHORTEST_TIMEOUT)
                .in_layout(Layout::Sharded)
                .run_search_past_inherited_intents()
        })
    };
    sweep(run, seeds(3));
    is_found_by(
        run,
        InjectedBug::QueriesPastInheritedIntents,
        0,
        &["diverged"],
    );
}

#[test]
fn a_standby_answers_from_a_prefix_of_the_history() {
    sweep(standby, seeds(quick_or_full(2, 4)));
}

#[test]
fn an_eventually_consistent_index_agrees_with_its_keys() {
    sweep(eventual, seeds(4));
}

#[test]
fn followers_answer_unless_a_limit_cuts_ties() {
    sweep(
        |seed, bug| simulate(seed, bug, || group().run_search_at_followers()),
        seeds(2),
    );
}

#[test]
fn documents_and_fields_expire_by_the_time_of_the_leader() {
    let run: Run = |seed, bug| {
        let expiry = ["PEXPIRE doc 200", "HPEXPIRE doc 200 FIELDS 1 n"][seed as usize];
        simulate(seed, bug, || group().run_search_with_wrong_clocks(expiry))
    };
    sweep(run, 0..2);
}

#[test]
fn a_seed_gives_the_same_history_twice() {
    assert_eq!(
        random_faults(1, None).unwrap(),
        random_faults(1, None).unwrap()
    );
    let [steady, stalled] = [0, 100]
        .map(std::time::Duration::from_millis)
        .map(|real_time| {
            simulate(1, None, move || {
                World::new(SHORTEST_TIMEOUT)
                    .stalling(real_time)
                    .run_eventual_search()
            })
        });
    assert_eq!(steady.unwrap(), stalled.unwrap());
}

#[test]
#[ignore = "tests the checkers: tests/run full"]
fn injected_bugs_are_found() {
    let bugs: [(Run, InjectedBug, u64, &str); _] = [
        (random_faults, InjectedBug::SkipsMarks, 0, "stale"),
        (lost_writes, InjectedBug::FindsUncommitted, 0, "diverged"),
        (
            random_faults,
            InjectedBug::QueriesBetweenSnapshots,
            39,
            "torn",
        ),
        (
            random_faults,
            InjectedBug::ReturnsChangedDocument,
            3,
            "contradictory",
        ),
        (random_faults, InjectedBug::MissesOwnWrites, 0, "stale"),
        (stalled_intents, InjectedBug::QueriesPastIntents, 1, "stale"),
        (backfill, InjectedBug::QueriesDuringBackfill, 0, "stale"),
        (
            random_faults,
            InjectedBug::ReusesReadIndex,
            5,
            "stale: Query",
        ),
        (standby, InjectedBug::QueriesDuringCopy, 0, "stale"),
        (eventual, InjectedBug::MergesWithoutMarks, 0, "unequal"),
        (random_faults, InjectedBug::SkipsColdValues, 8, "diverged"),
        (random_faults, InjectedBug::TrustsSavedIndex, 0, "diverged"),
    ];
    std::thread::scope(|scope| {
        for (run, bug, seed, verdict) in bugs {
            scope.spawn(move || is_found_by(run, bug, seed, &[verdict]));
        }
    });
}
