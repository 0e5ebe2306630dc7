//! Executes requests that other nodes forward, for each node in the order in which it sends them.

use std::collections::HashMap;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use super::aside::{Haste, run_aside};
use super::delay::Delay;
use super::execute::{Batch, Outcome, execute};
use crate::lock::{Mutex, place};
use crate::seams::has_threads;
use bytes::Bytes;
use coterie_protocol::{Actor, NodeId, OwnedRequest, PartitionId, RespVersion};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::{JoinError, JoinHandle};
use tokio::time::timeout;

use super::acl;
use super::blocking::{Answer, Places, Verb};
use super::conclude::{WRITE_UNKNOWN, error};
use super::error::{CommandError, CommandResult};
use super::perform::{execute_once_ready, retry};
use super::record::Pending;
use super::replies::{Replies, Reply};
use super::spanning;
use super::spec::{Flags, Handler};
use super::table;
use super::time_limit::request_bytes;
use crate::cluster::replication::wire;
use crate::cluster::replication::wire::ExecuteHead;
use crate::cluster::transport::{CallId, Inbound, Service, sending_time};
use crate::commands::session::{Consistency, Origin, Session};
use crate::node::Node;
use crate::node::clients::Client;

/// Age in milliseconds from which a forwarded write is refused, because its sender may have given up on this node and
/// had it executed elsewhere.
const WRITE_AGE_MS_MAX: u64 = 1000;
/// Time limit for learning the epoch whose routes a request was sent by.
const LEARNT_WITHIN: Duration = Duration::from_millis(500);
/// Reply to a write that is too old. Nothing was done.
const TOO_LATE: CommandError = CommandError::line("TRYAGAIN The request came too late");
/// Maximum number of requests of one node that wait to be executed. Beyond it, the node is disconnected.
const QUEUED_REQUESTS_MAX: usize = 65_536;

/// Tasks that execute forwarded requests, one for each node that forwards.
#[derive(Default)]
pub struct Executors {
    senders: Mutex<HashMap<NodeId, mpsc::Sender<Forwarded>>>,
    places: Arc<Places>,
}

struct Forwarded {
    from: Arc<Inbound>,
    call: CallId,
    body: Bytes,
}

impl Executors {
    /// Queues a forwarded request. Returns at once.
    pub fn received(&self, node: &Arc<Node>, from: &Arc<Inbound>, call: CallId, body: Bytes) {
        let mut senders = self.senders.lock();
        if (senders.get(&from.node())).is_some_and(mpsc::Sender::is_closed) {
            tracing::error!(peer = %from.node(), "the task that executes a node's requests panicked and is restarted");
            senders.remove(&from.node());
            // The requests that were queued get no reply.
            return from.close();
        }
        let sender = senders.entry(from.node()).or_insert_with(|| {
            let (sender, receiver) = mpsc::channel(QUEUED_REQUESTS_MAX);
            tokio::spawn(run(node.clone(), receiver, self.places.clone()));
            sender
        });
        let forwarded = Forwarded {
            from: from.clone(),
            call,
            body,
        };
        if sender.try_send(forwarded).is_err() {
            tracing::warn!(peer = %from.node(), "disconnected a node whose requests arrive faster than they are executed");
            from.close();
        }
    }
}

fn writes(request: &OwnedRequest) -> bool {
    let flags = Flags::WRITE | Flags::MAY_REPLICATE;
    table::lookup(request.request()).is_ok_and(|command| command.spec.flags.intersects(flags))
}

/// Returns whether a request may hold up the thread of the links for so long that others take this node for lost.
fn may_take_long(request: &OwnedRequest) -> bool {
    let command = table::lookup(request.request());
    command.is_ok_and(|it| matches!(it.spec.handler, Handler::Script(_) | Handler::Unit(_)))
}

async fn run(node: Arc<Node>, requests: mpsc::Receiver<Forwarded>, places: Arc<Places>) {
    let replies = Mutex::default();
    let executor = Executor {
        node: &node,
        places,
        replies: &replies,
        comparing: Comparing::default(),
        payload: Vec::new(),
    };
    let mut executing = pin!(executor.run(requests));
    // Replies don't wait for whatever the executor waits for.
    poll_fn(|context| {
        let done = executing.as_mut().poll(context);
        replies.lock().flush(&node);
        done
    })
    .await;
}

/// Executes the requests of one node.
struct Executor<'e> {
    node: &'e Arc<Node>,
    places: Arc<Places>,
    replies: &'e Mutex<Replies, { place::TURN }>,
    comparing: Comparing,
    /// Scratch space that its sessions take over from each other.
    payload: Vec<u8>,
}

impl Executor<'_> {
    async fn run(mut self, mut requests: mpsc::Receiver<Forwarded>) {
        let (node, mut client) = (self.node, None);
        while let Some(Forwarded { from, call, body }) = requests.recv().await {
            let client = client.get_or_insert_with(|| client_of(node, &from));
            let Ok((head, arguments)) = wire::read_execution(&body) else {
                tracing::warn!(peer = %from.node(), "disconnected a node that forwarded a malformed request");
                from.close();
                continue;
            };
            if let Some(replication) = node.replication()
                && !replication.has_reached(head.epoch)
            {
                // With older routes, this request would be refused. If the new ones arrived right after that, the client's
                // next request would be executed all the same, out of order.
                let reached = replication.reached(head.epoch);
                let _ = timeout(LEARNT_WITHIN, reached).await;
            }
            let to = (from, call);
            let Some((place, request)) = self.unwrap(&head, OwnedRequest::new(&arguments), &to)
            else {
                continue;
            };
            let mut session = session_of(node, client.clone(), &head);
            session.request.is_relayed = wire::may_be_passed_on(&body);
            match admit(node, &mut session, &head, &request) {
                Ok(()) => self.execute(&mut session, place, request, to).await,
                Err(refusal) => {
                    to.0.reply(to.1, &error(session.origin.resp, &refusal.to_line()))
                }
            }
        }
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
                tokio::spawn(async move {
                    let answer = places.wait(id).await;
                    from.reply(call, &answer.encode());
                    if answer == Answer::Turn {
                        places.watch_turn(id, || is_lost(&node, from.node())).await;
                    }
                });
            }
            Verb::Pass => pass_on(
                self.node,
                id,
                &wire::execution(head, inner.request().iter()),
                (from, call),
            ),
            Verb::Leave => {
                self.places.leave(id);
                from.reply(call, &[]);
            }
        }
        None
    }

    /// Executes a request before the next one begins. While its reply waits for anything, later requests go on.
    async fn execute(
        &mut self,
        session: &mut Session,
        place: Option<u64>,
        request: OwnedRequest,
        to: (Arc<Inbound>, CallId),
    ) {
        let node = self.node;
        self.comparing.wait_for(node, &request).await;
        let mut out = Vec::new();
        session.payload = std::mem::take(&mut self.payload);
        let pending = match place {
            Some(place) => match Box::pin(
                self.places
                    .execute(node, session, place, &request, &mut out),
            )
            .await
            {
                Some(answer) => return to.0.reply(to.1, &answer.encode()),
                None => None,
            },
            None => match execute_anywhere(node, session, request, &mut out).await {
                Ok(pending) => pending,
                // One that panicked has no reply.
                Err(_) => return,
            },
        };
        self.payload = std::mem::take(&mut session.payload);
        if let Some(pending) = pending {
            let node = node.clone();
            tokio::spawn(async move { to.0.reply(to.1, &pending.wait(&node).await) });
            return;
        }
        let outstanding = std::mem::take(&mut session.outstanding);
        let read = outstanding.reads.first().map(|read| read.subject.partition);
        let reply = Reply {
            out,
            outstanding,
            origin: session.origin.clone(),
            to,
        };
        let task = self.replies.lock().add(node, reply);
        self.comparing.reads.extend(read.zip(task));
    }
}

/// Executes a request, on another thread than that of the links if it takes long.
async fn execute_anywhere(
    node: &Arc<Node>,
    session: &mut Session,
    request: OwnedRequest,
    out: &mut Vec<u8>,
) -> Result<Option<Pending>, JoinError> {
    let mut needs = None;
    if !has_threads() || !may_take_long(&request) {
        session.haste = if has_threads() {
            Haste::Shared
        } else {
            Haste::None
        };
        let attempt = |session: &mut Session, batch: &mut Batch| match execute(
            node,
            session,
            request.request(),
            out,
            batch,
        ) {
            Outcome::Replied => Ok(Ok(None)),
            Outcome::Deferred(pending) => Ok(Ok(Some(pending))),
            Outcome::Later(Delay::Aside(needs)) => Ok(Err(needs)),
            Outcome::Later(delay) => Err(delay),
        };
        match retry(node, session, attempt).await {
            Ok(pending) => return Ok(pending),
            Err(long) => needs = long,
        }
    }
    Box::pin(run_aside(
        node,
        (session, out),
        (needs, Bytes::new()),
        move |node, session, out| {
            Handle::current().block_on(execute_once_ready(node, session, &request, out))
        },
    ))
    .await
}

fn client_of(node: &Node, from: &Inbound) -> Arc<Client> {
    let (id, address) = (node.clients.next_id(), from.address().to_string());
    Arc::new(Client::new(
        id,
        address.clone(),
        address,
        true,
        -1,
        node.now_ms(),
    ))
}

/// Gives a session the rights of its client's user, and checks that its request is not too old.
fn admit(
    node: &Node,
    session: &mut Session,
    head: &ExecuteHead,
    request: &OwnedRequest,
) -> CommandResult {
    if !head.rights.is_empty() {
        session.origin.user = Some(acl::account_of_rights(node, &head.rights)?);
    }
    let age_ms = node.now_ms().saturating_sub(head.sent_ms);
    // The time limit of the origin allows for the time that sending takes.
    let sending_ms = sending_time(request_bytes(request.request())).as_millis() as u64;
    match head.sent_ms > 0 && age_ms > WRITE_AGE_MS_MAX + sending_ms && writes(request) {
        true => Err(TOO_LATE),
        false => Ok(()),
    }
}

/// Sends a request on to the node with an actor, and the answer back.
fn pass_on(node: &Node, actor: u64, body: &[u8], (from, call): (Arc<Inbound>, CallId)) {
    let peer = node
        .replication()
        .and_then(|it| it.peer_of(Actor(actor.try_into().ok()?)));
    let called = peer.and_then(|peer| Some((peer.link()?.call(Service::Execute, body), peer)));
    let Some((answer, peer)) = called else {
        return from.reply(call, &Answer::Gone.encode());
    };
    tokio::spawn(async move {
        let answer = tokio::select! {
            biased;
            answer = answer => answer.ok(),
            () = peer.lost() => None,
        };
        let unknown = || error(RespVersion::Resp2, WRITE_UNKNOWN).into();
        from.reply(call, &answer.unwrap_or_else(unknown));
    });
}

fn is_lost(node: &Node, id: NodeId) -> bool {
    let peer = node.replication().and_then(|it| it.peers.find(id));
    peer.is_none_or(|peer| !peer.may_lead())
}

/// Creates the session of a request from the settings that its origin sent.
fn session_of(node: &Node, client: Arc<Client>, head: &ExecuteHead) -> Session {
    let mut session = Session::of(Origin {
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
    });
    let operation = node.replication().zip(head.operation.as_ref());
    session.request.operation = operation.map(|(it, head)| it.received_operation(head));
    if !head.partitions.is_empty() {
        let count = node.engine.store().layout().count();
        session.request.partitions = Some(spanning::from_bits(&head.partitions, count).into());
        session.request.spared = spanning::spared_from_bits(&head.partitions, count);
    }
    session
}

/// Reads that are being compared with other replicas, and may have to be executed again. A later write to the same
/// partition must wait for them.
#[derive(Default)]
struct Comparing {
    reads: Vec<(PartitionId, JoinHandle<()>)>,
}

impl Comparing {
    async fn wait_for(&mut self, node: &Node, request: &OwnedRequest) {
        self.reads.retain(|(_, read)| !read.is_finished());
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
        let is_before = |read: &mut (PartitionId, JoinHandle<()>)| {
            partition.is_none_or(|partition| read.0 == partition)
        };
        for (_, read) in self.reads.extract_if(.., is_before) {
            // A read that panicked has no reply. The write is executed all the same.
            let _ = read.await;
        }
    }
}
