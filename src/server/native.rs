//! Executes calls of native clients: the requests of a call one after the other like a pipeline, and the calls of a
//! connection begin in the order in which they were sent.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Poll;

use bytes::Bytes;
use coterie_protocol::internal::client::{
    ClientCall, ClientMember, ClientTopology, executed, read_call,
};
use coterie_protocol::internal::execute::ExecuteHead;
use coterie_protocol::internal::request_id::{issued, read_issue_call, split_tags};
use coterie_protocol::{Epoch, OwnedRequest, ReplyWriter, RespVersion};
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc, oneshot};

use crate::cluster::topology::{Step, Topology};
use crate::cluster::transport::{CallId, Inbound};
use crate::executor::Pipeline;
use crate::executor::entry::execute;
use crate::executor::session::{Consistency, Origin, Session};
use crate::node::Node;

/// Maximum number of calls of one connection that wait to be executed. Beyond it, the client is disconnected.
const QUEUED_CALLS_MAX: usize = 65_536;
/// Maximum size of the unanswered calls of one connection, in bytes. Beyond it, a further call disconnects the client.
const QUEUED_BYTES_MAX: usize = 256 << 20;
/// Maximum number of calls of one connection that wait for other nodes or the disk at a time. Further calls begin
/// later.
const RUNNING_CALLS_MAX: usize = 1024;
/// Size of the header before the replies in the body of an answer, at most.
const HEAD_BYTES: usize = 8;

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
    let mut origin = None;
    while let Some(received) = calls.recv().await {
        let address = || received.from.address().to_string();
        let origin = origin.get_or_insert_with(|| Origin::of_caller(&node, &address()));
        let Ok(permit) = running.clone().acquire_owned().await else {
            return;
        };
        // Small calls may have large replies, so pausing the reader alone does not bound them.
        if !received.from.room_for_replies().await {
            return;
        }
        let (node, origin) = (node.clone(), origin.clone());
        let (turn, next_turn) = oneshot::channel();
        let mut work = Box::pin(async move {
            answer(&node, origin, received, turn).await;
            drop(permit);
        });
        // The call begins before the next one does. While it waits for other nodes or the disk, the others go on.
        let begun = poll_fn(|context| Poll::Ready(work.as_mut().poll(context))).await;
        if begun.is_pending() {
            tokio::spawn(work);
            let _ = next_turn.await;
        }
    }
}

async fn answer(node: &Arc<Node>, origin: Origin, received: Received, turn: oneshot::Sender<()>) {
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
            match replication.and_then(|r| describe(&r.topology_for_clients())) {
                Some(topology) => from.reply(*call, &topology.encode()),
                // The node is starting. The client asks again, or asks another node.
                None => from.close(),
            }
        }
        Ok((ClientCall::Execute(head, requests), ids)) => {
            let owned: Vec<_> = requests.iter().map(|r| OwnedRequest::new(r)).collect();
            let pipeline = Pipeline::new(owned).with_ids(&ids).in_turn(turn);
            let mut session = session(origin, &head);
            let mut replies = execute(node, &mut session, pipeline).await.into_bytes();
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

fn session(origin: Origin, head: &ExecuteHead) -> Session {
    // A client that knows the cluster secret needs no password.
    Session::of(Origin {
        database: head.database,
        no_touch: !head.touch,
        consistency: Consistency {
            read: head.read,
            write: head.write,
            local_reads: head.local,
        },
        ..origin
    })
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
