//! Sends requests to the nodes that execute them. There, `src/running/cluster/handler.rs` passes them to
//! `crates/server/src/forwarded/`. Most go in [batches](batching). For the others, [`linearizable`] and [`eventual`] wait for the
//! reply, by the database's consistency mode.
//!
//! A `SET` at a follower joins its leader's batch ([`batching::add`]), which gets request ids when it is sent
//! ([`batching::send_all`]). The leader executes it in its own pipeline, and logs the id and the reply with the change. The commit
//! stage here takes the reply from [`batch_replies`]. If the answer is lost, the request is retried with the same id, so it takes
//! effect once (R10).

pub(crate) mod batch_replies;
pub mod batching;
pub(crate) mod eventual;
pub mod leaders;
pub(crate) mod linearizable;
pub mod scripts;
pub mod time_limit;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coterie_cluster::topology::BoxFuture;
use coterie_cluster::transport::{CallError, Link, Service};
use coterie_protocol::{Epoch, OwnedRequest, PartitionId, Request, RespVersion};
use coterie_replication::{Operation, Peer, wire};
use coterie_store::ConsistencyMode;
use tokio::time::Instant;

use crate::admission::permissions;
use crate::call::size::request_bytes;
use crate::clients::outstanding::Forward;
use crate::cluster::time_limit::tolerance;
use crate::node::Node;
use crate::routing::subject_of;
use crate::session::Session;
use crate::spec::{CommandSpec, Handler};

/// Returns whether a request must wait because too many are under way to a node, or in its partition.
pub(crate) fn is_backlogged(
    node: &Node,
    session: &Session,
    spec: &CommandSpec,
    (partition, peer): (PartitionId, &Peer),
) -> bool {
    let needs_id = session.request.operation.is_none() && spec.flags.is_write();
    peer.link().is_some_and(|link| !link.has_room())
        || needs_id && (node.replication()).is_some_and(|it| it.is_crowded(partition))
}

/// Forwards a request by itself, with an id if it writes, and ends the command. Its reply belongs at the position `at`.
pub(crate) fn begin(
    node: &Node,
    session: &mut Session,
    (spec, request): (&CommandSpec, Request<'_>),
    (partition, peer, epoch): (PartitionId, Arc<Peer>, Epoch),
    at: usize,
) -> Forward {
    let (replication, database) = (node.replication(), session.origin.database);
    let mode = replication.map_or(ConsistencyMode::Linearizable, |it| {
        it.mode_of(partition, database)
    });
    let writes = spec.flags.is_write();
    let operation = match &session.request.operation {
        None if writes => replication.and_then(|it| it.begin_operation(partition, database)),
        given => given.clone(),
    };
    if matches!(spec.handler, Handler::Script(_)) && node.tracking.clients() > 0 {
        // Only a batch names its client, so that the leader can tell what the script has read.
        node.track_script_reads(&session.origin.client, spec.keys.of(request));
    }
    scripts::remember(node, request);
    let sent = scripts::spelled_out(node, request).unwrap_or_else(|| request.into());
    node.announce(request_bytes(sent.request()));
    let leads = || replication.is_some_and(|it| it.is_leader(partition, &peer));
    session.request.is_relayed =
        mode == ConsistencyMode::Linearizable && !session.origin.forwarded && !leads();
    let id = operation.as_ref();
    if let Some(operation) = id.filter(|it| session.request.is_relayed && it.is_of_client()) {
        // The node in between may send it twice, and does not tell the leader.
        operation.give_up();
    }
    Forward {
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
        withheld: session.end_command(),
        subject: subject_of(spec, request, partition),
        mode,
        writes,
        peer,
        sent_at: Instant::now(),
        sent_in: replication.map(|it| it.linearizable.leaders.term(partition)),
        request: sent,
        // A client may have seen the effect of a write and changed the key since: it must not take effect again.
        repeatable: operation.is_none() && (!writes || spec.is_plain(request)),
        operation,
    }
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
    let mut head = wire::ExecuteHead {
        sent_ms,
        partitions: partitions.to_vec(),
        operation: operation.map(Operation::head),
        rights: permissions::rights_of_script(session, request),
        ..head_of(session, epoch)
    };
    let link = link_for(peer, &mut head);
    let mut body = wire::execution(&head, request.iter());
    if session.request.is_relayed {
        wire::let_pass_on(&mut body);
    }
    call(link, &body)
}

/// Returns a head with the settings of a client.
fn head_of(session: &Session, epoch: Epoch) -> wire::ExecuteHead {
    let origin = &session.origin;
    let mut sender = (origin.sender.clone()).unwrap_or_else(|| origin.client.as_sender());
    sender.is_part = session.is_timed_as_a_whole();
    wire::ExecuteHead {
        epoch,
        database: origin.database,
        resp3: origin.resp == RespVersion::Resp3,
        touch: !origin.no_touch,
        read: origin.consistency.read,
        write: origin.consistency.write,
        local: origin.consistency.local_reads,
        sender: Some(sender),
        ..Default::default()
    }
}

/// Returns the link to a node, and fits a head to that node's version.
pub fn link_for(peer: &Peer, head: &mut wire::ExecuteHead) -> Option<Arc<Link>> {
    peer.link().inspect(|it| head.fit(it.protocol_version()))
}

fn call(link: Option<Arc<Link>>, body: &[u8]) -> BoxFuture<'static, Result<Bytes, CallError>> {
    match link {
        Some(link) => Box::pin(link.call(Service::Execute, body)),
        None => Box::pin(async { Err(CallError::Broken) }),
    }
}

/// Has one node execute a request. Returns its reply; `None` if it is lost.
pub async fn ask(
    node: &Node,
    peer: &Peer,
    session: Session,
    request: Request<'_>,
) -> Option<Bytes> {
    let epoch = node.replication()?.routes().epoch;
    let answer = send(peer, &session, epoch, 0, &[], None, request);
    peer.unless_lost(answer).await?.ok()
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

/// Has all connected nodes execute a request as well, unless one of them has sent it. Returns the replies that come
/// in time.
pub fn on_other_nodes(
    node: &Arc<Node>,
    session: &Session,
    request: &OwnedRequest,
) -> impl Future<Output = Vec<Bytes>> + Send + use<> {
    let answers = match session.origin.forwarded {
        true => Vec::new(),
        false => ask_others(node, session, request.request()),
    };
    let limit = TOLD_WITHIN + tolerance(node);
    async move {
        let in_time = answers
            .into_iter()
            .map(|it| tokio::time::timeout(limit, it));
        let replies = futures_util::future::join_all(in_time).await;
        // A node that does not reply is considered disconnected.
        replies.into_iter().flatten().flatten().collect()
    }
}
