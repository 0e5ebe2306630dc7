//! Real memory cost of allocations.

/// Distance between the smallest size classes. `.cargo/config.toml` sets it; a build outside a checkout may not.
pub const QUANTUM: usize = match option_env!("JEMALLOC_SYS_WITH_LG_QUANTUM") {
    Some(bits) if matches!(bits.as_bytes(), b"3") => 8,
    _ => 16,
};

/// The largest page that jemalloc may be built for. Releases for 64-bit Arm work with pages of any size.
const PAGE_BYTES: usize = match cfg!(target_arch = "x86_64") {
    true => 4 << 10,
    false => 64 << 10,
};

/// Returns the allocator's size class for an allocation, in bytes. The spacing is jemalloc's: four classes per
/// doubling, but at most a page.
///
/// Accounting by classes instead of requested bytes keeps `maxmemory` true to the process' memory; a test
/// compares the sum with the allocator's own figure.
pub fn size_class(bytes: usize) -> usize {
    match bytes {
        0 => 0,
        1..=8 => 8,
        9..=64 => bytes.next_multiple_of(QUANTUM),
        65..=128 => bytes.next_multiple_of(16),
        _ => {
            let doubling = (bytes - 1).ilog2();
            bytes.next_multiple_of(PAGE_BYTES.min(1 << (doubling - 2)))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::size_class;

    #[test]
    fn follows_jemalloc() {
        for (bytes, class) in [
            (1, 8),
            (8, 8),
            (9, 16),
            (63, 64),
            (65, 80),
            (128, 128),
            (129, 160),
            (160, 160),
        ] {
            assert_eq!(size_class(bytes), class, "{bytes}");
        }
        for (bytes, class) in [
            (257, 320),
            (1024, 1024),
            (1025, 1280),
            (14337, 16384),
            (16385, 20480),
        ] {
            assert_eq!(size_class(bytes), class, "{bytes}");
        }
    }
}
