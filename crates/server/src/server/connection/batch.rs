//! Executes the requests in a connection's input, a window at a time.

use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Buf;
use coterie_protocol::{Limits, ProtocolError, ReplyWriter, Scanner};

use super::{Connection, FLUSH_BYTES, Stream};
use crate::executor::attempt::{Outcome, attempt_prepared};
use crate::executor::batch::Batch;
use crate::executor::cold::ahead;
use crate::executor::delay::Delay;
use crate::executor::forward::batching;
use crate::executor::local::pipelined::{execute_series, may_begin_series};
use crate::executor::session::ReplyMode;
use crate::node::long_commands::Needs;
use crate::server::buffers;
use crate::server::window::{AHEAD_BYTES, Window};

/// Highest number of requests executed before other connections of the thread get their turn.
const BATCH_REQUESTS: usize = 1024;

/// Why a batch of requests ended.
pub(super) enum Progress {
    NeedInput,
    Flush,
    Yield,
    Suspended(Outcome),
    /// The next request, of this many bytes, must move to another thread.
    Aside(Option<Needs>, usize),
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
        self.take_messages(usize::MAX);
        self.flush_at = self.output.unsent() + FLUSH_BYTES;
        self.show_buffers();
        let progress = self.execute_windows(&mut batch);
        batching::send_all(&self.node, &mut self.session.outstanding);
        batch.tally.flush(&self.node.statistics);
        self.session.publish(batch.moment.now_ms);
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
            let limits = self.limits(batch);
            let data = (self.node.engine.store(), self.session.origin.database);
            let are_forwarded = || batching::forwards_all(&self.node, &self.session, batch);
            let count =
                match window.fill(&mut self.scanner, &self.input, &limits, data, are_forwarded) {
                    Ok(0) => return Progress::NeedInput,
                    Ok(count) => count,
                    Err(error) => {
                        self.refuse(&error);
                        return Progress::Close;
                    }
                };
            let mut index = 0;
            // After a login or a new setting, the rest is scanned again.
            while index < count && (index == 0 || self.limits(batch) == limits) {
                let in_series = self.try_series(&window, index..count, batch);
                let progress = match in_series {
                    0 if self.is_listening() => self.execute_listening(&window, index, batch),
                    0 => {
                        let progress = self.execute_one(&window, index, batch);
                        if self.is_listening() {
                            // The other nodes must know of that before the client does.
                            self.pin_segment();
                        }
                        progress
                    }
                    _ => self.needs_flush().then_some(Progress::Flush),
                };
                if let Some(progress) = progress {
                    return progress;
                }
                index += in_series.max(1);
            }
            if self.input.is_empty() {
                return Progress::NeedInput;
            }
            executed += count;
        }
        Progress::Yield
    }

    /// Executes the requests at the start of the input as far as they are a series. Returns their number.
    #[inline]
    fn try_series(&mut self, window: &Window, indices: Range<usize>, batch: &mut Batch) -> usize {
        let first = indices.start;
        if indices.len() < 2
            || self.is_listening()
            || !may_begin_series(&self.session, batch, window.prepared(first))
        {
            return 0;
        }
        let requests = window.requests(indices, &self.scanner, &self.input);
        let out_bytes_max = self.output.bytes.len() - self.output.unsent() + self.flush_at;
        let out = (&mut self.output.bytes, out_bytes_max);
        let count = execute_series(&self.node, &mut self.session, requests, out, batch);
        if count > 0 {
            self.input.advance(window.bytes(first..first + count));
            self.session.origin.client.traffic.commands.add(count);
            self.take_messages(usize::MAX);
        }
        count
    }

    /// Executes the request at the start of the input. Returns why the batch ends, if it does.
    #[inline(always)]
    pub(super) fn execute_one(
        &mut self,
        window: &Window,
        index: usize,
        batch: &mut Batch,
    ) -> Option<Progress> {
        if self.session.origin.client.is_killed() {
            return Some(Progress::Close);
        }
        let (request, prepared, bytes) = window.request(index, &self.scanner, &self.input);
        if request.is_empty() {
            // An empty request counts for `CLIENT REPLY SKIP`, too.
            self.session.end_command();
        } else {
            let outcome = attempt_prepared(
                &self.node,
                &mut self.session,
                (request, prepared),
                &mut self.output.bytes,
                batch,
            );
            self.take_messages(usize::MAX);
            let commands = &self.session.origin.client.traffic.commands;
            match outcome {
                Outcome::Replied => commands.add(1),
                Outcome::Later(Delay::Aside(needs)) => {
                    commands.add(1);
                    return Some(Progress::Aside(needs, bytes));
                }
                // The request stays in the buffer and is scanned again.
                Outcome::Later(delay) => {
                    return Some(Progress::Suspended(Outcome::Later(
                        self.read_ahead_of(delay, bytes),
                    )));
                }
                Outcome::Deferred(_) => {
                    commands.add(1);
                    self.input.advance(bytes);
                    return Some(Progress::Suspended(outcome));
                }
            }
        }
        self.input.advance(bytes);
        if self.session.close_after_reply {
            return Some(Progress::Close);
        }
        self.needs_flush().then_some(Progress::Flush)
    }

    /// Adds the cold values of the requests from this offset on to a load.
    #[cold]
    fn read_ahead_of(&self, mut delay: Delay, mut start: usize) -> Delay {
        let (mut scanner, database) = (Scanner::new(), self.session.origin.database);
        let end = self.input.len().min(start + AHEAD_BYTES);
        for _ in 0..ahead::REQUESTS_MAX {
            let rest = &self.input[start..end];
            if delay.is_load()
                && let Ok(Some(bytes)) = scanner.scan(rest, &Limits::default())
                && ahead::add_request(&self.node, &mut delay, database, scanner.request(rest))
            {
                start += bytes;
            } else {
                break;
            }
        }
        delay
    }

    fn needs_flush(&self) -> bool {
        self.session.monitor || self.output.unsent() > self.flush_at
    }

    fn limits(&self, batch: &Batch) -> Limits {
        Limits {
            bulk_bytes: batch.config.proto_max_bulk_len as usize,
            authenticated: !self.session.needs_password(),
            ..Limits::default()
        }
    }

    fn refuse(&mut self, error: &ProtocolError) {
        self.node.statistics.protocol_errors.fetch_add(1, Relaxed);
        tracing::debug!(client = self.session.origin.client.id, %error, "protocol error");
        if self.session.reply_mode == ReplyMode::On {
            ReplyWriter::new(&mut self.output.bytes, self.session.origin.resp)
                .protocol_error(error);
        }
    }
}
