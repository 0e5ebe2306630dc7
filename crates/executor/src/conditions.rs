//! Notes what a reply has to wait for: a sync of the write-ahead log, a quorum of replicas, or the leader's lease.
//!
//! Nothing waits here. The `await_*` functions add WAL offsets to the session's [`Outstanding`], and the `hold_*` functions note
//! which replies depend on them. [`crate::commit`] waits for the offsets, and corrects those replies if that fails.

use std::ops::Range;

use coterie_disk::wal::LogOffset;
use coterie_engine::Transaction;
use coterie_protocol::{OwnedRequest, PartitionId, Request};
use coterie_replication::{Replication, Routes};

use crate::batch::Batch;
use crate::clients::outstanding::{HeldReply, IfDiscarded, Led, Outstanding, Read, Subject};
use crate::node::Node;
use crate::routing::router::{Here, Levels, LocalRoute};
use crate::routing::{batching, subject_of};
use crate::session::Session;
use crate::spec::{CommandSpec, Flags};

/// The changes on which a reply is based, by their ends in this node's log.
#[derive(Clone, Copy)]
pub(crate) struct Basis {
    /// The record of its own transaction, if that has changed anything.
    written: Option<LogOffset>,
    /// The last change that it may have read at a leader.
    read: Option<LogOffset>,
}

impl Basis {
    #[inline(always)]
    pub fn written(end: LogOffset) -> Basis {
        Basis {
            written: Some(end),
            read: None,
        }
    }

    #[inline(always)]
    pub fn read(end: Option<LogOffset>) -> Basis {
        Basis {
            written: None,
            read: end,
        }
    }
}

/// Returns the end of the last change that the reply of a command at a leader may be based on.
#[inline(always)]
pub(crate) fn seen_by(
    node: &Node,
    transaction: &Transaction<'_>,
    spec: &CommandSpec,
    request: Request<'_>,
) -> Option<LogOffset> {
    let last = transaction.last_change()?;
    match node.engine.tracks_written_keys() {
        true => seen_of_keys(transaction, spec, request).or(Some(last)),
        false => Some(last),
    }
}

/// Returns the end of the last change of a command's keys; `None` if it may depend on more than these.
#[inline(never)]
fn seen_of_keys(
    transaction: &Transaction<'_>,
    spec: &CommandSpec,
    request: Request<'_>,
) -> Option<LogOffset> {
    let is_plain_read = spec.flags.contains(Flags::READONLY)
        && !spec.flags.intersects(Flags::INTERNAL | Flags::TWO_PHASE);
    if !is_plain_read || spec.locks.covers_everything(request) {
        return None;
    }
    spec.keys
        .of(request)
        .filter_map(|key| transaction.last_change_of(key))
        .max()
}

/// Makes a reply wait for the record of its transaction. Without a record, the reply waits for the data that was read:
/// that may be another connection's write that is not on the disk yet, or not on enough replicas. If it were lost,
/// every reply based on it would be wrong, even an error or a reply that nothing had to be done.
#[inline(always)]
pub(crate) fn await_record(
    node: &Node,
    outstanding: &mut Outstanding,
    here: Here<'_>,
    synced: bool,
    basis: Basis,
    batch: &mut Batch,
) {
    if let Some(here) = here {
        await_replicas(node, outstanding, here, synced, basis, batch);
    } else if let Some(end) = basis
        .written
        .or_else(|| synced.then(|| node.engine.log().appended()))
    {
        outstanding.barrier.add_local(end, synced);
    }
}

#[inline(always)]
fn await_replicas(
    node: &Node,
    outstanding: &mut Outstanding,
    route @ LocalRoute { partition, levels }: &LocalRoute,
    synced: bool,
    basis: Basis,
    batch: &mut Batch,
) {
    if levels.term.is_some()
        && let Some(replication) = node.replication()
    {
        // Keeps the leases renewed.
        replication.transport.activity().note_work();
        let leaders = &replication.linearizable.leaders;
        if basis.written.is_some()
            || synced
            || basis
                .read
                .is_some_and(|end| !leaders.was_committed(*partition, end))
        {
            let current;
            let routes = match &batch.routes {
                Some((routes, _)) => routes,
                None => {
                    current = replication.routes();
                    &current
                }
            };
            await_commit((replication, routes), outstanding, route, synced, basis);
        }
        // A leader reads alone only under its lease (R8). The request came before the batch began, so a lease at that time
        // shows that no other node had led by then. Without one, the commit stage has to confirm the read.
        let is_leased = |term| leaders.has_lease(*partition, term, batch.began_ns);
        batch.unsure = levels
            .term
            .filter(|term| basis.written.is_none() && !is_leased(*term));
        return;
    }
    if levels.follower.is_some() {
        return await_own_log(node, outstanding, synced);
    }
    await_quorums(node, outstanding, levels, synced, basis.written);
}

/// Makes a reply wait for the write quorums of an eventually consistent database.
#[inline(never)]
fn await_quorums(
    node: &Node,
    outstanding: &mut Outstanding,
    levels: &Levels,
    synced: bool,
    record: Option<LogOffset>,
) {
    let barrier = &mut outstanding.barrier;
    let offset = || record.unwrap_or_else(|| node.engine.log().appended());
    for quorum in &levels.write {
        barrier.add(quorum.synced(synced), offset());
    }
    if synced && levels.write.is_empty() {
        barrier.add_local(offset(), true);
    }
}

/// Makes the reply of a follower wait for its own log. A replica shows only committed changes (F2), and this one counts toward
/// their majority only once it has logged them.
#[inline]
pub(crate) fn await_own_log(node: &Node, outstanding: &mut Outstanding, synced: bool) {
    let (log, end) = (node.engine.log(), node.engine.log().appended());
    if synced || !log.acknowledged_when(end) {
        outstanding.barrier.add_local(end, synced);
    }
}

/// Makes a reply wait until what its transaction has changed is committed, or else what it has seen of the partition. A change
/// is committed once a majority of the replicas have it and are in sync (R5).
pub(crate) fn await_commit(
    (replication, routes): (&Replication, &Routes),
    outstanding: &mut Outstanding,
    &LocalRoute {
        partition,
        ref levels,
    }: &LocalRoute,
    synced: bool,
    basis: Basis,
) {
    let (Some(term), Some(end)) = (levels.term, basis.written.or(basis.read)) else {
        return;
    };
    let quorums = match levels.write.is_empty() {
        true => routes.route(partition).majorities(),
        false => &levels.write,
    };
    let quorums = quorums.iter().map(|quorum| quorum.synced(synced));
    let leaders = &replication.linearizable.leaders;
    // A replica that follows another leader acknowledges records without applying them. It ends this term first, which
    // `is_settled` notices.
    if basis.written.is_none()
        && quorums
            .clone()
            .all(|quorum| replication.is_committed(quorum, end, partition))
        && leaders.is_settled(partition, term, end)
    {
        return leaders.committed(partition, end);
    }
    quorums.for_each(|quorum| outstanding.barrier.add_linearizable(quorum, end, partition));
    outstanding.reuse_lists();
    outstanding.led.push(Led {
        partition,
        term,
        end,
        is_own: basis.written.is_some(),
    });
}

/// Holds back the reply that was just written, if it depends on other nodes.
#[inline(always)]
pub(crate) fn hold_reply(
    session: &mut Session,
    batch: &mut Batch,
    here: Here<'_>,
    (spec, request): (&CommandSpec, Request<'_>),
    reply: Range<usize>,
) {
    let Some(LocalRoute { partition, levels }) = here else {
        return;
    };
    let is_final = batch.unsure.is_none() && batch.seen.is_empty();
    if is_final && session.outstanding.barrier.conditions().is_empty() {
        return;
    }
    // A request that has added no change of its own depends at most on the previous one's.
    let led = &session.outstanding.led;
    let is_based_on_last = led.last().is_some_and(|it| it.partition == *partition);
    let changes = led.len() - usize::from(is_based_on_last)..led.len();
    if is_final && levels.term.is_some() {
        return hold_write(session, (*partition, changes), request, reply);
    }
    // It may be executed again.
    session.writes_elsewhere |= !is_final && spec.flags.may_write();
    let subject = subject_of(spec, request, *partition);
    note_outstanding(session, batch, (subject, changes), request, reply);
}

/// Holds back the reply to a `PUBLISH` whose message is dropped with the connection's last change, and so is repeated with it.
pub(crate) fn hold_publication(session: &mut Session, request: Request<'_>, reply: Range<usize>) {
    let outstanding = &session.outstanding;
    if let Some(last) = outstanding.led.len().checked_sub(1)
        && !outstanding.has_forwarded_writes()
    {
        hold(session, last..last + 1, request, reply);
    }
}

/// Holds back the reply to a request whose record has yet to be appended.
#[inline(always)]
pub(crate) fn hold_unlogged(
    session: &mut Session,
    LocalRoute { partition, levels }: &LocalRoute,
    request: Request<'_>,
    reply: Range<usize>,
) {
    let next = session.outstanding.led.len();
    let changes = next..next + usize::from(levels.term.is_some());
    hold_write(session, (*partition, changes), request, reply);
}

#[inline(always)]
fn hold_write(
    session: &mut Session,
    (partition, changes): (PartitionId, Range<usize>),
    request: Request<'_>,
    reply: Range<usize>,
) {
    hold(session, changes, request, reply);
    // The key would only matter once the partition has another leader, and is not worth its hash.
    session.outstanding.changed.push(Subject {
        partition,
        key: None,
    });
}

/// Holds back a reply until the changes that it may depend on are committed.
#[inline(always)]
fn hold(session: &mut Session, changes: Range<usize>, request: Request<'_>, reply: Range<usize>) {
    let if_discarded = if session.request.operation.is_some() {
        IfDiscarded::LeaveOpen
    } else if session.origin.forwarded || request.bytes_max() > batching::BYTES_MAX {
        IfDiscarded::Refuse
    } else {
        IfDiscarded::Repeat(session.outstanding.requests.push(request))
    };
    session.outstanding.held.push(HeldReply {
        reply: Some(reply),
        changes,
        if_discarded,
    });
}

fn note_outstanding(
    session: &mut Session,
    batch: &mut Batch,
    (subject, changes): (Subject, Range<usize>),
    request: Request<'_>,
    reply: Range<usize>,
) {
    let term = batch.unsure.take();
    if batch.seen.is_empty() && term.is_none() {
        hold(session, changes, request, reply);
        return session.outstanding.changed.push(subject);
    }
    if term.is_some() && !session.outstanding.barrier.conditions().is_empty() {
        // It may have seen a change that is not committed yet.
        hold(session, changes, request, reply.clone());
    }
    session.outstanding.reads.push(Read {
        reply,
        subject,
        request: OwnedRequest::from(request),
        keys: std::mem::take(&mut batch.seen),
        term,
        operation: session.request.operation.clone(),
    });
}
