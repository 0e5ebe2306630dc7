//! Reboots lose nothing, and stop the cluster only while its replicas can't tell what was acknowledged (R11).

use coterie_config::Durability::{self, Always, Everysec};
use coterie_config::Layout;

use super::{
    Fault, InjectedBug, SEEDS, SHORTEST_TIMEOUT, Verdict, World, is_found_by, quick_or_full, seeds,
    simulate, sweep, three_nodes,
};

fn group(durability: Durability) -> World {
    three_nodes(SHORTEST_TIMEOUT)
        .with_durability(durability)
        .in_single_layout()
}

fn late_leader(seed: u64, bug: Option<InjectedBug>) -> Verdict {
    let first = [Fault::IdlePowerLoss, Fault::Reboot][seed as usize % 2];
    simulate(seed, bug, move || {
        group(Everysec).run_late_leader(first, Fault::PowerLoss)
    })
}

#[test]
fn random_reboots_lose_nothing() {
    let run = |seed, bug| {
        simulate(seed, bug, move || match seed % 2 {
            0 => World::new(SHORTEST_TIMEOUT).run_reboots(),
            _ => three_nodes(SHORTEST_TIMEOUT)
                .in_single_layout()
                .run_reboots(),
        })
    };
    sweep(run, seeds(quick_or_full(4, SEEDS / 4)));
}

#[test]
fn replicas_that_may_lack_writes_wait_for_the_third() {
    sweep(late_leader, seeds(2));
    is_found_by(late_leader, InjectedBug::ShortMajorityElects, 0, &["lost"]);
}

#[test]
fn a_loss_without_a_reboot_counts_like_one_with_it() {
    let late_leader = |seed, bug| {
        let loss = [Fault::CacheLoss, Fault::FailedSync][seed as usize % 2];
        simulate(seed, bug, move || {
            group(Everysec).run_late_leader(Fault::Stop, loss)
        })
    };
    sweep(late_leader, seeds(4));
    is_found_by(late_leader, InjectedBug::HidesLostTail, 0, &["lost"]);
}

#[test]
fn random_faults_of_volumes_lose_nothing() {
    let run = |seed, bug| {
        simulate(seed, bug, || {
            World::new(SHORTEST_TIMEOUT).run_volume_faults()
        })
    };
    sweep(run, seeds(quick_or_full(4, SEEDS / 4)));
}

#[test]
fn a_candidate_that_has_lost_its_own_vote_is_elected() {
    let run = |seed, bug| {
        simulate(seed, bug, || {
            let world = three_nodes(SHORTEST_TIMEOUT).with_durability(Always);
            world.in_layout(Layout::Sharded).run_lost_vote()
        })
    };
    sweep(run, seeds(2));
    is_found_by(run, InjectedBug::HidesLostVote, 0, &["stuck"]);
}

#[test]
fn a_deposed_leader_overtakes_the_vote_of_a_replica_that_answers_late() {
    let run = |seed, bug| {
        simulate(seed, bug, || {
            let world = three_nodes(SHORTEST_TIMEOUT).in_layout(Layout::Sharded);
            world.run_vote_of_late_replica()
        })
    };
    sweep(run, seeds(2));
    is_found_by(run, InjectedBug::ForgetsHigherTerm, 0, &["stuck"]);
}

#[test]
fn two_of_three_serve_if_nothing_can_be_missing() {
    let run = |seed, bug| {
        let (durability, fault, hits_leader) = [
            (Everysec, Fault::PowerLoss, false),
            (Everysec, Fault::Reboot, true),
            (Always, Fault::PowerLoss, true),
            (Everysec, Fault::Kill, true),
            (Everysec, Fault::CacheLoss, false),
            (Always, Fault::FailedSync, true),
        ][seed as usize % 6];
        simulate(seed, bug, move || {
            group(durability).run_two_of_three(fault, hits_leader)
        })
    };
    sweep(run, seeds(6));
}
