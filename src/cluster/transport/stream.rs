//! Reading and writing frames on a socket.

use std::io;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use coterie_protocol::internal::{Frame, PREAMBLE, Reason, Refusal, Scan, frame};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use super::encryption::{self, ReadHalf, WriteHalf};
use super::error::Ended;
use super::output::Output;
use super::traffic::Traffic;

/// Minimum and maximum of the buffer space that is reserved for one read, in bytes.
const ROOM: std::ops::RangeInclusive<usize> = 16 << 10..=1 << 20;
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
pub(super) struct FrameReader {
    half: ReadHalf,
    buffer: BytesMut,
    /// Maximum size of a frame's body, in bytes. Larger frames are refused.
    pub(super) body_limit: usize,
}

impl FrameReader {
    /// Creates a reader with the size limit of the handshake.
    pub(super) fn new(half: ReadHalf) -> FrameReader {
        FrameReader {
            half,
            buffer: BytesMut::new(),
            body_limit: frame::HANDSHAKE_BODY_LIMIT,
        }
    }

    /// Waits for data. Reserves buffer space for the missing bytes, but not for more than was received so far (within
    /// [`ROOM`]): a peer must not cause a large allocation by merely announcing a large frame.
    async fn fill(
        &mut self,
        missing: usize,
        traffic: &Traffic,
        silence: &Silence,
    ) -> Result<(), Ended> {
        let trusted = self.buffer.len().clamp(*ROOM.start(), *ROOM.end());
        self.buffer.reserve(missing.clamp(*ROOM.start(), trusted));
        let count = match self.half.read_buf(&mut self.buffer).await {
            // How TLS reports that the peer has closed its socket.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => 0,
            read => read?,
        };
        if count == 0 {
            return Err(Ended::ByPeer);
        }
        traffic.add_received(count);
        silence.heard();
        Ok(())
    }

    /// Reads and checks the peer's preamble.
    pub(super) async fn preamble(
        &mut self,
        traffic: &Traffic,
        silence: &Silence,
    ) -> Result<(), Ended> {
        loop {
            let compared = self.buffer.len().min(PREAMBLE.len());
            if self.buffer[..compared] != PREAMBLE[..compared] {
                let other = "the received data is not Coterie's internal protocol";
                let refusal = encryption::unexpected(&self.buffer);
                return Err(refusal
                    .unwrap_or_else(|| Refusal::new(Reason::Garbage, other))
                    .into());
            }
            if compared == PREAMBLE.len() {
                let _ = self.buffer.split_to(compared);
                return Ok(());
            }
            self.fill(PREAMBLE.len() - compared, traffic, silence)
                .await?;
        }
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
        loop {
            match frame::scan(&self.buffer, self.body_limit)? {
                Scan::Complete(frame) => {
                    let body = self.buffer.split_to(frame.length).freeze();
                    if is_told {
                        tell(0);
                    }
                    if frame.length > *ROOM.end() {
                        // The data that follows must not keep the memory of a large frame allocated.
                        self.buffer = BytesMut::from(&self.buffer[..]);
                    }
                    return Ok((frame, body.slice(frame::HEADER..)));
                }
                Scan::Incomplete(missing) => {
                    if !self.buffer.is_empty() {
                        is_told = true;
                        tell(missing);
                    }
                    self.fill(missing, traffic, silence).await?;
                }
            }
        }
    }

    /// Reads and discards what the peer still sends, so that it receives our last frame before the connection is reset.
    pub(super) async fn linger(&mut self) {
        let mut discarded = [0; 4096];
        let drain =
            async { while !matches!(self.half.read(&mut discarded).await, Ok(0) | Err(_)) {} };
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
            match timeout(stuck_after(), write_some(half, &buffer[sent..])).await {
                Ok(Ok(0)) => return Ended::ByPeer,
                Ok(Ok(count)) => {
                    sent += count;
                    traffic.add_sent(count);
                    output.sent(count);
                }
                Ok(Err(error)) => return Ended::Io(error),
                Err(_) => return Ended::Stuck,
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
