//! The types of a vector's elements, and their little-endian forms.

/// The type of each element of a vector.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Element {
    Float32,
    Float64,
    Float16,
    BFloat16,
    Int8,
    Uint8,
}

impl Element {
    /// Checkpoints name a type by its position here, so new types go at the end.
    pub const ALL: [Self; 6] = [
        Self::Float32,
        Self::Float64,
        Self::Float16,
        Self::BFloat16,
        Self::Int8,
        Self::Uint8,
    ];

    /// Returns the name in `FT.CREATE`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Float32 => "FLOAT32",
            Self::Float64 => "FLOAT64",
            Self::Float16 => "FLOAT16",
            Self::BFloat16 => "BFLOAT16",
            Self::Int8 => "INT8",
            Self::Uint8 => "UINT8",
        }
    }

    /// Finds a type by its name, in any case.
    pub fn from_name(name: &[u8]) -> Option<Self> {
        let is_named = |element: &Self| name.eq_ignore_ascii_case(element.name().as_bytes());
        Self::ALL.into_iter().find(is_named)
    }

    /// Returns the bytes of one element.
    pub fn size(self) -> usize {
        match self {
            Self::Float64 => 8,
            Self::Float32 => 4,
            Self::Float16 | Self::BFloat16 => 2,
            Self::Int8 | Self::Uint8 => 1,
        }
    }

    /// Returns the position of the first element that is NaN or infinite.
    pub(crate) fn first_not_finite(self, blob: &[u8]) -> Option<usize> {
        fn find<const N: usize>(blob: &[u8], finite: impl Fn([u8; N]) -> bool) -> Option<usize> {
            blob.as_chunks().0.iter().position(|&bytes| !finite(bytes))
        }
        match self {
            Self::Float32 => find(blob, |bytes| f32::from_le_bytes(bytes).is_finite()),
            Self::Float64 => find(blob, |bytes| f64::from_le_bytes(bytes).is_finite()),
            Self::Float16 => find(blob, |bytes| u16::from_le_bytes(bytes) & 0x7fff < 0x7c00),
            Self::BFloat16 => find(blob, |bytes| read_bfloat16(bytes).is_finite()),
            Self::Int8 | Self::Uint8 => None,
        }
    }

    /// Appends a finite number, and returns `None` if the type can't hold it. Floats are rounded.
    pub(crate) fn write(self, number: f64, blob: &mut Vec<u8>) -> Option<()> {
        match self {
            Self::Float32 => {
                let rounded = Some(number as f32).filter(|rounded| rounded.is_finite())?;
                blob.extend(rounded.to_le_bytes());
            }
            Self::Float64 => blob.extend(number.to_le_bytes()),
            Self::Float16 => blob.extend(round_to_16_bits(number, 10)?.to_le_bytes()),
            Self::BFloat16 => blob.extend(round_to_16_bits(number, 7)?.to_le_bytes()),
            Self::Int8 => {
                blob.push((f64::from(number as i8) == number).then_some(number as i8)? as u8)
            }
            Self::Uint8 => blob.push((f64::from(number as u8) == number).then_some(number as u8)?),
        }
        Some(())
    }
}

/// Widens a finite IEEE half, with operations that the compiler can vectorize.
#[inline(always)]
pub(crate) fn read_float16(bytes: [u8; 2]) -> f32 {
    // The fields move to their places in a single, and the factor corrects the exponent's bias.
    const FACTOR: f32 = (1_u128 << (127 - 15)) as f32;
    let bits = (i32::from(i16::from_le_bytes(bytes)) << 13) as u32;
    f32::from_bits(bits & 0x8fff_e000) * FACTOR
}

#[inline(always)]
pub(crate) fn read_bfloat16(bytes: [u8; 2]) -> f32 {
    f32::from_bits(u32::from(u16::from_le_bytes(bytes)) << 16)
}

/// Returns the nearest 16-bit float with so many bits of fraction, unless that is infinite.
fn round_to_16_bits(number: f64, fraction_bits: i64) -> Option<u16> {
    let least_exponent = 2 - (1 << (14 - fraction_bits));
    let exponent = ((number.abs().to_bits() >> 52) as i64 - 1023).max(least_exponent);
    let last_place = f64::from_bits(((exponent - fraction_bits + 1023) as u64) << 52);
    let significand = (number.abs() / last_place).round_ties_even() as i64;
    // The significand's leading bit, and any carry from rounding, add to the exponent.
    let magnitude = ((exponent - least_exponent) << fraction_bits) + significand;
    let infinity = 0x8000 - (1 << fraction_bits);
    let sign = u16::from(number.is_sign_negative()) << 15;
    (magnitude < infinity).then_some(sign | magnitude as u16)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_16_bit_float_survives_widening_and_ties_round_to_even() {
        let formats = [
            (read_float16 as fn([u8; 2]) -> f32, 10, 0x7c00_u16),
            (read_bfloat16, 7, 0x7f80),
        ];
        for (read, fraction_bits, infinity) in formats {
            let value = |bits: u16| f64::from(read(bits.to_le_bytes()));
            for bits in (0..infinity).chain(0x8000..0x8000 + infinity) {
                assert_eq!(round_to_16_bits(value(bits), fraction_bits), Some(bits));
            }
            for bits in 0..infinity - 1 {
                let tie = value(bits).midpoint(value(bits + 1));
                assert_eq!(round_to_16_bits(tie, fraction_bits), Some(bits + bits % 2));
            }
            assert_eq!(round_to_16_bits(f64::MAX, fraction_bits), None);
        }
    }

    #[test]
    fn known_16_bit_floats_have_their_values() {
        assert_eq!(read_float16([0x00, 0xc1]), -2.5);
        assert_eq!(read_float16([0xff, 0x7b]), 65504.0);
        assert_eq!(read_float16([0x01, 0x00]), 5.960_464_5e-8);
        assert_eq!(read_bfloat16([0x20, 0xc0]), -2.5);
        assert_eq!(round_to_16_bits(65520.0, 10), None);
    }
}
