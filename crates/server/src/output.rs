//! Outgoing replies to one client, limited by `client-output-buffer-limit`.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use coterie_config::OutputBufferLimit;
use coterie_executor::clients::Client;
use coterie_executor::messaging::pubsub::Outbox;
use coterie_executor::node::Node;
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::time::Instant;

use crate::buffers::{self, TURN_BYTES};

/// Buffer of encoded replies, of which the first part may have been sent.
///
/// Without limits, a client's next requests are executed only while its unsent replies are within one batch, or smaller
/// than the requests that it has sent since. With limits, its requests are executed regardless, as in Redis, until its
/// unsent replies exceed a limit.
#[derive(Default)]
pub struct Output {
    /// A large message that precedes the replies, and is shared with its other receivers.
    message: Option<Box<Bytes>>,
    /// Replies are appended here.
    pub bytes: Vec<u8>,
    sent: usize,
    above_soft_since: Option<Instant>,
}

impl Output {
    /// Returns the number of bytes not yet sent.
    pub fn unsent(&self) -> usize {
        self.message().len() + self.bytes.len() - self.sent
    }

    /// Returns the next of those bytes.
    pub fn rest(&self) -> &[u8] {
        match self.sent.checked_sub(self.message().len()) {
            Some(sent) => &self.bytes[sent..],
            None => &self.message()[self.sent..],
        }
    }

    fn message(&self) -> &[u8] {
        self.message.as_deref().map_or(&[], |it| &it[..])
    }

    /// Returns whether everything is sent and flushed.
    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty() && self.message.is_none()
    }

    pub fn allocated_bytes(&self) -> usize {
        self.message().len() + self.bytes.capacity()
    }

    /// Takes about this many bytes of messages. A large one waits until it is next, and so needs no copy.
    pub(crate) fn take_messages(&mut self, outbox: &Outbox, enough: usize) {
        if self.is_empty() {
            self.message = outbox.take_large().map(Box::new);
        }
        outbox.take_small(&mut self.bytes, enough);
    }

    /// Notes that the caller has sent this many of them.
    pub fn advance(&mut self, sent: usize) {
        self.sent += sent;
        if self.unsent() == 0 {
            self.clear();
        }
    }

    fn clear(&mut self) {
        buffers::return_output(std::mem::take(self).bytes);
    }

    /// Sends as much as the socket accepts. Becomes ready when everything is sent.
    pub(crate) fn poll_send<S: AsyncWrite + Unpin>(
        &mut self,
        stream: &mut S,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        while self.unsent() > 0 {
            let sent = ready!(Pin::new(&mut *stream).poll_write(context, self.rest()))?;
            if sent == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.sent += sent;
        }
        // TLS keeps back what the socket has not taken. Other streams have nothing to flush.
        ready!(Pin::new(stream).poll_flush(context))?;
        self.clear();
        Poll::Ready(Ok(()))
    }

    /// Sends short replies, if the socket accepts them now. Returns whether everything is sent.
    pub(crate) async fn send_at_once<S: AsyncWrite + Unpin>(
        &mut self,
        stream: &mut S,
    ) -> io::Result<bool> {
        if self.unsent() > 2 * TURN_BYTES {
            return Ok(false);
        }
        let now = poll_fn(|context| Poll::Ready(self.poll_send(stream, context))).await;
        Ok(now?.is_ready())
    }

    /// Sends everything. Other tasks run in the meantime. May be cancelled and called again.
    pub async fn send_all<S: AsyncWrite + Unpin>(&mut self, stream: &mut S) -> io::Result<()> {
        while self.unsent() > 2 * TURN_BYTES {
            let rest = self.rest();
            match stream.write(&rest[..rest.len().min(TURN_BYTES)]).await? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                sent => self.sent += sent,
            }
            tokio::task::yield_now().await;
        }
        poll_fn(|context| self.poll_send(stream, context)).await
    }

    /// Sends as much as the socket accepts now, and checks the rest against a limit.
    pub async fn send<S: AsyncWrite + Unpin>(
        &mut self,
        stream: &mut S,
        limit: &OutputBufferLimit,
    ) -> io::Result<()> {
        let now = poll_fn(|context| Poll::Ready(self.poll_send(stream, context))).await;
        match now {
            Poll::Ready(result) => result,
            Poll::Pending => {
                // A client that is always a little behind never empties the buffer.
                if self.sent > self.unsent()
                    && let Some(sent) = self.sent.checked_sub(self.message().len())
                {
                    self.bytes.drain(..sent);
                    (self.message, self.sent) = (None, 0);
                }
                self.check(limit)
            }
        }
    }

    /// Checks the unsent bytes against the limits.
    pub fn check(&mut self, limit: &OutputBufferLimit) -> io::Result<()> {
        let unsent = self.unsent() as u64;
        if limit.hard > 0 && unsent > limit.hard {
            return Err(over_limit("hard"));
        }
        if limit.soft == 0 || unsent <= limit.soft {
            self.above_soft_since = None;
            return Ok(());
        }
        let since = *self.above_soft_since.get_or_insert_with(Instant::now);
        if since.elapsed() >= Duration::from_secs(limit.soft_seconds.into()) {
            return Err(over_limit("soft"));
        }
        Ok(())
    }

    /// Returns when a client that reads nothing more exceeds the soft limit's time; `None` if it is below that limit.
    pub fn deadline(&self, limit: &OutputBufferLimit) -> Option<Instant> {
        Some(self.above_soft_since? + Duration::from_secs(limit.soft_seconds.into()))
    }
}

/// Counts bytes that were sent to a client, and shows what is left of its output.
pub fn count_sent(node: &Node, client: &Client, output: &Output, sent: usize) {
    let statistics = &node.statistics;
    statistics.output_bytes.fetch_add(sent as u64, Relaxed);
    statistics.writes.fetch_add(u64::from(sent > 0), Relaxed);
    client.traffic.output_bytes.add(sent);
    (client.buffers).set_output(output.unsent(), output.allocated_bytes());
}

/// Returns the error for a client that is disconnected because of a limit.
fn over_limit(which: &str) -> io::Error {
    io::Error::new(
        io::ErrorKind::QuotaExceeded,
        format!("unsent replies exceed the {which} client-output-buffer-limit"),
    )
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;

    use super::*;

    #[tokio::test]
    async fn limits_cut_off_a_client_that_does_not_read() {
        let (mut server, mut client) = tokio::io::duplex(100);
        let limit = OutputBufferLimit {
            hard: 1000,
            soft: 0,
            soft_seconds: 0,
        };
        let mut output = Output::default();
        output.bytes.extend([b'x'; 600]);
        output.send(&mut server, &limit).await.unwrap();
        assert_eq!(output.unsent(), 500);
        output.bytes.extend([b'y'; 400]);
        output.send(&mut server, &limit).await.unwrap();
        output.bytes.extend([b'z'; 101]);
        assert!(output.send(&mut server, &limit).await.is_err());
        let mut read = [0; 100];
        client.read_exact(&mut read).await.unwrap();
        assert_eq!(read, [b'x'; 100]);
    }

    #[tokio::test]
    async fn a_stream_that_keeps_bytes_back_is_flushed() {
        let (server, mut client) = tokio::io::duplex(100);
        let mut server = tokio::io::BufWriter::new(server);
        let mut output = Output::default();
        output.bytes.extend([b'x'; 300]);
        let send = async move { output.send_all(&mut server).await.unwrap() };
        let mut received = Vec::new();
        let ((), read) = tokio::join!(send, client.read_to_end(&mut received));
        assert_eq!(read.unwrap(), 300);
    }

    #[tokio::test]
    async fn what_was_sent_is_given_back_although_the_client_stays_behind() {
        let (mut server, mut client) = tokio::io::duplex(100);
        let limit = OutputBufferLimit {
            hard: 1000,
            soft: 0,
            soft_seconds: 0,
        };
        let mut output = Output::default();
        output.bytes.extend([b'x'; 200]);
        for _ in 0..1000 {
            output.bytes.extend([b'x'; 100]);
            output.send(&mut server, &limit).await.unwrap();
            client.read_exact(&mut [0; 100]).await.unwrap();
            tokio::task::yield_now().await;
        }
        assert!(output.bytes.len() < 2000, "{} bytes", output.bytes.len());
    }
}
