//! A write through a follower takes one round trip, and each rule of early replies is needed.

use coterie_config::Durability;

use super::follower_reads::in_a_layout;
use super::stretch::{ROUND_TRIP, in_either_layout, sites};
use super::{
    InjectedBug, Run, SHORTEST_TIMEOUT, World, few_seeds, is_found_by, simulate, sweep, three_nodes,
};

#[test]
fn a_write_through_a_follower_takes_one_round_trip() {
    let run: Run = |seed, bug| {
        simulate(seed, bug, move || {
            sites(seed, 4, ROUND_TRIP).run_writes_through_followers(ROUND_TRIP)
        })
    };
    sweep(run, few_seeds());
}

#[test]
fn nodes_2_ms_apart_need_no_setting_for_one_round_trip() {
    let run: Run = |seed, bug| {
        simulate(seed, bug, move || {
            let world = three_nodes(SHORTEST_TIMEOUT).stretched(2, 0);
            in_either_layout(world.with_durability(Durability::Everysec), seed)
                .run_writes_through_followers(4)
        })
    };
    sweep(run, few_seeds());
}

#[test]
fn a_write_for_all_replicas_waits_for_the_third() {
    let run: Run = |seed, bug| in_a_layout(seed, bug, World::run_write_to_all);
    sweep(run, few_seeds());
    is_found_by(run, InjectedBug::RepliesWithoutQuorum, 0, &["miscounted"]);
}

#[test]
fn a_write_survives_failures_right_after_its_reply() {
    let run: Run = |seed, bug| in_a_layout(seed, bug, World::run_failure_after_reply);
    sweep(run, few_seeds());
    is_found_by(run, InjectedBug::ReplyOvertakesLog, 0, &["lost"]);
    is_found_by(run, InjectedBug::ReleasesBeforeSync, 1, &["lost"]);
}

#[test]
fn an_origin_that_has_voted_declines_early_replies() {
    let run: Run = |seed, bug| in_a_layout(seed, bug, World::run_reply_during_election);
    sweep(run, few_seeds());
    is_found_by(run, InjectedBug::ReleasesOutOfSync, 1, &["lost"]);
}

#[test]
fn a_lagging_origin_gets_its_reply_after_the_commit() {
    let run: Run = |seed, bug| in_a_layout(seed, bug, World::run_write_through_lagging_origin);
    sweep(run, few_seeds());
    is_found_by(run, InjectedBug::WaitsForOrigin, 0, &["disturbed"]);
}

#[test]
fn a_read_at_the_leader_requests_delayed_acknowledgements() {
    let run: Run = |seed, bug| {
        in_a_layout(seed, bug, |world| {
            world
                .with_durability(Durability::Everysec)
                .run_read_after_delayed_acknowledgements()
        })
    };
    sweep(run, few_seeds());
}
