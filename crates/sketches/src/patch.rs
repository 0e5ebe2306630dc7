//! The one edit of all sketches: a byte that tells whether a new header follows, and then runs of bytes behind their offsets.

use std::hint::select_unpredictable;
use std::ops::Range;

use coterie_types::codec::{Reader, Writer};
use coterie_types::{Malformed, SLICE_BYTES, Slices};

use crate::pages::{Pages, WORD, Words};
use crate::sketch::{ARRAY_BYTES_MAX, Header, Sketch, require};

const SAME_HEADER: u8 = 0;
const NEW_HEADER: u8 = 1;
/// A run begins with a little-endian number that has its offset above its length.
const RUN_HEAD_BYTES: usize = 5;
const LENGTH_BITS: usize = 4;
/// Stands for a length that follows as a varint.
const LONG: usize = (1 << LENGTH_BITS) - 1;
const _: () = assert!(ARRAY_BYTES_MAX << LENGTH_BITS <= 1 << (8 * RUN_HEAD_BYTES));
/// Arrays are compared in blocks of this size. A block that is left out saves more than the next run's offset and length take.
const BLOCK_BYTES: usize = 32;
/// The most that a slice's length, its first byte and the offset and length of its first run take.
const SLICE_OVERHEAD: usize = 16;

/// Appends a patch with the runs that `put_runs` appends; nothing if it would change nothing.
#[inline]
pub fn put<H: Header>(out: &mut Vec<u8>, header: Option<&H>, put_runs: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len();
    match header {
        Some(header) => {
            out.push(NEW_HEADER);
            header.encode(out);
        }
        None => out.push(SAME_HEADER),
    }
    put_runs(out);
    if out[start..] == [SAME_HEADER] {
        out.truncate(start);
    }
}

pub fn put_run(out: &mut Vec<u8>, offset: usize, bytes: &[u8]) {
    out.extend_from_slice(&(offset << LENGTH_BITS | LONG).to_le_bytes()[..RUN_HEAD_BYTES]);
    out.put_bytes(bytes);
}

/// Appends the shortest run that changes a word, if any.
#[inline(always)]
pub fn put_word(out: &mut Vec<u8>, index: usize, old: u64, new: u64) {
    let below = (old ^ new).trailing_zeros() as usize / 8 % WORD;
    let length = WORD - below - (old ^ new).leading_zeros() as usize / 8;
    let head = (index * WORD + below) << LENGTH_BITS | length;
    let run = u128::from(new >> (8 * below)) << (8 * RUN_HEAD_BYTES) | head as u128;
    // Copying a fixed length and then cutting it needs neither a call nor a branch.
    let end = out.len() + select_unpredictable(old == new, 0, RUN_HEAD_BYTES + length);
    out.extend_from_slice(&run.to_le_bytes());
    out.truncate(end);
}

#[inline(always)]
fn read_run<'a>(reader: &mut Reader<'a>) -> Result<(usize, &'a [u8]), Malformed> {
    let mut head = [0; WORD];
    head[..RUN_HEAD_BYTES].copy_from_slice(reader.take(RUN_HEAD_BYTES)?);
    let head = u64::from_le_bytes(head) as usize;
    let bytes = match head % (1 << LENGTH_BITS) {
        LONG => reader.bytes()?,
        length => reader.take(length)?,
    };
    Ok((head >> LENGTH_BITS, bytes))
}

/// Appends the runs that turn one array into another.
pub fn put_difference(out: &mut Vec<u8>, old: &Pages, new: &Pages) {
    windows(new.len()).for_each(|it| put_window(out, old, new, it));
}

/// Returns the patches that fill an array of zeros. They depend on its bytes alone, not on which pages are allocated.
pub fn slices<H: Header>(array: Pages) -> Slices {
    Box::new(windows(array.len()).filter_map(move |window| {
        let mut slice = Vec::new();
        put::<H>(&mut slice, None, |out| {
            put_window(out, &Pages::default(), &array, window)
        });
        (!slice.is_empty()).then_some(slice)
    }))
}

pub fn slices_bytes_max(array: &Pages) -> usize {
    array.len() + array.len().div_ceil(SLICE_BYTES) * SLICE_OVERHEAD
}

pub fn windows(length: usize) -> impl Iterator<Item = Range<usize>> {
    (0..length)
        .step_by(SLICE_BYTES)
        .map(move |start| start..length.min(start + SLICE_BYTES))
}

fn put_window(out: &mut Vec<u8>, old: &Pages, new: &Pages, window: Range<usize>) {
    if new.agrees(old, window.clone()) {
        return;
    }
    let (old, new) = (old.read(window.clone()), new.read(window.clone()));
    let blocks = old.chunks(BLOCK_BYTES).zip(new.chunks(BLOCK_BYTES));
    let differs = Vec::from_iter(blocks.map(|(old, new)| old != new));
    let mut start = 0;
    for alike in differs.chunk_by(bool::eq) {
        let end = new.len().min(start + alike.len() * BLOCK_BYTES);
        if alike[0] {
            put_run(out, window.start + start, &new[start..end]);
        }
        start = end;
    }
}

#[inline]
pub fn apply<H: Header>(sketch: &mut Sketch<H>, patch: &[u8]) -> Result<(), Malformed> {
    let mut reader = Reader(patch);
    match reader.byte()? {
        SAME_HEADER => {}
        NEW_HEADER => sketch.set_header(H::decode(&mut reader)?.checked()?),
        _ => return Err(Malformed),
    }
    apply_runs(&mut sketch.array, reader)
}

fn apply_runs(array: &mut Pages, mut runs: Reader<'_>) -> Result<(), Malformed> {
    let length = array.len();
    while !runs.is_empty() {
        let (offset, bytes) = read_run(&mut runs)?;
        require(offset + bytes.len() <= length)?;
        match bytes {
            // Most runs are this short, and need no call of `memcpy`.
            [byte] => array.set_byte(offset, *byte),
            _ => array.write(offset, bytes),
        }
    }
    Ok(())
}
