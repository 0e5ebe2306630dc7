//! Outgoing messages to one client that are not replies to its requests.

use std::cell::Cell;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use bytes::Bytes;
use coterie_base::lock::Mutex;
use coterie_base::working_memory::{Consumer, MemoryPool, Reservation, SMALL_BYTES};
use coterie_config::OutputBufferLimit;
use coterie_protocol::RespVersion;

use crate::clients::reply_memory::counted_bytes;

thread_local!(static PUSHED: Cell<u64> = const { Cell::new(0) });

/// Returns the number of messages that this thread has added to outboxes, which tells whether a command has sent any.
pub fn pushed_by_thread() -> u64 {
    PUSHED.get()
}

/// Queue of a client's messages. Any thread can add messages; the connection's task takes them out between replies.
///
/// The task is woken once when the outbox is no longer empty, however many messages follow. A client whose messages
/// exceed the limit must be disconnected: see [`Outbox::push`].
#[derive(Default)]
pub struct Outbox {
    /// Size of all messages in bytes, changed under the lock.
    bytes: AtomicUsize,
    /// Whether the client speaks RESP3.
    resp3: AtomicBool,
    queue: Mutex<Queue>,
}

#[derive(Default)]
struct Queue {
    messages: VecDeque<Bytes>,
    /// The size of the large messages, which have their own reservations.
    large_bytes: usize,
    memory: Option<Reservation>,
    waker: Option<Waker>,
    above_soft_since: Option<Instant>,
    /// Whether messages are discarded, because the client is being disconnected.
    closed: bool,
}

/// The client does not read its messages fast enough.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TooSlow;

impl Outbox {
    /// Has its messages, and the charges of its client, count as working memory.
    pub fn attach(&self, pool: &Arc<MemoryPool>) {
        self.queue.lock().memory = Some(pool.reservation(Consumer::Client));
    }

    pub(crate) fn another_reservation(&self) -> Option<Reservation> {
        let queue = self.queue.lock();
        Some(queue.memory.as_ref()?.pool().reservation(Consumer::Client))
    }

    #[inline]
    fn set_bytes(&self, queue: &mut Queue, bytes: usize) {
        self.bytes.store(bytes, Ordering::Relaxed);
        let small = bytes - queue.large_bytes;
        if let Some(memory) = &mut queue.memory {
            memory.resize(counted_bytes(small, small));
        }
    }

    /// Makes a message for this and other outboxes. A large one counts in the pool once, until the last has sent it.
    pub(crate) fn share(&self, bytes: Vec<u8>) -> Bytes {
        if is_large(&bytes)
            && let Some(mut memory) = self.another_reservation()
        {
            memory.resize(bytes.len());
            return Bytes::from_owner(Shared {
                bytes,
                _memory: memory,
            });
        }
        bytes.into()
    }

    /// Adds a message, encoded for [`Outbox::version`].
    ///
    /// `unsent` is the size of the client's other unread output, in bytes.
    ///
    /// # Errors
    /// The limit is exceeded. All messages are dropped, including this one and later ones, and the client must be
    /// disconnected. Reported once.
    pub fn push(
        &self,
        message: &Bytes,
        limit: &OutputBufferLimit,
        unsent: usize,
    ) -> Result<(), TooSlow> {
        PUSHED.set(PUSHED.get() + 1);
        let waker = {
            let mut queue = self.queue.lock();
            if queue.closed {
                return Ok(());
            }
            let bytes = self.bytes.load(Ordering::Relaxed) + message.len();
            if queue.exceeds(limit, bytes + unsent) {
                self.close(&mut queue);
                return Err(TooSlow);
            }
            queue.push(message.clone());
            self.set_bytes(&mut queue, bytes);
            queue.waker.take()
        };
        if let Some(waker) = waker {
            waker.wake();
        }
        Ok(())
    }

    /// Adds a message that answers a request, regardless of the limit.
    pub fn answer(&self, message: Bytes) {
        let mut queue = self.queue.lock();
        if !queue.closed {
            let bytes = self.bytes() + message.len();
            queue.push(message);
            self.set_bytes(&mut queue, bytes);
        }
    }

    /// Checks the queued messages against the limit, for a client that does not read while no new messages arrive.
    ///
    /// # Errors
    /// As for [`Outbox::push`].
    pub fn check(&self, limit: &OutputBufferLimit, unsent: usize) -> Result<(), TooSlow> {
        if !self.is_busy() {
            return Ok(());
        }
        self.check_even_if_empty(limit, unsent)
    }

    /// The same for a client whose unsent bytes may be messages.
    pub(crate) fn check_even_if_empty(
        &self,
        limit: &OutputBufferLimit,
        unsent: usize,
    ) -> Result<(), TooSlow> {
        let mut queue = self.queue.lock();
        let bytes = self.bytes.load(Ordering::Relaxed);
        if queue.closed || !queue.exceeds(limit, bytes + unsent) {
            return Ok(());
        }
        self.close(&mut queue);
        Err(TooSlow)
    }

    fn close(&self, queue: &mut Queue) {
        queue.closed = true;
        (queue.messages, queue.large_bytes) = (VecDeque::new(), 0);
        self.set_bytes(queue, 0);
    }

    /// Returns whether there may be messages. Those that this thread added are always seen.
    #[inline]
    pub fn is_busy(&self) -> bool {
        self.bytes() > 0
    }

    /// Returns the size of all messages in bytes.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Moves messages to the end of `out`, oldest first, until none is left or at least `enough` bytes are moved.
    pub fn take(&self, out: &mut Vec<u8>, enough: usize) {
        self.take_while(out, enough, |_| true);
    }

    /// The same, but stops before a large message.
    pub fn take_small(&self, out: &mut Vec<u8>, enough: usize) {
        self.take_while(out, enough, |it| !is_large(it));
    }

    /// Removes the oldest message if it is large.
    pub fn take_large(&self) -> Option<Bytes> {
        if self.bytes() <= SMALL_BYTES {
            return None;
        }
        let mut queue = self.queue.lock();
        let message = queue.pop_if(is_large)?;
        self.set_bytes(&mut queue, self.bytes() - message.len());
        Some(message)
    }

    fn take_while(&self, out: &mut Vec<u8>, enough: usize, is_wanted: impl Fn(&[u8]) -> bool) {
        let mut queue = self.queue.lock();
        let mut taken = 0;
        while taken < enough
            && let Some(message) = queue.pop_if(&is_wanted)
        {
            taken += message.len();
            out.extend_from_slice(&message);
        }
        self.set_bytes(&mut queue, self.bytes() - taken);
        if queue.messages.is_empty() && queue.messages.capacity() > RETAINED_MESSAGES {
            queue.messages = VecDeque::new();
        }
    }

    /// Removes all messages, oldest first.
    pub fn take_all(&self) -> VecDeque<Bytes> {
        let mut queue = self.queue.lock();
        queue.large_bytes = 0;
        self.set_bytes(&mut queue, 0);
        std::mem::take(&mut queue.messages)
    }

    /// Becomes ready when there is a message. For one task at a time.
    pub fn poll_busy(&self, context: &mut Context<'_>) -> Poll<()> {
        let mut queue = self.queue.lock();
        if !queue.messages.is_empty() {
            return Poll::Ready(());
        }
        let known = queue
            .waker
            .as_ref()
            .is_some_and(|waker| waker.will_wake(context.waker()));
        if !known {
            queue.waker = Some(context.waker().clone());
        }
        Poll::Pending
    }

    /// Wakes the task that waits for messages, although there may be none.
    pub(crate) fn wake(&self) {
        let waker = self.queue.lock().waker.take();
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Returns the protocol version for new messages.
    #[inline]
    pub fn version(&self) -> RespVersion {
        if self.resp3.load(Ordering::Relaxed) {
            RespVersion::Resp3
        } else {
            RespVersion::Resp2
        }
    }

    /// Sets the protocol version for new messages.
    pub fn set_version(&self, version: RespVersion) {
        self.resp3
            .store(version == RespVersion::Resp3, Ordering::Relaxed);
    }
}

/// Capacity, in messages, above which an empty queue is released.
const RETAINED_MESSAGES: usize = 256;

fn is_large(message: &[u8]) -> bool {
    message.len() > SMALL_BYTES
}

struct Shared {
    bytes: Vec<u8>,
    _memory: Reservation,
}

impl AsRef<[u8]> for Shared {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Queue {
    fn push(&mut self, message: Bytes) {
        if is_large(&message) {
            self.large_bytes += message.len();
        }
        self.messages.push_back(message);
    }

    fn pop_if(&mut self, is_wanted: impl Fn(&[u8]) -> bool) -> Option<Bytes> {
        let message = self.messages.front().filter(|it| is_wanted(it))?;
        if is_large(message) {
            self.large_bytes -= message.len();
        }
        self.messages.pop_front()
    }

    fn exceeds(&mut self, limit: &OutputBufferLimit, bytes: usize) -> bool {
        let bytes = bytes as u64;
        if limit.hard > 0 && bytes > limit.hard {
            return true;
        }
        if limit.soft == 0 || bytes <= limit.soft {
            self.above_soft_since = None;
            return false;
        }
        let since = *self.above_soft_since.get_or_insert_with(Instant::now);
        since.elapsed() >= Duration::from_secs(limit.soft_seconds.into())
    }
}

#[cfg(test)]
mod tests {
    use std::task::Wake;

    use super::*;

    const LIMIT: OutputBufferLimit = OutputBufferLimit {
        hard: 100,
        soft: 0,
        soft_seconds: 0,
    };

    #[derive(Default)]
    struct Count(AtomicUsize);

    impl Wake for Count {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn wakes_once_for_many_messages() {
        let (outbox, count) = (Outbox::default(), Arc::new(Count::default()));
        let waker = count.clone().into();
        let mut context = Context::from_waker(&waker);
        assert!(outbox.poll_busy(&mut context).is_pending());
        for _ in 0..10 {
            outbox
                .push(&Bytes::from_static(b"0123456789"), &LIMIT, 0)
                .unwrap();
        }
        assert_eq!(count.0.load(Ordering::Relaxed), 1);
        assert!(outbox.poll_busy(&mut context).is_ready());
        let mut out = Vec::new();
        outbox.take(&mut out, 15);
        assert_eq!((out.len(), outbox.bytes()), (20, 80));
        outbox.take(&mut out, usize::MAX);
        assert_eq!((out.len(), outbox.is_busy()), (100, false));
        assert!(outbox.poll_busy(&mut context).is_pending());
        outbox.push(&Bytes::from_static(b"x"), &LIMIT, 0).unwrap();
        assert_eq!(count.0.load(Ordering::Relaxed), 2);
    }

    #[test]
    fn a_client_above_a_limit_is_given_up() {
        let outbox = Outbox::default();
        let message = Bytes::from(vec![0; 60]);
        assert_eq!(outbox.push(&message, &LIMIT, 41), Err(TooSlow));
        // Later messages are discarded.
        assert_eq!(outbox.push(&message, &LIMIT, 0), Ok(()));
        assert_eq!(outbox.bytes(), 0);
        let soft = OutputBufferLimit {
            hard: 0,
            soft: 50,
            soft_seconds: 0,
        };
        let outbox = Outbox::default();
        assert_eq!(outbox.push(&message, &soft, 0), Err(TooSlow));
        let patient = OutputBufferLimit {
            soft_seconds: 1000,
            ..soft
        };
        let outbox = Outbox::default();
        assert_eq!(outbox.push(&message, &patient, 0), Ok(()));
        assert_eq!(outbox.check(&patient, 0), Ok(()));
        assert_eq!(outbox.check(&soft, 0), Err(TooSlow));
    }
}
