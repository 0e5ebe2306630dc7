//! Reads documents as Redis 8.8 saves them: in CBOR (RFC 8949), with typed arrays (RFC 8746).

use coterie_types::Malformed;

use crate::number::Number;
use crate::packed::{self, Open};
use crate::{DOCUMENT_BYTES_MAX, LEVELS_MAX};

/// The tag of an array of 16-bit brain floats, for which the standard has none.
const BF16_ARRAY: u64 = 65536;

/// Returns the packed form of a value. Its strings, names and floats have yet to be validated.
pub fn read(mut input: &[u8]) -> Result<Vec<u8>, Malformed> {
    let mut out = Vec::with_capacity(input.len());
    let is_whole = value(&mut input, LEVELS_MAX, &mut out).is_some() && input.is_empty();
    is_whole.then_some(out).ok_or(Malformed)
}

/// Takes the start of an item: its major type, its additional information, and its argument.
fn head(input: &mut &[u8]) -> Option<(u8, u8, u64)> {
    let first = *input.split_off_first()?;
    let argument = match first & 31 {
        small @ ..24 => u64::from(small),
        width @ 24..28 => big_endian(input.split_off(..1 << (width - 24))?.iter()),
        _ => return None,
    };
    Some((first >> 5, first & 31, argument))
}

fn big_endian<'a>(bytes: impl Iterator<Item = &'a u8>) -> u64 {
    bytes.fold(0, |bits, &byte| bits << 8 | u64::from(byte))
}

fn value(input: &mut &[u8], levels: usize, out: &mut Vec<u8>) -> Option<()> {
    match head(input)? {
        (0, _, number) => packed::write_number(unsigned(number), out),
        (1, _, number) => packed::write_number(Number::Integer(!i64::try_from(number).ok()?), out),
        (3, _, length) => {
            packed::write_string(input.split_off(..usize::try_from(length).ok()?)?, out)
        }
        (4, _, count) => {
            let (open, levels) = (Open::new(out), levels.checked_sub(1)?);
            (0..count).try_for_each(|_| value(input, levels, out))?;
            open.close_array(count as usize, out);
        }
        (5, _, count) => {
            let (open, levels) = (Open::new(out), levels.checked_sub(1)?);
            (0..count.checked_mul(2)?).try_for_each(|_| value(input, levels, out))?;
            open.close_object(count as usize, out);
        }
        (6, _, tag) => typed_array(tag, input, out)?,
        (7, 20, _) => out.push(packed::FALSE),
        (7, 21, _) => out.push(packed::TRUE),
        (7, 22, _) => out.push(packed::NULL),
        (7, 25, bits) => packed::write_number(float_16(bits), out),
        (7, 26, bits) => packed::write_number(float_32(bits), out),
        (7, 27, bits) => packed::write_number(float_64(bits), out),
        _ => return None,
    }
    (out.len() <= DOCUMENT_BYTES_MAX).then_some(())
}

/// Reads an array of little-endian numbers.
fn typed_array(tag: u64, input: &mut &[u8], out: &mut Vec<u8>) -> Option<()> {
    let (width, number): (usize, fn(u64) -> Number) = match tag {
        64 => (1, unsigned),
        69..=71 => (1 << (tag - 68), unsigned),
        72 => (1, |bits| Number::Integer((bits as i8).into())),
        77 => (2, |bits| Number::Integer((bits as i16).into())),
        78 => (4, |bits| Number::Integer((bits as i32).into())),
        79 => (8, |bits| Number::Integer(bits as i64)),
        84 => (2, float_16),
        85 => (4, float_32),
        86 => (8, float_64),
        BF16_ARRAY => (2, |bits| float_32(bits << 16)),
        _ => return None,
    };
    let (2, _, length) = head(input)? else {
        return None;
    };
    let bytes = input.split_off(..usize::try_from(length).ok()?)?;
    if !bytes.len().is_multiple_of(width) || bytes.len() > DOCUMENT_BYTES_MAX {
        return None;
    }
    let numbers = bytes
        .chunks(width)
        .map(|it| number(big_endian(it.iter().rev())));
    packed::write_array(numbers.map(crate::Node::Number), out);
    Some(())
}

fn unsigned(bits: u64) -> Number {
    i64::try_from(bits).map_or(Number::Unsigned(bits), Number::Integer)
}

fn float_16(bits: u64) -> Number {
    let magnitude = match (bits >> 10 & 31, bits & 1023) {
        (0, fraction) => fraction as f64,
        (31, _) => f64::INFINITY,
        (exponent, fraction) => ((1024 + fraction) << (exponent - 1)) as f64,
    };
    let sign = if bits >> 15 == 0 { 1.0 } else { -1.0 };
    Number::Float(sign * magnitude / f64::from(1 << 24))
}

fn float_32(bits: u64) -> Number {
    Number::Float(f32::from_bits(bits as u32).into())
}

fn float_64(bits: u64) -> Number {
    Number::Float(f64::from_bits(bits))
}
