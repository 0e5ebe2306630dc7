//! Partial resynchronizations succeed, unless one of their rules is broken.

use super::{Fault, InjectedBug, SHORTEST_TIMEOUT, Verdict, World, few_seeds, simulate};
use crate::simulation::world::resync::Interruption;

/// Returns what goes wrong in a scenario, with the layout that a seed chooses.
fn run(seed: u64, bug: Option<InjectedBug>, scenario: fn(World) -> Verdict) -> Option<String> {
    let world = |partitions| World::of(3, partitions, 1, SHORTEST_TIMEOUT);
    simulate(seed, bug, move || {
        scenario(match seed % 3 {
            0 => world(1),
            1 => world(4),
            _ => world(4).in_single_layout(),
        })
    })
    .err()
}

fn holds(scenario: fn(World) -> Verdict) {
    for seed in few_seeds() {
        assert_eq!(run(seed, None, scenario), None, "seed {seed}");
    }
}

fn fails_only_with(bug: InjectedBug, scenario: fn(World) -> Verdict) {
    holds(scenario);
    let wrong = run(0, Some(bug), scenario).expect("the bug shows");
    assert!(wrong.starts_with("unequal"), "{wrong}");
}

#[test]
fn followers_catch_up_across_terms_and_restarts() {
    fails_only_with(InjectedBug::ReplaysOnlyCurrentTerm, World::run_catch_up);
}

#[test]
fn a_returning_leader_loses_its_uncommitted_writes() {
    fails_only_with(InjectedBug::KeepsDivergedKeys, World::run_rewind);
}

#[test]
fn an_interrupted_resynchronization_resumes() {
    fails_only_with(InjectedBug::ResumesWithoutDivergedKeys, |world| {
        world.run_resumption(Interruption::Reconnection)
    });
    // Recovery runs on other threads, which have no injected bugs.
    holds(|world| world.run_resumption(Interruption::Restart));
    holds(|world| world.run_resumption(Interruption::RestartFromCheckpoint));
    holds(|world| world.run_resumption(Interruption::Failover));
}

#[test]
fn a_key_that_expired_only_on_a_former_leader_comes_back() {
    fails_only_with(InjectedBug::IgnoresEarlyExpiry, World::run_early_expiry);
}

fn group() -> World {
    World::of(3, 4, 1, SHORTEST_TIMEOUT).in_single_layout()
}

fn holds_in_a_group(scenario: fn(World) -> Verdict) {
    for seed in few_seeds().step_by(2) {
        let verdict = simulate(seed, None, move || scenario(group()));
        assert_eq!(verdict.err(), None, "seed {seed}");
    }
}

#[test]
fn a_key_that_expired_only_on_a_former_leader_leaves_no_event() {
    holds_in_a_group(World::run_early_expiry_event);
    let bug = Some(InjectedBug::KeepsDivergedExpiries);
    let verdict = simulate(0, bug, || group().run_early_expiry_event());
    assert!(verdict.is_err_and(|it| it.starts_with("surplus")));
}

#[test]
fn followers_sync_their_logs_before_they_may_vote() {
    holds_in_a_group(|world| world.run_early_sync(Fault::Kill));
    holds_in_a_group(|world| world.run_early_sync(Fault::Freeze));
}

#[test]
fn a_stopping_leader_finishes_a_resynchronization() {
    holds_in_a_group(World::run_stop_during_catch_up);
}
