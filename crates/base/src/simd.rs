//! Lets the compiler vectorize a loop with instructions beyond the baseline of its target.

/// Runs a loop with AVX2 where the processor has it. NEON is part of the baseline of ARM64.
///
/// Only code that is inlined here gains, so the closure needs `#[inline(always)]`.
#[inline(always)]
pub fn vectorized<R>(work: impl FnOnce() -> R) -> R {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("avx2") && is_x86_feature_detected!("popcnt") {
        // SAFETY: The processor has the features.
        return unsafe { with_avx2(work) };
    }
    work()
}

#[cfg(target_arch = "x86_64")]
#[target_feature(enable = "avx2,popcnt")]
fn with_avx2<R>(work: impl FnOnce() -> R) -> R {
    work()
}
