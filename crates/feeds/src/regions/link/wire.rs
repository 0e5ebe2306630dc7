//! The messages of a link.
//!
//! The standby sends `COTERIE.REGIONLINK HELLO` with a [`Hello`], and later `COTERIE.REGIONLINK ACK` with an [`Ack`]. The
//! primary answers `+OK`, and then sends frames: a length `u32` in little-endian, whether the rest is compressed with
//! Zstandard `u8`, a [`Head`], and items of the feed.

use bytes::{Buf, Bytes, BytesMut};
use coterie_cluster::transport::endpoint::encode;
use coterie_disk::tier::compression;
use serde::{Deserialize, Serialize};

use super::LinkError;
use crate::changes::Cursor;

pub const COMMAND: &str = "coterie.regionlink";

const LENGTH_BYTES: usize = size_of::<u32>();
const PREFIX_BYTES: usize = LENGTH_BYTES + 1;
/// After a larger frame, the input gets a new buffer. Otherwise it would keep that size as long as the link lasts.
const KEPT_BYTES_MAX: usize = 4 << 20;
/// No compressed frame expands to more.
const EXPANDED_BYTES_MAX: usize = 64 << 20;
/// A frame has room for the largest record.
const FRAME_BYTES_MAX: usize = coterie_disk::wal::MAX_PAYLOAD + EXPANDED_BYTES_MAX;

#[derive(Serialize, Deserialize)]
pub struct Hello {
    pub link: u64,
    pub generation: u64,
    /// Without entries, its history has no meaning.
    pub cursor: Cursor,
    /// The keys in which a former primary has diverged.
    pub rewind: Option<Vec<u8>>,
}

/// The progress of the standby.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct Ack {
    pub is_complete: bool,
    pub copied_partitions: u16,
    pub applied_until_ms: u64,
    /// A number that later frames repeat, which proves that they were sent after it was chosen.
    pub barrier: u64,
}

/// Times are Unix milliseconds by the sender's clock.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct Head {
    pub history: u64,
    pub sent_ms: u64,
    pub heartbeat_ms: Option<u64>,
    /// The last barrier, and when it arrived.
    pub barrier: (u64, u64),
    /// Set in the last frame.
    pub error: Option<String>,
}

#[derive(PartialEq, Eq, Debug)]
pub struct Frame {
    pub head: Head,
    pub items: Bytes,
    /// Its size on the wire.
    pub bytes: usize,
}

impl Frame {
    pub fn encode(head: &Head, items: &[u8]) -> Bytes {
        let mut frame = [&[0; PREFIX_BYTES][..], &encode(head), items].concat();
        if frame.len() <= EXPANDED_BYTES_MAX
            && let Some(compressed) = compression::compress(&frame[PREFIX_BYTES..])
        {
            frame.truncate(LENGTH_BYTES);
            frame.push(1);
            frame.extend_from_slice(&compressed);
        }
        let length = (frame.len() - PREFIX_BYTES) as u32;
        frame[..LENGTH_BYTES].copy_from_slice(&length.to_le_bytes());
        frame.into()
    }

    /// Takes the first frame out of some input; `None` if it has not arrived whole.
    pub fn decode(input: &mut BytesMut) -> Result<Option<Frame>, LinkError> {
        let Some(&[length @ .., flag]) = input.first_chunk::<PREFIX_BYTES>() else {
            return Ok(None);
        };
        let bytes = PREFIX_BYTES + u32::from_le_bytes(length) as usize;
        if flag > 1 || bytes > FRAME_BYTES_MAX {
            return Err(LinkError::Malformed);
        }
        if input.len() < bytes {
            return Ok(None);
        }
        let mut body = input.split_to(bytes).freeze();
        if bytes > KEPT_BYTES_MAX {
            *input = BytesMut::from(&input[..]);
        }
        body.advance(PREFIX_BYTES);
        if flag == 1 {
            body = compression::decompress(&body, EXPANDED_BYTES_MAX)
                .map_err(|_| LinkError::Malformed)?
                .into();
        }
        let (head, items) = postcard::take_from_bytes(&body).map_err(|_| LinkError::Malformed)?;
        Ok(Some(Frame {
            head,
            items: body.slice_ref(items),
            bytes,
        }))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_input_does_not_keep_the_memory_of_a_large_frame() {
        let mut input = BytesMut::from(&(KEPT_BYTES_MAX as u32).to_le_bytes()[..]);
        input.resize(PREFIX_BYTES + KEPT_BYTES_MAX, 0);
        input.extend_from_slice(b"next");
        assert!(Frame::decode(&mut input).unwrap().is_some());
        assert_eq!(&input[..], b"next");
        assert!(!input.try_reclaim(KEPT_BYTES_MAX / 2));
    }

    #[test]
    fn a_frame_is_compressed_and_only_decoded_whole() {
        let (head, items) = (
            Head {
                sent_ms: 7,
                ..Head::default()
            },
            vec![1; 4096],
        );
        let sent = Frame::encode(&head, &items);
        assert!(sent.len() < 100);
        assert_eq!(Frame::decode(&mut sent[..sent.len() - 1].into()), Ok(None));
        let frame = Frame::decode(&mut sent[..].into()).unwrap().unwrap();
        assert_eq!((frame.head, &frame.items[..]), (head, &items[..]));
        for bad in [
            &b"\xff\xff\xff\xff\0"[..],
            b"-ERR no",
            b"\x01\0\0\0\x01x",
            b"\0\0\0\0\0",
        ] {
            assert_eq!(Frame::decode(&mut bad.into()), Err(LinkError::Malformed));
        }
    }

    proptest! {
        #[test]
        fn fuzz_frames(flag in 0..3u8, body in crate::changes::fuzzing::bytes()) {
            let frame = [&(body.len() as u32).to_le_bytes()[..], &[flag], &body].concat();
            prop_assert_ne!(Frame::decode(&mut frame[..].into()), Ok(None));
            let _ = (postcard::from_bytes::<Hello>(&body), postcard::from_bytes::<Ack>(&body));
        }
    }
}
