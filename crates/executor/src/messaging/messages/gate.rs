//! The commit that queued messages wait for.

use std::time::Duration;

use coterie_engine::{Basis, Notice, Report, Role};
use coterie_replication::routes::is_available;
use coterie_replication::{Barrier, Replication};
use tokio::time::Instant;

use crate::clients::outstanding::Led;
use crate::node::Node;

/// Interval at which a waiting leader checks that it still leads.
const LOOK_EVERY: Duration = Duration::from_millis(20);
/// How much longer than a reply messages wait for their commit, so that an acknowledged write does not lose them.
const GRACE: Duration = Duration::from_secs(2);

/// Conditions for the delivery of a report.
pub(super) struct Gate {
    barrier: Barrier,
    /// The change, if it may be lost in a failover.
    led: Option<Led>,
    /// Whether neither a record nor a lease proves that this node was the leader (R8).
    needs_lease: bool,
    since: Instant,
}

impl Gate {
    pub fn new(barrier: Barrier) -> Self {
        Gate {
            barrier,
            led: None,
            needs_lease: false,
            since: Instant::now(),
        }
    }

    /// Keeps it closed if a change may be lost.
    pub fn behind(self, led: Option<Led>) -> Self {
        Gate { led, ..self }
    }

    /// Returns the conditions for a report whose partitions are still locked.
    pub fn of(node: &Node, report: &Report) -> Self {
        let mut gate = Gate::new(Barrier::default());
        let Some(Basis {
            partition,
            role,
            database,
            is_logged,
            ..
        }) = report.basis
        else {
            return gate;
        };
        let config = node.config.load();
        let synced = database.map_or_else(
            || node.has_synced(&config),
            |it| node.is_synced(&config, it),
        );
        let appended = node.engine.log().appended();
        match (role, node.others()) {
            (Role::Leader(term, end), Some(replication)) => {
                let routes = replication.routes();
                // A script may announce what its pipeline has written to other partitions of the group.
                let publishes = |it: &Notice| matches!(it, Notice::Published { .. });
                let follows_all =
                    !is_logged && routes.has_one_leader() && report.notices.iter().any(publishes);
                let end = if follows_all { appended } else { end };
                for quorum in routes.route(partition).majorities() {
                    gate.barrier
                        .add_linearizable(quorum.synced(synced), end, partition);
                }
                gate.led = Some(Led {
                    partition,
                    term,
                    end,
                    is_own: is_logged,
                });
                let leaders = &replication.linearizable.leaders;
                gate.needs_lease = !is_logged
                    && !leaders.has_lease(partition, term, coterie_base::clock::now_ns());
            }
            (Role::Eventual, Some(replication)) if is_logged => {
                let routes = replication.routes();
                let policy = routes.policy(database.unwrap_or_default());
                let quorums = routes.route(partition).write_quorums(&policy, None);
                // A connection may have chosen a lower level, which is available.
                for quorum in quorums
                    .iter()
                    .filter(|it| is_available(it, &replication.peers))
                {
                    gate.barrier.add(quorum.synced(synced), appended);
                }
            }
            _ if is_logged || synced => gate.barrier.add_local(appended, synced),
            _ => {}
        }
        gate
    }

    /// Returns whether there is nothing to wait for.
    pub fn is_open(&self, node: &Node) -> bool {
        !self.needs_lease && is_reached(node, &self.barrier) && is_settled(node, self.led)
    }

    /// Waits for the commit. Returns `false` if the change may be lost.
    pub async fn wait(&self, node: &Node) -> bool {
        if self.is_open(node) {
            return true;
        }
        self.barrier.local().reached(node.engine.log()).await;
        let Some(replication) = node.replication() else {
            return true;
        };
        let deadline = self.since + node.message_timeout(replication);
        let Some(led) = self.led else {
            let _ = replication.waiters.wait(&self.barrier, deadline).await;
            return true;
        };
        self.wait_as_leader(replication, led, deadline).await
            && (!self.needs_lease
                || replication
                    .confirm_lease(
                        led.partition,
                        led.term,
                        replication.postponed_commit(deadline),
                    )
                    .await)
    }

    async fn wait_as_leader(&self, replication: &Replication, led: Led, deadline: Instant) -> bool {
        let (partition, term, end) = (led.partition, led.term, led.end);
        let leaders = &replication.linearizable.leaders;
        let acknowledged = || {
            replication
                .waiters
                .wait(&self.barrier, Instant::now() + LOOK_EVERY)
        };
        let leads = || {
            leaders.is_ready(partition) && leaders.term(partition) == term
                || replication.engine.store().voted_term(partition) == (term, true)
        };
        let is_overdue = || {
            Instant::now()
                > replication.postponed_commit(deadline)
                    + GRACE
                    + replication.peers.own().overtime()
        };
        while leads() {
            if is_overdue() {
                return false;
            }
            if acknowledged().await.is_ok() {
                break;
            }
        }
        replication
            .is_settled(
                (partition, term, end),
                replication.postponed_commit(deadline),
            )
            .await
    }
}

/// Returns whether the own log and enough replicas have reached a barrier.
pub(super) fn is_reached(node: &Node, barrier: &Barrier) -> bool {
    let mut conditions = barrier.conditions().iter();
    barrier.local().is_reached(node.engine.log())
        && conditions.all(|it| {
            node.replication()
                .is_none_or(|replication| replication.waiters.is_met(it))
        })
}

/// Returns whether the acknowledgements of a change count, if there is one.
pub(super) fn is_settled(node: &Node, led: Option<Led>) -> bool {
    (led.zip(node.replication())).is_none_or(|(led, it)| {
        (it.linearizable.leaders).is_settled(led.partition, led.term, led.end)
    })
}
