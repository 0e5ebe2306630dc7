//! Each rule of distributed transactions has a schedule that goes wrong without it.

use coterie_config::{Durability, Layout};
use coterie_executor::node::distributed::Breakpoint::{Decided, Executed, Prepared};

use super::{
    InjectedBug, OLD_FORMAT_EVERY, Run, SHORTEST_TIMEOUT, few_seeds, is_found_by, simulate, sweep,
};
use crate::simulation::world::two_phase::{HOME, PARTICIPANT, Schedule, Seen};

/// The seeds with which all participants vote at once, and with which the home decides, as in a large transaction.
const PARALLEL: u64 = 0;
const IN_TURN: u64 = OLD_FORMAT_EVERY - 1;

const DURABILITIES: [Durability; 3] = [Durability::Always, Durability::Everysec, Durability::Os];

type Steps = fn(Schedule) -> Seen;

fn expect_with(
    (seed, durability): (u64, Durability),
    bug: Option<InjectedBug>,
    schedule: Steps,
    expected: &'static str,
) {
    let verdict = simulate(seed, bug, move || {
        match schedule(Schedule::with(durability, SHORTEST_TIMEOUT)?)? {
            seen if seen == expected => Ok(Vec::new()),
            seen => Err(format!("{seen} instead of {expected}")),
        }
    });
    assert_eq!(verdict.err(), None, "{bug:?}, seed {seed}, {durability:?}");
}

fn expect(bug: Option<InjectedBug>, schedule: Steps, expected: &'static str) {
    expect_with((PARALLEL, Durability::Everysec), bug, schedule, expected);
    expect_with((IN_TURN, Durability::Always), bug, schedule, expected);
}

fn reveals(bug: InjectedBug, schedule: Steps, [right, wrong]: [&'static str; 2]) {
    expect(None, schedule, right);
    expect(Some(bug), schedule, wrong);
}

/// The same for a rule of only one way to commit.
fn reveals_in(seed: u64, bug: InjectedBug, schedule: Steps, [right, wrong]: [&'static str; 2]) {
    expect(None, schedule, right);
    expect_with((seed, Durability::Everysec), Some(bug), schedule, wrong);
}

#[test]
fn a_write_waits_for_a_lock() {
    reveals(
        InjectedBug::IgnoresKeyLocks,
        Schedule::write_a_locked_key,
        ["1 1x", "1 1"],
    );
}

#[test]
fn a_blocking_command_waits_for_a_lock() {
    expect(None, |it| it.pop_a_locked_key(PARTICIPANT), "list{d} job");
    expect(None, |it| it.pop_a_locked_key(HOME), "list{d} job");
}

#[test]
fn a_neighbour_waits_for_a_lock() {
    expect(None, Schedule::batch_on_a_locked_key, "1 2 2");
}

#[test]
fn a_lost_read_lock_aborts_the_attempt() {
    reveals(
        InjectedBug::SkipsReadValidation,
        Schedule::change_a_key_whose_read_lock_is_lost,
        ["2 2", "0 2"],
    );
}

#[test]
fn a_key_expires_before_a_transaction_or_not_at_all() {
    reveals(
        InjectedBug::IgnoresExpiredLock,
        |it| it.persist_a_key_that_expires(Executed),
        ["0 0", "1 0"],
    );
    reveals(
        InjectedBug::ExpiresWhilePrepared,
        |it| it.persist_a_key_that_expires(Decided),
        ["1 1", "1 0"],
    );
}

#[test]
fn a_resynchronized_leader_has_the_prepared_changes() {
    reveals(
        InjectedBug::ForgetsPrepared,
        Schedule::replace_a_prepared_leader,
        ["1 1", "1 0"],
    );
}

#[test]
fn a_suspected_coordinator_cannot_commit_its_attempt() {
    reveals(
        InjectedBug::AbortsWithoutFence,
        Schedule::suspect_a_live_coordinator,
        ["1 1", "1 0"],
    );
}

#[test]
fn a_transaction_waits_for_one_round_of_syncs_at_any_durability() {
    for durability in DURABILITIES {
        let schedule = Schedule::count_rounds_of_syncs;
        expect_with((PARALLEL, durability), None, schedule, "2 Some(\"+OK\")");
        expect_with((IN_TURN, durability), None, schedule, "1 None");
    }
}

#[test]
fn transactions_share_their_packets() {
    expect(None, Schedule::count_packets, "shared");
}

#[test]
fn calls_on_the_small_keys_of_a_script_take_no_round_trips() {
    let schedule = Schedule::count_rounds_of_a_script;
    let setting = (PARALLEL, Durability::Everysec);
    expect_with(setting, None, schedule, "11 11 11 true");
}

#[test]
fn changes_of_fetched_keys_travel_with_the_votes() {
    let (bug, schedule) = (
        InjectedBug::DropsUnsentChanges,
        Schedule::count_rounds_of_a_script,
    );
    let setting = (PARALLEL, Durability::Everysec);
    expect_with(setting, Some(bug), schedule, "10 0 0 true");
}

#[test]
fn recovery_aborts_if_a_vote_is_missing() {
    let schedule: Steps = |it| it.lose_the_message_to(PARTICIPANT, Executed);
    reveals_in(
        PARALLEL,
        InjectedBug::CommitsUnprepared,
        schedule,
        ["0 0", "1 0"],
    );
    expect(None, |it| it.lose_the_message_to(HOME, Executed), "0 0");
}

#[test]
fn recovery_commits_what_one_participant_has_applied() {
    for bug in [InjectedBug::AbortsPrepared, InjectedBug::DropsEvidence] {
        let schedule: Steps = |it| it.lose_the_message_to(HOME, Decided);
        reveals_in(PARALLEL, bug, schedule, ["1 1", "0 1"]);
    }
    expect(
        None,
        |it| it.lose_the_message_to(PARTICIPANT, Decided),
        "1 1",
    );
}

#[test]
fn an_acknowledged_transaction_survives_the_loss_of_all_power() {
    let run: Run = |seed, bug| {
        simulate(PARALLEL + seed * OLD_FORMAT_EVERY, bug, || {
            let schedule = Schedule::with(Durability::Everysec, SHORTEST_TIMEOUT)?;
            let seen = schedule.cut_all_power_after_the_reply()?;
            (seen == "1 1")
                .then(Vec::new)
                .ok_or(format!("lost: {seen}"))
        })
    };
    sweep(run, few_seeds());
    is_found_by(run, InjectedBug::SkipsPrepareSync, 1, &["lost"]);
}

#[test]
fn a_scan_waits_for_prepared_transactions() {
    let keys: Steps = |it| it.scan_before_the_changes_are_applied("KEYS new*");
    reveals(InjectedBug::ScansPastIntents, keys, ["new{d}", ""]);
    let scan: Steps = |it| {
        let found = it.scan_before_the_changes_are_applied("SCAN 0 MATCH new* COUNT 999");
        found.map(|it| it.contains("new").to_string())
    };
    reveals(InjectedBug::ScansPastIntents, scan, ["true", "false"]);
}

#[test]
fn participants_learn_the_outcome_from_the_home() {
    reveals_in(
        IN_TURN,
        InjectedBug::ForgetsDecisionEarly,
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
        InjectedBug::ReadsOnce,
        Schedule::read_around_two_writes,
        ["1 1", "0 1"],
    );
}

#[test]
fn injected_decision_without_an_intent_loses_a_write() {
    expect(
        Some(InjectedBug::DecidesWithoutIntent),
        Schedule::suspect_a_live_coordinator,
        "0 0",
    );
}

#[test]
fn a_transaction_is_whole_after_all_nodes_lose_power() {
    for settings in DURABILITIES
        .into_iter()
        .flat_map(|it| [(PARALLEL, it), (IN_TURN, it)])
    {
        expect_with(settings, None, |it| it.cut_all_power(Prepared), "0 0");
        expect_with(settings, None, |it| it.cut_all_power(Decided), "1 1");
    }
}
