//! The byte stream under hyper: counts traffic, times the heads of requests, and closes without losing the last reply.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use coterie_executor::turns;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};

use super::address_list::AddressLists;
use super::{ApiError, Connection};

/// Time for which the rest of a refused body is discarded.
pub const LINGER: Duration = Duration::from_secs(2);

/// A TCP stream, with or without TLS.
pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

/// Progress towards the head of the next HTTP/1 request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Head {
    /// The client has connected, and its protocol is not known.
    First,
    /// The client may be silent for as long as it likes.
    NotBegun,
    /// Bytes have arrived since the last reply.
    Begun,
}

/// The state of the input that hyper has not asked for yet.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ahead {
    Unknown,
    Byte(u8),
    /// In HTTP/2, hyper reads all the time.
    NotNeeded,
}

/// The stream of a connection.
pub struct Wire {
    stream: Box<dyn Stream>,
    connection: Arc<Connection>,
    head: Head,
    ahead: Ahead,
    /// `None` once the client is known to send no list of addresses.
    lists: Option<AddressLists>,
    /// Set only once a head turns out to be incomplete.
    head_deadline: Option<Pin<Box<Sleep>>>,
    linger_deadline: Option<Pin<Box<Sleep>>>,
}

impl Wire {
    pub fn new(stream: Box<dyn Stream>, connection: Arc<Connection>) -> Self {
        Wire {
            stream,
            connection,
            head: Head::First,
            ahead: Ahead::Unknown,
            lists: Some(AddressLists::default()),
            head_deadline: None,
            linger_deadline: None,
        }
    }

    /// Answers 408 and fails once an incomplete head has taken too long.
    fn poll_head_deadline(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.head == Head::NotBegun || !self.connection.awaits_head.load(Relaxed) {
            return Poll::Pending;
        }
        let start = || Box::pin(sleep(self.connection.request_timeout()));
        ready!(
            self.head_deadline
                .get_or_insert_with(start)
                .as_mut()
                .poll(context)
        );
        // A client that doesn't read either goes without the reason.
        let _ = Pin::new(&mut self.stream).poll_write(context, &ApiError::too_slow().to_http1());
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }

    /// Fails if the client has closed its side, and its request should not go on.
    ///
    /// Such a client may still read (RFC 9112, section 9.6), so it gets its response. But one that has left looks the same, and
    /// nothing may be popped or streamed for it.
    fn check_hangup(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        let connection = &self.connection;
        if self.ahead != Ahead::Unknown
            || !connection.is_waiting() && !connection.client().is_killed()
        {
            return Ok(());
        }
        let mut byte = [0];
        let mut buffer = ReadBuf::new(&mut byte);
        if self.poll_stream(context, &mut buffer)?.is_pending() {
            return Ok(());
        }
        match *buffer.filled() {
            [byte] => {
                self.ahead = Ahead::Byte(byte);
                context.waker().wake_by_ref();
                Ok(())
            }
            _ => Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }

    fn poll_stream(
        &mut self,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.lists.take_if(|it| it.is_done());
        let stream = Pin::new(&mut self.stream);
        match &mut self.lists {
            None => stream.poll_read(context, buffer),
            Some(lists) => lists.poll_read(stream, context, buffer),
        }
    }

    fn note_read(&mut self, bytes: usize) {
        let statistics = &self.connection.node.statistics;
        statistics.input_bytes.fetch_add(bytes as u64, Relaxed);
        statistics.reads.fetch_add(1, Relaxed);
        let client = self.connection.client();
        client.traffic.input_bytes.add(bytes);
        turns::note_read(client.id);
        if self.head == Head::NotBegun {
            self.head = Head::Begun;
        }
    }

    fn note_written(&mut self, bytes: usize) {
        let statistics = &self.connection.node.statistics;
        statistics.output_bytes.fetch_add(bytes as u64, Relaxed);
        statistics.writes.fetch_add(1, Relaxed);
        let client = self.connection.client();
        client.traffic.output_bytes.add(bytes);
        client
            .active_ms
            .store(self.connection.node.now_ms(), Relaxed);
        (self.head, self.head_deadline) = (Head::NotBegun, None);
    }
}

impl AsyncRead for Wire {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        if let Ahead::Byte(byte) = self.ahead
            && buffer.remaining() > 0
        {
            buffer.put_slice(&[byte]);
            self.ahead = Ahead::Unknown;
        } else if self.poll_stream(context, buffer)?.is_pending() {
            return self.poll_head_deadline(context);
        }
        self.note_read(buffer.filled().len() - before);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Wire {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        // In HTTP/2, the server's first bytes are its settings.
        if self.head == Head::First && !slices.iter().any(|it| it.starts_with(b"HTTP/1")) {
            self.connection.awaits_head.store(false, Relaxed);
            if self.ahead == Ahead::Unknown {
                self.ahead = Ahead::NotNeeded;
            }
        }
        let stream = Pin::new(&mut self.stream);
        let written = ready!(match slices {
            [bytes] => stream.poll_write(context, bytes),
            _ => stream.poll_write_vectored(context, slices),
        })?;
        self.note_written(written);
        Poll::Ready(Ok(written))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    /// hyper flushes whenever it has polled a request, but reads nothing until that has ended.
    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check_hangup(context)?;
        Pin::new(&mut self.stream).poll_flush(context)
    }

    /// Closing a socket with unread input resets it, and a client that is still sending would never see its refusal.
    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let wire = self.get_mut();
        if wire.linger_deadline.is_none() {
            ready!(Pin::new(&mut wire.stream).poll_shutdown(context))?;
        }
        if !wire.connection.has_refused_body.load(Relaxed)
            || wire.connection.stopping.is_cancelled()
        {
            return Poll::Ready(Ok(()));
        }
        let deadline = wire
            .linger_deadline
            .get_or_insert_with(|| Box::pin(sleep(LINGER)));
        let mut discarded = [0; 16 * 1024];
        while deadline.as_mut().poll(context).is_pending() {
            let mut buffer = ReadBuf::new(&mut discarded);
            ready!(Pin::new(&mut wire.stream).poll_read(context, &mut buffer))?;
            if buffer.filled().is_empty() {
                break;
            }
        }
        Poll::Ready(Ok(()))
    }
}
