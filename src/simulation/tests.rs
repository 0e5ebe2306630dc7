//! Runs many seeds: no run may go wrong, unless a flaw is planted.

use std::cell::RefCell;
use std::ops::Range;
use std::panic;
use std::sync::Once;
use std::thread;

use super::faults::Fault;
use super::judge::{Call, Outcome};
use super::world::World;
use super::{Ms, one_of};
use crate::seams::simulated::{self, Flaw};

/// Number of seeds unless `SIMULATION_SEEDS` says otherwise.
const SEEDS: u64 = 2000;

/// One run in this many has a single fault.
const SINGLE_FAULT_EVERY: u64 = 16;

/// How long clients of other nodes may wait then, in simulated time. A packet takes 1 ms here, and a sync up to 5.
const WAITS: [(Fault, Ms); 5] = [
    (Fault::Stop, 60),
    (Fault::Kill, 150),
    (Fault::Freeze, 300),
    (Fault::Cut, 300),
    (Fault::Reject, 300),
];

thread_local!(static PANIC: RefCell<Option<String>> = const { RefCell::new(None) });

/// Runs a seed. A panic counts also where a runtime or `lasting` catches it.
fn run(seed: u64, flaw: Option<Flaw>) -> Result<Vec<Call>, String> {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let before = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            PANIC.with_borrow_mut(|first| _ = first.get_or_insert(format!("panic: {info}")));
            before(info);
        }));
    });
    // A thread of its own leaves nothing behind for the next seed, or for another test.
    let running = thread::spawn(move || {
        simulated::begin(seed, flaw);
        let result = panic::catch_unwind(|| match seed.is_multiple_of(SINGLE_FAULT_EVERY) {
            true => {
                let (fault, limit) = one_of(&WAITS);
                World::of(3, 4, 1).run_one(fault, limit)
            }
            false => World::new().run(),
        });
        PANIC.take().map_or_else(|| result.expect("no panic"), Err)
    });
    running.join().expect("panics are caught")
}

fn number_in(variable: &str) -> Option<u64> {
    let text = std::env::var(variable).ok()?;
    Some(
        text.parse()
            .unwrap_or_else(|_| panic!("{variable} must be a number")),
    )
}

/// Returns the seeds to run. A single one tells what happens in it.
fn seeds() -> Range<u64> {
    match (number_in("SIMULATION_SEED"), number_in("SIMULATION_SEEDS")) {
        (Some(seed), None) => {
            let lines = tracing_subscriber::fmt()
                .without_time()
                .with_ansi(false)
                .with_target(false);
            lines
                .with_max_level(tracing::Level::DEBUG)
                .with_test_writer()
                .init();
            seed..seed + 1
        }
        (first, count) => first.unwrap_or(0)..first.unwrap_or(0) + count.unwrap_or(SEEDS),
    }
}

#[test]
fn every_history_has_one_order() {
    let (seeds, threads) = (
        seeds(),
        thread::available_parallelism().map_or(1, usize::from),
    );
    let share = |turn| {
        let seeds = seeds.clone().skip(turn).step_by(threads);
        let wrong = |seed| Some(format!("SIMULATION_SEED={seed} {}", run(seed, None).err()?));
        thread::spawn(move || {
            seeds
                .filter_map(wrong)
                .inspect(|line| println!("{line}"))
                .collect::<Vec<_>>()
        })
    };
    let shares: Vec<_> = (0..threads).map(share).collect();
    let wrong: Vec<String> = shares
        .into_iter()
        .flat_map(|it| it.join().unwrap())
        .collect();
    assert!(
        wrong.is_empty(),
        "{} runs went wrong:\n{}",
        wrong.len(),
        wrong.join("\n")
    );
}

#[test]
fn a_seed_gives_the_same_history_twice() {
    let mut calls = Vec::new();
    for seed in 0..number_in("SIMULATION_SEEDS").unwrap_or(SEEDS) / 50 {
        let history = run(seed, None);
        assert!(
            history == run(seed, None),
            "seed {seed}: some time or chance does not come from `seams`"
        );
        calls.extend(history.unwrap_or_default());
    }
    // Histories in which all goes well, or nothing does, would prove little.
    let done = calls
        .iter()
        .filter(|call| matches!(call.outcome, Outcome::Done(..)))
        .count();
    assert!(
        (calls.len() / 2..calls.len() * 99 / 100).contains(&done),
        "{done} of {} calls succeed",
        calls.len()
    );
}

/// Checks that some seed has one of these verdicts with the flaw, and none without it.
fn is_found(flaw: Flaw, verdicts: &[&str]) {
    let shows = |seed| {
        let wrong = run(seed, Some(flaw)).err()?;
        let is_it = verdicts.iter().any(|verdict| wrong.starts_with(verdict));
        (is_it && run(seed, None).is_ok()).then(|| format!("{flaw:?} in seed {seed}: {wrong}"))
    };
    println!(
        "{}",
        (0..5 * SEEDS)
            .find_map(shows)
            .expect("a seed shows the flaw")
    );
}

#[test]
fn planted_unsynced_promise() {
    is_found(Flaw::UnsyncedPromise, &["forgotten"]);
}

#[test]
fn planted_worse_copy_leads() {
    is_found(Flaw::WorseCopyLeads, &["lost"]);
}

#[test]
fn planted_start_without_changes() {
    is_found(Flaw::StartWithoutChanges, &["lost", "unequal"]);
}

#[test]
fn planted_counts_copy_apart() {
    is_found(Flaw::CountsCopyApart, &["miscounted"]);
}

#[test]
fn planted_ignores_higher_term() {
    is_found(Flaw::IgnoresHigherTerm, &["lost", "miscounted"]);
}

#[test]
fn planted_filled_without_pieces() {
    is_found(Flaw::FilledWithoutPieces, &["lost", "unequal"]);
}

#[test]
fn planted_reads_without_lease() {
    is_found(Flaw::ReadsWithoutLease, &["stale"]);
}

#[test]
fn planted_promises_during_lease() {
    is_found(Flaw::PromisesDuringLease, &["stale"]);
}

#[test]
fn planted_forgets_operation() {
    is_found(Flaw::ForgetsOperation, &["surplus"]);
}

#[test]
fn planted_hides_lost_tail() {
    is_found(Flaw::HidesLostTail, &["lost"]);
}

#[test]
fn planted_takes_crash_for_old_version() {
    is_found(Flaw::TakesCrashForOldVersion, &["lost", "unequal", "stuck"]);
}

#[test]
fn planted_follower_writes() {
    is_found(Flaw::FollowerWrites, &["unequal", "stuck", "lost"]);
}

#[test]
fn planted_new_set_decides_alone() {
    is_found(Flaw::NewSetDecidesAlone, &["forgotten", "miscounted"]);
}

#[test]
fn planted_keeps_leading() {
    is_found(Flaw::KeepsLeading, &["misplaced"]);
}

#[test]
fn planted_follower_expires() {
    is_found(Flaw::FollowerExpires, &["unequal"]);
}

#[test]
fn planted_no_relay() {
    is_found(Flaw::NoRelay, &["disturbed"]);
}

#[test]
fn planted_takes_earlier_move() {
    is_found(Flaw::TakesEarlierMove, &["unequal", "lost"]);
}
