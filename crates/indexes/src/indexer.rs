//! The background task that keeps indexes up to date, so that queries find little left to do.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use coterie_base::offload::offload;
use coterie_base::test_hooks::{has_threads, preempt};
use coterie_executor::node::Node;
use tokio::time::{Instant, timeout_at};

use crate::drain::Drained;
use crate::live::{LiveIndex, SizeRequest};
use crate::pace::{Interrupt, MOMENT, Pace};
use crate::{Search, scan};

/// Time in which writes gather before they are indexed, and after which a blocked indexer tries again.
const PAUSE: Duration = Duration::from_millis(5);
/// Time after which the indexer reports back, so that it can be stopped.
const TURN: Duration = Duration::from_millis(20);
/// Interval at which idle cursors are dropped.
const CURSORS_EVERY: Duration = Duration::from_secs(1);
/// Size of the unindexed documents beyond which their writers wait. That bounds the time that a query waits for them.
const BACKLOG_BYTES: u64 = 4 << 20;
/// The same as a fraction of `maxmemory`, since their index can take many times as much.
const BACKLOG_DIVISOR: u64 = 256;

#[derive(Clone, Copy)]
enum Progress {
    Idle,
    /// A long command, a long query or a lack of memory is in the way.
    Blocked,
    Working,
    /// It is being built, and ready for more keys.
    Scanning,
    /// It works, but writes arrive faster.
    Lagging,
}

pub async fn keep_indexing(node: Arc<Node>) {
    let (changed, mut cursors_due) = (&Search::of(&node).agenda.changed, None);
    // A node without indexes needs no thread for them.
    changed.notified().await;
    loop {
        preempt().await;
        let own = node.clone();
        let are_cursors_due = cursors_due.take_if(|it| *it <= Instant::now()).is_some();
        let (progress, has_cursors) = offload(move || {
            let indexes = Search::of(&own).agenda.take_pending();
            let has_cursors = indexes.iter().any(|it| it.cursors.len() > 0);
            let progress = take_turn(&own, &indexes);
            (
                progress,
                are_cursors_due && drop_idle_cursors(&own) || has_cursors,
            )
        })
        .await;
        cursors_due = cursors_due.or_else(|| has_cursors.then(|| Instant::now() + CURSORS_EVERY));
        match (progress, cursors_due) {
            (Progress::Working | Progress::Scanning | Progress::Lagging, _) => continue,
            (Progress::Blocked, _) => {}
            (Progress::Idle, Some(due)) => _ = timeout_at(due, changed.notified()).await,
            (Progress::Idle, None) => changed.notified().await,
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Returns whether any cursor remains.
fn drop_idle_cursors(node: &Node) -> bool {
    let indexes = Search::of(node).indexes.load_full();
    indexes
        .iter()
        .for_each(|it| it.cursors.drop_idle(node.now_ms()));
    indexes.iter().any(|it| it.cursors.len() > 0)
}

/// Works on some indexes in turn, until the time is over or none has more than new marks. Those have woken the next turn.
fn take_turn(node: &Node, indexes: &[Arc<LiveIndex>]) -> Progress {
    let (mut busy, mut outcome, began) = (
        Vec::from_iter(indexes.iter().map(Arc::as_ref)),
        Progress::Idle,
        Instant::now(),
    );
    loop {
        if !take_steps(node, &mut busy) {
            outcome = Progress::Blocked;
        }
        if busy.is_empty() || began.elapsed() >= TURN || !has_threads() {
            break;
        }
    }
    busy.iter().for_each(|it| it.work.notify_one());
    if indexes.iter().any(|it| it.unsaved.lock().is_due()) {
        Search::of(node).saving_due.notify_one();
    }
    publish_sizes(node, indexes);
    if busy.is_empty() {
        outcome
    } else {
        Progress::Working
    }
}

/// Works a little on each index, and keeps those that can go on. Returns `false` if any is blocked, which a later turn takes up.
fn take_steps(node: &Node, busy: &mut Vec<&LiveIndex>) -> bool {
    let (mut lagging, mut scanning, mut blocked) = (Vec::new(), Vec::new(), Vec::new());
    for index in std::mem::take(busy) {
        match step(node, index).unwrap_or(Progress::Blocked) {
            Progress::Idle => {}
            Progress::Blocked => blocked.push(index),
            Progress::Scanning => scanning.push(index),
            Progress::Working => busy.push(index),
            Progress::Lagging => {
                lagging.push((index.database, index.subscription.clone()));
                busy.push(index);
            }
        }
    }
    node.indexes.set_lagging(lagging);
    match scan::advance(node, &scanning) {
        Ok(()) => busy.extend(scanning),
        Err(_) => blocked.extend(scanning),
    }
    blocked.iter().for_each(|it| it.work.notify_one());
    blocked.is_empty()
}

fn publish_sizes(node: &Node, indexes: &[Arc<LiveIndex>]) {
    let agenda = &Search::of(node).agenda;
    node.indexes.live_bytes.store(agenda.live_bytes(), Relaxed);
    for index in indexes {
        (index.sizes).advance(SizeRequest::Applied, SizeRequest::Served);
    }
}

fn is_too_much(node: &Node, backlog_bytes: usize) -> bool {
    let share = Some(node.config.load().maxmemory / BACKLOG_DIVISOR).filter(|it| *it > 0);
    backlog_bytes as u64 > share.unwrap_or(u64::MAX).min(BACKLOG_BYTES)
}

fn step(node: &Node, index: &LiveIndex) -> Result<Progress, Interrupt> {
    let pace = Pace::until(Some(Instant::now() + MOMENT));
    // Marks take less memory than batches, so they stay until those are applied.
    if index.has_batches() {
        let worked = index.work_a_little(node, &pace);
        // A query turns all marks into batches at once, and applies them itself.
        if (worked.is_ok() || index.is_applying.load(Relaxed)) && is_too_much(node, index.queued())
        {
            return Ok(Progress::Lagging);
        }
        worked?;
        if index.has_batches() {
            return Ok(Progress::Working);
        }
    }
    if !index.is_applying.load(Relaxed) {
        (index.sizes).advance(SizeRequest::Drained, SizeRequest::Applied);
    }
    let request = *index.sizes.request.lock();
    let drained = index.drain(node, &pace)?;
    index.review_predecessor(node);
    if let SizeRequest::Open | SizeRequest::Drained = request
        && !matches!(drained, Drained::Behind(_))
    {
        index.sizes.advance(request, SizeRequest::Drained);
        index.work.notify_one();
    }
    match drained {
        Drained::Behind(bytes) if is_too_much(node, bytes) => return Ok(Progress::Lagging),
        Drained::Building => index.check_memory(node)?,
        _ => {}
    }
    let mut has_more = index.work_a_little(node, &pace)?;
    if has_more && let Drained::Snapshot(_) = drained {
        // That may have been a batch, and a steady trickle of writes must not keep vectors from being linked.
        has_more = index.work_a_little(node, &pace)?;
    }
    Ok(match drained {
        Drained::Snapshot(_) if !has_more => Progress::Idle,
        Drained::Building => Progress::Scanning,
        _ => Progress::Working,
    })
}
