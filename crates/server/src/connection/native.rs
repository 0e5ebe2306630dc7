//! A connection after `COTERIE.NATIVE`: it carries the calls of a native client, with the user and limits that it had.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};

use bytes::Buf;
use coterie_base::working_memory::{Consumer, Reservation};
use coterie_executor::node::Node;
use coterie_executor::reply::limit::Held;
use coterie_executor::session::Origin;
use coterie_executor::working_memory;
use coterie_protocol::RespVersion;
use coterie_protocol::internal::client::BODY_LIMIT;
use coterie_protocol::internal::{FrameError, Kind, PREAMBLE, Scan, Service, frame};
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::sync::oneshot;
use tokio::time::timeout_at;

use super::{Connection, End, FLUSH_BYTES, Stream};
use crate::buffers;
use crate::native::{Call, RUNNING_CALLS_MAX};

/// Bytes of replies in unfinished calls, above which no further call begins.
const HELD_BYTES_MAX: usize = 32 << 20;

/// The number and body of a call that has not begun.
type Waiting = (u64, Vec<u8>, Held);
/// The number of a call, and the result of [`Call::answer`].
type Answered = (u64, Option<Vec<u8>>);

/// The unanswered calls. They end with the connection, so that nothing is popped for a client that has left.
#[derive(Default)]
struct Calls {
    waiting: VecDeque<Waiting>,
    running: FuturesUnordered<BoxFuture<'static, Answered>>,
    /// Closed once the next call may begin.
    turn: Option<oneshot::Receiver<()>>,
    request_bytes: Arc<AtomicUsize>,
    request_memory: Option<Reservation>,
    reply_bytes: Arc<AtomicUsize>,
}

impl Calls {
    fn push(&mut self, number: u64, body: &[u8]) {
        let held = Held::new(&self.request_bytes, size_of::<Waiting>() + body.len());
        self.waiting.push_back((number, body.to_vec(), held));
    }

    /// Begins calls in their order, until one is answered.
    fn poll_answer(
        &mut self,
        context: &mut Context<'_>,
        (node, origin): (&Arc<Node>, &Origin),
        unsent: usize,
    ) -> Poll<Answered> {
        loop {
            if let Poll::Ready(Some(answered)) = self.running.poll_next_unpin(context) {
                return Poll::Ready(answered);
            }
            if let Some(turn) = &mut self.turn {
                let _ = ready!(turn.poll_unpin(context));
                self.turn = None;
            }
            let is_full = unsent > FLUSH_BYTES
                || self.running.len() >= RUNNING_CALLS_MAX
                || self.reply_bytes.load(Relaxed) > HELD_BYTES_MAX;
            if is_full || origin.client.is_killed() {
                return Poll::Pending;
            }
            let Some((number, body, held)) = self.waiting.pop_front() else {
                self.waiting.shrink_to(RUNNING_CALLS_MAX);
                return Poll::Pending;
            };
            let (turn, next_turn) = oneshot::channel();
            let call = Call {
                origin: origin.clone(),
                turn,
                body_limit: BODY_LIMIT,
                replies: Some(Held::new(&self.reply_bytes, 0)),
            };
            let node = node.clone();
            self.turn = Some(next_turn);
            self.running.push(Box::pin(async move {
                let _held = held;
                (number, call.answer(&node, &body).await)
            }));
        }
    }
}

impl<S: Stream> Connection<S> {
    /// Answers calls and pings until the connection ends.
    pub(super) async fn serve_native(&mut self) -> Result<(), End> {
        self.session.reset();
        self.session.set_resp(RespVersion::Resp3);
        self.session.origin.proxied = true;
        self.session.publish(self.node.now_ms());
        self.output.bytes.extend_from_slice(&PREAMBLE);
        let mut calls = Calls::default();
        self.take_frames(&mut calls)?;
        loop {
            let (limit, unsent) = (self.output_limit(), self.output.unsent());
            let sent = self.output.send(&mut self.stream, &limit).await;
            sent.inspect_err(|error| self.note_limit(error))?;
            self.count_sent(unsent);
            if buffers::is_outgrown(&self.input) {
                buffers::grow(&mut self.input, 0).await;
            }
            match self.is_flooded() || unsent > FLUSH_BYTES {
                true => tokio::task::yield_now().await,
                false => tokio::task::coop::consume_budget().await,
            }
            let deadline = self.output.deadline(&limit);
            let work = poll_fn(|context| self.poll_native(context, &mut calls));
            match deadline {
                Some(deadline) => timeout_at(deadline, work).await.unwrap_or(Ok(()))?,
                None => work.await?,
            }
        }
    }

    /// Becomes ready when anything was read, answered or sent.
    fn poll_native(
        &mut self,
        context: &mut Context<'_>,
        calls: &mut Calls,
    ) -> Poll<Result<(), End>> {
        if self.session.origin.client.is_killed() {
            return Poll::Ready(Err(End::Closed));
        }
        let (unsent, read) = (self.output.unsent(), self.poll_read(context)?);
        match read {
            Poll::Ready(0) => return Poll::Ready(Err(End::Finished)),
            Poll::Ready(bytes) => {
                self.count_read(bytes);
                self.session
                    .origin
                    .client
                    .active_ms
                    .store(self.node.now_ms(), Relaxed);
                self.take_frames(calls)?;
            }
            Poll::Pending => {}
        }
        let caller = (&self.node, &self.session.origin);
        while let Poll::Ready((number, body)) =
            calls.poll_answer(context, caller, self.output.unsent())
        {
            let body = body.ok_or(End::Closed)?;
            frame::encode(Kind::Reply, 0, number, &body, &mut self.output.bytes);
        }
        let requests = calls.request_bytes.load(Relaxed);
        match &mut calls.request_memory {
            Some(memory) => memory.resize(requests),
            none => *none = working_memory::charge(&self.node, Consumer::Client, requests),
        }
        let held = requests + calls.reply_bytes.load(Relaxed);
        self.session.origin.client.buffers.set_queued(held);
        if read.is_pending() && self.output.unsent() == unsent {
            let _ = self.output.poll_send(&mut self.stream, context)?;
            if self.output.unsent() == unsent {
                return Poll::Pending;
            }
            self.count_sent(unsent);
        }
        Poll::Ready(Ok(()))
    }

    /// Takes the whole frames out of the input.
    fn take_frames(&mut self, calls: &mut Calls) -> Result<(), End> {
        let limit = self.query_limit();
        loop {
            let frame = match frame::scan(&self.input, limit.min(BODY_LIMIT)) {
                Ok(Scan::Complete(frame)) => frame,
                Ok(Scan::Incomplete(_)) => break,
                Err(FrameError::TooLarge { .. }) => return Err(self.refuse_input()),
                Err(_) => return Err(self.refuse_frame()),
            };
            match frame.kind {
                Kind::Call if frame.service == Service::Client as u8 => {
                    calls.push(frame.call, &self.input[frame::HEADER..frame.length]);
                }
                Kind::Ping => self.pong(frame.call),
                _ => return Err(self.refuse_frame()),
            }
            self.input.advance(frame.length);
        }
        if self.input.len() + calls.request_bytes.load(Relaxed) > limit {
            return Err(self.refuse_input());
        }
        match self.input.is_empty() {
            true => self.give_back(),
            // The client's pings wait behind a large call.
            false => self.pong(0),
        }
        Ok(())
    }

    /// Shows the client that this node is alive, unless other bytes are about to.
    fn pong(&mut self, number: u64) {
        if self.output.unsent() == 0 {
            let clock = self.node.now_ms().to_le_bytes();
            frame::encode(Kind::Pong, 0, number, &clock, &mut self.output.bytes);
        }
    }

    fn refuse_frame(&self) -> End {
        self.node.statistics.protocol_errors.fetch_add(1, Relaxed);
        io::Error::other("a frame is malformed, or not one that a client may send").into()
    }
}
