//! Completes replies before they are sent: waits for replicas, compares reads, collects the replies of other nodes.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use coterie_protocol::{OwnedRequest, ReplyWriter, RespVersion};
use tokio::time::Instant;

use super::leading;
use super::perform::perform;
use super::reply_limit::{self, Budget};
use super::time_limit::{is_overdue, request_bytes, time_limit};
use super::weighing::note_relayed;
use crate::cluster::replication::routes::is_available;
use crate::cluster::replication::{Barrier, ReadKey, Replication};
use crate::cluster::topology;
use crate::cluster::transport::{CallError, SendError};
use crate::commands::session::{Origin, Session};
use crate::node::Node;
use crate::node::outstanding::{Forward, Outstanding, Read};
use crate::store::Half;

/// Reply to a write that too few replicas have acknowledged in time (I3).
pub(super) const WRITE_UNKNOWN: &[u8] =
    b"NOQUORUM Not enough replicas acknowledged the write in time. It may have taken effect.";
/// Reply to a read that too few replicas have answered in time.
pub(super) const READ_FAILED: &[u8] = b"NOQUORUM Not enough replicas answered in time.";
/// Reply to a write that was never sent to a node.
const NOT_WRITTEN: &[u8] = b"NOREPLICAS Not enough good replicas to write.";
/// Reply to a request that exceeds the size limit between nodes.
const TOO_LARGE: &[u8] = b"ERR the request is too large to be sent to another node";
/// Prefix of the reply of a node that does not hold the partition, or no longer does.
pub(super) const TRY_AGAIN: &[u8] = b"-TRYAGAIN";
/// Prefix of the reply of a node that reaches too few replicas.
const NO_REPLICAS: &[u8] = b"-NOREPLICAS";
/// Maximum number of times that a request is sent on because routes have changed.
pub(super) const TRIES_MAX: u8 = 50;
/// Pause before a request is sent on again.
pub(super) const RETRY_AFTER: Duration = Duration::from_millis(10);
/// Interval at which a forwarded request checks whether its node still responds, so that another one can be asked.
const SILENCE_CHECK: Duration = Duration::from_millis(10);

/// Range of the output, and the bytes that replace it.
type Edit = (Range<usize>, Vec<u8>);

/// Waits until the conditions of all replies in `out` are met, and corrects the replies.
pub async fn conclude(
    mut outstanding: Outstanding,
    node: &Arc<Node>,
    origin: &Origin,
    out: &mut Vec<u8>,
) {
    let local = outstanding.barrier.local();
    let Some(replication) = node.replication() else {
        return local.reached(node.engine.log()).await;
    };
    local.reached(node.engine.log()).await;
    let forwards = outstanding.forwards.iter();
    let forwarded = forwards.map(|forward| request_bytes(forward.request.request()));
    let bytes = outstanding.record_bytes + forwarded.sum::<usize>();
    let deadline = origin.deadline;
    let mut deadline = deadline.unwrap_or_else(|| Instant::now() + time_limit(node, bytes));
    let mut edits = Vec::new();
    if !outstanding.reads.is_empty() {
        let reads = std::mem::take(&mut outstanding.reads).into_iter();
        let (led, merged): (Vec<_>, Vec<_>) = reads.partition(|read| read.term.is_some());
        edits = leading::confirm_reads(node, replication, origin, led, deadline).await;
        if !merged.is_empty() {
            Box::pin(verify(
                node,
                replication,
                origin,
                merged,
                deadline,
                &mut edits,
            ))
            .await;
        }
    }
    edits.reserve(outstanding.forwards.len());
    let mut replies = Budget::new(match origin.proxied {
        // The caller gets all replies at once.
        true => reply_limit::of_server(&node.config.load()).saturating_sub(out.len()),
        false => reply_limit::of_clients(&node.config.load()),
    });
    for mut forward in std::mem::take(&mut outstanding.forwards) {
        let at = forward.at;
        let withheld = forward.withheld;
        let reply = match forward.half {
            Half::Ordered => leading::complete(node, origin, &mut forward, &mut deadline).await,
            Half::Merging => Box::pin(complete(node, origin, &mut forward, deadline)).await,
        };
        let request = forward.request.request();
        note_relayed((node, &node.config.load()), origin, request, reply.len());
        if !withheld {
            edits.push((at..at, replies.admit(reply)));
        }
    }
    await_replicas(
        &mut outstanding,
        (replication, origin),
        deadline,
        &mut edits,
    )
    .await;
    apply(edits, out);
    replies.enforce(node, &origin.client);
}

/// The same for the usual replies of a leader, which wait for nothing but replicas.
pub async fn conclude_commits(
    outstanding: &mut Outstanding,
    node: &Node,
    origin: &Origin,
    out: &mut Vec<u8>,
) {
    if let Some(replication) = node.replication()
        && !leading::is_committed(replication, outstanding)
    {
        let (deadline, mut edits) = (
            Instant::now() + time_limit(node, outstanding.record_bytes),
            Vec::new(),
        );
        await_replicas(outstanding, (replication, origin), deadline, &mut edits).await;
        apply(edits, out);
    }
    outstanding.clear();
}

/// Replaces the replies of writes with errors unless replicas acknowledge them in time.
async fn await_replicas(
    outstanding: &mut Outstanding,
    (replication, origin): (&Replication, &Origin),
    mut deadline: Instant,
    edits: &mut Vec<Edit>,
) {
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
    let is_acknowledged =
        acknowledged.is_ok() && leading::are_settled(replication, &outstanding.led, deadline).await;
    if !is_acknowledged {
        edits.retain(|(at, _)| at.is_empty() || !outstanding.writes.contains(at));
        for reply in &outstanding.writes {
            edits.push((reply.clone(), error(origin.resp, WRITE_UNKNOWN)));
        }
    }
}

/// Returns an encoded error.
pub(super) fn error(resp: RespVersion, line: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    ReplyWriter::new(&mut out, resp).error(line);
    out
}

fn apply(mut edits: Vec<Edit>, out: &mut Vec<u8>) {
    if edits.is_empty() {
        return;
    }
    // An insertion at the start of another range comes before it. Insertions at the same position keep their order.
    edits.sort_by_key(|(range, _)| (range.start, range.end));
    let added: usize = edits.iter().map(|(_, bytes)| bytes.len()).sum();
    // Earlier replies stay where they are: a client that reads late may have very many.
    let start = edits[0].0.start;
    let tail = out.split_off(start);
    out.reserve(tail.len() + added);
    let mut copied = 0;
    for (range, bytes) in edits {
        out.extend_from_slice(&tail[copied..range.start - start]);
        out.extend_from_slice(&bytes);
        copied = range.end - start;
    }
    out.extend_from_slice(&tail[copied..]);
}

/// Compares reads with other replicas. Reads of stale data are executed again on the merged state. That state has to
/// reach a quorum before they are answered, so that later reads never see older data.
async fn verify(
    node: &Arc<Node>,
    replication: &Arc<Replication>,
    origin: &Origin,
    mut reads: Vec<Read>,
    deadline: Instant,
    edits: &mut Vec<Edit>,
) {
    let keys: Vec<ReadKey> = reads
        .iter_mut()
        .flat_map(|read| std::mem::take(&mut read.keys))
        .collect();
    let Ok(differing) = replication.verify(&keys, deadline).await else {
        for read in reads {
            let reply = read_again(node, origin, &read.request, deadline).await;
            edits.push((read.reply, reply));
        }
        return;
    };
    if differing.is_empty() {
        return;
    }
    let mut written = Barrier::default();
    let mut repeated = Vec::new();
    for read in reads {
        let is_concerned = |key: &&ReadKey| key.partition == read.subject.partition;
        if !differing.iter().any(|&number| is_concerned(&&keys[number])) {
            continue;
        }
        // All keys of the partition: by now the others may have changed, too.
        let concerned: Vec<&ReadKey> = keys.iter().filter(is_concerned).collect();
        let Some(quorum) = concerned.first().map(|key| key.quorum) else {
            continue;
        };
        let mut session = Session::of(origin.clone());
        session.origin.consistency.read = Some(topology::Quorum::Count(1));
        let reply = Box::pin(perform(node, &mut session, &read.request)).await;
        let names = concerned
            .iter()
            .map(|key| (key.database, key.key.as_slice()));
        if let Some(offset) = replication
            .engine
            .append_state(read.subject.partition, names)
        {
            written.add(quorum, offset);
        }
        repeated.push((read.reply, reply));
    }
    let reached = replication.waiters.wait(&written, deadline).await.is_ok();
    for (range, reply) in repeated {
        let reply = if reached {
            reply
        } else {
            error(origin.resp, READ_FAILED)
        };
        edits.push((range, reply));
    }
}

/// Retries a read whose comparison failed: its partition may have moved meanwhile, so that other replicas are asked.
async fn read_again(
    node: &Arc<Node>,
    origin: &Origin,
    request: &OwnedRequest,
    deadline: Instant,
) -> Vec<u8> {
    if origin.tries >= TRIES_MAX || Instant::now() >= deadline {
        return error(origin.resp, READ_FAILED);
    }
    tokio::time::sleep(RETRY_AFTER).await;
    let mut session = sent_on(origin, deadline);
    Box::pin(perform(node, &mut session, request)).await
}

/// Returns a session that executes a request again, within the same deadline.
fn sent_on(origin: &Origin, deadline: Instant) -> Session {
    let mut session = Session::of(origin.clone());
    session.origin.tries = session.origin.tries.saturating_add(1);
    session.origin.deadline = Some(deadline);
    session
}

/// Waits for the reply to a forwarded request. If none comes, has the request executed again where that is allowed.
async fn complete(
    node: &Arc<Node>,
    origin: &Origin,
    forward: &mut Forward,
    mut deadline: Instant,
) -> Vec<u8> {
    let answer = loop {
        tokio::select! {
            biased;
            answer = &mut forward.answer => break answer,
            () = tokio::time::sleep(SILENCE_CHECK) => {
                // A write that is merely late must not be executed twice.
                let is_gone =
                    forward.repeatable && !forward.writes && !forward.peer.is_live();
                if is_gone || is_overdue(&forward.peer, &mut deadline) {
                    break Err(CallError::Broken);
                }
            }
        }
    };
    match answer {
        // Nothing was done. Either the other node uses newer routes, which this one learns soon; or it was
        // disconnected, and has not found the other replicas again.
        Ok(reply) if origin.tries < TRIES_MAX && is_passing(node, origin, forward, &reply) => {
            tokio::time::sleep(RETRY_AFTER).await;
            let mut session = sent_on(origin, deadline);
            Box::pin(perform(node, &mut session, &forward.request)).await
        }
        Ok(reply) => reply.to_vec(),
        Err(CallError::Send(SendError::TooLarge)) => error(origin.resp, TOO_LARGE),
        Err(CallError::Send(reason)) => {
            if origin.tries >= TRIES_MAX || Instant::now() >= deadline {
                return error(origin.resp, not_sent(forward));
            }
            // The other node has done nothing, so it is safe to retry.
            let pause = async {
                match forward.peer.link().filter(|_| reason == SendError::Busy) {
                    Some(link) => link.writable().await,
                    None => tokio::time::sleep(RETRY_AFTER).await,
                }
            };
            let _ = tokio::time::timeout_at(deadline, pause).await;
            let mut session = sent_on(origin, deadline);
            Box::pin(perform(node, &mut session, &forward.request)).await
        }
        Err(_) if forward.repeatable && origin.tries < TRIES_MAX && Instant::now() < deadline => {
            let mut session = sent_on(origin, deadline);
            let reply = Box::pin(perform(node, &mut session, &forward.request)).await;
            if forward.writes && reply.starts_with(b"-") {
                // Whatever the second attempt reports, the first may have had an effect.
                error(origin.resp, WRITE_UNKNOWN)
            } else {
                reply
            }
        }
        Err(_) if forward.writes => error(origin.resp, WRITE_UNKNOWN),
        Err(_) => error(origin.resp, READ_FAILED),
    }
}

/// Returns the reply to a request that could not be sent to another node.
fn not_sent(forward: &Forward) -> &'static [u8] {
    if forward.writes {
        NOT_WRITTEN
    } else {
        READ_FAILED
    }
}

/// Returns whether a node has refused a request for a reason that will soon be gone.
fn is_passing(node: &Node, origin: &Origin, forward: &Forward, reply: &[u8]) -> bool {
    if reply.starts_with(TRY_AGAIN) {
        return true;
    }
    let Some(replication) = node.replication() else {
        return false;
    };
    let routes = replication.routes();
    let policy = routes.policy(origin.database);
    let quorums = routes.route(forward.subject.partition);
    let quorums = quorums.write_quorums(&policy, origin.consistency.write);
    let sees = |quorum| is_available(quorum, &replication.peers);
    reply.starts_with(NO_REPLICAS) && quorums.iter().all(sees)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_are_put_in_their_places() {
        let mut out = b"aabbcc".to_vec();
        let edits = vec![
            (2..4, b"B".to_vec()),
            (4..6, b"".to_vec()),
            (2..2, b"1".to_vec()),
            (2..2, b"2".to_vec()),
            (0..0, b"0".to_vec()),
            (6..6, b"3".to_vec()),
        ];
        apply(edits, &mut out);
        assert_eq!(out, b"0aa12B3");
    }
}
