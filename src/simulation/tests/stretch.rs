//! A cluster over distant sites is as fast as its round trip allows, and safe with any settings.

use std::ops::Range;

use super::{
    Fault, InjectedBug, Ms, Run, SEEDS, SHORTEST_TIMEOUT, World, is_found_by, one_of, seeds,
    simulate, sweep, three_nodes,
};

pub(super) const ROUND_TRIP: Ms = 80;

/// These runs are long, so each test takes only a part of the seeds.
fn percent_of_seeds(percent: u64) -> Range<u64> {
    let Range { start, end } = seeds(SEEDS);
    start..start + ((end - start) * percent).div_ceil(100)
}

pub(super) fn in_either_layout(world: World, seed: u64) -> World {
    match seed % 2 {
        0 => world.in_single_layout(),
        _ => world,
    }
}

/// Returns three sites. Each packet takes half the round trip, give or take `jitter`.
pub(super) fn sites(seed: u64, jitter: Ms, setting: Ms) -> World {
    let world = World::of(3, 4, 2 * jitter + 1, SHORTEST_TIMEOUT);
    in_either_layout(world, seed).stretched(ROUND_TRIP / 2 - jitter, setting)
}

#[test]
fn reads_at_the_leader_do_not_wait_and_writes_take_one_round_trip() {
    fn run(seed: u64, setting: Ms) -> super::Verdict {
        simulate(seed, None, move || {
            sites(seed, 4, setting).run_distant_requests(ROUND_TRIP * 11 / 10)
        })
    }
    sweep(|seed, _| run(seed, ROUND_TRIP), percent_of_seeds(2));
    assert!(run(0, 0).is_err(), "the setting makes the difference");
}

#[test]
fn a_read_waits_for_the_commit_of_its_own_key() {
    let run: Run = |seed, bug| {
        simulate(seed, bug, move || {
            sites(seed, 4, ROUND_TRIP).run_read_of_lost_write()
        })
    };
    sweep(run, percent_of_seeds(1));
    assert!(run(0, Some(InjectedBug::ReadsUncommitted)).is_err());
}

#[test]
fn jitter_causes_no_election() {
    sweep(
        |seed, bug| {
            simulate(seed, bug, move || {
                sites(seed, 30, ROUND_TRIP).run_undisturbed(10_000)
            })
        },
        percent_of_seeds(2),
    );
}

#[test]
fn commands_without_keys_outlast_a_long_election() {
    let run: Run = |seed, bug| {
        simulate(seed, bug, move || {
            let world = in_either_layout(World::of(3, 4, 9, SHORTEST_TIMEOUT), seed);
            let command = ["DBSIZE", "SCAN 0 COUNT 1000"][seed as usize / 2 % 2];
            world
                .stretched(200, 400)
                .run_command_in_election(command, 5000)
        })
    };
    sweep(run, percent_of_seeds(4));
}

#[test]
fn a_failover_takes_at_most_ten_round_trips() {
    let run: Run = |seed, bug| {
        let fault = [Fault::Stop, Fault::Kill, Fault::Freeze][seed as usize % 3];
        simulate(seed, bug, move || {
            sites(seed, 4, ROUND_TRIP).run_distant_failover(fault, 10 * ROUND_TRIP)
        })
    };
    sweep(run, percent_of_seeds(3));
}

#[test]
fn leaders_move_to_their_zone() {
    sweep(
        |seed, bug| {
            simulate(seed, bug, move || {
                sites(seed, 4, ROUND_TRIP).run_leader_zones()
            })
        },
        percent_of_seeds(2),
    );
}

pub(super) fn shortened_lease(seed: u64, bug: Option<InjectedBug>) -> super::Verdict {
    simulate(seed, bug, move || {
        three_nodes(SHORTEST_TIMEOUT)
            .stretched(0, 400)
            .run_shortened_lease(seed % 2 == 1)
    })
}

#[test]
fn a_lease_outlasts_a_lower_setting_and_a_restart() {
    sweep(shortened_lease, percent_of_seeds(2));
    is_found_by(
        shortened_lease,
        InjectedBug::IgnoresLeaseExtension,
        0,
        &["stale"],
    );
    is_found_by(
        shortened_lease,
        InjectedBug::ForgetsLeaseExtension,
        1,
        &["stale"],
    );
}

#[test]
fn every_history_has_one_order_with_any_settings() {
    let run: Run = |seed, bug| {
        simulate(seed, bug, move || {
            let world = in_either_layout(World::new(SHORTEST_TIMEOUT), seed);
            world
                .stretched(one_of(&[0, 10, 40]), ROUND_TRIP)
                .run_with_changing_settings()
        })
    };
    sweep(run, percent_of_seeds(3));
}
