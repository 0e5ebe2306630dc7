//! Lets a client wait, wherever its keys are, until it is served, times out or is unblocked.

use std::sync::atomic::AtomicU8;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use coterie_base::lock::Mutex;
use coterie_protocol::{Epoch, OwnedRequest, Request};
use coterie_replication::{Operation, Peer};
use tokio::time::{Instant, sleep, timeout};

use super::attempt::{Attempt, Resumed};
use super::elsewhere::{LEADER_TRIES_MAX, RECONNECT_PAUSE, wait_there};
use super::queued::{Queued, way_of};
use super::serve;
use crate::call::wait::Patience;
use crate::clients::blocked::{End, Interest, Waiting, Wake};
use crate::clients::outstanding::IfDiscarded;
use crate::clients::turns::Taken;
use crate::forward::eventual::RETRY_AFTER;
use crate::forward::linearizable::{new_operation, told_last};
use crate::node::Node;
use crate::reply::{Reply, Status, error};
use crate::routing::leader::reaches_majorities;
use crate::routing::router::Way;
use crate::session::{Origin, Session};
use crate::waiting::message::Answer;
use crate::waiting::{Absence, UNBLOCKED, ended, nothing, outlasts, until};
use crate::{CommandError, Deferred, commit, distributed, table};

/// Place where a client waits.
enum Placed {
    /// The queues of this node, at most for this long.
    Here(Waiting, Option<Duration>),
    /// Another node, according to the routes of this epoch.
    Elsewhere(Arc<Peer>, Epoch),
}

/// Waits in the queues of this node until a request is served or times out. Returns the encoded reply.
pub fn park_here(node: Arc<Node>, waiting: Waiting, timeout: Option<Duration>) -> Deferred {
    let since = Instant::now();
    let queued = Queued {
        node,
        waiting,
        deadline: deadline(since, timeout),
    };
    Box::pin(async move {
        let wake = queued.next_wake().await;
        // Most clients are woken once, and need none of this before.
        let rest = Box::pin(async move {
            let Interest {
                origin, request, ..
            } = queued.waiting.interest();
            let client = Parked::new(queued.node.clone(), origin.clone(), request.clone(), since);
            client.ends_at.get_or_init(|| queued.deadline);
            let ended = client.wait_here(queued, wake).await;
            client.finish(ended).await
        });
        rest.await
    })
}

/// The same at another node, according to the routes of this epoch.
pub fn park_elsewhere(
    node: &Arc<Node>,
    session: &Session,
    request: Request<'_>,
    peer: Arc<Peer>,
    epoch: Epoch,
) -> Deferred {
    let origin = session.origin.clone();
    let client = Parked::new(node.clone(), origin, request.into(), Instant::now());
    client.set_unqueued(true);
    Box::pin(async move {
        let ended = wait_there(&client, &peer, epoch).await;
        client.set_unqueued(false);
        client.finish(ended).await
    })
}

fn deadline(since: Instant, timeout: Option<Duration>) -> Option<Instant> {
    timeout.and_then(|timeout| since.checked_add(timeout))
}

/// A waiting client. There may be many, and nearly all of them do nothing else, so futures for the time after waiting
/// are boxed.
pub struct Parked {
    /// Node that the client is connected to.
    pub node: Arc<Node>,
    /// Client and settings that its request is executed with.
    pub origin: Origin,
    /// Its request, as it was spelled out when the client began to wait: `$` is the last entry of then.
    request: Mutex<OwnedRequest>,
    since: Instant,
    /// The end of its timeout, once it has found no data.
    ends_at: OnceLock<Option<Instant>>,
    /// Number of times that it was told to try again.
    tries: AtomicU8,
    /// By which nodes know the request while one of them may execute it.
    operation: Mutex<Option<Box<Operation>>>,
}

impl Parked {
    fn new(node: Arc<Node>, origin: Origin, request: OwnedRequest, since: Instant) -> Self {
        Parked {
            node,
            origin,
            request: Mutex::new(request),
            since,
            ends_at: OnceLock::new(),
            tries: AtomicU8::new(0),
            operation: Mutex::default(),
        }
    }

    /// Returns the client's reply. A command may have another request executed if its wait has no result.
    async fn finish(&self, ended: Option<Vec<u8>>) -> Vec<u8> {
        let reply = self.wait_to_end(ended).await;
        let is_timeout = reply == nothing(self.origin.resp);
        let Some(request) = is_timeout.then(|| self.request_at_timeout()).flatten() else {
            return reply;
        };
        Box::pin(async move {
            let last = Parked::new(
                self.node.clone(),
                self.origin.clone(),
                request,
                Instant::now(),
            );
            last.wait_to_end(None).await
        })
        .await
    }

    fn request_at_timeout(&self) -> Option<OwnedRequest> {
        let request = self.request();
        let convert = table::find(request.request()).ok()?.spec.at_timeout?;
        Some(convert(request.request()))
    }

    /// Returns the reply that a wait has ended with. Without one, the keys have moved or the node at which the client
    /// waited was lost, and it waits anew.
    async fn wait_to_end(&self, mut ended: Option<Vec<u8>>) -> Vec<u8> {
        loop {
            // A resent request that finds no data is only recorded, and waits under its next id.
            if let Some(reply) =
                ended.filter(|it| !matches!(Answer::read(it), Some(Answer::Parked(..))))
                && let Some(reply) = Box::pin(self.unless_outlasted(reply)).await
            {
                return reply;
            }
            let placed = Box::pin(self.again()).await;
            ended = match placed {
                Ok(placed) => Box::pin(self.wait_at(placed)).await,
                Err(reply) => reply,
            };
        }
    }

    /// Returns the client's reply. `None` after a pause if it only lacks a leader, and still waits.
    async fn unless_outlasted(&self, reply: Vec<u8>) -> Option<Vec<u8>> {
        let deadline = match self.ends_at.get() {
            Some(deadline)
                if reply.starts_with(b"-")
                    && outlasts(&self.node, self.request().request(), &reply) =>
            {
                *deadline
            }
            _ => return Some(reply),
        };
        self.rest();
        let absence = Absence::of(&self.node, self.origin.clone(), self.request());
        let end = timeout(RECONNECT_PAUSE, ended(&absence, deadline)).await;
        Some(self.reply_for(end.ok()?).await)
    }

    async fn wait_at(&self, placed: Placed) -> Option<Vec<u8>> {
        match placed {
            Placed::Here(waiting, timeout) => {
                self.set_request(waiting.interest().request.clone());
                let queued = Queued {
                    node: self.node.clone(),
                    waiting,
                    deadline: self.deadline(timeout),
                };
                let wake = queued.next_wake().await;
                self.wait_here(queued, wake).await
            }
            Placed::Elsewhere(peer, epoch) => wait_there(self, &peer, epoch).await,
        }
    }

    pub(super) fn set_unqueued(&self, is_unqueued: bool) {
        (self.origin.client).change_details(|it| it.is_unqueued = is_unqueued);
    }

    /// Returns its request.
    pub fn request(&self) -> OwnedRequest {
        self.request.lock().clone()
    }

    /// Sets its request to the one that waits, for the case that it has to be sent again.
    pub(crate) fn set_request(&self, request: OwnedRequest) {
        *self.request.lock() = request;
    }

    /// Returns the identity of the request while it is tried, if it may change something.
    pub fn operation(&self) -> Option<Operation> {
        let known = self.operation.lock().as_deref().cloned();
        known.or_else(|| {
            let new = new_operation(&self.node, &self.origin, &self.request());
            *self.operation.lock() = new.clone().map(Box::new);
            new
        })
    }

    /// It has not been executed, and waits now: later it is another one.
    pub(crate) fn end_operation(&self) {
        // Dropped behind the lock, as it takes another one.
        let ended = self.operation.lock().take();
        drop(ended);
    }

    /// Notes that it waits, and returns the end of a timeout that began with the request.
    pub fn deadline(&self, timeout: Option<Duration>) -> Option<Instant> {
        *self.ends_at.get_or_init(|| deadline(self.since, timeout))
    }

    /// Counts a retry. Returns whether there were too many before.
    pub(crate) fn is_tired(&self, tries_max: u8) -> bool {
        self.tries.fetch_add(1, Relaxed) >= tries_max
    }

    /// Resets the count of retries, after progress.
    pub fn rest(&self) {
        self.tries.store(0, Relaxed);
    }

    /// Returns the reply for an end of waiting.
    pub async fn reply_for(&self, end: End) -> Vec<u8> {
        match end {
            End::Served(mut out, mut outstanding) => {
                if !commit::try_settle(&self.node, &mut outstanding) {
                    // It outlasts that refusal, and waits anew.
                    for held in &mut outstanding.held {
                        if let IfDiscarded::Repeat(_) = held.if_discarded {
                            held.if_discarded = IfDiscarded::Refuse;
                        }
                    }
                    Box::pin(commit::wait(
                        *outstanding,
                        &self.node,
                        &self.origin,
                        &mut out,
                    ))
                    .await;
                }
                out
            }
            End::TimedOut => nothing(self.origin.resp),
            End::Unblocked => error(self.origin.resp, UNBLOCKED),
        }
    }

    /// Acts on a wake in the queues of this node, and on later ones. `None` if the request is to be executed anew.
    async fn wait_here(&self, queued: Queued, mut wake: Option<Wake>) -> Option<Vec<u8>> {
        let mut awaited = None;
        let end = loop {
            let key = match wake? {
                Wake::Ended(end) => break end,
                Wake::Turn(key) => key,
            };
            awaited = self.node.blocked.turns.take(queued.waiting.waiter().id);
            let counted = queued.count_if_limited();
            tokio::select! {
                biased;
                turn = Box::pin(self.take_turn(&queued.waiting, &key)) => match turn {
                    Turn::Over(end) => break end,
                    Turn::Nothing => queued.waiting.tried(),
                    Turn::Elsewhere => return None,
                },
                () = until(queued.deadline) => break End::TimedOut,
            }
            drop(counted);
            self.end_turn(awaited.take());
            wake = queued.next_wake().await;
        };
        // The client leaves its place before it waits for anything else.
        drop(queued);
        self.end_turn(awaited);
        Some(self.reply_for(end).await)
    }

    /// Ends a turn that a write waits for. The next clients are served first, so that it waits for them too.
    fn end_turn(&self, turn: Option<Taken<'_>>) {
        if turn.is_some() {
            serve(&self.node);
        }
    }

    /// Executes the request, waiting for what it needs. May be dropped while it waits, because nothing has been done by
    /// then.
    async fn take_turn(&self, waiting: &Waiting, key: &[u8]) -> Turn {
        let mut session = Session::of(self.origin.clone());
        let mut out = Vec::new();
        let patience = Patience::Used(waiting.interest().kind, key);
        match self.attempt(&mut session, patience, &mut out).await {
            Attempt::Done => {
                let outstanding = std::mem::take(&mut session.outstanding);
                Turn::Over(End::Served(out, outstanding.into()))
            }
            Attempt::Nothing | Attempt::Parked(..) => Turn::Nothing,
            Attempt::Distributed | Attempt::Elsewhere(..) => Turn::Elsewhere,
        }
    }

    /// Executes the request like a new one. Returns the place where it waits now, or its reply if it has one yet.
    async fn again(&self) -> Result<Placed, Option<Vec<u8>>> {
        let mut session = Session::of(self.origin.clone());
        // A node that was lost may have executed it.
        let operation = self.operation.lock().as_deref().cloned();
        session.request.operation.clone_from(&operation);
        let mut out = Vec::new();
        let is_in_doubt = operation.as_ref().is_some_and(Operation::is_given_up);
        let deadline = self.ends_at.get().copied().flatten();
        let attempt = tokio::select! {
            biased;
            // An election may outlast its timeout.
            () = until(deadline), if !is_in_doubt => Attempt::Nothing,
            attempt = self.attempt(&mut session, Patience::Allowed, &mut out) => attempt,
        };
        if !matches!(attempt, Attempt::Elsewhere(..) | Attempt::Done) {
            self.end_operation();
        }
        match attempt {
            Attempt::Done => {
                let outstanding = std::mem::take(&mut session.outstanding);
                let reply = self.reply_for(End::Served(out, outstanding.into())).await;
                Err(self.unless_in_doubt(operation, Reply::new(reply)).await)
            }
            Attempt::Parked(waiting, timeout) => Ok(Placed::Here(waiting, timeout)),
            Attempt::Elsewhere(peer, epoch) => Ok(Placed::Elsewhere(peer, epoch)),
            Attempt::Distributed => Err(Some(
                distributed::resume(
                    &self.node,
                    &self.origin,
                    self.request().request(),
                    operation,
                    self.since,
                )
                .await,
            )),
            Attempt::Nothing => Err(Some(nothing(self.origin.resp))),
        }
    }

    /// Returns the reply to a request with this id. `None` after a pause if the next leader has yet to tell whether an earlier
    /// copy was executed.
    async fn unless_in_doubt(&self, operation: Option<Operation>, reply: Reply) -> Option<Vec<u8>> {
        if let Some(operation) = &operation
            && !reply.is_final()
            && (operation.is_given_up() || reply.status == Status::Unknown)
            && reaches_majorities(&self.node, self.request().request())
            && !self.is_tired(LEADER_TRIES_MAX)
        {
            operation.give_up();
            sleep(RETRY_AFTER).await;
            return None;
        }
        self.end_operation();
        Some(told_last(&self.origin, operation.as_ref(), reply).bytes)
    }

    async fn attempt(
        &self,
        session: &mut Session,
        patience: Patience<'_>,
        out: &mut Vec<u8>,
    ) -> Attempt {
        let (node, request) = (&self.node, self.request());
        let request = request.request();
        let resumed = Resumed {
            session,
            request,
            patience,
            out,
        };
        resumed.execute(node).await
    }

    /// Returns where the request would be executed now; `None` on a single node.
    pub fn way(&self) -> Option<Result<Way, CommandError>> {
        way_of(&self.node, &self.origin, self.request().request())
    }
}

/// Result of a turn.
enum Turn {
    Over(End),
    Nothing,
    Elsewhere,
}
