//! LZF, the compression of strings in RDB files.
//!
//! A control byte below 32 is followed by that many literal bytes plus one. Any other control byte copies earlier
//! output. Its upper three bits hold the length less two (if they are 7, the next byte is added); its lower five bits
//! and the byte that follows hold the distance less one. See the description in LibLZF by Marc Lehmann.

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

/// Compresses bytes; `None` unless that saves more than four bytes.
pub fn compress(bytes: &[u8]) -> Option<Vec<u8>> {
    let longest = bytes.len().checked_sub(5)?;
    let mut out = Vec::with_capacity(bytes.len());
    // For each hash of three bytes, their last position plus one; 0 if there is none.
    let mut table = vec![0u32; 1 << TABLE_BITS];
    u32::try_from(bytes.len()).ok()?;
    let (mut at, mut literals) = (0, 0);
    while at < bytes.len() {
        match find_copy(bytes, at, &mut table) {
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
fn find_copy(bytes: &[u8], at: usize, table: &mut [u32]) -> Option<(usize, usize)> {
    let next = bytes.get(at..at + COPY_MIN)?;
    let number = u32::from_be_bytes([0, next[0], next[1], next[2]]);
    let hash = number.wrapping_mul(0x9e37_79b1) >> (32 - TABLE_BITS);
    let seen = std::mem::replace(&mut table[hash as usize], at as u32 + 1);
    let seen = (seen as usize).checked_sub(1)?;
    if at - seen > DISTANCE_MAX {
        return None;
    }
    let pairs = bytes[seen..].iter().zip(&bytes[at..]).take(COPY_MAX);
    let count = pairs.take_while(|(old, new)| old == new).count();
    (count >= COPY_MIN).then_some((at - seen, count))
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
