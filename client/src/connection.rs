//! One connection to a node, shared by all tasks.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use coterie_protocol::DatabaseId;
use coterie_protocol::internal::{Kind, Reason, Refusal};
use tokio::io::AsyncWriteExt;
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, timeout};

use crate::error::ConnectError;
use crate::handshake::{FrameReader, Opened, Writer};
use crate::ids::{Ids, Issued};
use crate::options::Options;
use crate::queue::{Answer, Lost, Queue};

/// Multiplexed connection to a node: any number of tasks may have calls in progress.
pub(crate) struct Connection {
    queue: Queue,
    ids: Ids,
    /// Number of pings since the last bytes from the node. Ticks rather than a clock, so that a client process that was
    /// suspended itself does not consider the node silent.
    ticks: AtomicU32,
    silent: watch::Sender<bool>,
}

impl Connection {
    pub(crate) fn new(options: &Options) -> Arc<Connection> {
        Arc::new(Connection {
            queue: Queue::new(options.output_limit),
            ids: Ids::default(),
            ticks: AtomicU32::new(0),
            silent: watch::Sender::new(false),
        })
    }

    /// Queues a call, after waiting for room.
    pub(crate) async fn call(&self, body: &[u8]) -> Result<Answer, Lost> {
        self.queue.call(body).await
    }

    /// Returns an unused request id; `None` if the node has none for this database.
    pub(crate) async fn next_id(&self, database: DatabaseId) -> Result<Option<Issued>, Lost> {
        self.ids.next(&self.queue, database).await
    }

    /// Whether the connection is open and the node has sent something recently.
    pub(crate) fn is_responsive(&self) -> bool {
        !self.queue.is_closed() && !*self.silent.borrow()
    }

    /// Waits until the node has been silent for [`Options::silence`].
    pub(crate) async fn fallen_silent(&self) {
        let mut silent = self.silent.subscribe();
        // Can't fail: `self` holds the sender.
        let _ = silent.wait_for(|silent| *silent).await;
    }

    /// Runs the connection until it breaks, and returns the reason. All calls in progress then fail.
    pub(crate) async fn run(&self, opened: Opened, options: &Options) -> ConnectError {
        let Opened {
            mut reader,
            mut writer,
            ..
        } = opened;
        let _closing = Closing(&self.queue);
        tokio::select! {
            ended = self.read(&mut reader) => ended,
            ended = self.write(&mut writer, options.broken_after) => ended,
            ended = self.ping(options) => ended,
        }
    }

    async fn read(&self, reader: &mut FrameReader) -> ConnectError {
        // Pongs wait behind a large reply, so each part of it counts.
        let heard = || {
            self.ticks.store(0, Relaxed);
            self.silent.send_if_modified(std::mem::take);
        };
        loop {
            let (frame, body) = match reader.next(heard).await {
                Ok(next) => next,
                Err(error) => return error,
            };
            match frame.kind {
                Kind::Reply => self.queue.answered(frame.call, body),
                Kind::Pong => {}
                kind => {
                    let detail = format!("unexpected frame {kind:?} for a client");
                    return ConnectError::Refusing(Refusal::new(Reason::Garbage, detail));
                }
            }
        }
    }

    /// Sends everything that is queued, in one write if possible.
    async fn write(&self, writer: &mut Writer, stuck_after: Duration) -> ConnectError {
        let mut buffer = Vec::new();
        while self.queue.take(&mut buffer).await {
            let mut rest = &buffer[..];
            while !rest.is_empty() {
                match timeout(stuck_after, writer.write(rest)).await {
                    Ok(Ok(count)) => rest = &rest[count..],
                    Ok(Err(error)) => return error.into(),
                    Err(_) => return ConnectError::Timeout,
                }
            }
            // TLS keeps back what the socket has not taken.
            if let Err(error) = writer.flush().await {
                return error.into();
            }
        }
        ConnectError::Timeout
    }

    async fn ping(&self, options: &Options) -> ConnectError {
        let interval = options.ping_interval;
        let (silent, broken) = (
            ticks(options.silence, interval),
            ticks(options.broken_after, interval),
        );
        let mut timer = tokio::time::interval(interval);
        timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            timer.tick().await;
            let missed = self.ticks.fetch_add(1, Relaxed).saturating_add(1);
            if missed > broken {
                return ConnectError::Timeout;
            }
            if missed > silent {
                self.silent
                    .send_if_modified(|silent| !std::mem::replace(silent, true));
            }
            self.queue.ping();
        }
    }

    /// Makes a single call on a new connection, and closes it.
    pub(crate) async fn call_once(
        opened: Opened,
        options: &Options,
        body: &[u8],
    ) -> Result<Bytes, ConnectError> {
        let connection = Connection::new(options);
        let answer = async {
            let answer = connection.call(body).await.ok()?;
            answer.await.ok()?.ok()
        };
        tokio::select! {
            answer = answer => answer.ok_or(ConnectError::Timeout),
            ended = connection.run(opened, options) => Err(ended),
        }
    }
}

/// Guard that closes the queue however the connection ends.
struct Closing<'a>(&'a Queue);

impl Drop for Closing<'_> {
    fn drop(&mut self) {
        self.0.close();
    }
}

/// Returns how many intervals fit into a time, at least one.
fn ticks(time: Duration, interval: Duration) -> u32 {
    let ticks = time.as_nanos() / interval.as_nanos().max(1);
    u32::try_from(ticks).unwrap_or(u32::MAX).max(1)
}

#[cfg(test)]
mod tests {
    use coterie_protocol::internal::{PREAMBLE, frame};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    #[tokio::test]
    async fn a_part_of_a_reply_ends_the_silence() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let (read, _write) = TcpStream::connect(address).await.unwrap().into_split();
        let (mut node, _) = listener.accept().await.unwrap();
        let mut reply = PREAMBLE.to_vec();
        frame::encode(Kind::Reply, 0, 1, &[0; 100], &mut reply);
        node.write_all(&reply[..reply.len() - 1]).await.unwrap();
        drop(node);

        let connection = Connection::new(&Options::new([""; 0]));
        connection.ticks.store(9, Relaxed);
        connection.silent.send_replace(true);
        connection.read(&mut FrameReader::new(Box::new(read))).await;
        assert_eq!(connection.ticks.load(Relaxed), 0);
        assert!(connection.is_responsive());
    }
}
