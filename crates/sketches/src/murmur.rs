//! Austin Appleby's MurmurHash2 in 32 and 64 bits. Stored sketches depend on every bit of their results.

pub const MULTIPLIER_32: u32 = 0x5bd1_e995;
pub const MULTIPLIER_64: u64 = 0xc6a4_a793_5bd1_e995;

#[inline]
pub fn hash_32(bytes: &[u8], seed: u32) -> u32 {
    let multiply = |it: u32| it.wrapping_mul(MULTIPLIER_32);
    let (blocks, rest) = bytes.as_chunks();
    let mut hash = seed ^ bytes.len() as u32;
    for block in blocks {
        let block = multiply(u32::from_le_bytes(*block));
        hash = multiply(hash) ^ multiply(block ^ (block >> 24));
    }
    if !rest.is_empty() {
        hash = multiply(hash ^ little_endian(rest) as u32);
    }
    hash = multiply(hash ^ (hash >> 13));
    hash ^ (hash >> 15)
}

/// The variant MurmurHash64A.
#[inline]
pub fn hash_64(bytes: &[u8], seed: u64) -> u64 {
    let multiply = |it: u64| it.wrapping_mul(MULTIPLIER_64);
    let fold = |it: u64| it ^ (it >> 47);
    let (blocks, rest) = bytes.as_chunks();
    let mut hash = seed ^ multiply(bytes.len() as u64);
    for block in blocks {
        hash = multiply(hash ^ multiply(fold(multiply(u64::from_le_bytes(*block)))));
    }
    if !rest.is_empty() {
        hash = multiply(hash ^ little_endian(rest));
    }
    fold(multiply(fold(hash)))
}

#[inline]
fn little_endian(bytes: &[u8]) -> u64 {
    bytes.iter().rfold(0, |all, it| all << 8 | u64::from(*it))
}
