//! Tells blocked clients when to check whether another node has their keys by now.
//!
//! Thousands of them may wait for hours, so they check often only while leaders, routes or links are changing.

use std::sync::{Arc, Weak};
use std::time::Duration;

use coterie_replication::Replication;
use coterie_replication::peers::NodeSet;
use coterie_replication::routes::Routes;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout_at};

/// The shortest interval between two checks of a client.
const INTERVAL_MIN: Duration = Duration::from_millis(500);
/// The longest wait for a change. A link that fails and returns between two samples goes unnoticed.
const INTERVAL_MAX: Duration = Duration::from_secs(10);
/// The time from a change to the check, so that a link that is down for a moment costs nobody their place.
const GRACE: Duration = Duration::from_millis(200);
/// The time without a change after which the cluster counts as stable.
const STABLE_AFTER: Duration = Duration::from_secs(5);

/// Whether the cluster is stable.
#[derive(Default)]
pub struct RouteChecks(watch::Sender<bool>);

impl RouteChecks {
    /// Waits until a client should check its route again, or until its deadline.
    pub(crate) async fn due(&self, deadline: Option<Instant>) {
        let after =
            move |time: Duration| (deadline.into_iter()).fold(Instant::now() + time, Instant::min);
        sleep_until(after(INTERVAL_MIN)).await;
        if *self.0.borrow() {
            let mut is_stable = self.0.subscribe();
            let changed = async move { is_stable.wait_for(|it| !it).await.is_ok() };
            // Boxed, because most clients are served sooner.
            let _ = Box::pin(timeout_at(after(INTERVAL_MAX), changed)).await;
            sleep_until(after(GRACE)).await;
        }
    }
}

/// The inputs of routing at the last sample.
#[derive(Default)]
pub struct RouteSampler {
    routes: Weak<Routes>,
    leader_changes: u64,
    /// The nodes that are connected, and those that are in reach.
    peers: (NodeSet, NodeSet),
    changed_at: Option<Instant>,
}

impl RouteSampler {
    /// Looks for a change. Must be called several times a second.
    pub fn sample(&mut self, replication: Option<&Replication>, checks: &RouteChecks) {
        if let Some(replication) = replication {
            let peers = &replication.peers;
            let new = RouteSampler {
                routes: Arc::downgrade(&replication.routes()),
                leader_changes: replication.linearizable.leaders.changes(),
                peers: (peers.connected(NodeSet::MAX), peers.in_reach(NodeSet::MAX)),
                changed_at: Some(Instant::now()),
            };
            if !new.routes.ptr_eq(&self.routes)
                || (new.leader_changes, new.peers) != (self.leader_changes, self.peers)
            {
                *self = new;
            }
        }
        let is_stable = (self.changed_at).is_none_or(|it| it.elapsed() >= STABLE_AFTER);
        (checks.0).send_if_modified(|it| std::mem::replace(it, is_stable) != is_stable);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn checks_are_rare_until_something_changes() {
        let (checks, mut sampler) = (RouteChecks::default(), RouteSampler::default());
        let next_check = async || {
            let began = Instant::now();
            checks.due(None).await;
            began.elapsed()
        };
        sampler.sample(None, &checks);
        assert!(next_check().await > INTERVAL_MAX);
        let change = async {
            tokio::time::sleep(2 * INTERVAL_MIN).await;
            sampler.changed_at = Some(Instant::now());
            sampler.sample(None, &checks);
        };
        assert!(tokio::join!(next_check(), change).0 < 3 * INTERVAL_MIN);
        assert!(next_check().await < INTERVAL_MIN + GRACE);
    }
}
