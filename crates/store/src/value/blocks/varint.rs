//! Numbers as LEB128. A run of them can be read in both directions, since only the last byte of each is below 128.

/// Appends a number.
#[inline]
pub fn put(out: &mut impl Extend<u8>, mut number: u128) {
    while number >= 0x80 {
        out.extend([number as u8 | 0x80]);
        number >>= 7;
    }
    out.extend([number as u8]);
}

/// Reads the number that begins at `at`, and moves `at` to its end. That is beyond the bytes if it is cut short.
#[inline]
pub fn after(bytes: &[u8], at: &mut usize) -> u128 {
    let mut next = || {
        *at += 1;
        bytes.get(*at - 1).copied().unwrap_or(0)
    };
    let mut byte = next();
    let (mut number, mut shift) = (u128::from(byte & 0x7f), 0u32);
    while byte >= 0x80 {
        (byte, shift) = (next(), shift.wrapping_add(7));
        number |= u128::from(byte & 0x7f).wrapping_shl(shift);
    }
    number
}

/// Reads the number that ends at `at`, and moves `at` to its beginning.
#[inline]
pub fn before(bytes: &[u8], at: &mut usize) -> u128 {
    *at -= 1;
    while *at > 0 && bytes[*at - 1] >= 0x80 {
        *at -= 1;
    }
    after(bytes, &mut { *at })
}
