//! Coordinates a cluster's inbound replication: the runner renews its lease, and reports its progress to the other nodes.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use coterie_base::clock::now_ns;
use coterie_executor::cluster::ClusterView;
use coterie_executor::feeds::inbound::{Plan, Progress};
use coterie_executor::node::Node;
use coterie_executor::{CommandError, CommandResult, Control, consensus, forward};
use coterie_protocol::OwnedRequest;
use tokio::time::{sleep, timeout};

use super::PROGRESS;
use super::apply::session;

/// How long the runner may apply changes after the cluster has confirmed its plan.
const LEASE: Duration = Duration::from_secs(4);
/// How long a new runner waits: until the lease of the last one is over, and what that one forwarded is too old.
pub(crate) const TAKEN_OVER_AFTER: Duration = LEASE.saturating_add(Duration::from_millis(1500));
/// Interval of renewals and of progress reports.
const EVERY: Duration = Duration::from_millis(200);

/// Waits until there is a plan that this node runs, and returns it.
pub(crate) async fn own_plan(node: &Node) -> Plan {
    let own = ClusterView::of(node).own;
    loop {
        let is_own = |plan: Option<&Plan>| plan.is_some_and(|it| it.runner == own);
        if let Some(plan) = node.inbound.plan_that(is_own).await {
            return plan;
        }
    }
}

/// Renews the lease while this node is the runner.
pub(crate) async fn renew_lease(node: &Node) {
    loop {
        let plan = own_plan(node).await;
        let (asked_ns, is_alone) = (now_ns(), node.others().is_none());
        if (is_alone || consensus::catch_up(node).await.is_ok())
            && node.inbound.plan().is_some_and(|it| it.turn == plan.turn)
        {
            let until_ns = match is_alone {
                true => u64::MAX,
                false => asked_ns + LEASE.as_nanos() as u64,
            };
            node.inbound.lease_ns.store(until_ns, Relaxed);
        }
        // A new plan needs its first lease at once.
        let is_other = |other: Option<&Plan>| other.is_none_or(|it| it.turn != plan.turn);
        let _unchanged = timeout(EVERY, node.inbound.plan_that(is_other)).await;
    }
}

/// Reports the progress to all nodes while this node is the runner.
pub(crate) async fn report_progress(node: &Node) {
    loop {
        own_plan(node).await;
        report_now(node).await;
        sleep(EVERY).await;
    }
}

async fn report_now(node: &Node) {
    let report = {
        let progress = node.inbound.progress.lock();
        let_time_pass(node, &progress);
        serde_json::to_vec(&*progress).unwrap_or_default()
    };
    let request = OwnedRequest::new(&[PROGRESS.as_bytes(), &report]);
    for answer in forward::ask_others(node, &session(node), request.request()) {
        // A node that misses a report gets the next.
        let _ = timeout(EVERY, answer).await;
    }
}

/// Handles [`PROGRESS`]: stores the runner's progress.
pub fn hear(call: &mut Control<'_, '_>) -> CommandResult {
    let report: Progress =
        serde_json::from_slice(call.request.arg(1)).map_err(CommandError::err)?;
    let mut progress = call.node.inbound.progress.lock();
    if report.turn == progress.turn {
        let_time_pass(call.node, &report);
        *progress = report;
        progress.told_ns = now_ns();
    }
    call.reply.ok();
    Ok(())
}

fn let_time_pass(node: &Node, progress: &Progress) {
    let times = progress.links.iter().map(|link| link.applied_until_ms);
    node.engine.let_time_pass(times.min().unwrap_or(0));
}

/// Returns whether another node is the runner, and is not heard of.
pub fn is_runner_lost(node: &Node, plan: &Plan) -> bool {
    let view = ClusterView::of(node);
    let silent_ns = now_ns().saturating_sub(node.inbound.progress.lock().told_ns);
    let is_silent = Duration::from_nanos(silent_ns) > LEASE;
    plan.runner != view.own && (is_silent || !view.peer(plan.runner).connected)
}
