//! Each rule of distributed transactions has a schedule that goes wrong without it.

use coterie_config::config::{Durability, Layout};
use coterie_executor::node::distributed::Breakpoint::{Decided, Executed, Prepared};

use super::{DEFAULT_TIMEOUT, Flaw, simulate};
use crate::simulation::world::two_phase::{Schedule, Seen};

fn expect(flaw: Option<Flaw>, schedule: fn(Schedule) -> Seen, expected: &'static str) {
    let verdict = simulate(0, flaw, move || {
        match schedule(Schedule::new(DEFAULT_TIMEOUT)?)? {
            seen if seen == expected => Ok(Vec::new()),
            seen => Err(format!("{seen} instead of {expected}")),
        }
    });
    assert_eq!(verdict.err(), None, "{flaw:?}");
}

fn reveals(flaw: Flaw, schedule: fn(Schedule) -> Seen, [right, wrong]: [&'static str; 2]) {
    expect(None, schedule, right);
    expect(Some(flaw), schedule, wrong);
}

#[test]
fn a_write_waits_for_a_lock() {
    reveals(
        Flaw::IgnoresKeyLocks,
        Schedule::write_a_locked_key,
        ["1 1x", "1 1"],
    );
}

#[test]
fn a_neighbour_waits_for_a_lock() {
    expect(None, Schedule::batch_on_a_locked_key, "1 2 2");
}

#[test]
fn a_lost_read_lock_aborts_the_attempt() {
    reveals(
        Flaw::SkipsReadValidation,
        Schedule::change_a_key_whose_read_lock_is_lost,
        ["2 2", "0 2"],
    );
}

#[test]
fn a_key_expires_before_a_transaction_or_not_at_all() {
    reveals(
        Flaw::IgnoresExpiredLock,
        |it| it.persist_a_key_that_expires(Executed),
        ["0 0", "1 0"],
    );
    reveals(
        Flaw::ExpiresWhilePrepared,
        |it| it.persist_a_key_that_expires(Decided),
        ["1 1", "1 0"],
    );
}

#[test]
fn a_resynchronized_leader_has_the_prepared_changes() {
    reveals(
        Flaw::ForgetsPrepared,
        Schedule::replace_a_prepared_leader,
        ["1 1", "1 0"],
    );
}

#[test]
fn a_suspected_coordinator_cannot_commit_its_attempt() {
    reveals(
        Flaw::AbortsWithoutFence,
        Schedule::suspect_a_live_coordinator,
        ["1 1", "1 0"],
    );
}

#[test]
fn a_step_that_comes_after_the_question_of_a_participant_does_not_commit() {
    for (flaw, expected) in [(None, "1 1"), (Some(Flaw::IgnoresFencingToken), "1 0")] {
        let verdict = simulate(0, flaw, move || {
            // With this failure timeout, the step waits for its link instead of going around it.
            let seen = Schedule::new(2000)?.delay_the_step_of_the_home()?;
            (seen == expected).then(Vec::new).ok_or(seen)
        });
        assert_eq!(verdict.err(), None, "{flaw:?}");
    }
}

#[test]
fn participants_learn_the_outcome_from_the_home() {
    reveals(
        Flaw::ForgetsDecisionEarly,
        |it| it.kill_the_coordinator(Decided, Layout::Sharded),
        ["1 1", "1 0"],
    );
}

#[test]
fn transactions_are_resolved_after_the_layout_has_become_single() {
    expect(
        None,
        |it| it.kill_the_coordinator(Prepared, Layout::Single),
        "0 0",
    );
    expect(
        None,
        |it| it.kill_the_coordinator(Decided, Layout::Single),
        "1 1",
    );
}

#[test]
fn a_read_sees_one_moment() {
    reveals(
        Flaw::ReadsOnce,
        Schedule::read_around_two_writes,
        ["1 1", "0 1"],
    );
}

#[test]
fn planted_decision_without_an_intent_loses_a_write() {
    expect(
        Some(Flaw::DecidesWithoutIntent),
        Schedule::suspect_a_live_coordinator,
        "0 0",
    );
}

#[test]
fn a_transaction_is_whole_after_all_nodes_lose_power() {
    let points = [(Prepared, "0 0"), (Decided, "1 1")];
    let durabilities = [Durability::Always, Durability::Everysec, Durability::Os];
    for (durability, (point, expected)) in durabilities
        .into_iter()
        .flat_map(|it| points.map(|point| (it, point)))
    {
        let verdict = simulate(0, None, move || {
            let seen = Schedule::with(durability, DEFAULT_TIMEOUT)?.cut_all_power(point)?;
            (seen == expected).then(Vec::new).ok_or(seen)
        });
        assert_eq!(verdict.err(), None, "{durability:?}, {point:?}");
    }
}
