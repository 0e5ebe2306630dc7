//! A standby always has a prefix of its primary's history, and no half transaction after a promotion.

use super::Layouts::{self, Sharded, Single};
use super::{InjectedBug, SHORTEST_TIMEOUT, Verdict, is_found_by, seeds, simulate, sweep};
use crate::simulation::world::regions::Regions;
use crate::simulation::world::workload::Workload;

fn random_faults(seed: u64, bug: Option<InjectedBug>) -> Verdict {
    simulate(seed, bug, || {
        let [primary, standby] = [(); 2].map(|()| Workload::choose(Layouts::choose()));
        Regions::new(primary, standby, SHORTEST_TIMEOUT).run()
    })
}

/// Four seeds in a row have all pairs of layouts.
fn steady(seed: u64) -> Regions {
    let [primary, standby] =
        [seed, seed / 2].map(|it| Workload::steady([Single, Sharded][it as usize % 2]));
    Regions::new(primary, standby, SHORTEST_TIMEOUT)
}

fn lost_nodes(seed: u64, bug: Option<InjectedBug>) -> Verdict {
    simulate(seed, bug, move || steady(seed).run_lost_nodes())
}

fn promotion(seed: u64, bug: Option<InjectedBug>) -> Verdict {
    simulate(seed, bug, move || steady(seed).run_takeover(false))
}

fn interrupted_batch(seed: u64, bug: Option<InjectedBug>) -> Verdict {
    simulate(seed, bug, || {
        let [primary, standby] = [Single, Sharded].map(Workload::steady);
        Regions::new(primary, standby, SHORTEST_TIMEOUT).run_interrupted_batch()
    })
}

fn switchover(seed: u64, bug: Option<InjectedBug>) -> Verdict {
    simulate(seed, bug, move || steady(seed).run_takeover(true))
}

#[test]
fn a_standby_has_a_prefix_of_the_history() {
    sweep(random_faults, seeds(2));
}

#[test]
fn a_simulated_checkpoint_can_log_expiries() {
    sweep(random_faults, 4_200_087..4_200_088);
}

/// With this seed, a node loses power during a partial resynchronization, gets a full one, and then leads.
#[test]
fn an_interrupted_resync_does_not_hide_the_history_of_other_replicas() {
    sweep(random_faults, 4_200_029..4_200_030);
}

/// With this seed, a segment is sealed before the next one is ready.
#[test]
fn a_sender_waits_at_the_end_of_a_sealed_segment() {
    sweep(random_faults, 4_300_120..4_300_121);
}

/// With this seed, a follower whose versions are ahead logs an expiry, becomes part of a standby, and restarts.
#[test]
fn an_expired_field_does_not_come_back_at_a_standby() {
    sweep(random_faults, 5_200_071..5_200_072);
}

#[test]
fn the_loss_of_a_node_causes_no_new_copy() {
    sweep(lost_nodes, seeds(2));
}

#[test]
fn a_promotion_leaves_no_half_transaction() {
    sweep(promotion, seeds(4));
    sweep(interrupted_batch, seeds(1));
}

#[test]
fn a_switchover_loses_nothing() {
    sweep(switchover, seeds(2));
}

#[test]
fn a_seed_gives_the_same_history_twice() {
    let [first, second] = [(); 2].map(|()| random_faults(2, None).unwrap());
    assert_eq!(first, second);
}

#[test]
fn injected_keeps_position() {
    is_found_by(promotion, InjectedBug::KeepsPosition, 0, &["diverged"]);
}

#[test]
fn injected_ignores_cursor() {
    is_found_by(lost_nodes, InjectedBug::IgnoresCursor, 0, &["wasteful"]);
}

#[test]
fn injected_forgets_staged() {
    is_found_by(interrupted_batch, InjectedBug::ForgetsStaged, 0, &["torn"]);
}

#[test]
fn injected_aborts_decided() {
    is_found_by(promotion, InjectedBug::AbortsDecided, 11, &["torn"]);
}

#[test]
fn injected_passes_barrier_early() {
    is_found_by(switchover, InjectedBug::PassesBarrierEarly, 0, &["lost"]);
}
