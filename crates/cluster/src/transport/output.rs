//! The send queue of a connection: bounded, filled from any thread, emptied by one writer.

use std::pin::pin;

use coterie_base::lock::Mutex;
use coterie_protocol::internal::{Kind, frame};
use tokio::sync::Notify;

use super::Service;
use super::error::SendError;

/// Capacity up to which a buffer is reused, in bytes. A larger one is freed once it is sent.
const KEPT_CAPACITY: usize = 1 << 20;
/// Number of waiting bytes from which no frame is delayed.
const DELAYED_BYTES_MAX: usize = 8 << 10;

/// Send queue of one connection.
pub(super) struct Output {
    /// Number of waiting bytes from which on frames are rejected. The last frame before may exceed it.
    limit: usize,
    /// Number of waiting bytes from which on senders wait if they can.
    high_water: usize,
    body_limit: usize,
    queue: Mutex<Queue>,
    /// Notified when there is something to send or the queue is closed. Only the writer waits.
    filled: Notify,
    /// Notified when there is room again or the queue is closed.
    room: Notify,
}

#[derive(Default)]
struct Queue {
    bytes: Vec<u8>,
    /// Bytes that the writer has taken and not sent yet.
    in_flight: usize,
    /// Size of the largest body that was queued since waiting bytes last fell below the high-water mark.
    largest: usize,
    /// Whether anything was queued lately, see [`Output::take_activity`].
    active: bool,
    closed: bool,
    /// Whether the writer was not woken for what is queued.
    is_wakeup_owed: bool,
}

impl Queue {
    fn waiting(&self) -> usize {
        self.bytes.len() + self.in_flight
    }
}

/// Number of waiting bytes from which on a frame is rejected.
#[derive(Clone, Copy)]
enum Bound {
    Limit,
    LimitBesideLargest,
    HighWater,
}

impl Output {
    pub(super) fn new(limit: usize, body_limit: usize) -> Output {
        Output {
            limit,
            high_water: limit.div_ceil(2),
            body_limit,
            queue: Mutex::default(),
            filled: Notify::new(),
            room: Notify::new(),
        }
    }

    /// Lowers the high-water mark, which is half the limit otherwise.
    pub(super) fn with_high_water(mut self, bytes: usize) -> Output {
        self.high_water = self.high_water.min(bytes);
        self
    }

    pub(super) fn body_limit(&self) -> usize {
        self.body_limit
    }

    /// Queues a frame unless `limit` bytes wait already.
    pub(super) fn push(
        &self,
        kind: Kind,
        service: u8,
        call: u64,
        body: &[u8],
    ) -> Result<(), SendError> {
        self.append(Some(Bound::Limit), kind, service, call, body)
    }

    /// Like [`push`](Self::push), but the largest frame does not count: one frame may exceed the limit however fast the
    /// peer reads.
    pub(super) fn push_beside_largest(
        &self,
        kind: Kind,
        service: u8,
        call: u64,
        body: &[u8],
    ) -> Result<(), SendError> {
        self.append(Some(Bound::LimitBesideLargest), kind, service, call, body)
    }

    /// Queues a push that leaves with the next other frame, unless the queue is crowded.
    pub(super) fn push_delayed(&self, service: u8, body: &[u8]) -> Result<(), SendError> {
        let mut queue = self.queue.lock();
        if queue.closed || queue.waiting() + body.len() >= DELAYED_BYTES_MAX {
            drop(queue);
            return self.push_beside_largest(Kind::Push, service, 0, body);
        }
        queue.is_wakeup_owed |= queue.bytes.is_empty();
        frame::encode(Kind::Push, service, 0, body, &mut queue.bytes);
        Ok(())
    }

    /// Queues a reply if the queue [is writable](Self::is_writable). The rest of the limit stays free for frames
    /// that can't wait.
    pub(super) fn reply_if_writable(&self, call: u64, body: &[u8]) -> Result<(), SendError> {
        self.append(Some(Bound::HighWater), Kind::Reply, 0, call, body)
    }

    /// Queues a small control frame, even if the queue is full. The caller bounds their number.
    pub(super) fn push_control(&self, kind: Kind, call: u64, body: &[u8]) {
        // A closed connection needs no control frames.
        let _ = self.append(None, kind, 0, call, body);
    }

    /// Whether anything but control frames was queued since the last call.
    pub(super) fn take_activity(&self) -> bool {
        std::mem::take(&mut self.queue.lock().active)
    }

    fn append(
        &self,
        bound: Option<Bound>,
        kind: Kind,
        service: u8,
        call: u64,
        body: &[u8],
    ) -> Result<(), SendError> {
        if bound.is_some() && body.len() > self.body_limit {
            return Err(SendError::TooLarge);
        }
        let mut queue = self.queue.lock();
        if queue.closed {
            return Err(SendError::Down);
        }
        if let Some(bound) = bound {
            let limit = match bound {
                Bound::Limit => self.limit,
                Bound::LimitBesideLargest => self.limit.saturating_add(queue.largest),
                Bound::HighWater => self.high_water,
            };
            if queue.waiting() >= limit {
                return Err(SendError::Busy);
            }
            queue.active = true;
            queue.largest = queue.largest.max(body.len());
        }
        let is_due = queue.bytes.is_empty() || queue.is_wakeup_owed;
        // Other messages may announce long work of the sending thread, and must leave before it.
        let may_wait = kind == Kind::Call || service == Service::PubSub as u8;
        let is_held = is_due && may_wait && coterie_base::wakeups::is_held_back();
        queue.is_wakeup_owed = is_held;
        frame::encode(kind, service, call, body, &mut queue.bytes);
        drop(queue);
        if is_due && !is_held {
            self.filled.notify_one();
        }
        Ok(())
    }

    /// Makes up for a wakeup that was held back. The next ping does so at the latest.
    pub(super) fn wake(&self) {
        let is_owed = std::mem::take(&mut self.queue.lock().is_wakeup_owed);
        if is_owed {
            self.filled.notify_one();
        }
    }

    /// Returns whether another frame would be queued.
    pub(super) fn has_room(&self) -> bool {
        self.waiting() < self.limit
    }

    /// Returns the number of bytes that wait to be sent.
    pub(super) fn waiting(&self) -> usize {
        self.queue.lock().waiting()
    }

    pub(super) fn is_closed(&self) -> bool {
        self.queue.lock().closed
    }

    /// Rejects all further frames. Queued ones can still be sent.
    pub(super) fn close(&self) {
        self.queue.lock().closed = true;
        self.filled.notify_one();
        self.room.notify_waiters();
    }

    /// Moves everything that is queued into `buffer`, whose content must have been sent. Waits while the queue is
    /// empty. Returns false once it is closed and empty.
    pub(super) async fn take(&self, buffer: &mut Vec<u8>) -> bool {
        buffer.clear();
        if buffer.capacity() > KEPT_CAPACITY {
            // Freed before waiting, as that may take long.
            *buffer = Vec::new();
        }
        loop {
            {
                let mut queue = self.queue.lock();
                debug_assert_eq!(
                    queue.in_flight, 0,
                    "one writer, which sends before it takes"
                );
                if !queue.bytes.is_empty() {
                    std::mem::swap(&mut queue.bytes, buffer);
                    queue.in_flight = buffer.len();
                    return true;
                }
                if queue.closed {
                    return false;
                }
            }
            self.filled.notified().await;
        }
    }

    /// Notes that `count` bytes of those that were taken are sent.
    pub(super) fn sent(&self, count: usize) {
        let mut queue = self.queue.lock();
        let before = queue.waiting();
        queue.in_flight -= count;
        let room = before >= self.high_water && queue.waiting() < self.high_water;
        if room {
            queue.largest = 0;
            drop(queue);
            self.room.notify_waiters();
        }
    }

    /// Whether the queue is below its high-water mark, or closed.
    pub(super) fn is_writable(&self) -> bool {
        let queue = self.queue.lock();
        queue.closed || queue.waiting() < self.high_water
    }

    /// Waits until the queue [is writable](Self::is_writable).
    pub(super) async fn writable(&self) {
        while !self.is_writable() {
            let mut room = pin!(self.room.notified());
            room.as_mut().enable();
            if self.is_writable() {
                return;
            }
            room.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};

    use super::*;

    #[test]
    fn the_pubsub_frames_of_a_batch_share_a_wakeup() {
        let (output, mut buffer) = (Output::new(100, 80), Vec::new());
        let mut writer = pin!(output.take(&mut buffer));
        let mut context = Context::from_waker(Waker::noop());
        assert!(writer.as_mut().poll(&mut context).is_pending());
        for _ in 0..2 {
            let push = || output.push(Kind::Send, Service::PubSub as u8, 0, &[]);
            assert_eq!(coterie_base::wakeups::without_wakeups(push), (Ok(()), true));
            assert!(writer.as_mut().poll(&mut context).is_pending());
        }
        output.wake();
        assert!(writer.poll(&mut context).is_ready());
    }

    #[tokio::test]
    async fn is_bounded_and_says_when_there_is_room() {
        let output = Output::new(100, 80);
        let push = |length: usize| output.push(Kind::Send, 5, 0, &vec![1; length]);
        assert_eq!(push(81), Err(SendError::TooLarge));
        push(80).unwrap();
        push(80).unwrap();
        assert_eq!(push(1), Err(SendError::Busy));
        output.push_control(Kind::Ping, 0, &[]);
        let mut buffer = Vec::new();
        assert!(output.take(&mut buffer).await);
        assert_eq!(buffer.len(), 98 + 98 + 18);
        // Bytes that the writer has taken count as well.
        assert_eq!(push(1), Err(SendError::Busy));
        let wait = tokio::spawn({
            let output = std::sync::Arc::new(output);
            let writer = output.clone();
            async move {
                let writable = output.writable();
                let send = async {
                    for _ in 0..107 {
                        writer.sent(2);
                        tokio::task::yield_now().await;
                    }
                };
                tokio::join!(writable, send);
                output
            }
        });
        let output = wait.await.unwrap();
        output.push(Kind::Send, 5, 0, &[]).unwrap();
        output.close();
        assert_eq!(output.push(Kind::Send, 5, 0, &[]), Err(SendError::Down));
        assert!(
            output.take(&mut buffer).await,
            "what was queued still leaves"
        );
        output.sent(buffer.len());
        assert!(!output.take(&mut buffer).await);
        output.writable().await;
    }
}
