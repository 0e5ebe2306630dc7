//! Executes calls of native clients: the requests of a call one after the other like a pipeline, and the calls of a
//! connection begin in the order in which they were sent.
//!
//! This file queues the calls at the cluster port, and `connection/native.rs` those of users at a client port.

mod call;
mod topology;
mod user;

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Poll;

use bytes::Bytes;
pub(crate) use call::Call;
use coterie_base::working_memory::{Consumer, Reservation};
use coterie_cluster::transport::{CallId, Inbound};
use coterie_executor::node::Node;
use coterie_executor::reply::limit::Held;
use coterie_executor::session::Origin;
use coterie_executor::working_memory;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc, oneshot};

/// Maximum number of calls of one connection that wait to be executed. Beyond it, the client is disconnected.
const QUEUED_CALLS_MAX: usize = 65_536;
/// Maximum size of the unanswered calls of one connection, in bytes. Beyond it, a further call disconnects the client.
const QUEUED_BYTES_MAX: usize = 256 << 20;
/// Maximum number of calls of one connection that wait for other nodes or the disk at a time. Further calls begin
/// later.
pub(crate) const RUNNING_CALLS_MAX: usize = 1024;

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
    _memory: Option<Reservation>,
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
        let before = queue.bytes.load(Relaxed);
        let received = Received {
            from: from.clone(),
            call,
            body,
            _held: Held::new(&queue.bytes, count),
            _memory: working_memory::charge(node, Consumer::Client, count),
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
            reply(&node, origin, received, turn).await;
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

async fn reply(node: &Arc<Node>, origin: Origin, received: Received, turn: oneshot::Sender<()>) {
    let Received {
        from, call, body, ..
    } = &received;
    let context = Call {
        origin,
        turn,
        body_limit: from.body_limit(),
        replies: None,
    };
    match context.answer(node, body).await {
        Some(reply) => {
            let _memory = working_memory::charge(node, Consumer::Reply, reply.len());
            from.reply_when_writable(*call, &reply).await;
        }
        None => from.close(),
    }
}
