//! Executes the requests in a connection's input, a window at a time.

use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Buf;
use coterie_engine::transaction::long_commands::Needs;
use coterie_executor::batch::Batch;
use coterie_executor::context::Context;
use coterie_executor::delay::Delay;
use coterie_executor::forward::batching;
use coterie_executor::pipeline::attempt::Outcome;
use coterie_executor::pipeline::prefetch::Prepared;
use coterie_executor::pipeline::{FrontEnd, Next, Requests, read_ahead};
use coterie_executor::session::{ReplyMode, Session};
use coterie_executor::telemetry::request_latency::Phase;
use coterie_protocol::{Limits, ProtocolError, ReplyWriter, Request, Scanner};

use super::{Connection, FLUSH_BYTES, Stream};
use crate::buffers;
use crate::window::{AHEAD_BYTES, Window};

/// Highest number of requests executed before other connections of the thread get their turn.
const BATCH_REQUESTS: usize = 1024;

/// Why a batch of requests ended.
pub(super) enum Progress {
    NeedInput,
    Flush,
    Yield,
    Suspended(Outcome),
    /// The next request, of this many bytes, must move to another thread.
    Offload(Option<Needs>, usize),
    Close,
}

impl<S: Stream> Connection<S> {
    /// Executes requests that see one moment. Their epoch does not last until the client has read its replies: those that
    /// still need it hold it themselves.
    pub(super) fn execute_batch(&mut self) -> Progress {
        let mut batch = Batch::begin(&self.node);
        if self.output.bytes.capacity() == 0 {
            self.output.bytes = buffers::take_output();
        }
        // No reply passes a message: to a subscriber, that of `PING` or `UNSUBSCRIBE` says that it has all earlier ones.
        self.take_messages();
        self.flush_at = self.output.unsent() + FLUSH_BYTES;
        self.show_buffers();
        self.session.outstanding.timer.resume(batch.ticks);
        let progress = self.execute_windows(&mut batch);
        (self.session.outstanding.timer).lap_at(&self.node, Phase::Execution, batch.ticks);
        batching::send_all(&self.node, &mut self.session.outstanding);
        batch.tally.flush(&self.node.statistics);
        self.session.publish(batch.moment.now_ms);
        self.track_watches();
        if self.input.is_empty()
            || matches!(
                progress,
                Progress::NeedInput | Progress::Suspended(Outcome::Deferred(_))
            )
        {
            self.session.outstanding.loads.unpin();
        }
        if self.input.is_empty() {
            self.session.outstanding.awaited_wakeups = 0;
            self.give_back();
        }
        self.show_buffers();
        progress
    }

    fn execute_windows(&mut self, batch: &mut Batch) -> Progress {
        let (mut window, mut executed) = (Window::new(), 0);
        while executed < BATCH_REQUESTS {
            let limits = limits_of(&self.session, batch);
            let data = (self.node.engine.store(), self.session.origin.database);
            let are_forwarded = || batching::forwards_all(&self.node, &self.session, batch);
            let first = (&mut self.scanner, self.announced.take());
            let count = match window.fill(first, &self.input, &limits, data, are_forwarded) {
                Ok(0) => return Progress::NeedInput,
                Ok(count) => count,
                Err(error) => {
                    self.refuse(&error);
                    return Progress::Close;
                }
            };
            let mut index = 0;
            // After a login or a new setting, the rest is scanned again.
            while index < count && (index == 0 || limits_of(&self.session, batch) == limits) {
                let (done, progress) = if self.is_listening() {
                    (1, self.execute_listening(&window, index, batch))
                } else {
                    let executed = self.execute(&window, index..count, batch);
                    // If it has begun to listen, the other nodes must know of that before the client does.
                    self.pin_segment();
                    executed
                };
                if let Some(progress) = progress {
                    return progress;
                }
                index += done;
            }
            if self.input.is_empty() {
                return Progress::NeedInput;
            }
            executed += count;
        }
        Progress::Yield
    }

    /// Executes some of the requests at the start of the input. Returns their number, and why the batch ends, if it does.
    pub(super) fn execute(
        &mut self,
        window: &Window,
        indices: Range<usize>,
        batch: &mut Batch,
    ) -> (usize, Option<Progress>) {
        if self.session.origin.client.is_killed() {
            return (0, Some(Progress::Close));
        }
        let mut resp = Resp {
            limits: limits_of(&self.session, batch),
            out_bytes_max: self.output.bytes.len() + self.flush_at - self.output.unsent(),
            has_replied: false,
        };
        let (done, outcome) = {
            let (mut requests, out) = (Requests::new(), &mut self.output.bytes);
            let scanned = window.requests(indices.clone(), &self.scanner, &self.input);
            scanned.for_each(|request| requests.push(request));
            Context::new(&self.node, &mut self.session, out, batch).run(&requests, &mut resp)
        };
        self.session.outstanding.timer.count(done);
        let next = indices.start + done;
        self.input.advance(window.bytes(indices.start..next));
        self.take_messages();
        let commands = &self.session.origin.client.traffic.commands;
        let bytes = || window.bytes(next..next + 1);
        let is_full = self.output.unsent() > self.flush_at;
        let progress = match outcome {
            Outcome::Replied if self.session.close_after_reply => Progress::Close,
            Outcome::Replied if self.session.monitor || is_full => Progress::Flush,
            Outcome::Replied => return (done, None),
            Outcome::Later(Delay::Offload(needs)) => {
                commands.add(1);
                Progress::Offload(needs, bytes())
            }
            // The request stays in the buffer and is scanned again.
            Outcome::Later(delay) => {
                Progress::Suspended(Outcome::Later(self.read_ahead_of(delay, bytes())))
            }
            Outcome::Deferred(_) => {
                commands.add(1);
                self.input.advance(bytes());
                Progress::Suspended(outcome)
            }
        };
        (done, Some(progress))
    }

    /// Adds the cold values of the requests from this offset on to a load.
    #[cold]
    fn read_ahead_of(&self, mut delay: Delay, mut start: usize) -> Delay {
        let (mut scanner, database) = (Scanner::new(), self.session.origin.database);
        let end = self.input.len().min(start + AHEAD_BYTES);
        for _ in 0..read_ahead::REQUESTS_MAX {
            let rest = &self.input[start..end];
            if delay.is_load()
                && let Ok(Some(bytes)) = scanner.scan(rest, &Limits::default())
                && read_ahead::add_request(&self.node, &mut delay, database, scanner.request(rest))
            {
                start += bytes;
            } else {
                break;
            }
        }
        delay
    }

    pub(super) fn refuse(&mut self, error: &ProtocolError) {
        self.node.statistics.protocol_errors.fetch_add(1, Relaxed);
        tracing::debug!(client = self.session.origin.client.id, %error, "protocol error");
        if self.session.reply_mode == ReplyMode::On {
            ReplyWriter::new(&mut self.output.bytes, self.session.origin.resp)
                .protocol_error(error);
        }
    }
}

pub(super) fn limits_of(session: &Session, batch: &Batch) -> Limits {
    Limits {
        bulk_bytes: batch.config.proto_max_bulk_len as usize,
        authenticated: !session.needs_password(),
        ..Limits::default()
    }
}

/// Stops the executor's loop when the connection has something to do.
struct Resp {
    /// The limits with which the requests were scanned.
    limits: Limits,
    /// Length of the output above which it is flushed.
    out_bytes_max: usize,
    has_replied: bool,
}

impl FrontEnd for Resp {
    #[inline(always)]
    fn begin(&mut self, cx: Context<'_>, request: Request<'_>, _: Prepared) -> Next {
        let (client, is_full) = (&cx.session.origin.client, cx.out.len() > self.out_bytes_max);
        if (is_full || client.outbox.is_busy() || client.is_killed()) && self.has_replied {
            return Next::Stop;
        }
        if request.is_empty() {
            // An empty request counts for `CLIENT REPLY SKIP`, too.
            cx.session.end_command();
            return Next::Skip;
        }
        Next::Execute
    }

    #[inline(always)]
    fn end(&mut self, session: &mut Session, _: &mut Vec<u8>) {
        self.has_replied = true;
        session.origin.client.traffic.commands.add(1);
    }

    #[inline]
    fn goes_on(&self, Context { session, batch, .. }: Context<'_>) -> bool {
        let listens = session.tracking.is_some() || session.is_subscriber() || session.monitor;
        !listens && !session.close_after_reply && limits_of(session, batch) == self.limits
    }
}
