//! The decoder with which nodes and native clients read a connection through `tokio_util`'s `FramedRead`.
//!
//! `LengthDelimitedCodec` does not fit: it allocates the announced length at once, and reports nothing until a frame is
//! complete, whereas failure detection must know that a large frame is still arriving.

use std::io;

use tokio_util::bytes::{Buf, Bytes, BytesMut};
use tokio_util::codec::{Decoder, FramedRead};

use super::{Frame, FrameError, PREAMBLE, Scan, frame};

/// Least buffer space that is reserved for one read.
const READ_BYTES_MIN: usize = 16 << 10;
/// Largest frame whose buffer is kept for the next ones.
const KEPT_BYTES_MAX: usize = 1 << 20;

/// Progress on the receiving half of a connection.
#[derive(Debug, PartialEq, Eq)]
pub enum Event {
    /// This many bytes have arrived.
    Received(usize),
    /// A frame has begun, and at least this many of its bytes are missing.
    Partial(usize),
    /// A complete frame and its body.
    Frame(Frame, Bytes),
}

/// Reason why a connection can't be read any further.
#[derive(Debug, thiserror::Error)]
pub enum DecodeError {
    /// The socket failed.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// A frame is invalid.
    #[error(transparent)]
    Frame(#[from] FrameError),
    /// The connection does not begin with the preamble. What arrived instead stays in the buffer.
    #[error("the peer does not speak Coterie's internal protocol")]
    Preamble,
}

/// Checks the preamble of a connection, and splits the rest into frames.
#[derive(Debug)]
pub struct FrameDecoder {
    /// Size of the largest body that is accepted, in bytes.
    pub body_limit: usize,
    expects_preamble: bool,
    /// Number of buffered bytes that [`Event::Received`] has reported.
    reported: usize,
    is_partial_reported: bool,
}

/// Returns the events of a new connection, with the size limit of the handshake.
pub fn framed<R>(reader: R) -> FramedRead<R, FrameDecoder> {
    let decoder = FrameDecoder {
        body_limit: frame::HANDSHAKE_BODY_LIMIT,
        expects_preamble: true,
        reported: 0,
        is_partial_reported: false,
    };
    FramedRead::with_capacity(reader, decoder, READ_BYTES_MIN)
}

impl FrameDecoder {
    fn scan(&mut self, buffer: &mut BytesMut) -> Result<Option<Event>, DecodeError> {
        if self.expects_preamble {
            if !buffer.starts_with(&PREAMBLE) {
                let may_follow = PREAMBLE.starts_with(buffer);
                return may_follow.then_some(None).ok_or(DecodeError::Preamble);
            }
            buffer.advance(PREAMBLE.len());
            self.expects_preamble = false;
        }
        match frame::scan(buffer, self.body_limit)? {
            Scan::Complete(frame) => {
                let mut body = buffer.split_to(frame.length).freeze();
                body.advance(frame::HEADER);
                if frame.length > KEPT_BYTES_MAX {
                    // The data that follows must not keep the memory of a large frame allocated.
                    *buffer = BytesMut::from(&buffer[..]);
                }
                Ok(Some(Event::Frame(frame, body)))
            }
            Scan::Incomplete(missing) if !buffer.is_empty() && !self.is_partial_reported => {
                self.is_partial_reported = true;
                Ok(Some(Event::Partial(missing)))
            }
            Scan::Incomplete(missing) => {
                make_room(buffer, missing);
                Ok(None)
            }
        }
    }
}

/// Makes room for the next read of a frame. The buffer grows with what has arrived, not with what the peer announces.
fn make_room(buffer: &mut BytesMut, missing: usize) {
    if buffer.len() < READ_BYTES_MIN {
        buffer.reserve(READ_BYTES_MIN);
    } else if buffer.capacity() - buffer.len() < missing.min(READ_BYTES_MIN) {
        // `reserve` would double it even for the last bytes of the frame.
        let mut bytes = Vec::from(std::mem::take(buffer));
        bytes.reserve_exact(missing.min(bytes.len()) + READ_BYTES_MIN);
        *buffer = Bytes::from(bytes).into();
    }
}

impl Decoder for FrameDecoder {
    type Item = Event;
    type Error = DecodeError;

    fn decode(&mut self, buffer: &mut BytesMut) -> Result<Option<Event>, DecodeError> {
        let event = match buffer.len().saturating_sub(self.reported) {
            0 => self.scan(buffer)?,
            count => {
                self.is_partial_reported = false;
                Some(Event::Received(count))
            }
        };
        self.reported = buffer.len();
        Ok(event)
    }

    /// A peer may stop in the middle of a frame, which ends the connection like any other close.
    fn decode_eof(&mut self, buffer: &mut BytesMut) -> Result<Option<Event>, DecodeError> {
        self.decode(buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::internal::Kind;

    /// Decodes bytes that arrive in parts of a size. Returns the events and the buffer.
    fn read(bytes: &[u8], size: usize) -> Result<(Vec<Event>, BytesMut), DecodeError> {
        let (mut reader, mut buffer, mut events) = (framed(()), BytesMut::new(), Vec::new());
        reader.decoder_mut().body_limit = frame::DEFAULT_BODY_LIMIT;
        for part in bytes.chunks(size) {
            buffer.extend_from_slice(part);
            while let Some(event) = reader.decoder_mut().decode(&mut buffer)? {
                events.push(event);
            }
        }
        Ok((events, buffer))
    }

    #[test]
    fn every_byte_and_frame_is_reported_once() {
        let mut bytes = PREAMBLE.to_vec();
        let sent = ["first", "", "third"];
        for body in sent {
            frame::encode(Kind::Send, 1, 0, body.as_bytes(), &mut bytes);
        }
        for size in 1..=bytes.len() {
            let (mut received, mut bodies) = (0, Vec::new());
            for event in read(&bytes, size).unwrap().0 {
                match event {
                    Event::Received(count) => received += count,
                    Event::Partial(missing) => assert!(received + missing <= bytes.len()),
                    Event::Frame(_, body) => bodies.push(body),
                }
            }
            assert_eq!(received, bytes.len());
            assert_eq!(bodies, sent);
        }
    }

    #[test]
    fn an_announced_length_is_not_allocated() {
        let bytes = [&PREAMBLE[..], &(60_u32 << 20).to_le_bytes(), &[0; 4]].concat();
        let (events, buffer) = read(&bytes, 1).unwrap();
        assert_eq!(events.last(), Some(&Event::Partial(60 << 20)));
        assert!(buffer.capacity() <= 4 * READ_BYTES_MIN);
    }

    #[test]
    fn a_large_frame_takes_little_more_than_its_length() {
        for length in [100_000, 600_000, 1_320_000] {
            let mut bytes = PREAMBLE.to_vec();
            frame::encode(Kind::Send, 1, 0, &vec![0; length], &mut bytes);
            let (_, buffer) = read(&bytes[..bytes.len() - 1], 1000).unwrap();
            let spare = buffer.capacity() - buffer.len();
            assert!(
                (1..=2 * READ_BYTES_MIN).contains(&spare),
                "{length} {spare}"
            );
        }
    }

    #[test]
    fn another_protocol_is_refused_at_its_first_byte() {
        assert!(matches!(read(b"*", 1), Err(DecodeError::Preamble)));
    }
}
