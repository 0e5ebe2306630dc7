//! A write through a follower takes one round trip, and each rule of early replies is needed.

use coterie_config::Durability;

use super::follower_reads::in_a_layout;
use super::stretch::{ROUND_TRIP, in_either_layout, sites};
use super::{
    Flaw, Run, SHORTEST_TIMEOUT, World, few_seeds, is_found_by, simulate, sweep, three_nodes,
};

#[test]
fn a_write_through_a_follower_takes_one_round_trip() {
    let run: Run = |seed, flaw| {
        simulate(seed, flaw, move || {
            sites(seed, 4, ROUND_TRIP).run_writes_through_followers(ROUND_TRIP)
        })
    };
    sweep(run, few_seeds());
}

#[test]
fn nodes_2_ms_apart_need_no_setting_for_one_round_trip() {
    let run: Run = |seed, flaw| {
        simulate(seed, flaw, move || {
            let world = three_nodes(SHORTEST_TIMEOUT).stretched(2, 0);
            in_either_layout(world.with_durability(Durability::Everysec), seed)
                .run_writes_through_followers(4)
        })
    };
    sweep(run, few_seeds());
}

#[test]
fn a_write_for_all_replicas_waits_for_the_third() {
    let run: Run = |seed, flaw| in_a_layout(seed, flaw, World::run_write_to_all);
    sweep(run, few_seeds());
    is_found_by(run, Flaw::RepliesWithoutQuorum, 0, &["miscounted"]);
}

#[test]
fn a_write_survives_failures_right_after_its_reply() {
    let run: Run = |seed, flaw| in_a_layout(seed, flaw, World::run_failure_after_reply);
    sweep(run, few_seeds());
    is_found_by(run, Flaw::ReplyOvertakesLog, 0, &["lost"]);
    is_found_by(run, Flaw::ReleasesBeforeSync, 1, &["lost"]);
}

#[test]
fn an_origin_that_has_voted_declines_early_replies() {
    let run: Run = |seed, flaw| in_a_layout(seed, flaw, World::run_reply_during_election);
    sweep(run, few_seeds());
    is_found_by(run, Flaw::ReleasesOutOfSync, 1, &["lost"]);
}

#[test]
fn a_lagging_origin_gets_its_reply_after_the_commit() {
    let run: Run = |seed, flaw| in_a_layout(seed, flaw, World::run_write_through_lagging_origin);
    sweep(run, few_seeds());
    is_found_by(run, Flaw::WaitsForOrigin, 0, &["disturbed"]);
}

#[test]
fn a_read_at_the_leader_requests_delayed_acknowledgements() {
    let run: Run = |seed, flaw| {
        in_a_layout(seed, flaw, |world| {
            world
                .with_durability(Durability::Everysec)
                .run_read_after_delayed_acknowledgements()
        })
    };
    sweep(run, few_seeds());
}
