//! The background task that keeps indexes up to date, so that queries find little left to do.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::{AcqRel, Relaxed};
use std::time::Duration;

use tokio::time::Instant;

use super::Search;
use super::drain::Drained;
use super::live::{LiveIndex, SizeRequest, Sizes};
use super::pace::{Interrupt, MOMENT, Pace};
use crate::aside::aside;
use crate::node::Node;
use crate::seams::{has_threads, preempt};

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
    /// It works, but writes arrive faster.
    Lagging,
}

pub async fn keep_indexing(node: Arc<Node>) {
    let search = Search::of(&node);
    if search.indexes.load().is_empty() {
        // A node without indexes needs no thread for them.
        search.work.notified().await;
    }
    loop {
        preempt().await;
        let own = node.clone();
        match aside(move || take_turn(&own)).await {
            Progress::Working | Progress::Lagging => continue,
            Progress::Blocked => {}
            Progress::Idle if (search.indexes.load().iter()).any(|it| it.cursors.len() > 0) => {
                let _due = tokio::time::timeout(CURSORS_EVERY, search.work.notified()).await;
            }
            Progress::Idle => search.work.notified().await,
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Works on all indexes in turn, until the time is over or none has more than new marks. Those have woken the next turn.
fn take_turn(node: &Node) -> Progress {
    let (indexes, began) = (Search::of(node).all(), Instant::now());
    for index in indexes.iter() {
        index.cursors.drop_idle(node.now_ms());
    }
    let pending = indexes
        .iter()
        .filter(|it| it.work.is_pending.swap(false, AcqRel));
    let (mut busy, mut outcome) = (Vec::from_iter(pending), Progress::Idle);
    loop {
        let mut lagging = Vec::new();
        busy.retain(|index| {
            let progress = step(node, index).unwrap_or(Progress::Blocked);
            match progress {
                Progress::Lagging => lagging.push((index.database, index.subscription.clone())),
                Progress::Blocked => {
                    outcome = progress;
                    index.work.notify_one();
                }
                Progress::Idle | Progress::Working => {}
            }
            matches!(progress, Progress::Working | Progress::Lagging)
        });
        node.indexes.set_lagging(lagging);
        if busy.is_empty() || began.elapsed() >= TURN || !has_threads() {
            break;
        }
    }
    busy.iter().for_each(|it| it.work.notify_one());
    if Search::of(node)
        .indexes
        .load()
        .iter()
        .any(|it| it.unsaved.lock().is_due())
    {
        Search::of(node).saving_due.notify_one();
    }
    publish_sizes(node, &indexes);
    if busy.is_empty() {
        outcome
    } else {
        Progress::Working
    }
}

fn publish_sizes(node: &Node, indexes: &[Arc<LiveIndex>]) {
    let sum = |of: fn(&Sizes) -> &AtomicUsize| {
        indexes
            .iter()
            .map(|it| of(&it.sizes).load(Relaxed))
            .sum::<usize>()
    };
    let (all, garbage) = (sum(|it| &it.bytes), sum(|it| &it.garbage_bytes));
    node.indexes.garbage_bytes.store(garbage, Relaxed);
    node.indexes
        .live_bytes
        .store(all.saturating_sub(garbage), Relaxed);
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
    if let SizeRequest::Open | SizeRequest::Drained = request
        && !matches!(drained, Drained::Behind(_))
    {
        index.sizes.advance(request, SizeRequest::Drained);
        index.work.notify_one();
    }
    match drained {
        Drained::Behind(bytes) if is_too_much(node, bytes) => return Ok(Progress::Lagging),
        Drained::Building => index.scan_next(node, &pace)?,
        _ => {}
    }
    let mut has_more = index.work_a_little(node, &pace)?;
    if has_more && let Drained::Snapshot(_) = drained {
        // That may have been a batch, and a steady trickle of writes must not keep vectors from being linked.
        has_more = index.work_a_little(node, &pace)?;
    }
    Ok(match drained {
        Drained::Snapshot(_) if !has_more => Progress::Idle,
        _ => Progress::Working,
    })
}
