//! Zstandard frames, for values, backups and transfers between nodes.

use std::cell::RefCell;
use std::io::Cursor;

use zstd::zstd_safe::{CCtx, CDict, DCtx, DDict, compress_bound, get_frame_content_size};

pub(super) const LEVEL: i32 = 1;
/// A frame's own header outweighs the savings on less.
const BYTES_MIN: usize = 32;
/// A block takes at least 4 bytes, and expands to at most 128 KiB.
const EXPANSION_MAX: usize = 32 << 10;

thread_local! {
    static COMPRESSOR: RefCell<CCtx<'static>> = RefCell::new(CCtx::create());
    static DECOMPRESSOR: RefCell<DCtx<'static>> = RefCell::new(DCtx::create());
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the compressed data is damaged or expands beyond its limit")]
pub struct BadFrame;

/// Returns a frame, if that saves at least an eighth.
pub fn compress(bytes: &[u8]) -> Option<Vec<u8>> {
    let mut frame = compress_with(bytes, None)?;
    frame.shrink_to_fit();
    Some(frame)
}

pub(super) fn compress_with(bytes: &[u8], dictionary: Option<&CDict<'_>>) -> Option<Vec<u8>> {
    if bytes.len() < BYTES_MIN {
        return None;
    }
    let mut frame = Vec::with_capacity(compress_bound(bytes.len()));
    let written = COMPRESSOR.with_borrow_mut(|context| match dictionary {
        Some(dictionary) => context.compress_using_cdict(&mut frame, bytes, dictionary),
        None => context.compress(&mut frame, bytes, LEVEL),
    });
    (written.ok()? <= bytes.len() - bytes.len() / 8).then_some(frame)
}

/// Returns the length that a frame announces, unless no frame of its size can expand that far.
pub fn decompressed_len(frame: &[u8]) -> Option<usize> {
    let length = usize::try_from(get_frame_content_size(frame).ok()??).ok()?;
    (length / EXPANSION_MAX <= frame.len()).then_some(length)
}

/// Expands a frame. One that announces more than `bytes_max` is refused before anything is allocated.
pub fn decompress(frame: &[u8], bytes_max: usize) -> Result<Vec<u8>, BadFrame> {
    decompress_after(&[], frame, bytes_max, None)
}

/// Returns `prefix` and the frame's contents in one allocation.
pub(super) fn decompress_after(
    prefix: &[u8],
    frame: &[u8],
    bytes_max: usize,
    dictionary: Option<&DDict<'_>>,
) -> Result<Vec<u8>, BadFrame> {
    let length = decompressed_len(frame).filter(|&length| length <= bytes_max);
    let length = length.ok_or(BadFrame)?;
    let mut bytes = Cursor::new(Vec::with_capacity(prefix.len() + length));
    bytes.get_mut().extend_from_slice(prefix);
    bytes.set_position(prefix.len() as u64);
    let written = DECOMPRESSOR.with_borrow_mut(|context| match dictionary {
        Some(dictionary) => context.decompress_using_ddict(&mut bytes, frame, dictionary),
        None => context.decompress(&mut bytes, frame),
    });
    match written == Ok(length) {
        true => Ok(bytes.into_inner()),
        false => Err(BadFrame),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_expands_only_whole_and_within_the_limit() {
        let bytes = vec![7; 4 << 20];
        let frame = compress(&bytes).unwrap();
        assert_eq!(decompress(&frame, bytes.len() - 1), Err(BadFrame));
        assert_eq!(decompress(&frame.repeat(2), usize::MAX), Err(BadFrame));
        assert_eq!(decompressed_len(&frame[..20]), None);
        for end in 0..frame.len() {
            assert_eq!(decompress(&frame[..end], usize::MAX), Err(BadFrame));
        }
        assert!(decompress(&frame, bytes.len()).unwrap() == bytes);
    }

    #[test]
    fn bytes_that_do_not_shrink_get_no_frame() {
        assert_eq!(compress(b""), None);
        assert_eq!(compress(&Vec::from_iter(0..=255)), None);
    }
}
