//! Gathers the requests of a pipeline into one message for each leader, which executes them in order and within one term (R16).
//! [`super::batch_replies`] takes the answer.

use std::sync::Arc;

use coterie_consensus::Term;
use coterie_protocol::internal::batch::{Head, put_ends, put_item};
use coterie_protocol::internal::execute;
use coterie_protocol::{PartitionId, Request};
use coterie_replication::linearizable::Leader;
use coterie_replication::{Operation, Peer, Replication, Routes};
use coterie_store::ConsistencyMode;
use tokio::time::Instant;

use super::{call, head_of, link_for, scripts};
use crate::admission::permissions;
use crate::batch::Batch;
use crate::call::size::request_bytes;
use crate::clients::forward_batch::{Batched, ForwardBatch};
use crate::clients::outstanding::{Outstanding, Subject};
use crate::delay::Delay;
use crate::node::Node;
use crate::routing::batching::{BYTES_MAX, is_sequential};
use crate::routing::follower::accepts_stale;
use crate::routing::subject_of;
use crate::session::Session;
use crate::session::follower_reads::FollowerReads;
use crate::spec::{CommandSpec, Flags, Handler, Locks};

/// Adds a request to the batch for its leader, and ends the command. Its reply belongs at the position `at` of the output.
///
/// # Errors
/// The batch or the link is full.
pub(crate) fn add(
    (node, replication, routes): (&Node, &Replication, &Routes),
    session: &mut Session,
    (spec, request): (&CommandSpec, Request<'_>),
    (partition, peer): (PartitionId, Arc<Peer>),
    at: usize,
) -> Result<(), Delay> {
    let index = open(session, routes, peer)?;
    if !matches!(spec.handler, Handler::Data(_)) {
        scripts::remember(node, request);
        let rights = permissions::rights_of_script(session, request);
        session.outstanding.batches[index].head.execute.rights = rights;
    }
    let term = replication.linearizable.leaders.term(partition);
    push(
        session,
        index,
        (spec, request),
        (subject_of(spec, request, partition), term),
        at,
    );
    Ok(())
}

/// Appends a request to the session's batch with an index.
#[inline]
fn push(
    session: &mut Session,
    index: usize,
    (spec, request): (&CommandSpec, Request<'_>),
    (subject, term): (Subject, Term),
    at: usize,
) {
    let partition = subject.partition;
    let (withheld, sequence) = (session.end_command(), session.outstanding.forwarded());
    let (batch, writes) = (
        &mut session.outstanding.batches[index],
        spec.flags.is_write(),
    );
    let operation = session.request.operation.as_ref();
    batch.requests.push(Batched {
        at,
        sequence,
        withheld,
        subject,
        writes,
        term,
        operation: operation.cloned().map(Box::new),
        offset: batch.items.len(),
    });
    let id = operation.map(Operation::head);
    put_item(partition, writes, id.as_ref(), request, &mut batch.items);
    match writes {
        true => batch.written.add(partition),
        false => batch.read.add(partition),
    }
}

/// Returns whether another node is likely to execute all data commands of a client, so that a prefetch here is wasted.
pub fn forwards_all(node: &Node, session: &Session, batch: &Batch) -> bool {
    let origin = &session.origin;
    let (Some((routes, _)), Some(replication)) = (&batch.routes, node.replication()) else {
        return false;
    };
    !replication.linearizable.leaders.is_ready(PartitionId(0))
        && is_sequential(routes, origin.database)
        && origin.consistency == Default::default()
        && !matches!(session.follower_reads, FollowerReads::Asked(_))
        && !accepts_stale(routes, session)
}

/// Fast path for a read of one key behind another read in an open sequential batch, or a write behind a write: it takes the same
/// way, without routing. Returns whether it was [added](add).
#[inline(never)]
pub(crate) fn add_next(
    node: &Node,
    session: &mut Session,
    (spec, request): (&CommandSpec, Request<'_>),
    context: &Batch,
    at: usize,
) -> bool {
    let ([batch], Some(partition), Some(replication)) = (
        &session.outstanding.batches[..],
        context.partition,
        node.replication(),
    ) else {
        return false;
    };
    let term = replication.linearizable.leaders.term(partition);
    let writes = spec.flags.is_write();
    // A write that publishes events may have to wait for the client's earlier messages.
    let is_quiet_write = || writes && node.engine.watch().wanted().is_nothing();
    let follows = (spec.flags.contains(Flags::READONLY) || is_quiet_write())
        && !spec.flags.intersects(Flags::BLOCKING | Flags::TWO_PHASE)
        && matches!((spec.handler, spec.locks), (Handler::Data(_), Locks::Keys))
        && batch.head.is_sequential
        && batch.call.is_none()
        && (batch.requests.last()).is_some_and(|it| it.writes == writes && it.term == term)
        && batch.items.len() + request_bytes(request) < BYTES_MAX
        && session.request.operation.is_none()
        && session.tracking.is_none()
        && !context.config.redirects()
        && !node.engine.store().has_eventual_databases();
    if follows {
        session.request.routed();
        let subject = Subject {
            partition,
            key: None,
        };
        push(session, 0, (spec, request), (subject, term), at);
    }
    follows
}

/// Returns the index of the session's batch for a node, and begins one if necessary.
fn open(session: &mut Session, routes: &Routes, peer: Arc<Peer>) -> Result<usize, Delay> {
    let batches = &session.outstanding.batches;
    if let Some(index) = batches.iter().position(|it| it.is_open_for(peer.index)) {
        let has_room = batches[index].items.len() < BYTES_MAX;
        return has_room.then_some(index).ok_or(Delay::EarlierReplies);
    }
    if peer.link().is_some_and(|link| !link.has_room()) {
        return Err(Delay::Leader);
    }
    let origin = &session.origin;
    let is_tracking = origin.client.tracking.lock().is_some();
    let head = Head {
        execute: head_of(session, routes.epoch),
        is_sequential: is_sequential(routes, origin.database),
        client: if is_tracking { origin.client.id } else { 0 },
        fences: Vec::new(),
        queue: origin.client.id as u8,
    };
    let batches = &mut session.outstanding.batches;
    batches.push(ForwardBatch::new(peer, head));
    Ok(batches.len() - 1)
}

/// Sends the batches that are still open.
#[inline]
pub fn send_all(node: &Node, outstanding: &mut Outstanding) {
    for batch in outstanding
        .batches
        .iter_mut()
        .filter(|it| it.call.is_none())
    {
        send_new(node, batch, 0);
    }
}

/// Sends the requests of a batch from an index on, with new ids. No node may have executed them, or still do so.
pub(crate) fn send_new(node: &Node, batch: &mut ForwardBatch, index: usize) {
    batch.ids = None;
    if !batch.written.is_empty() {
        let begin =
            |it: &Arc<Replication>| it.begin_operations(batch.requests.len(), batch.written);
        let Some((ids, fences)) = node.replication().and_then(begin) else {
            // As if the leader had executed nothing: each request is retried by itself, which can wait for an id.
            let mut nothing = Vec::new();
            put_ends(&[], &mut nothing);
            batch.call = Some((Box::pin(async { Ok(nothing.into()) }), Instant::now()));
            return;
        };
        batch.head.execute.operation = Some(execute::Operation {
            origin: ids.id.origin,
            number: ids.id.number + 1,
            settled: ids.settled,
            given_up: Vec::new(),
        });
        (batch.ids, batch.head.fences) = (Some(ids), fences);
    }
    send_from(node, batch, index);
}

/// The same with the ids that they had, since they may have been executed.
pub(crate) fn send_again(node: &Node, batch: &mut ForwardBatch, index: usize) {
    if let Some(first) = &mut batch.head.execute.operation {
        // A write with a fence is recorded even without a change. No request has the number that begins the block.
        first.given_up = vec![first.number - 1];
    }
    send_from(node, batch, index);
}

/// Addresses the requests of a batch from an index on to their current leader. `None` unless one other node takes them all.
pub(crate) fn readdress(node: &Node, batch: &mut ForwardBatch, index: usize) -> Option<()> {
    let (replication, rest) = (node.replication()?, &mut batch.requests[index..]);
    let Leader::Peer(peer) = replication.leader(rest.first()?.subject.partition) else {
        return None;
    };
    (peer.link()).filter(|it| it.is_up() && it.has_room())?;
    let new_term = |request: &Batched| {
        let partition = request.subject.partition;
        let term = replication.linearizable.leaders.term(partition);
        // The item of a native client's request would not say that it was sent before.
        let may_move = request.operation.is_none()
            && term.leader() == peer.incarnation()
            && replication.mode_of(partition, batch.head.execute.database)
                == ConsistencyMode::Linearizable;
        may_move.then_some(term)
    };
    let terms = rest.iter().map(new_term).collect::<Option<Vec<_>>>()?;
    for (request, term) in rest.iter_mut().zip(terms) {
        request.term = term;
    }
    (batch.peer, batch.head.execute.epoch) = (peer, replication.routes().epoch);
    Some(())
}

fn send_from(node: &Node, batch: &mut ForwardBatch, index: usize) {
    let mut head = batch.head.clone();
    head.execute.sent_ms = node.now_ms();
    if let Some(first) = &mut head.execute.operation {
        first.number += index as u64;
    }
    let link = link_for(&batch.peer, &mut head.execute);
    let body = head.encode(&batch.items[batch.requests[index].offset..]);
    node.announce(body.len());
    batch.call = Some((call(link, &body), Instant::now()));
}
