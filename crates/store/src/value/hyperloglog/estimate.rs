//! Estimates how many different elements a sketch has seen: the improved raw estimator (algorithm 6) of Otmar Ertl,
//! "New cardinality estimation algorithms for HyperLogLog sketches", 2017.

use std::f64::consts::LN_2;

use coterie_base::simd::vectorized;

use super::{REGISTER_BITS, REGISTERS, Registers};

/// Highest value to which an element can raise a register.
const VALUE_MAX: usize = (u64::BITS - REGISTER_BITS) as usize + 1;

/// Returns the estimated number of different elements.
pub fn estimate(registers: &Registers) -> u64 {
    let histogram = vectorized(
        #[inline(always)]
        || histogram(registers),
    );
    let count = REGISTERS as f64;
    let share = |value: usize| f64::from(histogram[value]) / count;
    let mut sum = count * tau((count - f64::from(histogram[VALUE_MAX])) / count);
    for value in (1..VALUE_MAX).rev() {
        sum = (sum + f64::from(histogram[value])) * 0.5;
    }
    sum += count * sigma(share(0));
    let alpha = 0.5 / LN_2;
    let estimate = (alpha * count * count / sum).round();
    if estimate < i64::MAX as f64 {
        estimate as u64
    } else {
        // No elements can have raised the registers like this. The result is what an overflowing conversion gives on
        // x86.
        1 << 63
    }
}

/// Counts the registers by their values. These span a narrow range, so a vectorized pass for each beats one scalar pass.
#[inline(always)]
fn histogram(registers: &Registers) -> [u32; 64] {
    let (mut low, mut high) = (u8::MAX, 0);
    for &register in registers {
        (low, high) = (low.min(register), high.max(register));
    }
    let mut histogram = [0; 64];
    for value in low..=high {
        // Each lane sees 128 registers, so a byte holds its count.
        let mut lanes = [0u8; REGISTERS / 128];
        for row in registers.as_chunks::<{ REGISTERS / 128 }>().0 {
            for (lane, &register) in lanes.iter_mut().zip(row) {
                *lane = lane.wrapping_add(u8::from(register == value));
            }
        }
        for lane in lanes {
            histogram[usize::from(value) % 64] += u32::from(lane);
        }
    }
    histogram
}

/// Contribution of registers that are still zero.
fn sigma(mut x: f64) -> f64 {
    if x == 1.0 {
        return f64::INFINITY;
    }
    let (mut y, mut z) = (1.0, x);
    loop {
        x *= x;
        let before = z;
        z += x * y;
        y += y;
        if z == before {
            return z;
        }
    }
}

/// Contribution of registers at their highest value.
fn tau(mut x: f64) -> f64 {
    if x == 0.0 || x == 1.0 {
        return 0.0;
    }
    let (mut y, mut z) = (1.0, 1.0 - x);
    loop {
        x = x.sqrt();
        let before = z;
        y *= 0.5;
        z -= (1.0 - x) * (1.0 - x) * y;
        if z == before {
            return z / 3.0;
        }
    }
}
