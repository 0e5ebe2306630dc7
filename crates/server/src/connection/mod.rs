//! One connection: reads requests, executes them in batches, sends their replies in order.

mod ahead;
mod batch;
mod dormant;
mod idle;
mod input;
mod memory;
mod native;
mod offload;
mod parts;
mod pushes;
mod replica;
mod waits;

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::BytesMut;
use coterie_base::wakeups::without_wakeups;
use coterie_base::working_memory::{Consumer, Reservation};
use coterie_config::OutputBufferLimit;
use coterie_executor::node::Node;
use coterie_executor::pipeline::attempt::Outcome;
use coterie_executor::pipeline::prefetch::Prepared;
use coterie_executor::session::Session;
use coterie_executor::statistics::Pending;
use coterie_executor::turns::{Wakeup, after_others, is_alone};
use coterie_executor::{OffloadPolicy, commit, table};
use coterie_protocol::{ReplyWriter, Scanner};
use coterie_store::Prefetch;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, timeout_at};

use crate::output::{Output, count_sent};
use crate::socket::Socket;
use crate::window::Window;
use batch::Progress;

pub use dormant::Dormant;

/// Replies are flushed when they have grown by this much, in the middle of a pipeline too.
const FLUSH_BYTES: usize = 256 * 1024;
/// For so long, the replies of pipelined queries and scans gather. Sending each alone takes a quarter of a query's time.
const GATHER_FOR: Duration = Duration::from_micros(500);

/// A byte stream to a client: TCP, TLS or a Unix socket.
pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send + 'static {
    /// Returns the socket, if it carries the stream's bytes as they are.
    fn socket(&self) -> Option<&Socket> {
        None
    }
}

impl Stream for Socket {
    fn socket(&self) -> Option<&Socket> {
        Some(self)
    }
}

/// Tells how long a client was served.
pub enum Served {
    ToTheEnd,
    /// Only with a [`Stream::socket`].
    UntilDormant,
}

/// Why a connection stops running.
enum End {
    /// It goes on as a [`Dormant`] one.
    Dormant,
    /// The client has no more requests (`QUIT`, a protocol error, the end of its input), and may still read.
    Finished,
    /// The server gives it up.
    Closed,
    /// It broke, or the client does not read.
    Failed(io::Error),
}

impl From<io::Error> for End {
    fn from(error: io::Error) -> Self {
        End::Failed(error)
    }
}

/// A connection and all its state.
pub struct Connection<S> {
    node: Arc<Node>,
    /// A command that waits for data, on its way to or from [`Dormant`].
    blocked: Option<Box<Pending>>,
    session: Session,
    /// Dropped after the session, so that a client who sees the connection close finds its subscriptions gone.
    stream: S,
    scanner: Scanner,
    input: BytesMut,
    /// The result of [`Window::announce`] for the first request in the input.
    announced: Option<Prepared>,
    /// Upper bound of the input buffer's memory, in bytes. The buffer's capacity does not count the part that was
    /// consumed already.
    input_held: usize,
    /// The reservation for the input buffer, and for the rest of an argument that is arriving.
    input_memory: Reservation,
    /// The reservation for its watched keys.
    watch_memory: Option<Reservation>,
    last_read_bytes: usize,
    output: Output,
    /// Whether replies in the output are still being completed.
    incomplete: bool,
    /// Whether the last read has brought just one short request over TLS.
    is_single: bool,
    /// Whether requests have arrived while replies were sent, which may not have been executed yet.
    has_read_ahead: bool,
    /// Bytes of requests that have arrived since the client last took replies. As many may stay unsent.
    credit: usize,
    /// Unsent bytes at which a batch ends.
    flush_at: usize,
    /// The replies among which messages have yet to be placed.
    segment: Option<Box<pushes::Segment>>,
}

impl<S: Stream> Connection<S> {
    /// Creates a connection without input or replies.
    pub fn new(stream: S, node: Arc<Node>, session: Session) -> Self {
        Connection {
            stream,
            input_memory: node.engine.working_memory().reservation(Consumer::Client),
            node,
            blocked: None,
            session: Session {
                offload_policy: OffloadPolicy::Shared,
                ..session
            },
            scanner: Scanner::new(),
            input: BytesMut::new(),
            announced: None,
            input_held: 0,
            watch_memory: None,
            last_read_bytes: 0,
            output: Output::default(),
            incomplete: false,
            is_single: false,
            has_read_ahead: false,
            credit: 0,
            flush_at: FLUSH_BYTES,
            segment: None,
        }
    }

    /// Serves the client until it leaves, or until the connection may be dormant.
    pub async fn serve(&mut self) -> Served {
        let client = self.session.origin.client.clone();
        let end = tokio::select! {
            biased;
            end = self.run_and_finish() => end.err(),
            () = client.killed() => None,
        };
        match end {
            Some(End::Dormant) => return Served::UntilDormant,
            Some(End::Failed(error)) => {
                tracing::debug!(client = client.id, address = client.address, %error, "connection ended");
            }
            Some(End::Finished | End::Closed) | None => {}
        }
        let is_memory_needed = self.session.outstanding.memory.bytes() > 0
            && self.node.engine.working_memory().shortage() > 0;
        // The reply to `CLIENT KILL` of this connection itself may still have to be sent.
        if !self.incomplete && !is_memory_needed && self.output.unsent() > 0 {
            let deadline = Instant::now() + Duration::from_secs(1);
            let _ = Box::pin(timeout_at(deadline, self.flush())).await;
        }
        Served::ToTheEnd
    }

    /// Ends the session, and returns the stream.
    pub fn into_stream(self) -> S {
        self.stream
    }

    async fn run_and_finish(&mut self) -> Result<(), End> {
        match self.run().await {
            Err(End::Finished) if self.session.origin.client.is_native.load(Relaxed) => {
                Box::pin(self.serve_native()).await
            }
            Err(End::Finished) if !self.output.is_empty() => Box::pin(self.send_rest()).await,
            ended => ended,
        }
    }

    async fn run(&mut self) -> Result<(), End> {
        match self.blocked.take() {
            Some(pending) => self.resume(Outcome::Deferred(pending)).await?,
            None => self.fill().await?,
        }
        loop {
            self.execute_input().await?;
            if self.may_idle() {
                self.idle().await?;
                continue;
            }
            self.reply().await?;
            if self.session.close_after_reply {
                return Err(End::Finished);
            }
            if self.session.monitor {
                Box::pin(self.monitor()).await?;
            }
            if let Some(stream) = (self.session.handshake.as_mut()).and_then(|it| it.stream.take())
            {
                return Box::pin(self.serve_replica(stream)).await;
            }
            self.fill().await?;
            if self.stream.socket().is_none() {
                self.gather().await;
            }
        }
    }

    /// A single request has no pipeline to share its waits for memory with. It lets the thread's other connections read
    /// theirs first, and their data is prefetched together. Batched I/O does that for connections without TLS.
    async fn gather(&mut self) {
        let store = self.node.engine.store();
        self.announced = Window::announce(&self.input, (store, self.session.origin.database));
        self.is_single = self.announced.is_some();
        if self.is_single {
            after_others().await;
            Prefetch::catch_up(store);
        }
    }

    /// Executes every whole request in the input buffer and flushes the replies.
    async fn execute_and_reply(&mut self) -> Result<(), End> {
        self.execute_input().await?;
        self.reply().await
    }

    /// Executes every whole request in the input buffer. The last replies stay in the output.
    async fn execute_input(&mut self) -> Result<(), End> {
        if self.session.is_subscriber() && !self.input.is_empty() {
            Box::pin(self.await_earlier_messages()).await;
        }
        self.session.outstanding.timer.restart();
        let mut gathers_since = None;
        while !self.input.is_empty() {
            if self.node.messages.is_backlogged() {
                Box::pin(self.node.messages.room()).await;
            }
            let (progress, owes_wakeup) = without_wakeups(|| self.execute_batch());
            if owes_wakeup {
                self.wake_others().await;
            }
            match progress {
                Progress::NeedInput if self.needs_admission() => {
                    Box::pin(self.admit_request()).await?
                }
                Progress::NeedInput => break,
                Progress::Flush => self.flush().await?,
                Progress::Yield => {
                    self.flush().await?;
                    tokio::task::yield_now().await;
                }
                Progress::Suspended(query @ Outcome::Deferred(_))
                    if self.may_gather(&mut gathers_since) =>
                {
                    // The earlier replies are still sent if the query has to wait.
                    self.settle().await?;
                    self.resume(query).await?;
                }
                Progress::Suspended(outcome) => self.suspend(outcome).await?,
                Progress::Offload(needs, bytes) => {
                    self.flush().await?;
                    Box::pin(self.offload(needs, bytes)).await?;
                    if self.session.close_after_reply {
                        break;
                    }
                }
                Progress::Close => {
                    self.flush().await?;
                    return Err(End::Finished);
                }
            }
        }
        Ok(())
    }

    /// Flushes the replies after the thread's other connections have had a turn.
    async fn reply(&mut self) -> Result<(), End> {
        let has_company = !self.is_single && !is_alone(self.session.origin.client.id);
        if self.is_flooded() {
            // Its next read may not have to wait, so the thread looks at the other sockets now.
            tokio::task::yield_now().await;
        } else if has_company && self.output.unsent() > 0 && self.may_send() {
            // Replies that leave together wake a client with several connections once.
            after_others().await;
        }
        self.flush().await
    }

    /// Returns whether the replies wait for nothing.
    fn may_send(&self) -> bool {
        let outstanding = &self.session.outstanding;
        match outstanding.only_local() {
            Some(local) => local.is_reached(self.node.engine.log()),
            None => outstanding.is_empty(),
        }
    }

    /// Has the records and calls of a batch synced and sent. If replies wait for that, the thread's other connections go
    /// first, so that theirs share the sync and the packet.
    async fn wake_others(&mut self) {
        if let Some(_wakeup) = Wakeup::take_on(&self.node)
            && !self.may_send()
            && !is_alone(self.session.origin.client.id)
        {
            tokio::task::yield_now().await;
        }
    }

    /// Returns whether the deferred command is a query or scan that may run before the earlier replies are sent.
    fn may_gather(&self, since: &mut Option<Instant>) -> bool {
        let command = table::by_name(self.session.last_command.as_bytes());
        let may = command.is_some_and(|it| it.spec.is_query() || it.spec.reads_all_partitions())
            && !self.is_listening()
            && self.output.unsent() < FLUSH_BYTES
            && since.get_or_insert_with(Instant::now).elapsed() < GATHER_FOR;
        *since = since.filter(|_| may);
        may
    }

    /// Sends all replies, once the conditions that they wait for are met.
    async fn flush(&mut self) -> Result<(), End> {
        if self.incomplete {
            return Ok(());
        }
        self.settle().await?;
        self.take_next_messages();
        self.send().await
    }

    /// Waits until the replies are complete and may be sent. Large ones from other nodes are sent meanwhile, except for
    /// the last part, and so requests may be read ahead.
    async fn settle(&mut self) -> Result<(), End> {
        let outstanding = &self.session.outstanding;
        // Incomplete replies are never sent: a connection that is killed in the meantime sends nothing more.
        self.incomplete =
            outstanding.orders_commands() || !outstanding.barrier.conditions().is_empty();
        let out = &mut self.output.bytes;
        if let Some(remainder) = commit::settle(&self.node, &mut self.session, out).await {
            Box::pin(self.send_parts(remainder)).await?;
        }
        self.incomplete = false;
        self.track_output();
        if self.segment.is_some() {
            Box::pin(self.end_segment()).await;
        }
        self.session.outstanding.timer.stop(&self.node);
        Ok(())
    }

    /// Sends settled replies, or as many as the client's limits ask for.
    async fn send(&mut self) -> Result<(), End> {
        let unsent = self.output.unsent();
        if unsent == 0 {
            return Ok(());
        }
        let limits = self.output_limit();
        if limits.hard > 0 || limits.soft > 0 || unsent <= self.credit {
            let sent = self.output.send(&mut self.stream, &limits).await;
            sent.inspect_err(|error| self.note_limit(error))?;
        } else if !self.output.send_at_once(&mut self.stream).await? {
            self.count_sent(unsent);
            return Box::pin(self.send_or_read_ahead()).await;
        }
        self.count_sent(unsent);
        Ok(())
    }

    /// Returns the limit of unsent replies. That of a subscriber is checked with each message and each second instead.
    fn output_limit(&self) -> OutputBufferLimit {
        match self.session.is_subscriber() {
            true => OutputBufferLimit::default(),
            false => self.node.config.load().client_output_buffer_limit.normal,
        }
    }

    /// Marks the client if an error comes from `client-output-buffer-limit`.
    fn note_limit(&self, error: &std::io::Error) {
        if error.kind() == std::io::ErrorKind::QuotaExceeded {
            self.session.origin.client.is_too_slow.store(true, Relaxed);
        }
    }

    /// Appends all messages from the outbox to the replies so far.
    #[inline]
    fn take_messages(&mut self) {
        if self.has_messages() {
            let outbox = &self.session.origin.client.outbox;
            outbox.take(&mut self.output.bytes, usize::MAX);
        }
    }

    /// The same for as many as are sent at once. The replies must be settled.
    #[inline]
    fn take_next_messages(&mut self) {
        if self.has_messages() {
            let outbox = &self.session.origin.client.outbox;
            self.output.take_messages(outbox, FLUSH_BYTES);
        }
    }

    #[inline]
    fn has_messages(&self) -> bool {
        self.session.origin.client.outbox.is_busy()
            && !self.segment.as_ref().is_some_and(|it| it.holds_messages())
    }

    /// Sends what the socket accepts of the replies that a flush has left. Becomes ready when all are sent.
    fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let unsent = self.output.unsent();
        let sent = self.output.poll_send(&mut self.stream, context);
        self.note_progress(unsent);
        self.track_output();
        sent
    }

    /// Returns whether anything was sent since `unsent_before` bytes were unsent. A client that reads is not idle.
    fn note_progress(&mut self, unsent_before: usize) -> bool {
        let has_progressed = self.output.unsent() < unsent_before;
        if has_progressed {
            self.count_sent(unsent_before);
            self.session.publish(self.node.now_ms());
        }
        has_progressed
    }

    /// Counts the bytes sent since `unsent_before` bytes were unsent.
    fn count_sent(&mut self, unsent_before: usize) {
        let sent = unsent_before - self.output.unsent();
        count_sent(&self.node, &self.session.origin.client, &self.output, sent);
        self.show_buffers();
    }

    /// Sends a line for every command on the server, until the client disconnects or sends `RESET`.
    async fn monitor(&mut self) -> Result<(), End> {
        let Some(mut monitor) = self.session.monitoring.take() else {
            return Ok(());
        };
        while self.session.monitor {
            tokio::select! {
                line = monitor.next() => {
                    let Some(line) = line else { return Err(End::Closed) };
                    ReplyWriter::new(&mut self.output.bytes, self.session.origin.resp).simple(line.as_bytes());
                    self.flush().await?;
                }
                filled = self.fill() => {
                    filled?;
                    self.execute_and_reply().await?;
                    if self.session.close_after_reply {
                        return Err(End::Closed);
                    }
                    // The client sent `RESET` and then `MONITOR` again.
                    if let Some(next) = self.session.monitoring.take() {
                        monitor = next;
                    }
                }
            }
        }
        Ok(())
    }
}
