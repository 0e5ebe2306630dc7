//! Sums over the elements of two vectors, compiled for several instruction sets.
//!
//! Every version adds in the same order and without fused multiplication, so replicas on different
//! processors report the same distances. NEON is part of the baseline of ARM64.

use std::array::from_fn;
use std::hint::black_box;
use std::num::Wrapping;
use std::ops::{Add, Mul, Sub};

use crate::element::{Element, read_bfloat16, read_float16};

/// The number of independent sums, which fill several registers and hide the latency of addition.
const LANES: usize = 32;

/// The contribution of a pair of elements to the sum.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Term {
    Product,
    SquaredDifference,
}

/// Sums the terms of two blobs of equal length, with the widest instructions of this processor.
pub(crate) fn sum(element: Element, term: Term, a: &[u8], b: &[u8]) -> f64 {
    #[cfg(target_arch = "x86_64")]
    {
        if matches!((element, term), (Element::Int8, Term::Product))
            && is_x86_feature_detected!("avx2")
        {
            // SAFETY: The processor has the feature.
            return unsafe { int8_product_avx2(a, b) }.into();
        }
        if is_x86_feature_detected!("avx512bw") {
            // SAFETY: The processor has the feature.
            return unsafe { sum_avx512(element, term, a, b) };
        }
        if is_x86_feature_detected!("avx2") {
            // SAFETY: The processor has the feature.
            return unsafe { sum_avx2(element, term, a, b) };
        }
    }
    sum_portable(element, term, a, b)
}

#[cfg(target_arch = "x86_64")]
#[target_feature(enable = "avx512bw")]
fn sum_avx512(element: Element, term: Term, a: &[u8], b: &[u8]) -> f64 {
    sum_portable(element, term, a, b)
}

#[cfg(target_arch = "x86_64")]
#[target_feature(enable = "avx2")]
fn sum_avx2(element: Element, term: Term, a: &[u8], b: &[u8]) -> f64 {
    sum_portable(element, term, a, b)
}

/// Multiplies in 16 bits and adds pairs in one instruction, which the order of [`sum_in_lanes`] rules out.
#[cfg(target_arch = "x86_64")]
#[target_feature(enable = "avx2")]
fn int8_product_avx2(a: &[u8], b: &[u8]) -> i32 {
    use std::arch::x86_64::*;
    let widen = |bytes: &[u8; 16]| {
        let bits = u128::from_le_bytes(*bytes);
        _mm256_cvtepi8_epi16(_mm_set_epi64x((bits >> 64) as i64, bits as i64))
    };
    let ((a_blocks, a_rest), (b_blocks, b_rest)) = (a.as_chunks(), b.as_chunks());
    let mut lanes = _mm256_setzero_si256();
    for (a, b) in a_blocks.iter().zip(b_blocks) {
        lanes = _mm256_add_epi32(lanes, _mm256_madd_epi16(widen(a), widen(b)));
    }
    let quarters = _mm_add_epi32(
        _mm256_castsi256_si128(lanes),
        _mm256_extracti128_si256::<1>(lanes),
    );
    let halves = _mm_hadd_epi32(quarters, quarters);
    let rest = a_rest
        .iter()
        .zip(b_rest)
        .map(|(&x, &y)| i32::from(x as i8) * i32::from(y as i8));
    rest.fold(
        _mm_cvtsi128_si32(_mm_hadd_epi32(halves, halves)),
        i32::wrapping_add,
    )
}

#[inline(always)]
fn sum_portable(element: Element, term: Term, a: &[u8], b: &[u8]) -> f64 {
    // No sum of integers wraps, because 32,768 times 255 squared is below 2^31.
    let signed = |[byte]: [u8; 1]| Wrapping(i32::from(byte as i8));
    let unsigned = |[byte]: [u8; 1]| Wrapping(i32::from(byte));
    match element {
        Element::Float32 => sum_as(f32::from_le_bytes, term, a, b).into(),
        Element::Float64 => sum_as(f64::from_le_bytes, term, a, b),
        Element::Float16 => sum_as(read_float16, term, a, b).into(),
        Element::BFloat16 => sum_as(read_bfloat16, term, a, b).into(),
        Element::Int8 => sum_as(signed, term, a, b).0.into(),
        Element::Uint8 => sum_as(unsigned, term, a, b).0.into(),
    }
}

#[inline(always)]
fn sum_as<const N: usize, T>(read: impl Fn([u8; N]) -> T, term: Term, a: &[u8], b: &[u8]) -> T
where
    T: Copy + Default + Add<Output = T> + Sub<Output = T> + Mul<Output = T>,
{
    let (a, b) = (a.as_chunks().0, b.as_chunks().0);
    match term {
        Term::Product => sum_in_lanes(a, b, |x, y| read(x) * read(y)),
        Term::SquaredDifference => sum_in_lanes(a, b, |x, y| {
            let difference = read(x) - read(y);
            difference * difference
        }),
    }
}

#[inline(always)]
fn sum_in_lanes<E: Copy, T>(a: &[E], b: &[E], term: impl Fn(E, E) -> T) -> T
where
    T: Copy + Default + Add<Output = T>,
{
    let (a_blocks, a_rest) = a.as_chunks::<LANES>();
    let (b_blocks, b_rest) = b.as_chunks::<LANES>();
    let mut lanes = [T::default(); LANES];
    for (a, b) in a_blocks.iter().zip(b_blocks) {
        for lane in 0..LANES {
            lanes[lane] = lanes[lane] + term(a[lane], b[lane]);
        }
    }
    // If the compiler sees how the lanes are combined, it vectorizes the loop above two at a time.
    let lanes = black_box(lanes);
    let eighths: [T; 8] = from_fn(|i| (lanes[i] + lanes[i + 8]) + (lanes[i + 16] + lanes[i + 24]));
    let quarters: [T; 4] = from_fn(|i| eighths[i] + eighths[i + 4]);
    let mut total = (quarters[0] + quarters[2]) + (quarters[1] + quarters[3]);
    for (&x, &y) in a_rest.iter().zip(b_rest) {
        total = total + term(x, y);
    }
    total
}

/// Returns the Hamming distance between two blobs of 64-bit words.
pub(crate) fn differing_bits(a: &[u8], b: &[u8]) -> u32 {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("popcnt") {
        // SAFETY: The processor has the feature.
        return unsafe { differing_bits_popcnt(a, b) };
    }
    differing_bits_portable(a, b)
}

#[cfg(target_arch = "x86_64")]
#[target_feature(enable = "popcnt")]
fn differing_bits_popcnt(a: &[u8], b: &[u8]) -> u32 {
    differing_bits_portable(a, b)
}

#[inline(always)]
fn differing_bits_portable(a: &[u8], b: &[u8]) -> u32 {
    let mut count = 0;
    for (&x, &y) in a.as_chunks().0.iter().zip(b.as_chunks().0) {
        count += (u64::from_le_bytes(x) ^ u64::from_le_bytes(y)).count_ones();
    }
    count
}

/// Asks the processor to load the first cache lines of a slice.
#[inline]
pub fn prefetch<T>(items: &[T], lines: usize) {
    #[cfg(target_arch = "x86_64")]
    for line in 0..size_of_val(items).div_ceil(64).min(lines) {
        use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
        // SAFETY: Every x86-64 processor has SSE, and the address is within the slice.
        unsafe { _mm_prefetch::<_MM_HINT_T0>(items.as_ptr().byte_add(64 * line).cast()) };
    }
    #[cfg(not(target_arch = "x86_64"))]
    let _ = (items, lines);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::MAX_DIMENSIONS;

    fn blob(element: Element, numbers: impl Iterator<Item = f64>) -> Vec<u8> {
        let mut blob = Vec::new();
        numbers.for_each(|number| element.write(number, &mut blob).unwrap());
        blob
    }

    proptest! {
        /// Every type holds these numbers and their sums exactly.
        #[test]
        fn sums_equal_the_scalar_result(pairs in prop::collection::vec(any::<(i8, i8)>(), 0..200)) {
            for element in Element::ALL {
                let number = |x: i8| match element {
                    Element::Int8 => f64::from(x),
                    Element::Uint8 => f64::from(x as u8),
                    _ => f64::from(x) / 16.0,
                };
                let pairs = || pairs.iter().map(|&(x, y)| (number(x), number(y)));
                let a = blob(element, pairs().map(|pair| pair.0));
                let b = blob(element, pairs().map(|pair| pair.1));
                let product: f64 = pairs().map(|(x, y)| x * y).sum();
                let squares: f64 = pairs().map(|(x, y)| (x - y) * (x - y)).sum();
                prop_assert_eq!(sum(element, Term::Product, &a, &b), product);
                prop_assert_eq!(sum(element, Term::SquaredDifference, &a, &b), squares);
            }
        }

        #[test]
        fn differing_bits_are_counted(a in any::<[u8; 24]>(), b in any::<[u8; 24]>()) {
            let expected: u32 = a.iter().zip(b).map(|(x, y)| (x ^ y).count_ones()).sum();
            prop_assert_eq!(differing_bits(&a, &b), expected);
        }

        #[test]
        fn instruction_sets_round_alike(numbers in prop::collection::vec(-9.0..9.0, 0..200)) {
            for element in [Element::Float32, Element::Float64, Element::Float16, Element::BFloat16] {
                let a = blob(element, numbers.iter().copied());
                let b = blob(element, numbers.iter().copied().rev());
                for term in [Term::Product, Term::SquaredDifference] {
                    prop_assert_eq!(sum(element, term, &a, &b), sum_portable(element, term, &a, &b));
                }
            }
        }
    }

    #[test]
    fn the_largest_sum_of_integers_does_not_wrap() {
        let (a, b) = (vec![0x80; MAX_DIMENSIONS], vec![0x7f; MAX_DIMENSIONS]);
        let squares = sum(Element::Int8, Term::SquaredDifference, &a, &b);
        assert_eq!(squares, 255.0 * 255.0 * MAX_DIMENSIONS as f64);
    }
}
