//! Serves clients that wait for changed keys, in the order of their arrival.

use std::sync::Arc;

use coterie_engine::PlaceId;
use coterie_protocol::DatabaseId;
use coterie_store::{Entry, Kind};

use super::attempt::{Attempt, Resumed};
use crate::call::wait::Patience;
use crate::clients::blocked::{Claim, Waiter};
use crate::distributed::{awaited, has_enough};
use crate::node::Node;
use crate::session::Session;
use crate::spec::Flags;
use crate::table::{self, Registry};
use crate::waiting::expect_expiry;

/// Maximum number of clients that are served before the thread continues its own work. Those for which there is nothing don't
/// count: the next turn begins with them again, and would never get past them.
const SERVED_AT_ONCE: usize = 64;
/// Number of writes of a pipeline that wait for the clients of other nodes. A bulk producer would pay a round trip for each.
const AWAITED_WAKEUPS_MAX: u8 = 2;

/// Holds a write's reply, and the next command, until the clients of other nodes are served that were woken after a turn.
#[inline]
pub fn await_woken(node: &Node, session: &mut Session, last_turn: u64) {
    let turns = &node.blocked.turns;
    if turns.last() != last_turn && session.outstanding.awaited_wakeups < AWAITED_WAKEUPS_MAX {
        session.outstanding.awaited_wakeups += 1;
        session.outstanding.woken = Some(turns.after(last_turn));
    }
}

/// Serves clients that wait for changed keys, up to a limit. The keys that this thread has changed may also be served
/// by another thread.
pub fn serve(node: &Arc<Node>) {
    let keys = node.engine.waited_keys();
    if !keys.has_work() {
        return;
    }
    let serving = keys.begin_to_serve();
    let mut left = SERVED_AT_ONCE;
    while let Some((database, key)) = serving.next_key() {
        serve_key(node, database, &key, &mut left);
        if left == 0 {
            serving.put_back(database, &key);
            return;
        }
    }
}

/// Serves waiting clients whenever no other thread does.
pub async fn serve_always(node: Arc<Node>) {
    loop {
        node.engine.waited_keys().work().await;
        serve(&node);
        tokio::task::yield_now().await;
    }
}

fn serve_key(node: &Arc<Node>, database: DatabaseId, key: &[u8], left: &mut usize) {
    let mut after = PlaceId::default();
    let mut is_for_streams = false;
    while *left > 0 {
        let (kind, next) = look_at(node, database, key, |entry, now_ms| {
            let kind = entry
                .filter(|_| !is_for_streams)
                .map_or(Kind::Stream, Entry::kind);
            expect_expiry(node, database, key, entry);
            let is_due = |it: &Waiter| match kind {
                Kind::Stream => has_reply(it, key, entry, now_ms),
                _ => entry.is_some_and(|entry| has_enough(it.interest.request.request(), entry)),
            };
            (
                kind,
                node.blocked.find((database, key), kind, after, is_due),
            )
        });
        let Some(waiter) = next else {
            if kind == Kind::Stream {
                return;
            }
            // A reader in a group of a stream that was deleted, or replaced by another type, gets an error.
            (is_for_streams, after) = (true, PlaceId::default());
            continue;
        };
        after = waiter.id;
        if !serve_one(node, &waiter, key, left) {
            return;
        }
    }
}

fn look_at<R>(
    node: &Node,
    database: DatabaseId,
    key: &[u8],
    look: impl FnOnce(Option<&Entry>, u64) -> R,
) -> R {
    let store = node.engine.store();
    let whole = || store.lock_for(store.partition_of(key), database);
    let partition = store.lock_rest_with(key).unwrap_or_else(whole);
    let now_ms = node.now_ms();
    look(partition.find(database, key, now_ms), now_ms)
}

/// Returns whether a reader of a stream may get a reply. A stream stays when it is read, so most consumers of a group would be
/// tried in vain. A turn that finds nothing would also have the queue served anew, for ever.
fn has_reply(waiter: &Waiter, key: &[u8], entry: Option<&Entry>, now_ms: u64) -> bool {
    let request = awaited(waiter.interest.request.request());
    entry.is_some_and(Entry::is_cold)
        || (Registry::installed().stream_has_reply)(request, key, entry, now_ms)
}

/// Returns whether a client only reads a stream, so that later ones need not wait for the end of its turn.
fn takes_nothing(waiter: &Waiter) -> bool {
    waiter.interest.kind == Kind::Stream
        && table::find(awaited(waiter.interest.request.request()))
            .is_ok_and(|it| it.spec.flags.contains(Flags::READONLY))
}

/// Executes a waiting client's request, and counts `left` down if that serves it. Returns whether later clients may be served.
fn serve_one(node: &Arc<Node>, waiter: &Waiter, key: &[u8], left: &mut usize) -> bool {
    let Some(claim) = waiter.claim() else {
        return !waiter.has_turn() || takes_nothing(waiter);
    };
    let interest = &waiter.interest;
    if interest.origin.forwarded {
        // The client's own node sends the request again once it is told.
        begin_turn(node, waiter, claim, key);
        return takes_nothing(waiter);
    }
    let mut session = Session::of(interest.origin.clone());
    let mut out = Vec::new();
    let mut resumed = Resumed {
        session: &mut session,
        request: interest.request.request(),
        patience: Patience::Used(interest.kind, key),
        out: &mut out,
    };
    match resumed.attempt_now(node) {
        Ok(Attempt::Done) => {
            claim.served(out, std::mem::take(&mut session.outstanding));
            *left -= 1;
            true
        }
        Ok(Attempt::Nothing | Attempt::Parked(..)) => true,
        Err(delay) if delay.is_load() => {
            begin_turn(node, waiter, claim, key);
            false
        }
        Ok(Attempt::Elsewhere(..) | Attempt::Distributed) | Err(_) => {
            claim.hand_over(key);
            false
        }
    }
}

/// Leaves a request to its client, in a way that the write which has woken it can wait for.
fn begin_turn(node: &Node, waiter: &Waiter, claim: Claim<'_>, key: &[u8]) {
    let interest = &waiter.interest;
    node.blocked.turns.begin(waiter.id);
    claim.hand_over(key);
    if !waiter.has_turn() {
        // It may have left while it was claimed.
        drop(node.blocked.turns.take(waiter.id));
        node.engine
            .waited_keys()
            .note_again(interest.origin.database, &interest.keys);
    }
}
