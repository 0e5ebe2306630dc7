//! Sends requests to the nodes that execute them. There, `running/cluster/handler.rs` passes them to
//! `server/forwarded/`. [`linearizable`] and [`eventual`] wait for the reply, by the kind of database.

pub(crate) mod eventual;
pub(crate) mod flush;
pub(crate) mod linearizable;
pub(crate) mod pipelining;
pub(crate) mod scatter;
pub(crate) mod scripts;
pub(crate) mod time_limit;
pub(crate) mod whole_partitions;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coterie_protocol::internal::PIPELINE_VERSION;
use coterie_protocol::internal::execute::set_predecessor;
use coterie_protocol::{Epoch, OwnedRequest, PartitionId, Request, RespVersion};
use tokio::time::Instant;

use super::admission::permissions;
use super::routing::subject_of;
use super::session::Session;
use super::spec::CommandSpec;
use crate::cluster::replication::{Operation, Peer, wire};
use crate::cluster::topology::BoxFuture;
use crate::cluster::transport::{CallError, Service};
use crate::node::Node;
use crate::node::outstanding::Forward;
use crate::store::Half;
use time_limit::{request_bytes, tolerance};

/// Returns whether a request must wait because too many are under way to a node, or in its partition.
pub(super) fn is_backlogged(
    node: &Node,
    session: &Session,
    spec: &CommandSpec,
    (partition, peer): (PartitionId, &Peer),
) -> bool {
    let needs_id = session.request.operation.is_none() && spec.flags.is_write();
    peer.link().is_some_and(|link| !link.has_room())
        || needs_id && (node.replication()).is_some_and(|it| it.is_crowded(partition))
}

/// Forwards a client's request, with an id if it writes. Its reply belongs at the position `at` of the output.
/// Returns `None` for a pipelined write that can't have an id, because the policy of its database has just changed.
pub(super) fn begin(
    node: &Node,
    session: &mut Session,
    (spec, request): (&CommandSpec, Request<'_>),
    (partition, peer, epoch): (PartitionId, Arc<Peer>, Epoch),
    (at, predecessor): (usize, Option<u64>),
) -> Option<Forward> {
    let (replication, database) = (node.replication(), session.origin.database);
    let half = replication.map_or(Half::Ordered, |it| it.half_of(partition, database));
    let writes = spec.flags.is_write();
    let mut operation = match &session.request.operation {
        None if writes => replication.and_then(|it| it.begin_operation(partition, database)),
        given => given.clone(),
    };
    if predecessor.is_some() {
        operation.as_mut()?.predecessor = predecessor;
    }
    scripts::remember(node, request);
    let sent = scripts::spelled_out(node, request).unwrap_or_else(|| request.into());
    node.announce(request_bytes(sent.request()));
    let leads = || replication.is_some_and(|it| it.is_leader(partition, &peer));
    session.request.is_relayed =
        half == Half::Ordered && !session.origin.forwarded && predecessor.is_none() && !leads();
    let id = operation.as_ref();
    if let Some(operation) = id.filter(|it| session.request.is_relayed && it.is_of_client()) {
        // The node in between may send it twice, and does not tell the leader.
        operation.give_up();
    }
    Some(Forward {
        answer: send(
            &peer,
            session,
            epoch,
            node.now_ms(),
            &[],
            id,
            sent.request(),
        ),
        at,
        withheld: false,
        subject: subject_of(spec, request, partition),
        half,
        writes,
        peer,
        sent_at: Instant::now(),
        sent_in: replication.map(|it| it.ordered.leaders.term(partition)),
        request: sent,
        // A client may have seen the effect of a write and changed the key since: it must not take effect again.
        repeatable: operation.is_none() && (!writes || spec.is_plain(request)),
        operation,
    })
}

/// Forwards a request to another node. The future returns the encoded reply.
pub fn send(
    peer: &Peer,
    session: &Session,
    epoch: Epoch,
    sent_ms: u64,
    partitions: &[u8],
    operation: Option<&Operation>,
    request: Request<'_>,
) -> BoxFuture<'static, Result<Bytes, CallError>> {
    let head = wire::ExecuteHead {
        epoch,
        sent_ms,
        database: session.origin.database,
        resp3: session.origin.resp == RespVersion::Resp3,
        touch: !session.origin.no_touch,
        read: session.origin.consistency.read,
        write: session.origin.consistency.write,
        local: session.origin.consistency.local_reads,
        partitions: partitions.to_vec(),
        operation: operation.map(Operation::head),
        rights: permissions::rights_of_script(session, request),
    };
    let mut body = wire::execution(&head, request.iter());
    if session.request.is_relayed {
        wire::let_pass_on(&mut body);
    }
    let link = peer.link();
    if let Some(number) = operation.and_then(|it| it.predecessor)
// A retry may go to a node of an earlier version, and waits for no other write.
&& (number != Operation::FIRST || link.as_ref().is_some_and(|it| it.status().version >= PIPELINE_VERSION))
    {
        set_predecessor(&mut body, number);
    }
    match link {
        Some(link) => Box::pin(link.call(Service::Execute, &body)),
        None => Box::pin(async { Err(CallError::Broken) }),
    }
}

/// Has all connected nodes execute a request. Returns their answers.
pub fn ask_others(
    node: &Node,
    session: &Session,
    request: Request<'_>,
) -> Vec<BoxFuture<'static, Result<Bytes, CallError>>> {
    let Some(replication) = node.replication() else {
        return Vec::new();
    };
    let epoch = replication.routes().epoch;
    let peers = replication.peers.all();
    let others = peers.iter().skip(1).filter(|peer| peer.is_connected());
    others
        .map(|peer| send(peer, session, epoch, 0, &[], None, request))
        .collect()
}

/// Time limit for other nodes whose replies do not matter.
const TOLD_WITHIN: Duration = Duration::from_secs(1);

/// Has all connected nodes execute a request as well, unless one of them has sent it. Waits for them, but not for long.
pub fn on_other_nodes(
    node: &Arc<Node>,
    session: &Session,
    request: &OwnedRequest,
) -> impl Future<Output = ()> + Send + use<> {
    let answers = match session.origin.forwarded {
        true => Vec::new(),
        false => ask_others(node, session, request.request()),
    };
    let limit = TOLD_WITHIN + tolerance(node);
    async move {
        let all = async {
            for answer in answers {
                // A node that does not reply is considered disconnected.
                let _ = answer.await;
            }
        };
        let _ = tokio::time::timeout(limit, all).await;
    }
}
