//! Runs many seeds: no run may go wrong, unless a bug is injected.

mod blocking;
mod clocks;
mod disk_tier;
mod early_replies;
mod follower_reads;
mod group;
mod idle;
mod reboots;
mod records;
mod regions;
mod renames;
mod resync;
mod scale;
#[cfg(feature = "search")]
mod search;
mod series;
mod stretch;
mod subscriptions;
mod two_phase;

use std::cell::RefCell;
use std::io::Write;
use std::ops::Range;
use std::panic::{self, UnwindSafe};
use std::sync::Once;
use std::thread;

use coterie_base::cluster_version::ClusterVersion;
use coterie_base::test_hooks::FastPath;
use coterie_base::test_hooks::simulated::{self, InjectedBug};
use coterie_base::test_hooks::unit_tests::quick_or_full;

use super::faults::Fault;
use super::judge::{Call, Outcome};
use super::machine::CLUSTER_VERSION;
use super::world::World;
use super::world::layouts::Layouts;
use super::{Ms, one_of};

/// Number of seeds unless `SIMULATION_SEEDS` says otherwise.
const SEEDS: u64 = 100;

/// Number of seeds among which one must show an injected bug, unless `SIMULATION_SEEDS` says otherwise.
const SEARCHED_SEEDS: u64 = 10_000;

/// The minimum of `failure-timeout-ms`.
const SHORTEST_TIMEOUT: Ms = 160;

/// One run in this many writes the oldest format, as before an upgrade is finalized, and commits transactions as it does large ones.
const OLD_FORMAT_EVERY: u64 = 3;

/// One run in this many has a single fault.
const SINGLE_FAULT_EVERY: u64 = 16;

/// How long clients of other nodes may wait then, in simulated time. A packet takes 1 ms here, and a sync up to 5.
const WAITS: [(Fault, Ms); 5] = [
    (Fault::Stop, 60),
    (Fault::Kill, 150),
    (Fault::Freeze, 300),
    // Requests go through a third node after at most 260 ms, and the writes of a pipeline then wait for their syncs.
    (Fault::Cut, 320),
    (Fault::Reject, 300),
];

thread_local!(static PANIC: RefCell<Option<String>> = const { RefCell::new(None) });

/// The history of a run, or what is wrong with it.
type Verdict = Result<Vec<Call>, String>;

/// A kind of run.
type Run = fn(u64, Option<InjectedBug>) -> Verdict;

/// Runs the cluster and the faults that follow from a seed.
fn run(seed: u64, bug: Option<InjectedBug>) -> Verdict {
    simulate(seed, bug, move || match seed % SINGLE_FAULT_EVERY {
        0 => {
            let (fault, limit) = one_of(&WAITS);
            three_nodes(SHORTEST_TIMEOUT).run_one(fault, limit)
        }
        // Some faults are shorter than this timeout, and some longer.
        15 => World::new(500).run(),
        _ => World::new(SHORTEST_TIMEOUT).run(),
    })
}

/// Runs the cluster, the layout, the faults and the transactions that follow from a seed.
fn run_transactions(seed: u64, bug: Option<InjectedBug>) -> Verdict {
    simulate(seed, bug, || {
        let layouts = Layouts::choose();
        World::with_layouts(layouts, SHORTEST_TIMEOUT).run_transactions(layouts)
    })
}

fn repeated_move(seed: u64, bug: Option<InjectedBug>) -> Verdict {
    simulate(seed, bug, || {
        World::of(4, 2, one_of(&[1, 4, 8]), SHORTEST_TIMEOUT).run_repeated_move()
    })
}

fn broken_pipeline(seed: u64, bug: Option<InjectedBug>) -> Verdict {
    simulate(seed, bug, || {
        three_nodes(SHORTEST_TIMEOUT).run_broken_pipeline()
    })
}

fn three_nodes(failure_timeout: Ms) -> World {
    World::of(3, 4, 1, failure_timeout)
}

/// Runs a scenario with a seed. A panic counts also where a runtime or `supervised` catches it.
fn simulate(
    seed: u64,
    bug: Option<InjectedBug>,
    scenario: impl FnOnce() -> Verdict + Send + UnwindSafe + 'static,
) -> Verdict {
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
        simulated::begin(seed, bug);
        if seed % OLD_FORMAT_EVERY == OLD_FORMAT_EVERY - 1 {
            CLUSTER_VERSION.set(ClusterVersion::OLDEST_WRITTEN);
            simulated::close(FastPath::ParallelCommit);
        }
        let result = panic::catch_unwind(scenario);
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
fn seeds(by_default: u64) -> Range<u64> {
    match (number_in("SIMULATION_SEED"), number_in("SIMULATION_SEEDS")) {
        (Some(seed), None) => {
            let lines = tracing_subscriber::fmt()
                .without_time()
                .with_ansi(false)
                .with_target(false);
            // Another test may have been first.
            let _ = lines
                .with_max_level(tracing::Level::DEBUG)
                .with_test_writer()
                .try_init();
            seed..seed + 1
        }
        (first, count) => first.unwrap_or(0)..first.unwrap_or(0) + count.unwrap_or(by_default),
    }
}

#[test]
fn every_history_has_one_order() {
    sweep(run, seeds(quick_or_full(SINGLE_FAULT_EVERY, SEEDS)));
}

/// With this seed, a candidate gets a new incarnation between its request for votes and their arrival.
#[test]
fn a_term_of_a_former_incarnation_does_not_begin() {
    sweep(run, 471_100_089..471_100_090);
}

#[test]
fn transactions_are_strictly_serializable() {
    sweep(run_transactions, seeds(quick_or_full(6, SEEDS / 4)));
}

/// Runs seeds on all cores, and fails with those that go wrong.
fn sweep(run: Run, seeds: Range<u64>) {
    let threads = thread::available_parallelism().map_or(1, usize::from);
    let share = |turn| {
        let seeds = seeds.clone().skip(turn).step_by(threads);
        let wrong = move |seed| Some(format!("SIMULATION_SEED={seed} {}", run(seed, None).err()?));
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
    for (seed, run) in seeds(3).flat_map(|seed| [run as Run, run_transactions].map(|it| (seed, it)))
    {
        let history = run(seed, None);
        assert!(
            history == run(seed, None),
            "seed {seed}: some time or chance does not come from `test_hooks`"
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

/// Returns the seeds of tests that run each of them several times.
fn few_seeds() -> Range<u64> {
    let first = number_in("SIMULATION_SEED").unwrap_or(0);
    first..first + (number_in("SIMULATION_SEEDS").unwrap_or(SEEDS) / 50).max(3)
}

#[test]
fn a_pause_below_the_failure_timeout_causes_no_failover_and_no_error() {
    for seed in few_seeds().take(quick_or_full(1, usize::MAX)) {
        // Longer than every default timeout, that of a broken connection included.
        let pause =
            |timeout| simulate(seed, None, move || three_nodes(timeout).run_pause(2800, 0)).err();
        assert_eq!(pause(3000), None, "seed {seed}");
        assert!(
            pause(2500).is_some_and(|wrong| wrong.starts_with("hasty")),
            "seed {seed}"
        );
    }
}

#[test]
fn a_longer_failure_timeout_delays_only_the_failover_of_a_silent_node() {
    const TIMEOUT: Ms = 2000;
    let seeds = few_seeds().take(quick_or_full(1, usize::MAX));
    for (seed, (fault, limit)) in seeds.flat_map(|seed| WAITS.map(|wait| (seed, wait))) {
        let limit = match fault {
            Fault::Stop | Fault::Kill => limit,
            _ => limit + TIMEOUT - SHORTEST_TIMEOUT,
        };
        let verdict = simulate(seed, None, move || {
            three_nodes(TIMEOUT).run_one(fault, limit)
        });
        assert_eq!(verdict.err(), None, "seed {seed}");
    }
}

#[test]
fn a_node_with_a_stale_topology_hands_over_without_errors() {
    for seed in few_seeds() {
        let verdict = simulate(seed, None, || {
            three_nodes(SHORTEST_TIMEOUT).run_stale_topology(450)
        });
        assert_eq!(verdict.err(), None, "seed {seed}");
    }
}

#[test]
fn a_repeated_move_loses_no_write() {
    for seed in few_seeds() {
        assert_eq!(repeated_move(seed, None).err(), None, "seed {seed}");
    }
}

#[test]
fn a_pipeline_keeps_its_order_across_a_reconnection() {
    for seed in few_seeds() {
        assert_eq!(broken_pipeline(seed, None).err(), None, "seed {seed}");
    }
}

#[test]
fn a_large_value_excuses_a_pause() {
    let scenarios = [World::run_pause, World::run_read_without_lease];
    let seeds = few_seeds().take(quick_or_full(1, usize::MAX));
    for (seed, scenario) in seeds.flat_map(|seed| scenarios.map(|it| (seed, it))) {
        let after = |bytes| {
            simulate(seed, None, move || {
                scenario(three_nodes(SHORTEST_TIMEOUT), 750, bytes)
            })
            .err()
        };
        assert_eq!(after(64_000_000), None, "seed {seed}");
        assert_ne!(after(1000), None, "seed {seed}");
    }
}

/// Checks that a seed has one of these verdicts with the injected bug, and none without it. A change of the code changes
/// what a seed does, so another one is searched if the `known` one no longer shows the bug.
fn is_found(bug: InjectedBug, known: u64, verdicts: &[&str]) {
    is_found_by(run, bug, known, verdicts);
}

/// The same with a scenario of its own, for a bug that random faults rarely show.
fn is_found_by(run: Run, bug: InjectedBug, known: u64, verdicts: &[&str]) {
    let is_it = |wrong: &String| verdicts.iter().any(|verdict| wrong.starts_with(verdict));
    let verdict = |seed| {
        run(seed, Some(bug))
            .err()
            .filter(|wrong| is_it(wrong) && run(seed, None).is_ok())
    };
    if verdict(known).is_none() {
        let (seed, wrong) = (0..number_in("SIMULATION_SEEDS").unwrap_or(SEARCHED_SEEDS))
            .find_map(|seed| Some((seed, verdict(seed)?)))
            .unwrap_or_else(|| panic!("no seed shows {bug:?}"));
        // Unlike `eprintln!`, this is shown although the test passes.
        let mut stderr = std::io::stderr();
        writeln!(
            stderr,
            "{}: to save this search, give {bug:?} the seed {seed} ({wrong:.40})",
            file!()
        )
        .unwrap();
    }
}

#[test]
#[ignore = "tests the checkers: tests/run full"]
fn transactions_reveal_injected_bugs() {
    is_found_by(
        run_transactions,
        InjectedBug::ForgetsOperation,
        7,
        &["surplus: ledger"],
    );
}

#[test]
#[ignore = "tests the checkers: tests/run full"]
fn injected_unsynced_vote() {
    is_found(InjectedBug::UnsyncedVote, 10, &["forgotten"]);
}

#[test]
#[ignore = "tests the checkers: tests/run full"]
fn injected_worse_copy_leads() {
    is_found(InjectedBug::WorseCopyLeads, 3, &["lost"]);
}

#[test]
#[ignore = "tests the checkers: tests/run full"]
fn injected_start_without_changes() {
    is_found(InjectedBug::StartWithoutChanges, 3, &["lost", "unequal"]);
}

#[test]
#[ignore = "tests the checkers: tests/run full"]
fn injected_counts_copy_apart() {
    is_found(InjectedBug::CountsCopyApart, 1, &["miscounted"]);
}

#[test]
#[ignore = "tests the checkers: tests/run full"]
fn injected_ignores_higher_term() {
    is_found(InjectedBug::IgnoresHigherTerm, 18, &["lost", "miscounted"]);
}

#[test]
#[ignore = "tests the checkers: tests/run full"]
fn injected_snapshot_without_chunks() {
    is_found(InjectedBug::SnapshotWithoutChunks, 4, &["lost", "unequal"]);
}

#[test]
#[ignore = "tests the checkers: tests/run full"]
fn injected_reads_without_lease() {
    is_found(InjectedBug::ReadsWithoutLease, 6, &["stale"]);
}

#[test]
fn injected_votes_during_lease() {
    is_found_by(
        stretch::shortened_lease,
        InjectedBug::VotesDuringLease,
        0,
        &["stale"],
    );
}

#[test]
#[ignore = "tests the checkers: tests/run full"]
fn injected_forgets_operation() {
    is_found(InjectedBug::ForgetsOperation, 1, &["surplus"]);
}

#[test]
#[ignore = "tests the checkers: tests/run full"]
fn injected_hides_lost_tail() {
    is_found(InjectedBug::HidesLostTail, 30, &["lost"]);
}

#[test]
#[ignore = "tests the checkers: tests/run full"]
fn injected_takes_crash_for_old_version() {
    is_found(
        InjectedBug::TakesCrashForOldVersion,
        11,
        &["lost", "unequal", "stuck"],
    );
}

#[test]
#[ignore = "tests the checkers: tests/run full"]
fn injected_follower_writes() {
    is_found(
        InjectedBug::FollowerWrites,
        0,
        &["unequal", "stuck", "lost"],
    );
}

#[test]
#[ignore = "tests the checkers: tests/run full"]
fn injected_new_set_decides_alone() {
    is_found(
        InjectedBug::NewSetDecidesAlone,
        1,
        &["forgotten", "miscounted"],
    );
}

#[test]
#[ignore = "tests the checkers: tests/run full"]
fn injected_keeps_leading() {
    is_found(InjectedBug::KeepsLeading, 0, &["misplaced"]);
}

#[test]
#[ignore = "tests the checkers: tests/run full"]
fn injected_follower_expires() {
    is_found(InjectedBug::FollowerExpires, 6, &["unequal"]);
}

#[test]
fn injected_no_relay() {
    let single_fault: Run = |seed, bug| run(seed * SINGLE_FAULT_EVERY, bug);
    is_found_by(single_fault, InjectedBug::NoRelay, 25, &["disturbed"]);
}

#[test]
fn injected_takes_earlier_move() {
    is_found_by(
        repeated_move,
        InjectedBug::TakesEarlierMove,
        1,
        &["unequal", "lost"],
    );
}

#[test]
fn injected_ignores_predecessor() {
    is_found_by(
        broken_pipeline,
        InjectedBug::IgnoresPredecessor,
        0,
        &["reordered"],
    );
}
