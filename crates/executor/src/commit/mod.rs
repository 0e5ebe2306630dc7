//! Completes replies before they are sent: waits for replicas, compares reads, collects the replies of other nodes.
//!
//! A write is acknowledged only after its quorum has logged it, as durably as `durability` says (I1). Connections wait in
//! [`settle`], and the entry point in [`corrections`]. A *correction* inserts the reply to a forwarded request into the output, or
//! replaces a reply whose conditions were not met.
//!
//! No record is sent from here: `crates/replication/src/linearizable/send/mod.rs` streams the log to each replica as it grows.

mod forwarded;
mod in_doubt;
pub mod leader;
mod read_repair;
mod remainder;
pub(crate) mod walked;

use std::sync::Arc;
use std::time::Duration;

use coterie_disk::wal::Durability;
use coterie_replication::Replication;
use tokio::time::{Instant, timeout};

use crate::clients::outstanding::{Outstanding, Read};
use crate::cluster::time_limit::time_limit;
use crate::forward::batching;
use crate::node::Node;
use crate::reply::{Edit, Replies, apply};
use crate::session::{Origin, Session};
use crate::telemetry::request_latency::Phase;
use forwarded::{Collected, Collector, Delivery};
use read_repair::verify;

pub use remainder::Remainder;

/// A quorum usually answers within this time. Only a longer wait works out its time limit.
const USUAL_WAIT: Duration = Duration::from_millis(10);

/// Waits until a connection's replies in `out` may be sent, and corrects them. The usual cases reuse its memory.
/// If other nodes have large replies, `out` gets only the first part, which is to be sent before the remainder is resumed.
///
/// If it is cancelled while it waits for other nodes, the replies must not be sent.
pub async fn settle(
    node: &Arc<Node>,
    session: &mut Session,
    out: &mut Vec<u8>,
) -> Option<Box<Remainder>> {
    let (outstanding, origin) = (&mut session.outstanding, &session.origin);
    if let Some(local) = outstanding.only_local() {
        // Cleared only once it is reached: a connection that is killed while it waits flushes once more.
        let log = node.engine.log();
        if !local.is_reached(log) {
            Box::pin(local.reached(log)).await;
            outstanding.timer.lap(node, Phase::Disk);
        }
        outstanding.clear();
    } else if outstanding.is_empty() {
        // There are only local reads, which wait for nothing. Their epoch may end.
        outstanding.release();
    } else if outstanding.orders_commands() || !outstanding.barrier.local().is_empty() {
        return Box::pin(wait_for_part(outstanding, node, origin, out)).await;
    } else {
        wait_for_quorum(outstanding, node, origin, out).await;
    }
    None
}

async fn wait_for_part(
    outstanding: &mut Outstanding,
    node: &Arc<Node>,
    origin: &Origin,
    out: &mut Vec<u8>,
) -> Option<Box<Remainder>> {
    let (mut edits, mut remainder) =
        complete(outstanding, node, origin, out.len(), Delivery::InParts).await;
    outstanding.clear();
    if let Some(remainder) = &mut remainder {
        remainder.split_off(origin, out, &mut edits);
    }
    apply(edits, out);
    remainder
}

/// Returns whether the replies are final without a wait, and if so forgets their conditions.
pub(crate) fn try_settle(node: &Node, outstanding: &mut Outstanding) -> bool {
    let is_settled = match outstanding.only_local() {
        Some(local) => outstanding.led.is_empty() && local.is_reached(node.engine.log()),
        None => outstanding.is_empty(),
    };
    if is_settled {
        outstanding.clear();
    }
    is_settled
}

/// Waits until the conditions of all replies in `out` are met, and corrects the replies.
pub async fn wait(
    mut outstanding: Outstanding,
    node: &Arc<Node>,
    origin: &Origin,
    out: &mut Vec<u8>,
) {
    let edits = corrections(&mut outstanding, node, origin, out.len()).await;
    apply(edits, out);
}

/// The same for replies that end at these offsets, which are corrected too.
pub async fn wait_each(
    mut outstanding: Outstanding,
    node: &Arc<Node>,
    origin: &Origin,
    (out, ends): (&mut Vec<u8>, &mut Vec<usize>),
) {
    let edits = corrections(&mut outstanding, node, origin, out.len()).await;
    if !edits.is_empty() {
        let mut replies = Replies {
            bytes: std::mem::take(out),
            ends: std::mem::take(ends).into(),
        };
        replies.correct(0, edits);
        (*out, *ends) = (replies.bytes, replies.ends.into_vec());
    }
}

/// Waits in the same way, and returns the corrections for replies of `written_bytes`.
pub(crate) async fn corrections(
    outstanding: &mut Outstanding,
    node: &Arc<Node>,
    origin: &Origin,
    written_bytes: usize,
) -> Vec<Edit> {
    let delivery = Delivery::AtOnce;
    let (edits, _) = complete(outstanding, node, origin, written_bytes, delivery).await;
    edits
}

/// Waits in turn for this node's log, the confirmation of reads, forwarded replies, replicas, messages and woken clients.
/// Returns the corrections, and as a remainder the forwarded requests that it has not waited for.
async fn complete(
    outstanding: &mut Outstanding,
    node: &Arc<Node>,
    origin: &Origin,
    written_bytes: usize,
    delivery: Delivery,
) -> (Vec<Edit>, Option<Box<Remainder>>) {
    batching::send_all(node, outstanding);
    // The futures of all waits but that for forwarded replies are boxed, since most pipelines need none of them.
    let local = outstanding.barrier.local();
    if !local.is_reached(node.engine.log()) {
        Box::pin(local.reached(node.engine.log())).await;
        outstanding.timer.lap(node, Phase::Disk);
    }
    let Some(replication) = node.replication() else {
        if let Some(mut served) = outstanding.woken.take() {
            let _ = Box::pin(timeout(time_limit(node, 0), served.changed())).await;
            outstanding.timer.lap(node, Phase::Disk);
        }
        return (Vec::new(), None);
    };
    let forwarded = outstanding.forwarded();
    let mut collector = Collector::new(node, outstanding);
    let bytes = outstanding.record_bytes + collector.request_bytes;
    let deadline = origin.deadline;
    let mut deadline = deadline.unwrap_or_else(|| Instant::now() + time_limit(node, bytes));
    let (mut edits, mut unconfirmed) = (Vec::with_capacity(forwarded), Vec::new());
    if !outstanding.reads.is_empty() {
        let (reads, cluster) = (std::mem::take(&mut outstanding.reads), (node, replication));
        unconfirmed = Box::pin(confirm(reads, cluster, origin, deadline, &mut edits)).await;
        outstanding.timer.lap(node, Phase::Quorum);
    }
    let mut collected = Collected::new(node, origin, written_bytes, delivery);
    let next = collector
        .collect((node, origin), &mut deadline, &mut collected, &mut edits)
        .await;
    if forwarded > 0 {
        outstanding.timer.lap(node, Phase::Forwarding);
    }
    // A finished collector frees its ids before the other waits.
    let (answered, paused) = (collector.answered, next.map(|at| (collector, at)));
    let mut corrected = Vec::new();
    if !(outstanding.barrier.conditions().is_empty() && outstanding.led.is_empty()) {
        let awaited = await_replicas(outstanding, (node, replication), origin, deadline);
        corrected = Box::pin(awaited).await;
    }
    if !unconfirmed.is_empty() {
        // Only now, since they must see the earlier writes, which may just have been repeated.
        let repeated = leader::repeat_reads(node, origin, unconfirmed, deadline, &mut corrected);
        Box::pin(repeated).await;
    }
    edits.append(&mut corrected);
    time_replicas(outstanding, node);
    let awaits_others = outstanding.messages.are_awaited || outstanding.woken.is_some();
    outstanding.messages.complete(node, answered).await;
    if let Some(mut served) = outstanding.woken.take() {
        // Their node may be frozen, and this reply must still be in time.
        let _ = Box::pin(timeout(time_limit(node, 0) / 10, served.changed())).await;
    }
    if awaits_others {
        outstanding.timer.lap(node, Phase::Forwarding);
    }
    collected.budget.enforce(node, &origin.client);
    let messages = std::mem::take(&mut outstanding.messages);
    let remainder = paused.map(|(collector, at)| Remainder::new(collector, messages, at));
    (edits, remainder)
}

/// Checks reads against the lease or against other replicas. Returns those that have to be executed again.
async fn confirm(
    reads: Vec<Read>,
    (node, replication): (&Arc<Node>, &Arc<Replication>),
    origin: &Origin,
    deadline: Instant,
    edits: &mut Vec<Edit>,
) -> Vec<Read> {
    let (led, eventual): (Vec<_>, Vec<_>) = reads.into_iter().partition(|it| it.term.is_some());
    let unconfirmed = leader::unconfirmed(replication, led, deadline).await;
    if !eventual.is_empty() {
        Box::pin(verify(node, replication, origin, eventual, deadline, edits)).await;
    }
    unconfirmed
}

/// Like [`wait`], for the usual replies of a leader, which wait for nothing but replicas.
pub(crate) async fn wait_for_quorum(
    outstanding: &mut Outstanding,
    node: &Arc<Node>,
    origin: &Origin,
    out: &mut Vec<u8>,
) {
    if let Some(replication) = node.replication() {
        let (began, barrier) = (Instant::now(), &outstanding.barrier);
        let acknowledged = replication.waiters.wait(barrier, began + USUAL_WAIT).await;
        let is_settled = |led| leader::is_settled(replication, led);
        if acknowledged.is_err() || !outstanding.led.iter().all(is_settled) {
            let deadline = began + time_limit(node, outstanding.record_bytes);
            let awaited = await_replicas(outstanding, (node, replication), origin, deadline);
            apply(Box::pin(awaited).await, out);
        }
        outstanding.messages.complete(node, 0).await;
    }
    match outstanding.barrier.conditions().is_empty() {
        // Only messages were awaited.
        true => outstanding.timer.lap(node, Phase::Forwarding),
        false => time_replicas(outstanding, node),
    }
    outstanding.clear();
}

/// Ends the phase of a wait for replicas. If they have to sync, it counts for the disk until this node's own sync has ended.
fn time_replicas(outstanding: &mut Outstanding, node: &Node) {
    let (conditions, timer) = (outstanding.barrier.conditions(), &mut outstanding.timer);
    if conditions.is_empty() || !timer.is_running() {
        return;
    }
    let log = node.engine.log();
    let is_always = log.durability() == Durability::Always;
    let synced = (conditions.iter()).filter(|it| is_always || it.quorum.terms.synced);
    let end = synced.map(|it| it.offset).max();
    match end.and_then(|end| log.synced_for(end)) {
        Some(after_sync) => timer.lap_both(node, Phase::Disk, (Phase::Quorum, after_sync)),
        None => timer.lap(node, Phase::Quorum),
    }
}

/// Waits for replicas, and returns the corrections of the held replies unless they acknowledge in time.
async fn await_replicas(
    outstanding: &mut Outstanding,
    (node, replication): (&Arc<Node>, &Replication),
    origin: &Origin,
    mut deadline: Instant,
) -> Vec<Edit> {
    let wait = |deadline| replication.waiters.wait(&outstanding.barrier, deadline);
    let mut acknowledged = wait(deadline).await;
    if acknowledged.is_err()
        && let overtime = replication.peers.own().overtime()
        && !overtime.is_zero()
    {
        // A large record may be ahead of them that was not under way yet when the deadline was set.
        deadline += overtime;
        acknowledged = wait(deadline).await;
    }
    let usual = deadline;
    while acknowledged.is_err() && replication.postponed_commit(usual) > deadline {
        deadline = replication.postponed_commit(usual);
        acknowledged = wait(deadline).await;
    }
    if acknowledged.is_ok() && leader::are_settled(replication, &outstanding.led, deadline).await {
        return Vec::new();
    }
    Box::pin(in_doubt::resolve((node, replication), origin, outstanding)).await
}
