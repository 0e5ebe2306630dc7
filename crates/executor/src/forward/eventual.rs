//! Waits for the reply to a forwarded request in an eventually consistent database, and resends it where that is safe.

use std::sync::Arc;
use std::time::Duration;

use coterie_cluster::transport::{CallError, SendError};
use coterie_protocol::OwnedRequest;
use coterie_replication::routes::is_available;
use tokio::time::Instant;

use super::time_limit::is_overdue;
use crate::clients::outstanding::Forward;
use crate::execute_one;
use crate::node::Node;
use crate::pipeline::entry::take_over;
use crate::reply::{READ_FAILED, Refusal, Reply, Status, WRITE_UNKNOWN, error};
use crate::session::{Origin, Session};

/// Reply to a write that was never sent to a node.
const NOT_WRITTEN: &[u8] = b"NOREPLICAS Not enough good replicas to write.";
/// Reply to a request that exceeds the size limit between nodes.
const TOO_LARGE: &[u8] = b"ERR the request is too large to be sent to another node";
/// Maximum number of times that a request is sent on because routes have changed.
pub(crate) const TRIES_MAX: u8 = 50;
/// Pause before a request is sent on again.
pub(crate) const RETRY_AFTER: Duration = Duration::from_millis(10);
/// Interval at which a forwarded request checks whether its node still responds, so that another one can be asked.
const SILENCE_CHECK: Duration = Duration::from_millis(10);

/// Waits for the reply to a forwarded request. If none comes, has the request executed again where that is allowed.
pub(crate) async fn complete(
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
            resend(node, origin, &forward.request, deadline).await.bytes
        }
        // A node that has not heard of a partition's leader yet forwards in this way, too.
        Ok(reply)
            if let Some(reply) = take_over(
                node,
                origin,
                forward.request.request(),
                forward.operation.as_ref(),
                &reply,
            ) =>
        {
            reply.await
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
            resend(node, origin, &forward.request, deadline).await.bytes
        }
        Err(_) if forward.repeatable && origin.tries < TRIES_MAX && Instant::now() < deadline => {
            let reply = resend(node, origin, &forward.request, deadline).await;
            if forward.writes && reply.error().is_some() {
                // Whatever the second attempt reports, the first may have had an effect.
                error(origin.resp, WRITE_UNKNOWN)
            } else {
                reply.bytes
            }
        }
        Err(_) if forward.writes => error(origin.resp, WRITE_UNKNOWN),
        Err(_) => error(origin.resp, READ_FAILED),
    }
}

/// Routes and executes a request again, within the same deadline.
pub(crate) async fn resend(
    node: &Arc<Node>,
    origin: &Origin,
    request: &OwnedRequest,
    deadline: Instant,
) -> Reply {
    let mut session = Session::for_retry(origin, request.request());
    session.origin.tries = origin.tries.saturating_add(1);
    session.origin.deadline = Some(deadline);
    Box::pin(execute_one(node, &mut session, request)).await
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
    let status = Reply::to(forward.request.request(), reply).status;
    if status == Status::Refused(Refusal::WrongNode) {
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
    status == Status::Refused(Refusal::NoReplicas) && quorums.iter().all(sees)
}
