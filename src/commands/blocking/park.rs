//! Lets a client wait, wherever its keys are, until it is served, times out or is unblocked.

use std::sync::Arc;
use std::sync::atomic::AtomicU8;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use coterie_protocol::{Epoch, OwnedRequest};
use tokio::time::Instant;

use super::attempt::{Attempt, attempt};
use super::elsewhere::{Absence, wait_there};
use super::{Patience, error, nothing};
use crate::cluster::replication::{Operation, Peer};
use crate::commands::call::Deferred;
use crate::commands::conclude::conclude;
use crate::commands::error::CommandError;
use crate::commands::leading::{new_operation, told_last};
use crate::commands::perform::retry;
use crate::commands::routing::{Router, Way};
use crate::commands::session::{Origin, Session};
use crate::commands::table;
use crate::lock::Mutex;
use crate::node::Node;
use crate::node::blocked::{End, Waiting, Wake};

/// Interval at which a waiting client in a cluster checks whether its keys have moved to another node.
const ROUTE_CHECK: Duration = Duration::from_millis(500);
const UNBLOCKED: &[u8] = b"UNBLOCKED client unblocked via CLIENT UNBLOCK";

/// Place where a client waits.
pub enum Placed {
    /// The queues of this node, at most for this long.
    Here(Waiting, Option<Duration>),
    /// Another node, according to the routes of this epoch.
    Elsewhere(Arc<Peer>, Epoch),
}

/// Waits until a request is served or times out. Returns the encoded reply.
pub fn park(node: Arc<Node>, origin: Origin, request: OwnedRequest, placed: Placed) -> Deferred {
    let client = Parked {
        node,
        origin,
        request: Mutex::new(request),
        since: Instant::now(),
        tries: AtomicU8::new(0),
        operation: Mutex::default(),
    };
    Box::pin(async move { client.wait(placed).await })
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
    /// Number of times that it was told to try again.
    tries: AtomicU8,
    /// By which nodes know the request while one of them may execute it.
    operation: Mutex<Option<Box<Operation>>>,
}

impl Parked {
    async fn wait(&self, mut placed: Placed) -> Vec<u8> {
        loop {
            let ended = match placed {
                Placed::Here(waiting, timeout) => {
                    self.set_request(waiting.interest().request.clone());
                    let end = self.wait_here(&waiting, self.deadline(timeout)).await;
                    // The client leaves its place before it waits for anything else.
                    drop(waiting);
                    match end {
                        Some(end) => Some(Box::pin(self.tell(end)).await),
                        None => None,
                    }
                }
                Placed::Elsewhere(peer, epoch) => Box::pin(wait_there(self, &peer, epoch)).await,
            };
            if let Some(reply) = ended {
                return reply;
            }
            // The keys have moved, or the node at which it waited was lost.
            placed = match Box::pin(self.again()).await {
                Ok(placed) => placed,
                Err(reply) => return reply,
            };
        }
    }

    /// Returns its request.
    pub fn request(&self) -> OwnedRequest {
        self.request.lock().clone()
    }

    /// Sets its request to the one that waits, for the case that it has to be sent again.
    pub fn set_request(&self, request: OwnedRequest) {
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
    pub fn end_operation(&self) {
        // Dropped behind the lock, as it takes another one.
        let ended = self.operation.lock().take();
        drop(ended);
    }

    /// Returns the end of a timeout that began with the request.
    pub fn deadline(&self, timeout: Option<Duration>) -> Option<Instant> {
        timeout.and_then(|timeout| self.since.checked_add(timeout))
    }

    /// Counts a retry. Returns whether there were too many before.
    pub fn is_tired(&self, tries_max: u8) -> bool {
        self.tries.fetch_add(1, Relaxed) >= tries_max
    }

    /// Resets the count of retries, after progress.
    pub fn rest(&self) {
        self.tries.store(0, Relaxed);
    }

    /// Returns the reply for an end of waiting.
    pub async fn tell(&self, end: End) -> Vec<u8> {
        match end {
            End::Served(mut out, outstanding) => {
                if !outstanding.is_empty() {
                    conclude(*outstanding, &self.node, &self.origin, &mut out).await;
                }
                out
            }
            End::TimedOut => nothing(self.origin.resp),
            End::Unblocked => error(self.origin.resp, UNBLOCKED),
        }
    }

    /// Waits in the queues of this node. `None` if another node has its keys by now, or the request is to be executed anew.
    async fn wait_here(&self, waiting: &Waiting, deadline: Option<Instant>) -> Option<End> {
        let _counted = deadline.map(|_| self.node.statistics.limited_waits.enter());
        loop {
            tokio::select! {
                biased;
                wake = waiting.woken() => match wake {
                    Wake::Ended(end) => return Some(end),
                    Wake::Turn(key) => tokio::select! {
                        biased;
                        served = Box::pin(self.take_turn(waiting, &key)) => match served {
                            Turn::Over(end) => return Some(end),
                            Turn::Nothing => waiting.tried(),
                            Turn::Elsewhere => return None,
                        },
                        () = until(deadline) => return Some(End::TimedOut),
                    },
                },
                () = until(deadline) => {
                    // Otherwise, another thread is serving it at this moment.
                    if waiting.time_out() {
                        return Some(End::TimedOut);
                    }
                    tokio::task::yield_now().await;
                }
                () = until(waiting.anew_at()) => {
                    if waiting.take_turn() {
                        return None;
                    }
                    tokio::task::yield_now().await;
                }
                () = self.moved() => {
                    if waiting.take_turn() {
                        return None;
                    }
                    tokio::task::yield_now().await;
                }
            }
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
            Attempt::Elsewhere(..) => Turn::Elsewhere,
        }
    }

    /// Executes the request like a new one. Returns the place where it waits now, or its reply.
    async fn again(&self) -> Result<Placed, Vec<u8>> {
        let mut session = Session::of(self.origin.clone());
        // A node that was lost may have executed it.
        let operation = self.operation.lock().as_deref().cloned();
        session.request.operation.clone_from(&operation);
        let mut out = Vec::new();
        let attempt = self
            .attempt(&mut session, Patience::Allowed, &mut out)
            .await;
        if !matches!(attempt, Attempt::Elsewhere(..)) {
            self.end_operation();
        }
        match attempt {
            Attempt::Done => {
                let outstanding = std::mem::take(&mut session.outstanding);
                let reply = self.tell(End::Served(out, outstanding.into())).await;
                Err(told_last(&self.origin, operation.as_ref(), reply))
            }
            Attempt::Parked(waiting, timeout) => Ok(Placed::Here(waiting, timeout)),
            Attempt::Elsewhere(peer, epoch) => Ok(Placed::Elsewhere(peer, epoch)),
            Attempt::Nothing => Err(nothing(self.origin.resp)),
        }
    }

    async fn attempt(
        &self,
        session: &mut Session,
        patience: Patience<'_>,
        out: &mut Vec<u8>,
    ) -> Attempt {
        let (node, request) = (&self.node, self.request());
        let request = request.request();
        retry(node, session, |session, batch| {
            attempt(node, session, request, patience, out, batch)
        })
        .await
    }

    /// Waits until another node must execute the request.
    async fn moved(&self) {
        loop {
            tokio::time::sleep(ROUTE_CHECK).await;
            if !matches!(self.way(), None | Some(Ok(Way::Here(..)))) {
                return;
            }
        }
    }

    /// Returns where the request would be executed now; `None` on a single node.
    pub fn way(&self) -> Option<Result<Way, CommandError>> {
        let replication = self.node.replication()?;
        let routes = replication.is_clustered().then(|| replication.routes())?;
        let session = Session::of(self.origin.clone());
        let router = Router {
            node: &self.node,
            replication,
            routes: &routes,
            session: &session,
        };
        let request = self.request();
        let request = request.request();
        let command = table::find(request);
        Some(command.and_then(|command| router.route(command.spec, request)))
    }
}

/// Result of a turn.
enum Turn {
    Over(End),
    Nothing,
    Elsewhere,
}

/// Waits until a deadline; forever if there is none.
pub async fn until(deadline: Option<Instant>) {
    match deadline {
        // Boxed, so that a wait without a deadline keeps no room for a timer.
        Some(deadline) => Box::pin(tokio::time::sleep_until(deadline)).await,
        None => std::future::pending().await,
    }
}

/// Waits until the client's own node ends its waiting at another node.
pub async fn ended(absence: &Absence, deadline: Option<Instant>) -> End {
    loop {
        tokio::select! {
            biased;
            wake = absence.waiting().woken() => if let Wake::Ended(end) = wake {
                return end;
            },
            () = until(deadline) => return End::TimedOut,
        }
    }
}
