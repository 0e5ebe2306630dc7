//! Reading and writing frames on a socket.

use std::io;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use coterie_protocol::internal::codec::{self, DecodeError, Event, FrameDecoder};
use coterie_protocol::internal::{Frame, Reason, Refusal};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::coop::unconstrained;
use tokio::time::{sleep, timeout};
use tokio_util::codec::FramedRead;

use super::encryption::{self, ReadHalf, WriteHalf};
use super::error::Ended;
use super::output::Output;
use super::traffic::Traffic;

/// Time limit for a refused peer to read the reason.
const LINGER: Duration = Duration::from_millis(250);

/// Number of timer ticks since anything was received. Ticks instead of a clock: a node that was suspended itself must
/// not consider its peers silent.
#[derive(Debug, Default)]
pub(super) struct Silence(AtomicU32);

impl Silence {
    pub(super) fn heard(&self) {
        self.0.store(0, Relaxed);
    }

    /// Counts another tick. Returns the number of ticks since anything was received.
    pub(super) fn tick(&self) -> u32 {
        self.0.fetch_add(1, Relaxed).saturating_add(1)
    }

    pub(super) fn ticks(&self) -> u32 {
        self.0.load(Relaxed)
    }
}

/// The receiving half of a connection.
pub(super) struct FrameReader(FramedRead<ReadHalf, FrameDecoder>);

impl FrameReader {
    /// Creates a reader with the size limit of the handshake.
    pub(super) fn new(half: ReadHalf) -> FrameReader {
        FrameReader(codec::framed(half))
    }

    /// Sets the maximum size of a frame's body, in bytes. Larger frames are refused.
    pub(super) fn set_body_limit(&mut self, limit: usize) {
        self.0.decoder_mut().body_limit = limit;
    }

    /// Reads the next frame and its body.
    pub(super) async fn next(
        &mut self,
        traffic: &Traffic,
        silence: &Silence,
    ) -> Result<(Frame, Bytes), Ended> {
        self.next_telling(traffic, silence, |_| {}).await
    }

    /// Like [`next`](Self::next), and reports progress: calls `tell` with the number of missing bytes whenever a part
    /// of the frame has arrived, and then with 0 at its end.
    pub(super) async fn next_telling(
        &mut self,
        traffic: &Traffic,
        silence: &Silence,
        mut tell: impl FnMut(usize),
    ) -> Result<(Frame, Bytes), Ended> {
        let mut is_told = false;
        while let Some(event) = self.0.next().await {
            match event.map_err(|error| self.explain(error))? {
                Event::Received(count) => {
                    traffic.add_received(count);
                    silence.heard();
                }
                Event::Partial(missing) => {
                    is_told = true;
                    tell(missing);
                }
                Event::Frame(frame, body) => {
                    traffic.add_frame(&frame, &body);
                    if is_told {
                        tell(0);
                    }
                    return Ok((frame, body));
                }
            }
        }
        Err(Ended::ByPeer)
    }

    fn explain(&self, error: DecodeError) -> Ended {
        match error {
            // How TLS reports that the peer has closed its socket.
            DecodeError::Io(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ended::ByPeer,
            DecodeError::Io(error) => error.into(),
            DecodeError::Frame(error) => error.into(),
            other => encryption::unexpected(self.0.read_buffer())
                .unwrap_or_else(|| Refusal::new(Reason::Garbage, other.to_string()))
                .into(),
        }
    }

    /// Reads and discards what the peer still sends, so that it receives our last frame before the connection is reset.
    pub(super) async fn linger(&mut self) {
        let (half, mut discarded) = (self.0.get_mut(), [0; 4096]);
        let drain = async { while !matches!(half.read(&mut discarded).await, Ok(0) | Err(_)) {} };
        let _ = timeout(LINGER, drain).await;
    }
}

/// Sends everything that is queued, in one write each time, until the queue is closed and empty.
pub(super) async fn write_queued(
    output: &Output,
    half: &mut WriteHalf,
    traffic: &Traffic,
    stuck_after: impl Fn() -> Duration,
) -> Ended {
    let mut buffer = Vec::new();
    while output.take(&mut buffer).await {
        let mut sent = 0;
        while sent < buffer.len() {
            let written = tokio::select! {
                biased;
                written = write_some(half, &buffer[sent..]) => written,
                // Most writes succeed at once, and need no timer.
                () = async { sleep(stuck_after()).await } => return Ended::Stuck,
            };
            match written {
                Ok(0) => return Ended::ByPeer,
                Ok(count) => {
                    sent += count;
                    traffic.add_sent(count);
                    output.sent(count);
                }
                Err(error) => return Ended::Io(error),
            }
        }
    }
    Ended::Here
}

/// Sends some of the bytes, and returns how many. None of these waits in the half afterwards.
async fn write_some(half: &mut WriteHalf, bytes: &[u8]) -> io::Result<usize> {
    let count = half.write(bytes).await?;
    half.flush().await?;
    Ok(count)
}

/// Runs the periodic checks of a connection, whose task is polled for each frame. They are polled only once they are woken.
pub(super) async fn on_its_timer(checks: impl Future<Output = Ended>) -> Ended {
    // If it ran out of budget, its wakeup would be left with a worker that a script may hold up.
    let mut only = FuturesUnordered::from_iter([unconstrained(checks)]);
    only.next().await.expect("it has one future")
}

/// Closes the queue, and gives the writer time to finish and the peer time to read (each up to [`LINGER`]).
pub(super) async fn farewell(
    output: &Output,
    writing: impl Future<Output = Ended>,
    reader: &mut FrameReader,
) {
    output.close();
    if matches!(timeout(LINGER, writing).await, Ok(Ended::Here)) {
        reader.linger().await;
    }
}
