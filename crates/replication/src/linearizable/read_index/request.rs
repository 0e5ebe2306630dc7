//! The follower's side: requests a read index for the reads that wait.
//!
//! Only speed depends on the times here. A read that gets no read index is forwarded.

use std::mem::DropGuard;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use coterie_base::lock::{Mutex, place};
use coterie_cluster::transport::Service;
use tokio::time::Instant;

use super::{REQUEST, ReadIndex};
use crate::Replication;
use crate::commit::waiters::Ticket;
use crate::peers::Peer;

/// A follower whose request takes longer than this, besides round trips, lags or has lost its leader.
const LATE_AFTER: Duration = Duration::from_millis(20);
/// How long reads are forwarded after that.
const PAUSE: Duration = Duration::from_millis(200);

/// The state of the request for a ticket.
pub enum Asked {
    Answered(Arc<ReadIndex>),
    /// See [`Replication::await_read_index`].
    Pending,
    Unavailable,
}

/// The requests to one leader.
#[derive(Default)]
pub struct ReadRequests {
    state: Mutex<State, { place::TURN }>,
    /// It has a lock of its own, since reads look at it under those of their partitions.
    latest: Mutex<Option<Arc<ReadIndex>>>,
    /// Requests up to this number are answered or given up.
    over: AtomicU64,
}

#[derive(Default)]
struct State {
    /// The number of the last request.
    sent: u64,
    /// The highest ticket that waits.
    wanted: u64,
    /// Since when a request has had no answer.
    open_since: Option<Instant>,
    paused_until: Option<Instant>,
}

impl ReadRequests {
    pub(crate) fn is_over(&self, ticket: Ticket) -> bool {
        self.over.load(Ordering::Acquire) >= ticket.0
    }

    /// Returns the latest answer, however old it is.
    pub(crate) fn latest(&self) -> Option<Arc<ReadIndex>> {
        self.latest.lock().clone()
    }

    fn give_up(&self, state: &mut State) {
        state.open_since = None;
        (self.over).fetch_max(state.sent.max(state.wanted), Ordering::AcqRel);
    }
}

impl Replication {
    /// Draws a ticket for the reads that have arrived.
    pub fn read_ticket(&self) -> Ticket {
        Ticket(self.linearizable.read_requests.load(Ordering::SeqCst) + 1)
    }

    /// Looks for a leader's read index.
    pub fn read_index(&self, leader: &Peer, ticket: Ticket) -> Asked {
        let state = leader.read_index.state.lock();
        if let Some(index) = leader.read_index.latest().filter(|it| it.serves(ticket)) {
            return Asked::Answered(index);
        }
        let now = Instant::now();
        let is_unavailable = leader.read_index.is_over(ticket)
            || state.paused_until.is_some_and(|end| now < end)
            || (state.open_since).is_some_and(|since| now >= since + self.patience());
        match is_unavailable {
            true => Asked::Unavailable,
            false => Asked::Pending,
        }
    }

    /// Requests a read index, and waits until it is worth looking again.
    pub async fn await_read_index(&self, leader: Arc<Peer>, ticket: Ticket) {
        let is_first = {
            let wanted = &mut leader.read_index.state.lock().wanted;
            std::mem::replace(wanted, ticket.0.max(*wanted)) < ticket.0
        };
        if is_first {
            // The reads of the thread's other connections share the request, so it is sent even if this one is cancelled.
            let _request = DropGuard::new((), |()| self.request_unless_open(&leader));
            tokio::task::yield_now().await;
        }
        let deadline = Instant::now() + self.patience();
        let waited = (self.waiters).wait_for_read_index((&leader, ticket), deadline);
        if waited.await.is_err() {
            // The thread of the first one may be held up.
            self.request_unless_open(&leader);
        }
    }

    fn request_unless_open(&self, leader: &Peer) {
        let mut state = leader.read_index.state.lock();
        // Between distant nodes, waiting for the open request would cost up to another round trip.
        if state.open_since.is_none() || self.transport.is_stretched() {
            self.request_if_wanted(leader, &mut state);
        }
        let is_over = state.open_since.is_none();
        drop(state);
        if is_over {
            self.waiters.marks_moved();
        }
    }

    /// Returns how long a message in the log stream and its answer may take before a follower counts as lagging.
    pub(crate) fn patience(&self) -> Duration {
        LATE_AFTER + self.transport.round_trips(2)
    }

    /// Sends the request on the connection of the leader's stream, so that no answer to another process can be taken for it.
    fn request_if_wanted(&self, leader: &Peer, state: &mut State) {
        if state.wanted <= state.sent || leader.read_index.is_over(Ticket(state.wanted)) {
            return;
        }
        state.sent = self
            .linearizable
            .read_requests
            .fetch_add(1, Ordering::SeqCst)
            + 1;
        let mut request = [REQUEST; 9];
        request[1..].copy_from_slice(&state.sent.to_le_bytes());
        let is_sent = (self.linearizable.followers.connection(leader.id))
            // Across a one-way network partition, the leader would take the request for a sign that it still reaches this node.
            .filter(|_| leader.link().is_some_and(|it| it.is_responsive()))
            .is_some_and(|it| it.push(Service::Consensus, &request));
        if is_sent {
            state.open_since.get_or_insert_with(Instant::now);
        } else {
            state.paused_until = Some(Instant::now() + PAUSE);
            leader.read_index.give_up(state);
        }
    }

    /// Accepts an answer, once the changes before it are applied.
    pub(crate) fn take_read_index(&self, leader: &Peer, index: ReadIndex) {
        let (mut state, now) = (leader.read_index.state.lock(), Instant::now());
        let number = index.number.min(state.sent);
        if (state.open_since).is_some_and(|since| now >= since + self.patience()) {
            state.paused_until = Some(now + PAUSE);
        }
        state.open_since = (number < state.sent).then_some(now);
        *leader.read_index.latest.lock() = Some(Arc::new(ReadIndex { number, ..index }));
        leader.read_index.over.fetch_max(number, Ordering::AcqRel);
        self.request_if_wanted(leader, &mut state);
        drop(state);
        self.waiters.marks_moved();
    }

    /// Ends the wait for requests that a leader may never answer.
    pub(crate) fn give_up_read_index(&self, leader: &Peer) {
        let mut state = leader.read_index.state.lock();
        // A ticket that is given up must not be drawn again.
        self.linearizable
            .read_requests
            .fetch_max(state.wanted, Ordering::SeqCst);
        leader.read_index.give_up(&mut state);
        drop(state);
        self.waiters.marks_moved();
    }
}
