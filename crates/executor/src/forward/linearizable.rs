//! Waits for a leader's reply, and sends the request to the next leader after a failover. It takes effect once.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coterie_cluster::transport::CallError;
use coterie_consensus::Term;
use coterie_protocol::OwnedRequest;
use coterie_replication::linearizable::Leader;
use coterie_replication::{Operation, Peer};
use coterie_store::ConsistencyMode;
use tokio::time::Instant;

use super::time_limit::is_overdue;
use crate::clients::outstanding::Forward;
use crate::cluster::time_limit::time_limit;
use crate::delay::Delay;
use crate::node::Node;
use crate::pipeline::entry::take_over;
use crate::reply::{READ_FAILED, Refusal, Reply, Status, WRITE_UNKNOWN, error};
use crate::routing::distributed;
use crate::routing::leader::{may_succeed, partition_of, reaches_majorities};
use crate::session::{Origin, Session};
use crate::spec::Flags;
use crate::{CommandError, execute_one, table};

/// Additional time for a request whose leader was lost: another one has to be found first.
pub(crate) const REPLACED_WITHIN: Duration = Duration::from_millis(500);
/// Time for which retries go on regardless of their deadline while a majority is in reach, and is changing its leader.
pub(crate) const ELECTED_WITHIN: Duration = Duration::from_secs(3);
/// Interval at which a forwarded request checks whether its leader is still there.
pub(crate) const LOOK_EVERY: Duration = Duration::from_millis(10);

/// Waits for the reply to a request that the leader executes. If that one is lost, or leads no more, has another execute it:
/// exactly once, since the record of a write has its request id and reply (R10). A final reply renews the `deadline`
/// for the later requests of the pipeline.
pub(crate) async fn complete(
    node: &Arc<Node>,
    origin: &Origin,
    forward: &mut Forward,
    deadline: &mut Instant,
) -> Vec<u8> {
    let partition = forward.subject.partition;
    let term = || {
        node.replication()
            .map(|it| it.linearizable.leaders.term(partition))
    };
    // The last retry may begin just before the deadline. Cut off, it would put a write in doubt that is merely refused.
    if origin.tries > 0 {
        *deadline = (*deadline).max(forward.sent_at + REPLACED_WITHIN);
    }
    let (sent, sent_in) = ((&*forward.peer, forward.sent_at), forward.sent_in);
    let answer = await_answer(&mut forward.answer, sent, || term() != sent_in, deadline).await;
    let reply = Reply::to(
        forward.request.request(),
        answer.map_or_else(|| unanswered(origin, forward.writes), |it| it.to_vec()),
    );
    // Also if a node that passed it on has given up on the leader.
    if reply.status == Status::Unknown {
        forward.operation.iter().for_each(Operation::give_up);
    }
    // `execute_again` decides what comes next.
    if origin.tries > 0 && !distributed::needs_other_partitions(&reply.bytes) {
        return reply.bytes;
    }
    let request = (&forward.request, forward.operation.clone(), forward.writes);
    (retry_unless_final(node, origin, request, reply, deadline).await).bytes
}

/// Waits for the answer of a leader, unless that is late, out of reach or replaced.
pub(crate) async fn await_answer(
    mut answer: impl Future<Output = Result<Bytes, CallError>> + Unpin,
    (peer, sent_at): (&Peer, Instant),
    is_replaced: impl Fn() -> bool,
    deadline: &mut Instant,
) -> Option<Bytes> {
    // Requests of one pipeline that were sent together are all late at the same time.
    let next_look = sent_at + LOOK_EVERY;
    if Instant::now() < next_look
        && let Some(answer) = peer.before_next_look(&mut answer).await
    {
        return answer.ok();
    }
    Box::pin(await_late(answer, (peer, next_look), is_replaced, deadline)).await
}

async fn await_late(
    mut answer: impl Future<Output = Result<Bytes, CallError>> + Unpin,
    (peer, mut next_look): (&Peer, Instant),
    is_replaced: impl Fn() -> bool,
    deadline: &mut Instant,
) -> Option<Bytes> {
    loop {
        tokio::select! {
            biased;
            answer = &mut answer => return answer.ok(),
            () = tokio::time::sleep_until(next_look) => {
                next_look = Instant::now() + LOOK_EVERY;
                // A node that is silent for a moment answers as soon as it can. Asked again, it might have lost a large reply.
                if is_overdue(peer, deadline) || peer.is_out_of_reach() || is_replaced() {
                    return None;
                }
            }
        }
    }
}

/// Returns the reply to a request that its leader has not answered.
pub(crate) fn unanswered(origin: &Origin, writes: bool) -> Vec<u8> {
    error(
        origin.resp,
        if writes { WRITE_UNKNOWN } else { READ_FAILED },
    )
}

/// Returns the first reply to a request, or that of a retry if one may give a better answer.
pub(crate) async fn retry_unless_final(
    node: &Arc<Node>,
    origin: &Origin,
    (request, operation, writes): (&OwnedRequest, Option<Operation>, bool),
    mut reply: Reply,
    deadline: &mut Instant,
) -> Reply {
    if let Some(distributed) = take_over(
        node,
        origin,
        request.request(),
        operation.as_ref(),
        &reply.bytes,
    ) {
        reply = Reply::new(distributed.await);
    } else if !reply.is_final() {
        // The next leader may have to apply and send a large value first.
        let overtime = node.replication().map(|it| it.peers.own().overtime());
        let limit = *deadline + REPLACED_WITHIN + overtime.unwrap_or_default();
        let last = Box::pin(execute_again(node, origin, (request, operation), limit)).await;
        if !last.is_final() && writes && reply.status == Status::Unknown {
            return Reply::new(unanswered(origin, writes));
        }
        reply = last;
    }
    if reply.is_final() {
        renew(node, deadline);
    }
    reply
}

/// Gives the rest of a pipeline a whole time limit, since it has made progress.
pub(crate) fn renew(node: &Node, deadline: &mut Instant) {
    *deadline = (*deadline).max(Instant::now() + time_limit(node, 0));
}

/// Gives a request an id if it may change something.
pub(crate) fn new_operation(
    node: &Node,
    origin: &Origin,
    request: &OwnedRequest,
) -> Option<Operation> {
    let spec = table::find(request.request()).ok()?.spec;
    if spec.flags.contains(Flags::READONLY) {
        return None;
    }
    let partition = partition_of(node, request)?;
    node.replication()?
        .begin_operation(partition, origin.database)
}

/// Returns whether a request's database is eventually consistent by now. Replicas then can't recognize a retry by its id.
fn is_eventual(node: &Node, origin: &Origin, request: &OwnedRequest) -> bool {
    let place = node.replication().zip(partition_of(node, request));
    place.is_some_and(|(it, partition)| {
        it.mode_of(partition, origin.database) == ConsistencyMode::Eventual
    })
}

/// Returns the reply to a write that was tried several times. If one try had no answer, the write may have been executed, whatever
/// the last one says.
pub(crate) fn told_last(origin: &Origin, operation: Option<&Operation>, reply: Reply) -> Reply {
    let is_refusal =
        reply.status.needs_leader() || reply.status == Status::Refused(Refusal::Overloaded);
    match is_refusal && operation.is_some_and(Operation::is_given_up) {
        true => Reply::new(error(origin.resp, WRITE_UNKNOWN)),
        false => reply,
    }
}

/// Returns the reply to a request whose retries have found no leader. A write with this id is in doubt only if it got no answer.
fn give_up(origin: &Origin, operation: Option<&Operation>) -> Reply {
    if !origin.forwarded {
        origin.client.lose_patience();
    }
    let refusal = error(origin.resp, &CommandError::NotLed.to_line());
    told_last(origin, operation, Reply::new(refusal))
}

/// Returns the term of a request's partition, unless this node knows no leader that it reaches by itself.
fn term_in_reach(node: &Node, request: &OwnedRequest) -> Option<Term> {
    let (replication, partition) = node.replication().zip(partition_of(node, request))?;
    match replication.leader(partition) {
        Leader::Own(term) => Some(term),
        Leader::Peer(peer) if replication.is_leader(partition, &peer) => {
            Some(replication.linearizable.leaders.term(partition))
        }
        Leader::Peer(_) | Leader::Nobody => None,
    }
}

/// Returns whether the replicas that this node reaches can be expected to elect a leader for a request.
fn expects_leader(node: &Node, request: &OwnedRequest) -> bool {
    let place = node.replication().zip(partition_of(node, request));
    place.is_some_and(|(it, partition)| !it.is_stalled(partition))
        && reaches_majorities(node, request.request())
}

/// Executes a request until it succeeds, or can't. The last reply is that of a write which may have been executed if any was.
pub(crate) async fn execute_again(
    node: &Arc<Node>,
    origin: &Origin,
    (request, operation): (&OwnedRequest, Option<Operation>),
    mut deadline: Instant,
) -> Reply {
    // Each attempt must be known as the same one.
    let mut operation = operation;
    let (mut unknown, mut elected_by) = (None, None);
    loop {
        if !is_eventual(node, origin, request) {
            operation = operation.or_else(|| new_operation(node, origin, request));
        } else if operation.take().is_some_and(|it| {
            it.is_given_up() || it.is_of_client() || unknown.is_some() || origin.forwarded
        }) {
            // It may have been executed, and would be once more.
            return Reply::new(error(origin.resp, WRITE_UNKNOWN));
        }
        if Instant::now() >= deadline {
            return unknown.unwrap_or_else(|| give_up(origin, operation.as_ref()));
        }
        if !operation.as_mut().is_none_or(Operation::detach) {
            Delay::Leader.over(node).await;
            continue;
        }
        let mut session = Session::for_retry(origin, request.request());
        session.origin.deadline = Some(deadline);
        session.origin.proxied = true;
        session.origin.tries = 1;
        session.request.operation.clone_from(&operation);
        let term = term_in_reach(node, request);
        let reply = Box::pin(execute_one(node, &mut session, request)).await;
        if reply.status == Status::Applied {
            operation.iter().for_each(Operation::recorded);
        }
        if !reply.status.needs_leader() {
            return told_last(origin, operation.as_ref(), reply);
        }
        if reply.status == Status::Unknown {
            operation.iter().for_each(Operation::give_up);
            unknown.get_or_insert_with(|| reply.clone());
        }
        if reply.is_final() {
            return reply;
        }
        let is_refused = reply.status.lacks_quorum() && !may_succeed(node, origin, request);
        if is_refused || origin.forwarded {
            return unknown.unwrap_or(reply);
        }
        let is_in_doubt =
            unknown.is_some() || operation.as_ref().is_some_and(Operation::is_given_up);
        if !is_in_doubt && !origin.client.is_patient() {
            return give_up(origin, operation.as_ref());
        }
        // A leader that is there and does not commit in time has had its chance.
        let is_slow = reply.status == Status::Unknown
            && term.is_some()
            && term == term_in_reach(node, request);
        if !is_slow && expects_leader(node, request) {
            let latest = *elected_by.get_or_insert_with(|| Instant::now() + ELECTED_WITHIN);
            deadline = deadline.max(latest.min(Instant::now() + time_limit(node, 0)));
        }
        partition_of(node, request)
            .map_or(Delay::Leader, Delay::Election)
            .over(node)
            .await;
    }
}
