//! Maps hashes to positions, and positions to the prefixes that choose a table's segment.
//!
//! Prefixes keep the order of positions, but are skewed: the first of a length covers twice as many as the last. With equal
//! shares, all segments would grow at about the same time, and leave the allocator with nearly empty pages of their former size.
//! With these, a table has segments of all sizes at all times, and each takes the memory that another has outgrown.

use super::TAG_BITS;

/// Positions are this many bits wide, so that a position and a partition number share one `SCAN` cursor
/// below 2^53, which every client can hold.
pub const POSITION_BITS: u32 = 38;

/// This many leading bits of a position are a fraction x. Prefixes are the leading bits of (x² + 2x) / 3.
const FRACTION_BITS: u32 = 31;
const ONE: u64 = 1 << FRACTION_BITS;

/// Returns the position of a hash in the table's order, below 2^[`POSITION_BITS`]. It leaves out the low bits,
/// which choose the bucket.
pub fn position(hash: u64) -> u64 {
    hash << 7 >> (64 - POSITION_BITS)
}

/// Returns the prefix of a position that has `depth` bits.
#[inline]
pub fn prefix_of(position: u64, depth: u32) -> u32 {
    let x = position >> (POSITION_BITS - FRACTION_BITS);
    ((x * (x + 2 * ONE) / 3) >> (2 * FRACTION_BITS - depth)) as u32
}

/// Returns the form of a hash that the buckets of a segment of `depth` bits get. Its tag continues the segment's prefix, so
/// tags ascend with positions, and a scan finds the next elements without hashing the others.
#[inline]
pub fn bucket_hash(hash: u64, depth: u32) -> u64 {
    let tag = u64::from(prefix_of(position(hash), depth + TAG_BITS));
    (tag << (u64::BITS - TAG_BITS)) | (hash & (u64::MAX >> TAG_BITS))
}

/// Returns the first position with a prefix of `depth` bits. For 2^`depth`, that is the end of all positions.
pub fn first_with_prefix(prefix: u32, depth: u32) -> u64 {
    // The inverse, rounded up: x = √(3y + 1) - 1.
    let y = u64::from(prefix) << (2 * FRACTION_BITS - depth);
    let root = (3 * y + (ONE * ONE - 1)).isqrt() + 1;
    (root - ONE) << (POSITION_BITS - FRACTION_BITS)
}

#[cfg(test)]
mod tests {
    use super::super::DEPTH_MAX;
    use super::*;

    #[test]
    fn prefixes_divide_the_positions_exactly() {
        for depth in 0..=DEPTH_MAX {
            let mut start = 0;
            for prefix in 0..1 << depth {
                let end = first_with_prefix(prefix + 1, depth);
                assert_eq!([start, end - 1].map(|at| prefix_of(at, depth)), [prefix; 2]);
                start = end;
            }
            assert_eq!(
                (first_with_prefix(0, depth), start),
                (0, 1 << POSITION_BITS)
            );
        }
    }
}
