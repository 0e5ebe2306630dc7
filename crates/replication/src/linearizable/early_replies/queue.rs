//! The leader's side: keeps early replies until their origin confirms them, and otherwise falls back to the commit (E5).
//!
//! Only speed depends on the times here.

use std::collections::VecDeque;
use std::time::Duration;

use coterie_base::lock::Mutex;
use coterie_base::test_hooks::inject_bug;
use coterie_disk::wal::{Durability, LogOffset};
use tokio::time::Instant;

use super::EarlyReplies;
use crate::Replication;
use crate::commit::barrier::{Barrier, Condition};
use crate::peers::silence::SILENCE_INTERVAL;
use crate::peers::{OWN, Peer};
use crate::wire::{Reader, linearizable};

/// Limits of the messages without a receipt. The window of the stream does not count them.
const MESSAGES_MAX: u64 = 1024;
const BYTES_MAX: usize = 1 << 20;
/// How long an origin gets no early replies after it was late, or has declined some.
const PAUSE: Duration = Duration::from_millis(200);

/// Has the same replies sent as usual, once they are committed.
type Fallback = Box<dyn FnOnce() + Send>;

/// The early replies for one origin.
#[derive(Default)]
pub(crate) struct ReplyQueue(Mutex<State>);

#[derive(Default)]
struct State {
    unsent: VecDeque<Entry>,
    /// With the numbers of their messages.
    sent: VecDeque<(u64, Entry)>,
    bytes: usize,
    last_sent: u64,
    last_receipt: u64,
    /// The time and the receipt that must both have come before the next early reply.
    paused_until: Option<(Instant, u64)>,
}

struct Entry {
    replies: EarlyReplies,
    late_at: Instant,
    fallback: Fallback,
}

impl ReplyQueue {
    pub fn has_unsent(&self) -> bool {
        !self.0.lock().unsent.is_empty()
    }

    pub(crate) fn has_unconfirmed(&self) -> bool {
        !self.0.lock().sent.is_empty()
    }

    /// Notes that no receipt of an earlier stream will come.
    pub(crate) fn begin_stream(&self) {
        let mut state = self.0.lock();
        state.last_receipt = state.last_sent;
    }

    /// Falls back if the origin is late, since another follower may be faster.
    pub fn expire(&self, now: Instant) {
        inject_bug!(WaitsForOrigin, return);
        let state = self.0.lock();
        let oldest = state.sent.front().map(|it| &it.1).or(state.unsent.front());
        if oldest.is_some_and(|it| it.late_at <= now) {
            drop(state);
            self.fall_back();
        }
    }

    /// Takes what follows the first byte of a receipt.
    pub(crate) fn take_receipt(&self, body: &[u8]) {
        let mut from = Reader::new(body);
        let (Ok(number), Ok(is_released)) = (from.u64(), from.u8()) else {
            return self.fall_back();
        };
        let mut state = self.0.lock();
        state.last_receipt = number.clamp(state.last_receipt, state.last_sent);
        let index = state.sent.binary_search_by_key(&number, |it| it.0).ok();
        let released = index
            .filter(|_| is_released == 1)
            .and_then(|it| state.sent.remove(it));
        let bytes = released.as_ref().map_or(0, |it| it.1.replies.encoded.len());
        state.bytes = state.bytes.saturating_sub(bytes);
        drop(state);
        if index.is_some() && released.is_none() {
            self.fall_back();
        }
    }

    fn fall_back(&self) {
        let mut state = self.0.lock();
        state.paused_until = Some((Instant::now() + PAUSE, state.last_sent));
        state.bytes = 0;
        let sent = std::mem::take(&mut state.sent).into_iter().map(|it| it.1);
        let all = sent.chain(std::mem::take(&mut state.unsent));
        drop(state);
        all.for_each(|it| (it.fallback)());
    }

    fn is_open(&self) -> bool {
        let state = &mut *self.0.lock();
        (state.paused_until)
            .take_if(|(time, number)| *number <= state.last_receipt && *time <= Instant::now());
        let messages = state.last_sent - state.last_receipt + state.unsent.len() as u64;
        state.paused_until.is_none() && messages < MESSAGES_MAX && state.bytes < BYTES_MAX
    }
}

impl Replication {
    /// Returns whether a node is likely to release early replies soon.
    pub fn takes_early_replies(&self, origin: &Peer) -> bool {
        origin.lacks.is_empty()
            && (origin.link.load().as_ref()).is_some_and(|it| it.is_up())
            && origin.linearizable.replies.is_open()
    }

    /// Returns whether a commit needs no other replicas than this node and the origin (E1).
    pub fn commits_with(&self, origin: &Peer, commit: &Barrier) -> bool {
        inject_bug!(RepliesWithoutQuorum, return true);
        let pair = OWN | origin.bit();
        let suffices = |Condition {
                            quorum, partitions, ..
                        }: &Condition| {
            !partitions.is_empty()
                && !quorum.terms.any_kind
                && quorum.members & pair == pair
                && quorum.need == 2
                // Otherwise the stream does not wait for this node's sync.
                && (!quorum.terms.synced || self.engine.log().durability() == Durability::Always)
        };
        !commit.conditions().is_empty() && commit.conditions().iter().all(suffices)
    }

    /// Has the stream to their origin send replies. The `fallback` is dropped once the origin has released them.
    pub fn reply_early(&self, origin: &Peer, replies: EarlyReplies, fallback: Fallback) {
        let late_at = Instant::now() + self.patience();
        let mut state = origin.linearizable.replies.0.lock();
        state.bytes += replies.encoded.len();
        state.unsent.push_back(Entry {
            replies,
            late_at,
            fallback,
        });
        drop(state);
        origin.linearizable.notify();
    }

    /// Returns the next message for an origin that was sent the log up to an offset (E2). `head` makes the head of a batch.
    pub(crate) fn next_early_replies(
        &self,
        origin: &Peer,
        (sent, may_delay): (LogOffset, bool),
        head: impl FnOnce() -> Vec<u8>,
    ) -> Option<Vec<u8>> {
        let queue = &origin.linearizable.replies;
        let is_due = |it: &mut Entry| {
            inject_bug!(ReplyOvertakesLog, return true);
            it.replies.end <= sent
        };
        let mut entry = queue.0.lock().unsent.pop_front_if(is_due)?;
        let EarlyReplies {
            terms,
            end,
            needs_sync,
            ..
        } = &entry.replies;
        let is_valid = terms
            .iter()
            .all(|it| self.is_majority_with((origin, sent), *it))
            && (!needs_sync || self.engine.log().durable() >= *end);
        if !is_valid {
            (entry.fallback)();
            queue.fall_back();
            return None;
        }
        let (mut body, mut state) = (head(), queue.0.lock());
        let number = state.last_sent + 1;
        entry.replies.encode(number, &mut body);
        if may_delay {
            linearizable::allow_delay(&mut body);
            entry.late_at += SILENCE_INTERVAL;
        }
        state.last_sent = number;
        state.sent.push_back((number, entry));
        Some(body)
    }
}
