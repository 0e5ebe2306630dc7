//! Clients that are blocked until a key changes (`BLPOP` and the like), first come first served.
//!
//! The engine keeps their places in the queues of keys ([`WaitedKeys`]). This module keeps their requests and wakes
//! them.

use std::sync::Arc;

use coterie_base::lock::{Mutex, place};
use coterie_engine::{PlaceId, WaitedKeys};
use coterie_protocol::{DatabaseId, OwnedRequest};
use coterie_store::Kind;
use hashbrown::HashMap;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::origin::Origin;
use super::outstanding::Outstanding;
use super::route_checks::RouteChecks;
use super::turns::Turns;

/// The request of a blocked client, and the keys that it waits for.
pub struct Interest {
    /// Context of the request.
    pub origin: Origin,
    /// The request, which is executed again once a key has changed.
    pub request: OwnedRequest,
    /// Kind of value that it needs. Keys of other types are ignored.
    pub kind: Kind,
    /// Keys to wait for, all of one partition in a cluster. Empty if something other than a key ends the waiting.
    pub keys: Vec<Vec<u8>>,
}

/// How waiting ended.
pub enum End {
    /// The request was executed: its reply, and the conditions that the reply still waits for.
    Served(Vec<u8>, Box<Outstanding>),
    /// The timeout has passed, or `CLIENT UNBLOCK id TIMEOUT` was called.
    TimedOut,
    /// `CLIENT UNBLOCK id ERROR`
    Unblocked,
}

/// Why a waiter is woken.
pub enum Wake {
    /// Its waiting has ended.
    Ended(End),
    /// The waiter must execute its request itself, because this key changed, and then call [`Waiting::tried`] or leave.
    Turn(Vec<u8>),
}

enum State {
    Waits,
    /// Another thread executes its request at this moment.
    IsServed,
    Woken(Wake),
    /// It executes its request itself.
    Tries,
    Left,
}

/// A blocked client.
pub struct Waiter {
    /// Its place in the queues of keys.
    pub id: PlaceId,
    /// What it waits for.
    pub interest: Interest,
    state: Mutex<State>,
    wake: Notify,
}

impl Waiter {
    /// Claims the waiter, to execute its request. Returns `None` if it no longer waits or its client is being
    /// disconnected.
    pub fn claim(&self) -> Option<Claim<'_>> {
        let mut state = self.state.lock();
        let is_waiting = matches!(*state, State::Waits);
        if !is_waiting || self.interest.origin.client.is_killed() {
            return None;
        }
        *state = State::IsServed;
        Some(Claim(self))
    }

    /// Returns whether the waiter executes its request itself at this moment, or is about to.
    pub(crate) fn has_turn(&self) -> bool {
        matches!(
            *self.state.lock(),
            State::Woken(Wake::Turn(_)) | State::Tries
        )
    }

    /// Returns whether its wait is over, although its task has yet to leave the queues.
    fn is_done(&self) -> bool {
        matches!(
            *self.state.lock(),
            State::Woken(Wake::Ended(_)) | State::Left
        )
    }

    fn end(&self, end: End) -> bool {
        let mut state = self.state.lock();
        if !matches!(*state, State::Waits) {
            return false;
        }
        *state = State::Woken(Wake::Ended(end));
        self.wake.notify_one();
        true
    }
}

/// The right to execute a waiter's request.
pub struct Claim<'w>(&'w Waiter);

impl Claim<'_> {
    /// Ends the waiting with the reply to the request.
    pub fn served(self, reply: Vec<u8>, outstanding: Outstanding) {
        self.to(State::Woken(Wake::Ended(End::Served(
            reply,
            Box::new(outstanding),
        ))));
    }

    /// Has the waiter execute its request itself, because that takes long.
    pub fn hand_over(self, key: &[u8]) {
        self.to(State::Woken(Wake::Turn(key.to_vec())));
    }

    fn to(&self, next: State) {
        let mut state = self.0.state.lock();
        if matches!(*state, State::IsServed) {
            *state = next;
            self.0.wake.notify_one();
        }
    }
}

impl Drop for Claim<'_> {
    /// Lets the client wait again, unless its waiting has ended.
    fn drop(&mut self) {
        self.to(State::Waits);
    }
}

#[derive(Default)]
struct Tables {
    waiters: HashMap<PlaceId, Arc<Waiter>>,
    by_client: HashMap<u64, PlaceId>,
}

/// All blocked clients of a node.
pub struct BlockedClients {
    keys: Arc<WaitedKeys>,
    tables: Mutex<Tables, { place::TABLE }>,
    pub(crate) turns: Turns,
    pub route_checks: RouteChecks,
}

impl BlockedClients {
    /// Creates an empty table for these queues.
    pub fn new(keys: Arc<WaitedKeys>) -> Arc<Self> {
        Arc::new(BlockedClients {
            keys,
            tables: Mutex::default(),
            turns: Turns::default(),
            route_checks: RouteChecks::default(),
        })
    }

    /// Registers a blocked client. The partitions of its keys must be locked.
    pub fn add(self: &Arc<Self>, interest: Interest) -> Waiting {
        let waiter = Arc::new(Waiter {
            id: self.keys.new_place(),
            interest,
            state: Mutex::new(State::Waits),
            wake: Notify::new(),
        });
        let Interest {
            origin, kind, keys, ..
        } = &waiter.interest;
        {
            let mut tables = self.tables.lock();
            if !origin.forwarded {
                tables.by_client.insert(origin.client.id, waiter.id);
            }
            tables.waiters.insert(waiter.id, waiter.clone());
        }
        // Registered first: other threads can find it as soon as it is in a queue.
        self.keys.add(waiter.id, origin.database, *kind, keys);
        Waiting {
            blocked: self.clone(),
            waiter,
            anew_at: None,
        }
    }

    /// Returns the number of clients that wait for keys, those of other nodes included.
    pub fn queued(&self) -> usize {
        let tables = self.tables.lock();
        let waits_here = |waiter: &&Arc<Waiter>| !waiter.interest.keys.is_empty();
        tables.waiters.values().filter(waits_here).count()
    }

    /// Returns the number of different keys that clients wait for.
    pub fn key_count(&self) -> usize {
        self.keys.key_count()
    }

    /// Ends a client's waiting. Returns whether it was waiting.
    pub fn unblock(&self, client: u64, end: End) -> bool {
        let waiter = {
            let tables = self.tables.lock();
            let id = tables.by_client.get(&client);
            id.and_then(|id| tables.waiters.get(id)).cloned()
        };
        waiter.is_some_and(|waiter| waiter.end(end))
    }

    /// Ends the waiting of each of this node's clients for which `end` returns something.
    pub(crate) fn unblock_each(&self, end: impl Fn(&Interest) -> Option<End>) {
        let waiters: Vec<_> = self.tables.lock().waiters.values().cloned().collect();
        for waiter in waiters.iter().filter(|it| !it.interest.origin.forwarded) {
            if let Some(end) = end(&waiter.interest) {
                waiter.end(end);
            }
        }
    }

    /// Returns the next client after `after`, by arrival, that waits for a key and a kind of value, and meets a condition.
    pub(crate) fn find(
        &self,
        key: (DatabaseId, &[u8]),
        kind: Kind,
        mut after: PlaceId,
        is_wanted: impl Fn(&Waiter) -> bool,
    ) -> Option<Arc<Waiter>> {
        let mut count = 4;
        loop {
            let places = self.keys.next_places(key, kind, after, count);
            (after, count) = (*places.last()?, 2 * count);
            let tables = self.tables.lock();
            // A client that is missing here is about to leave its queues.
            let mut waiters = places.iter().filter_map(|id| tables.waiters.get(id));
            if let Some(waiter) = waiters.find(|it| !it.is_done() && is_wanted(it)) {
                return Some(waiter.clone());
            }
        }
    }

    fn remove(&self, waiter: &Waiter) {
        let Interest {
            origin, keys, kind, ..
        } = &waiter.interest;
        self.keys.remove(waiter.id, origin.database, *kind, keys);
        let mut tables = self.tables.lock();
        tables.waiters.remove(&waiter.id);
        if tables.by_client.get(&origin.client.id) == Some(&waiter.id) {
            tables.by_client.remove(&origin.client.id);
        }
    }
}

/// A blocked client's place in the queues, given up on drop.
pub struct Waiting {
    blocked: Arc<BlockedClients>,
    waiter: Arc<Waiter>,
    anew_at: Option<Instant>,
}

impl Waiting {
    /// Has the request executed like a new one at this time, even if no key has changed.
    pub(crate) fn until(mut self, anew_at: Option<Instant>) -> Self {
        self.anew_at = anew_at;
        self
    }

    /// Returns when the request is to be executed like a new one.
    pub(crate) fn anew_at(&self) -> Option<Instant> {
        self.anew_at
    }

    /// The client.
    pub fn waiter(&self) -> &Arc<Waiter> {
        &self.waiter
    }

    /// Returns what it waits for.
    pub(crate) fn interest(&self) -> &Interest {
        &self.waiter.interest
    }

    /// Waits until it is woken.
    pub async fn woken(&self) -> Wake {
        loop {
            if let Some(wake) = self.take_wake() {
                return wake;
            }
            self.waiter.wake.notified().await;
        }
    }

    fn take_wake(&self) -> Option<Wake> {
        let mut state = self.waiter.state.lock();
        match std::mem::replace(&mut *state, State::Waits) {
            State::Woken(wake) => {
                *state = match wake {
                    Wake::Ended(_) => State::Left,
                    Wake::Turn(_) => State::Tries,
                };
                Some(wake)
            }
            other => {
                *state = other;
                None
            }
        }
    }

    /// Takes a turn without having been woken. Returns `false` if another thread is serving the client.
    pub fn take_turn(&self) -> bool {
        let mut state = self.waiter.state.lock();
        let waits = matches!(*state, State::Waits);
        if waits {
            *state = State::Tries;
        }
        waits
    }

    /// Ends the waiting because of its timeout. Returns `false` if the client is being served, or was.
    pub(crate) fn time_out(&self) -> bool {
        self.waiter.end(End::TimedOut)
    }

    /// Waits again after a turn that found nothing. Later clients may then try.
    pub fn tried(&self) {
        self.set(State::Waits);
        self.pass_on();
    }

    fn set(&self, next: State) -> State {
        std::mem::replace(&mut *self.waiter.state.lock(), next)
    }

    /// Lets later clients try, since the keys may hold more.
    fn pass_on(&self) {
        let Interest { origin, keys, .. } = self.interest();
        self.blocked.keys.note_again(origin.database, keys);
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        let last = self.set(State::Left);
        self.blocked.remove(&self.waiter);
        if matches!(last, State::Tries | State::Woken(Wake::Turn(_))) {
            drop(self.blocked.turns.take(self.waiter.id));
            self.pass_on();
        }
    }
}
