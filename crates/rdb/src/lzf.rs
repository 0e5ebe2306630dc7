//! LZF, the compression of strings in RDB files.
//!
//! A control byte below 32 is followed by that many literal bytes plus one. Any other control byte copies earlier
//! output. Its upper three bits hold the length less two (if they are 7, the next byte is added); its lower five bits
//! and the byte that follows hold the distance less one. See the description in LibLZF by Marc Lehmann.

use std::cell::RefCell;
use std::ops::Range;

/// Highest expansion factor: a copy of 264 bytes takes three.
pub const GROWTH_MAX: usize = 88;
/// Longest distance of a copy, in bytes.
const DISTANCE_MAX: usize = 1 << 13;
/// Longest copy, in bytes.
const COPY_MAX: usize = 264;
/// Shortest copy that takes less than its literal bytes.
const COPY_MIN: usize = 3;
/// Most literal bytes after one control byte.
const LITERALS_MAX: usize = 32;
const TABLE_BITS: u32 = 14;

/// Decompresses to exactly `length` bytes; `None` if the input does not yield that many.
pub fn expand(compressed: &[u8], length: usize) -> Option<Vec<u8>> {
    // The caller has checked that `length` is in proportion to the input.
    debug_assert!(length <= compressed.len().saturating_mul(GROWTH_MAX));
    let mut out = Vec::with_capacity(length);
    let mut bytes = compressed.iter();
    while let Some(control) = bytes.next() {
        let control = usize::from(*control);
        if control < LITERALS_MAX {
            let (literals, rest) = bytes.as_slice().split_at_checked(control + 1)?;
            out.extend_from_slice(literals);
            bytes = rest.iter();
        } else {
            let mut count = control >> 5;
            if count == 7 {
                count += usize::from(*bytes.next()?);
            }
            count += 2;
            let distance = ((control & 31) << 8 | usize::from(*bytes.next()?)) + 1;
            let start = out.len().checked_sub(distance)?;
            if out.len() + count > length {
                return None;
            }
            // The copy may overlap its own output, which then repeats.
            let end = out.len() + count;
            while out.len() < end {
                let part = (end - out.len()).min(out.len() - start);
                out.extend_from_within(start..start + part);
            }
        }
        if out.len() > length {
            return None;
        }
    }
    (out.len() == length).then_some(out)
}

/// For each hash of three bytes, their last position. Clearing it takes far longer than compressing a short string, so a thread
/// keeps it, and numbers the bytes of all its strings consecutively from 1.
#[derive(Default)]
struct Table {
    positions: Vec<u32>,
    /// The numbers of the current string.
    numbers: Range<u32>,
}

thread_local! {
    static TABLE: RefCell<Table> = RefCell::default();
}

impl Table {
    /// Makes all positions outdated; `None` if the next string is too long.
    fn begin(&mut self, length: usize) -> Option<()> {
        let (length, mut start) = (u32::try_from(length).ok()?, self.numbers.end);
        if self.positions.is_empty() || start.checked_add(length).is_none() {
            (self.positions, start) = (vec![0; 1 << TABLE_BITS], 1);
        }
        self.numbers = start..start.checked_add(length)?;
        Some(())
    }

    /// Sets the position of a hash, and returns its previous one in the current string.
    fn replace(&mut self, hash: u32, at: usize) -> Option<usize> {
        let start = self.numbers.start;
        let seen = std::mem::replace(&mut self.positions[hash as usize], start + at as u32);
        Some(seen.checked_sub(start)? as usize)
    }
}

/// Compresses bytes; `None` unless that saves more than four bytes. Backups have checksums of the result.
pub fn compress(bytes: &[u8]) -> Option<Vec<u8>> {
    TABLE.with_borrow_mut(|table| compress_with(bytes, table))
}

fn compress_with(bytes: &[u8], table: &mut Table) -> Option<Vec<u8>> {
    let longest = bytes.len().checked_sub(5)?;
    let mut out = Vec::with_capacity(bytes.len());
    table.begin(bytes.len())?;
    let (mut at, mut literals) = (0, 0);
    while at < bytes.len() {
        match find_copy(bytes, at, table) {
            Some((distance, count)) => {
                put_literals(&bytes[literals..at], &mut out);
                put_copy(distance, count, &mut out);
                at += count;
                literals = at;
            }
            None => at += 1,
        }
        if out.len() > longest {
            return None;
        }
    }
    put_literals(&bytes[literals..], &mut out);
    (out.len() <= longest).then_some(out)
}

/// Returns distance and length of an earlier match for the bytes at `at`.
fn find_copy(bytes: &[u8], at: usize, table: &mut Table) -> Option<(usize, usize)> {
    let next = bytes.get(at..at + COPY_MIN)?;
    let number = u32::from_be_bytes([0, next[0], next[1], next[2]]);
    let hash = number.wrapping_mul(0x9e37_79b1) >> (32 - TABLE_BITS);
    let seen = table.replace(hash, at)?;
    if at - seen > DISTANCE_MAX {
        return None;
    }
    let count = common_prefix(&bytes[seen..], &bytes[at..bytes.len().min(at + COPY_MAX)]);
    (count >= COPY_MIN).then_some((at - seen, count))
}

fn common_prefix(old: &[u8], new: &[u8]) -> usize {
    let words = old.as_chunks::<8>().0.iter().zip(new.as_chunks::<8>().0);
    let known = 8 * words.take_while(|(old, new)| old == new).count();
    let rest = old[known..].iter().zip(&new[known..]);
    known + rest.take_while(|(old, new)| old == new).count()
}

fn put_literals(literals: &[u8], out: &mut Vec<u8>) {
    for run in literals.chunks(LITERALS_MAX) {
        out.push(run.len() as u8 - 1);
        out.extend_from_slice(run);
    }
}

fn put_copy(distance: usize, count: usize, out: &mut Vec<u8>) {
    let (distance, count) = (distance - 1, count - 2);
    let high = (distance >> 8) as u8;
    if count < 7 {
        out.push((count as u8) << 5 | high);
    } else {
        out.extend_from_slice(&[7 << 5 | high, (count - 7) as u8]);
    }
    out.push(distance as u8);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_result_does_not_depend_on_earlier_strings() {
        let mut table = Table::default();
        table.begin(u32::MAX as usize - 1000).unwrap();
        for number in 0..50 {
            let text = format!("{number} and {}", "abc".repeat(10 + number)).into_bytes();
            let compressed = compress_with(&text, &mut table);
            assert_eq!(compressed, compress_with(&text, &mut Table::default()));
            assert_eq!(expand(&compressed.unwrap(), text.len()), Some(text));
        }
    }
}
