//! The form in which clients see the digest of a string.

/// Number of hexadecimal digits of a digest.
pub const DIGEST_DIGITS: usize = 16;

/// Returns a digest in hexadecimal.
pub fn digest_digits(hash: u64) -> [u8; DIGEST_DIGITS] {
    let digit = |at: usize| b"0123456789abcdef"[(hash >> (60 - 4 * at)) as usize & 15];
    std::array::from_fn(digit)
}
