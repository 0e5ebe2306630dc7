//! Executes requests that other nodes forward. A node's [batches](batch) are spread over [strands] by their clients. Its
//! single requests keep the order in which it sends them, and only [late ones](lanes) are passed.

mod batch;
mod incoming;
mod lanes;
mod late;
mod replies;
mod request;
mod strands;

use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use coterie_base::lock::{Mutex, place};
use coterie_base::strand::{self, Strand};
use coterie_base::test_hooks::has_threads;
use coterie_base::wakeups::without_wakeups;
use coterie_cluster::transport::{CallError, CallId, Inbound, Service};
use coterie_executor::admission::permissions;
use coterie_executor::blocking::Places;
use coterie_executor::clients::Client;
use coterie_executor::delay::Delay;
use coterie_executor::error::MOVING;
use coterie_executor::forward::link_for;
use coterie_executor::messaging::tracking::Writer;
use coterie_executor::node::Node;
use coterie_executor::pipeline::attempt::Outcome;
use coterie_executor::reply::{WRITE_UNKNOWN, error};
use coterie_executor::session::{Consistency, Origin, Session};
use coterie_executor::spec::Flags;
use coterie_executor::turns::Wakeup;
use coterie_executor::waiting::message::{Answer, Verb};
use coterie_executor::{CommandResult, scatter, table};
use coterie_protocol::internal::batch::{Call, queue_of};
use coterie_protocol::{Incarnation, NodeId, OwnedRequest, PartitionId, RespVersion};
use coterie_replication::wire::{self, ExecuteHead};
use hashbrown::HashMap;
use tokio::sync::{mpsc, oneshot};

use batch::ForwardedBatch;
use incoming::{Incoming, Received};
use lanes::Lanes;
use late::{LateTasks, unless_late};
use replies::{Replies, Reply, Sending};
use request::{Executed, Forwarded};

/// Maximum number of calls that wait in one queue. Beyond it, their node is disconnected.
const QUEUED_REQUESTS_MAX: usize = 65_536;
/// Time for batches after which their changes are sent, and the other tasks of the thread have a turn.
const TURN: Duration = Duration::from_millis(1);

/// The node that forwards, and which of its queues of batches; `None` for that of its single requests.
type Queue = (NodeId, Option<usize>);

/// Tasks that execute forwarded requests, one for each queue.
#[derive(Default)]
pub struct Executors {
    queues: Mutex<HashMap<Queue, mpsc::Sender<Received>>>,
    strands: OnceLock<Option<Arc<[Arc<Strand>]>>>,
    thread_count: OnceLock<usize>,
    places: Arc<Places>,
}

impl Executors {
    /// Queues a forwarded request. Returns at once.
    pub fn received(&self, node: &Arc<Node>, from: &Arc<Inbound>, call: CallId, body: Bytes) {
        let count = *self.thread_count.get_or_init(|| match has_threads() {
            true => node.config.load().thread_count().max(1),
            // A simulation does not depend on its machine.
            false => 2,
        });
        let queue = (
            from.node(),
            queue_of(&body).map(|it| usize::from(it) % count),
        );
        let strands = self.strands.get_or_init(|| strands::start(node, count));
        let senders = &mut *self.queues.lock();
        let worker = queue.1.unwrap_or(senders.len() % count);
        if (senders.get(&queue)).is_some_and(mpsc::Sender::is_closed) {
            tracing::error!(peer = %from.node(), "the task that executes a node's requests panicked and is restarted");
            senders.remove(&queue);
            // The requests that were queued get no reply.
            return from.close();
        }
        let sender = senders.entry(queue).or_insert_with(|| {
            let (sender, receiver) = mpsc::channel(QUEUED_REQUESTS_MAX);
            let task = run(node.clone(), receiver, self.places.clone());
            match strands {
                Some(strands) => strands[worker].spawn(Box::pin(task)),
                None => strand::spawn(task),
            }
            sender
        });
        let received = Received {
            from: from.clone(),
            call,
            body,
            decoded: None,
        };
        if sender.try_send(received).is_err() {
            tracing::warn!(peer = %from.node(), "disconnected a node whose requests arrive faster than they are executed");
            from.close();
        }
    }
}

async fn run(node: Arc<Node>, requests: mpsc::Receiver<Received>, places: Arc<Places>) {
    let replies = Mutex::default();
    let dispatcher = Dispatcher {
        node: &node,
        places,
        replies: &replies,
        comparing: Comparing::default(),
        lanes: Lanes::default(),
        late: LateTasks::new(node.clone()),
        payload: Vec::new(),
        spent: Duration::ZERO,
    };
    let mut executing = pin!(dispatcher.run(Incoming::new(requests)));
    // Replies don't wait for whatever the dispatcher waits for.
    poll_fn(|context| {
        // Changes and their early replies leave together.
        let _wakeup = Wakeup::take_on(&node);
        let (done, _) = without_wakeups(|| executing.as_mut().poll(context));
        replies.lock().flush(&node);
        done
    })
    .await;
}

/// Executes the requests of one queue.
struct Dispatcher<'e> {
    node: &'e Arc<Node>,
    places: Arc<Places>,
    replies: &'e Mutex<Replies, { place::TURN }>,
    comparing: Comparing,
    lanes: Lanes,
    late: LateTasks,
    /// Scratch space that its sessions take over from each other.
    payload: Vec<u8>,
    /// Time for batches since it has yielded.
    spent: Duration,
}

impl Dispatcher<'_> {
    async fn run(mut self, mut requests: Incoming) {
        let (node, mut client) = (self.node, None::<(SocketAddr, Arc<Client>)>);
        while let Some(received) = requests.next(node).await {
            let from = &received.from;
            // Small requests may have large replies, so pausing the reader alone does not bound them.
            if !from.room_for_replies().await || !from.is_open() {
                continue;
            }
            // The node may have restarted at another address.
            let address = from.address();
            client.take_if(|(known, _)| *known != address);
            let (_, client) = client.get_or_insert_with(|| {
                (
                    address,
                    Origin::of_caller(node, &address.to_string()).client,
                )
            });
            match queue_of(&received.body) {
                Some(_) => (self.execute_batch(client, received, requests.queued())).await,
                None => self.execute_single(client, received).await,
            }
        }
    }

    async fn execute_single(&mut self, client: &Arc<Client>, received: Received) {
        let (node, body, to) = (self.node, received.body, (received.from, received.call));
        let Ok((head, arguments)) = wire::read_execution(&body) else {
            return disconnect_malformed(&to.0);
        };
        await_routes(node, &head).await;
        let Some((place, request)) = self.unwrap(&head, OwnedRequest::new(&arguments), &to) else {
            return;
        };
        let mut session = session_of(node, client.clone(), &head);
        session.request.is_relayed = wire::may_be_passed_on(&body);
        let mut forwarded = Forwarded {
            session,
            request,
            sent_ms: head.sent_ms,
            place: place.map(|id| (self.places.clone(), id)),
            to,
            out: Vec::new(),
            on_time: None,
        };
        match admit(node, &mut forwarded, &head) {
            Ok(()) => self.execute(forwarded).await,
            Err(refusal) => forwarded.refuse(&refusal),
        }
    }

    /// Executes a batch before the next one begins, unless it is late.
    async fn execute_batch(&mut self, client: &Arc<Client>, received: Received, queued: usize) {
        let (node, from, bytes) = (self.node, received.from, received.body.len());
        let (partitions, to) = (
            node.engine.store().layout().count(),
            (from.clone(), received.call),
        );
        let is_valid = |call: &Call<_>| call.items.iter().all(|it| it.partition.0 < partitions);
        let decode = || Call::decode(received.body).ok().map(Arc::new);
        let Some(call) = received.decoded.or_else(decode).filter(|it| is_valid(it)) else {
            return disconnect_malformed(&from);
        };
        await_routes(node, &call.head.execute).await;
        (node.statistics.forwarded_here).fetch_add(call.items.len() as u64, Relaxed);
        let client = proxy_of(node, &from, call.head.client).unwrap_or_else(|| client.clone());
        let mut session = session_of(node, client, &call.head.execute);
        session.payload = std::mem::take(&mut self.payload);
        let mut batch = Box::new(ForwardedBatch::new(node, (call, bytes), session, to));
        batch.share_with(queued);
        let stop = batch.run_here(node);
        self.spent += batch.age();
        match stop {
            Outcome::Replied => {
                self.payload = std::mem::take(&mut batch.session.payload);
                self.replies.lock().add(node, batch.into_reply());
            }
            stop => Box::pin(self.finish_late(batch, stop, from)).await,
        }
        if self.spent >= TURN {
            self.spent = Duration::ZERO;
            tokio::task::yield_now().await;
        }
    }

    /// Has a task of its own execute the rest of a batch, and answer it.
    async fn finish_late(&mut self, batch: Box<ForwardedBatch>, stop: Outcome, from: Arc<Inbound>) {
        let node = self.node.clone();
        let answer = async move {
            if let Some(batch) = batch.finish(node.clone(), stop).await {
                let reply = batch.into_reply();
                node.announce(reply.out.len());
                reply.complete(&node).await;
            }
        };
        self.late.spawn(from, answer).await;
        // Once it is known as a long command, the next requests don't have to try its lock.
        tokio::task::yield_now().await;
    }

    /// Answers a request about a place in the queues. Returns the client's request instead if there is one to execute, with
    /// its place if it may block.
    fn unwrap(
        &self,
        head: &ExecuteHead,
        request: OwnedRequest,
        to: &(Arc<Inbound>, CallId),
    ) -> Option<(Option<u64>, OwnedRequest)> {
        let Some((verb, id, inner)) = Verb::read(&request) else {
            return Some((None, request));
        };
        let (from, call) = to.clone();
        match verb {
            Verb::Try => return Some((Some(id), inner)),
            Verb::Await => {
                let (places, node) = (self.places.clone(), self.node.clone());
                strand::spawn(async move {
                    let is_connected = || from.is_open() && !is_lost(&node, from.node());
                    let answer = places.wait(id, &inner, is_connected).await;
                    from.reply(call, &answer.encode());
                    if answer == Answer::Turn {
                        places.watch_turn(id, || !is_connected()).await;
                    } else if !from.is_open() {
                        // The client takes a new place, and would wait behind this one.
                        places.leave(id);
                    }
                });
            }
            Verb::Pass => pass_on(self.node, id, (head.clone(), &inner), (from, call)),
            Verb::Leave => {
                self.places.leave(id);
                from.reply(call, &[]);
            }
        }
        None
    }

    /// Executes a request before the next one begins, unless it is late. While its reply waits for anything, later requests
    /// go on.
    async fn execute(&mut self, mut forwarded: Forwarded) {
        let node = self.node;
        node.statistics.forwarded_here.fetch_add(1, Relaxed);
        self.comparing.wait_for(node, &forwarded.request).await;
        if let Some(pause) = forwarded.pause_of_blocking(node) {
            let from = forwarded.to.0.clone();
            let answer = forwarded.send_back_after(node.clone(), pause);
            return Box::pin(self.late.spawn(from, answer)).await;
        }
        if !self.lanes.are_free() && self.lanes.are_taken(&forwarded.claim(node)) {
            return Box::pin(self.execute_late(forwarded, None)).await;
        }
        forwarded.session.payload = std::mem::take(&mut self.payload);
        if forwarded.may_take_long() {
            return Box::pin(self.execute_transaction(forwarded)).await;
        }
        match forwarded.execute_short(node).await {
            Ok(executed) => self.reply(forwarded, executed),
            Err(delay) => Box::pin(self.execute_late(forwarded, Some(delay))).await,
        }
    }

    async fn execute_late(&mut self, forwarded: Forwarded, delay: Option<Delay>) {
        let turn = self.lanes.join(&forwarded.claim(self.node));
        let from = forwarded.to.0.clone();
        let is_long = matches!(delay, Some(Delay::Offload(_)));
        let answer = forwarded.answer_in_turn(self.node.clone(), turn, delay);
        self.late.spawn(from, answer).await;
        if is_long {
            // Once it is known as a long command, the next requests don't have to try its lock.
            tokio::task::yield_now().await;
        }
    }

    /// Executes a script or a transaction, which may turn out to be late.
    async fn execute_transaction(&mut self, mut forwarded: Forwarded) {
        let (node, from) = (self.node.clone(), forwarded.to.0.clone());
        let claim = forwarded.claim(&node);
        let (on_time, late) = oneshot::channel();
        forwarded.on_time = Some(on_time);
        let mut executing = Box::pin(async move {
            let executed = forwarded.execute(&node).await;
            (forwarded, executed)
        });
        if let Some((forwarded, executed)) = unless_late(late, &mut executing).await {
            return self.reply(forwarded, executed);
        }
        let (node, turn) = (self.node.clone(), self.lanes.join(&claim));
        let answer = async move {
            let (forwarded, executed) = executing.await;
            forwarded.answer(&node, executed, turn).await;
        };
        self.late.spawn(from, answer).await;
    }

    fn reply(&mut self, forwarded: Forwarded, executed: Executed) {
        let Forwarded {
            mut session,
            to,
            out,
            ..
        } = forwarded;
        self.payload = std::mem::take(&mut session.payload);
        match executed {
            Executed::Replied => {}
            Executed::Deferred(pending) => {
                let node = self.node.clone();
                strand::spawn(async move {
                    let reply = pending.wait(&node).await;
                    to.0.reply_when_writable(to.1, &reply).await;
                });
                return;
            }
            Executed::Lost => return,
        }
        let read = (session.outstanding.reads.first()).map(|read| read.subject.partition);
        let reply = Reply {
            out,
            ends: None,
            outstanding: session.outstanding,
            origin: session.origin,
            to,
        };
        let task = self.replies.lock().add(self.node, reply);
        self.comparing.reads.extend(read.zip(task));
    }
}

fn disconnect_malformed(from: &Inbound) {
    tracing::warn!(peer = %from.node(), "disconnected a node that forwarded a malformed request");
    from.close();
}

/// Waits for the routes that the sender had. With older ones, its request would be refused. If the new ones arrived right after
/// that, the client's next request would be executed all the same, out of order.
async fn await_routes(node: &Node, head: &ExecuteHead) {
    if let Some(replication) = node.replication()
        && !replication.has_reached(head.epoch)
    {
        Box::pin(replication.await_epoch(head.epoch)).await;
    }
}

/// Gives a session the rights of its client's user, and checks that its request is not too old.
fn admit(node: &Node, forwarded: &mut Forwarded, head: &ExecuteHead) -> CommandResult {
    if !head.rights.is_empty() {
        forwarded.session.origin.user = Some(permissions::account_of_rights(node, &head.rights)?);
    }
    forwarded.check_age(node)
}

/// Sends a request on to the node with this incarnation ID, and the answer back.
fn pass_on(
    node: &Node,
    incarnation: u64,
    (mut head, request): (ExecuteHead, &OwnedRequest),
    (from, call): (Arc<Inbound>, CallId),
) {
    let peer = node
        .replication()
        .and_then(|it| it.peer_of(Incarnation(incarnation.try_into().ok()?)));
    let called = peer.and_then(|peer| {
        let link = link_for(&peer, &mut head)?;
        let body = wire::execution(&head, request.request().iter());
        Some((link.call(Service::Execute, &body), peer))
    });
    let Some((answer, peer)) = called else {
        return from.reply(call, &Answer::Gone.encode());
    };
    strand::spawn(async move {
        let answer = late::relay_notices(Some(peer.clone()), &from, peer.unless_lost(answer));
        let answer = match answer.await {
            Some(Ok(answer)) => answer,
            // It has not left this node, so its origin need not doubt.
            Some(Err(CallError::Send(_))) => error(RespVersion::Resp2, &MOVING.to_line()).into(),
            Some(Err(_)) | None => error(RespVersion::Resp2, WRITE_UNKNOWN).into(),
        };
        from.reply_when_writable(call, &answer).await;
    });
}

fn is_lost(node: &Node, id: NodeId) -> bool {
    let peer = node.replication().and_then(|it| it.peers.find(id));
    peer.is_none_or(|peer| !peer.may_lead())
}

/// Returns a client whose changes are reported as those of another node's client with this id, unless that is 0.
fn proxy_of(node: &Node, from: &Inbound, client: u64) -> Option<Arc<Client>> {
    let peer = node
        .replication()
        .filter(|_| client != 0)?
        .peers
        .find(from.node())?;
    let writer = Writer {
        node: peer.index,
        client,
    };
    let address = from.address().to_string();
    Some(
        Client::new(
            writer.id(),
            address.clone(),
            address,
            true,
            -1,
            node.now_ms(),
        )
        .into(),
    )
}

/// Creates the session of a request from the settings that its origin sent. Boxed, since it moves along with the request.
fn session_of(node: &Node, client: Arc<Client>, head: &ExecuteHead) -> Box<Session> {
    let mut session = Box::new(Session::of(Origin {
        sender: head.sender.clone(),
        database: head.database,
        resp: if head.resp3 {
            RespVersion::Resp3
        } else {
            RespVersion::Resp2
        },
        no_touch: !head.touch,
        forwarded: true,
        internal: true,
        consistency: Consistency {
            read: head.read,
            write: head.write,
            local_reads: head.local,
        },
        ..Origin::new(client)
    }));
    let operation = node.replication().zip(head.operation.as_ref());
    session.request.operation = operation.map(|(it, head)| it.received_operation(head));
    if !head.partitions.is_empty() {
        let count = node.engine.store().layout().count();
        session.request.partitions = Some(scatter::from_bits(&head.partitions, count).into());
        session.request.spared = scatter::spared_from_bits(&head.partitions, count);
    }
    session
}

/// Reads that are being compared with other replicas, and may have to be executed again. A later write to the same
/// partition must wait for them.
#[derive(Default)]
struct Comparing {
    reads: Vec<(PartitionId, Sending)>,
}

impl Comparing {
    async fn wait_for(&mut self, node: &Node, request: &OwnedRequest) {
        self.reads.retain(|(_, read)| !read.is_closed());
        if self.reads.is_empty() {
            return;
        }
        let Ok(command) = table::lookup(request.request()) else {
            return;
        };
        if !command.spec.flags.intersects(Flags::WRITE) {
            return;
        }
        let key = command.spec.keys.of(request.request()).next();
        let partition = key.map(|key| node.engine.store().partition_of(key));
        let is_before = |read: &mut (PartitionId, Sending)| {
            partition.is_none_or(|partition| read.0 == partition)
        };
        for (_, mut read) in self.reads.extract_if(.., is_before) {
            // A read that panicked has no reply. The write is executed all the same.
            read.closed().await;
        }
    }
}
