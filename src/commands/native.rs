//! Executes calls of native clients: the requests of a call one after the other like a pipeline, the calls of a
//! connection in the order in which they were sent.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::task::Poll;

use bytes::Bytes;
use coterie_protocol::internal::client::{
    ClientCall, ClientMember, ClientTopology, executed, read_call,
};
use coterie_protocol::internal::execute::ExecuteHead;
use coterie_protocol::internal::request_id::{
    NO_ID, RequestId, issued, read_issue_call, split_tags,
};
use coterie_protocol::{Epoch, OwnedRequest, ReplyWriter, Request, RespVersion};
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc};

use super::conclude::conclude;
use super::execute::{Batch, Outcome, execute, is_http};
use super::perform::append_reply;
use super::reply_limit::{self, Budget};
use super::spec::{Flags, Handler};
use super::table;
use crate::cluster::replication::Operation;
use crate::cluster::topology::{Step, Topology};
use crate::cluster::transport::{CallId, Inbound};
use crate::commands::session::{Consistency, Origin, Session};
use crate::config::Config;
use crate::node::Node;
use crate::node::clients::Client;

/// Maximum number of calls of one connection that wait to be executed. Beyond it, the client is disconnected.
const QUEUED_CALLS_MAX: usize = 65_536;
/// Maximum size of the unanswered calls of one connection, in bytes. Beyond it, a further call disconnects the client.
const QUEUED_BYTES_MAX: usize = 256 << 20;
/// Maximum number of calls of one connection that wait for other nodes or the disk at a time. Further calls begin
/// later.
const RUNNING_CALLS_MAX: usize = 1024;
/// Maximum number of requests of a call that are executed before other tasks of the thread have their turn and the
/// replies are completed.
const BATCH_REQUESTS: usize = 256;
/// Size of the header before the replies in the body of an answer, at most.
const HEAD_BYTES: usize = 8;

const ON_CONNECTION: &[u8] = b"ERR This command needs a connection, and the caller has none";
const NOT_REACHED: &[u8] = b"TRYAGAIN An earlier request of this call was refused";
const TOO_LARGE: &[u8] = b"ERR The replies of this call exceed the size limit of a frame";

/// Executes the calls of native clients.
pub struct NativeClients {
    runtime: Handle,
}

/// Queue of a connection's calls. The task that executes them ends with it.
struct Queue {
    sender: mpsc::Sender<Received>,
    bytes: Arc<AtomicUsize>,
}

struct Received {
    from: Arc<Inbound>,
    call: CallId,
    body: Bytes,
    _held: Held,
}

/// Adds to a count of bytes until it is dropped.
struct Held(Arc<AtomicUsize>, usize);

impl Drop for Held {
    fn drop(&mut self) {
        self.0.fetch_sub(self.1, Relaxed);
    }
}

impl NativeClients {
    /// Executes calls on this runtime, so that they do not delay the links to other nodes.
    pub fn new(runtime: Handle) -> Self {
        NativeClients { runtime }
    }

    /// Queues a client's call. Returns at once.
    pub fn received(&self, node: &Arc<Node>, from: &Arc<Inbound>, call: CallId, body: Bytes) {
        let queue = from.state(|| {
            let (sender, receiver) = mpsc::channel(QUEUED_CALLS_MAX);
            self.runtime.spawn(run(node.clone(), receiver));
            let bytes = Arc::default();
            Queue { sender, bytes }
        });
        let Some(queue) = queue else {
            debug_assert!(false, "a client's connection has no other state");
            return from.close();
        };
        let count = body.len();
        let before = queue.bytes.fetch_add(count, Relaxed);
        let received = Received {
            from: from.clone(),
            call,
            body,
            _held: Held(queue.bytes.clone(), count),
        };
        if before > QUEUED_BYTES_MAX || queue.sender.try_send(received).is_err() {
            tracing::warn!(client = %from.address(), "disconnected a client whose calls arrive faster than they are executed");
            from.close();
        }
    }
}

async fn run(node: Arc<Node>, mut calls: mpsc::Receiver<Received>) {
    let running = Arc::new(Semaphore::new(RUNNING_CALLS_MAX));
    let mut client = None;
    while let Some(received) = calls.recv().await {
        let client = client.get_or_insert_with(|| {
            let address = received.from.address().to_string();
            let (id, now_ms) = (node.clients.next_id(), node.now_ms());
            Arc::new(Client::new(id, address.clone(), address, true, -1, now_ms))
        });
        let Ok(permit) = running.clone().acquire_owned().await else {
            return;
        };
        // Small calls may have large replies, so pausing the reader alone does not bound them.
        if !received.from.room_for_replies().await {
            return;
        }
        let (node, client) = (node.clone(), client.clone());
        let mut work = Box::pin(async move {
            answer(&node, client, received).await;
            drop(permit);
        });
        // The call begins before the next one does. While it waits, the others go on.
        let begun = poll_fn(|context| Poll::Ready(work.as_mut().poll(context))).await;
        if begun.is_pending() {
            tokio::spawn(work);
        }
    }
}

async fn answer(node: &Arc<Node>, client: Arc<Client>, received: Received) {
    let Received {
        from, call, body, ..
    } = &received;
    if let Some(database) = read_issue_call(body) {
        let first = node
            .replication()
            .and_then(|it| it.issue_request_ids(database));
        return from.reply(*call, &issued(first));
    }
    match split_tags(body).and_then(|(ids, rest)| Ok((read_call(rest)?, ids))) {
        Ok((ClientCall::Topology, _)) => {
            let replication = node.replication();
            match replication.and_then(|r| describe(&r.routes().topology)) {
                Some(topology) => from.reply(*call, &topology.encode()),
                // The node is starting. The client asks again, or asks another node.
                None => from.close(),
            }
        }
        Ok((ClientCall::Execute(head, requests), ids)) => {
            let requests: Vec<_> = requests.iter().map(|r| OwnedRequest::new(r)).collect();
            let session = session(client, &head);
            let mut replies = perform_with_ids(node, session, &requests, &ids).await;
            if replies.len() + HEAD_BYTES > from.body_limit() {
                replies.clear();
                for _ in &requests {
                    ReplyWriter::new(&mut replies, RespVersion::Resp3).error(TOO_LARGE);
                }
            }
            let replication = node.replication();
            let epoch = replication.map_or(Epoch::default(), |r| r.routes().epoch);
            let reply = executed(epoch, &replies);
            drop(replies);
            from.reply_when_writable(*call, &reply).await;
        }
        Err(_) => {
            tracing::warn!(client = %from.address(), "disconnected a client that sent a malformed call");
            from.close();
        }
    }
}

fn session(client: Arc<Client>, head: &ExecuteHead) -> Session {
    // A client that knows the cluster secret needs no password.
    Session::of(Origin {
        database: head.database,
        resp: RespVersion::Resp3,
        no_touch: !head.touch,
        proxied: true,
        consistency: Consistency {
            read: head.read,
            write: head.write,
            local_reads: head.local,
        },
        ..Origin::new(client)
    })
}

/// Executes requests one after the other for a caller without a connection. Returns one encoded reply for each, once
/// all may be sent.
pub async fn perform_all(node: &Arc<Node>, session: Session, requests: &[OwnedRequest]) -> Vec<u8> {
    perform_with_ids(node, session, requests, &[]).await
}

/// The same for requests that may have ids.
async fn perform_with_ids(
    node: &Arc<Node>,
    mut session: Session,
    requests: &[OwnedRequest],
    ids: &[Option<RequestId>],
) -> Vec<u8> {
    let mut out = Vec::new();
    if u32::from(session.origin.database.0) >= node.engine.store().databases() {
        for _ in requests {
            let mut reply = ReplyWriter::new(&mut out, RespVersion::Resp3);
            reply.error(b"ERR DB index is out of range");
        }
        return out;
    }
    let mut next = 0;
    while next < requests.len() {
        let ids = ids.get(next..).unwrap_or_default();
        let (done, outcome) = execute_some(node, &mut session, &requests[next..], ids, &mut out);
        next += done;
        let outstanding = std::mem::take(&mut session.outstanding);
        if !outstanding.is_empty() {
            conclude(outstanding, node, &session.origin, &mut out).await;
        }
        match outcome {
            None | Some(Outcome::Replied) => {}
            Some(Outcome::Deferred(pending)) => {
                let start = out.len();
                append_reply(pending, node, &mut session, &mut out).await;
                budget(&node.config.load(), start).charge(&mut out, start);
                next += 1;
            }
            Some(Outcome::Later(delay)) => delay.over(node).await,
        }
    }
    out
}

/// Returns what is left for the replies of a call, which are returned together, after the first bytes of them.
fn budget(config: &Config, written_bytes: usize) -> Budget {
    Budget::new(reply_limit::of_server(config).saturating_sub(written_bytes))
}

/// Executes requests until one has to wait. Returns how many are done, and what the next one waits for.
fn execute_some(
    node: &Arc<Node>,
    session: &mut Session,
    requests: &[OwnedRequest],
    ids: &[Option<RequestId>],
    out: &mut Vec<u8>,
) -> (usize, Option<Outcome>) {
    let mut batch = Batch::begin(node);
    let mut done = 0;
    let mut waits = None;
    for request in requests.iter().take(BATCH_REQUESTS) {
        let request = request.request();
        let (id, start) = (ids.get(done).copied().flatten(), out.len());
        if is_about_connection(request) {
            ReplyWriter::new(out, session.origin.resp).error(ON_CONNECTION);
        } else if id.is_some() && (batch.routes.is_none() || !records_id(request)) {
            ReplyWriter::new(out, session.origin.resp).error(NO_ID);
        } else {
            session.request.operation = id.map(Operation::of_client);
            batch.reply_limit = batch
                .reply_limit
                .min(budget(&batch.config, out.len()).room());
            let outcome = execute(node, session, request, out, &mut batch);
            if !matches!(outcome, Outcome::Replied) {
                waits = Some(outcome);
                break;
            }
        }
        done += 1;
        if id.is_some() && out[start..].starts_with(b"-NOID ") {
            // The client sends it again, and the later ones must not overtake it.
            let mut reply = ReplyWriter::new(out, session.origin.resp);
            (done..requests.len()).for_each(|_| reply.error(NOT_REACHED));
            done = requests.len();
            break;
        }
    }
    batch.tally.flush(&node.statistics);
    (done, waits)
}

/// Returns whether the leader that executes a request records the id that a client gives it.
fn records_id(request: Request<'_>) -> bool {
    let Ok(command) = table::find(request) else {
        return false;
    };
    let spec = command.spec;
    let writes = match spec.handler {
        Handler::Data(_) => spec.flags.contains(Flags::WRITE),
        Handler::Script(_) => true,
        _ => false,
    };
    writes
        && !spec.flags.intersects(Flags::BLOCKING | Flags::READONLY)
        && !spec.locks.is_all()
        && spec.keys.of(request).len() > 0
}

/// Returns whether a request changes the state of a connection, or ends it. Callers without a connection send their
/// settings with each call instead.
fn is_about_connection(request: Request<'_>) -> bool {
    let command = table::by_name(request.name());
    is_http(request) || command.is_some_and(|it| it.spec.flags.contains(Flags::ABOUT_CONNECTION))
}

/// Returns a topology in the form that clients need; `None` before there is one.
fn describe(topology: &Topology) -> Option<ClientTopology> {
    let members: Vec<_> = topology
        .members
        .iter()
        .map(|(node, member)| ClientMember {
            node: *node,
            internal: member.internal,
        })
        .collect();
    let place = |node| {
        let index = members.binary_search_by_key(&node, |member| member.node);
        index.ok().and_then(|index| u16::try_from(index).ok())
    };
    let replicas = topology.placements.iter().map(|placement| {
        let readers = match &placement.change {
            Some(change) if change.step == Step::WriteBothReadNew => &change.to,
            _ => &placement.replicas,
        };
        readers.iter().filter_map(|node| place(*node)).collect()
    });
    let replicas = replicas.collect();
    ClientTopology::new(topology.cluster, topology.epoch, members, replicas)
}
