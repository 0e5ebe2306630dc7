//! The elements that Redis stores as doubles, because it spells those as the client did.
//!
//! Its algorithm, Grisu2, does not always choose the digits that Rust would, and an import must not change a text.

use coterie_protocol::text::{DoubleFormat, parse_f64};

/// Redis keeps 62 bits of a number.
const LOST_BITS: u64 = 0b11;
/// Redis writes more places without an exponent only near 1.
const PLACES_MAX: usize = 6;
const NEAR_ONE: std::ops::Range<f64> = 1e-3..1e4;
/// The powers of ten by which Redis scales such fractions.
const SCALES: [i32; 4] = [-12, -4, 4, 12];

pub fn spell(number: f64) -> Vec<u8> {
    if number.fract().abs() > 0.0
        && let Some((digits, places)) = grisu2(number.abs())
        && (places <= PLACES_MAX || NEAR_ONE.contains(&number.abs()))
    {
        let (sign, one) = (
            if number < 0.0 { "-" } else { "" },
            10_u128.pow(places as u32),
        );
        return format!("{sign}{}.{:0places$}", digits / one, digits % one).into_bytes();
    }
    let mut text = Vec::new();
    DoubleFormat::Shortest.write(number, &mut text);
    if text.iter().all(|it| matches!(it, b'-' | b'0'..=b'9')) {
        text.extend_from_slice(b".0");
    }
    text
}

/// Returns the double that Redis would store in place of a text.
pub fn as_double(text: &[u8]) -> Option<f64> {
    let is_positional = text
        .iter()
        .all(|it| matches!(it, b'-' | b'.' | b'0'..=b'9'));
    parse_f64(text)
        .filter(|it| is_positional && it.to_bits() & LOST_BITS == 0 && spell(*it) == text)
}

/// Returns the digits and the decimal places of a positive fraction; `None` if it is tiny.
fn grisu2(number: f64) -> Option<(u128, usize)> {
    const HIGHEST_BIT: u64 = 1 << 63;
    const HALF_STEP: u64 = 1 << 10;
    let (significand, exponent) = (
        number.to_bits() << 11 | HIGHEST_BIT,
        (number.to_bits() >> 52) as i32 - 1023 - 63,
    );
    let (scale, factor, point) = SCALES.into_iter().find_map(|scale| {
        let (factor, shift) = power_of_ten(scale);
        Some((scale, factor, -(exponent + shift + 64))).filter(|it| (32..=60).contains(&it.2))
    })?;
    let scaled = |it: u64| upper_half(u128::from(it) * factor);
    let below = if significand == HIGHEST_BIT {
        HALF_STEP / 2
    } else {
        HALF_STEP
    };
    // All between `low` and `high` reads back as this number. The first unit with a multiple there is the last digit's.
    let (mut low, mut exact, mut high) = (
        scaled(significand - below) + 1,
        scaled(significand),
        scaled(significand + HALF_STEP) - 1,
    );
    let (mut unit, mut places) = (10_u128.pow(9) << point, scale - 9);
    while high % unit > high - low {
        match unit > 1 << point {
            true => unit /= 10,
            false => [low, exact, high] = [low, exact, high].map(|it| it * 10),
        }
        places += 1;
    }
    let digits = (low.div_ceil(unit)..=high / unit)
        .rev()
        .min_by_key(|it| exact.abs_diff(it * unit))?;
    Some((digits, places.try_into().ok()?))
}

/// Returns a power of ten as 64 bits and a power of two.
fn power_of_ten(exponent: i32) -> (u128, i32) {
    let power = 10_u128.pow(exponent.unsigned_abs());
    let (wide, shift) = if exponent < 0 {
        (u128::MAX / power, -128)
    } else {
        (power, 0)
    };
    (
        upper_half(wide << wide.leading_zeros()),
        shift + 64 - wide.leading_zeros() as i32,
    )
}

fn upper_half(wide: u128) -> u128 {
    (wide + (1 << 63)) >> 64
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn texts_are_those_of_redis() {
        for text in [
            "75000787807682.12",
            "161996493038485.63",
            "-1627232859011.9687",
            "32807000921888.063",
            "0.125",
            "0.09999999999999998",
            "-0.0",
        ] {
            assert_eq!(as_double(text.as_bytes()), text.parse().ok(), "{text}");
        }
    }

    proptest! {
        #[test]
        fn fuzz_any_number_reads_back(number in prop_oneof![any::<f64>(), (-60.0..70.0).prop_map(f64::exp2)]) {
            prop_assert_eq!(parse_f64(&spell(number)), Some(number));
        }
    }
}
