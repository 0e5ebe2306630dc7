//! The bytes of one element of a packed collection. Their length is stored elsewhere.
//!
//! A member of a set is its text, or an integer if all members are. Records of hashes and sorted sets:
//!
//! | bytes | field |
//! | --- | --- |
//! | 9 | only if the field expires: [`TIMED`], and the time |
//! | 1 | head: the form of the name; the high bit is set if the value is an integer |
//! | … | name |
//! | … | value. A score with a fraction is a number of thousandths if that is shorter, else its 8 bytes |
//!
//! Integers are big-endian two's complement, as short as possible. Only text that reads back the same becomes one.

use coterie_protocol::text::parse_i64;
use smallvec::SmallVec;

use super::ELEMENT_BYTES_MAX;
use crate::{Score, Text};

/// Lower heads are the length of a text. From here on they tell that of an integer, 0 to 8 bytes.
const INTEGER: u8 = ELEMENT_BYTES_MAX as u8 + 1;
/// From here on they are the high bits of an integer whose low byte follows.
const SHORT: u8 = INTEGER + 9;
const TIMED: u8 = 0x7f;
const SHORT_END: i64 = ((TIMED - SHORT) as i64) << 8;
const INTEGER_VALUE: u8 = 0x80;
const THOUSAND: f64 = 1000.0;

/// Length of the longest record without a long value.
pub const RECORD_BYTES_MAX: usize = 10 + 2 * ELEMENT_BYTES_MAX;

/// A record that is being written.
pub type Buffer = SmallVec<u8, 256>;

/// The form of a collection's records.
#[derive(Clone, Copy, PartialEq)]
pub enum Shape {
    Integers,
    Members,
    Fields,
    Scored,
}

/// An element, decoded as far as it is asked for.
#[derive(Clone, Copy)]
pub struct Record<'a> {
    pub(super) shape: Shape,
    pub(super) bytes: &'a [u8],
}

/// Number of bytes that an integer needs.
pub fn width_of(number: i64) -> usize {
    let bits = 65 - (number ^ (number >> 63)).leading_zeros() as usize;
    if number == 0 { 0 } else { bits.div_ceil(8) }
}

#[inline]
pub fn integer_of(bytes: &[u8]) -> i64 {
    let sign = bytes.first().map_or(0, |first| -i64::from(first >> 7));
    bytes
        .iter()
        .fold(sign, |number, byte| number << 8 | i64::from(*byte))
}

fn put_integer(number: i64, out: &mut Buffer) {
    out.extend_from_slice_copy(&number.to_be_bytes()[8 - width_of(number)..]);
}

/// A score as a number of these parts of 1, if that is exact to the bit, and shorter.
fn scaled(score: &[u8], parts: f64) -> Option<i64> {
    let product = Score::decode(score) * parts;
    let rounding = if parts > 1.0 {
        0.5f64.copysign(product)
    } else {
        0.0
    };
    let number = (product + rounding) as i64;
    (Score::encode(number as f64 / parts) == score && width_of(number) < 8).then_some(number)
}

/// Appends the record of an element, unless the shape is [`Shape::Integers`].
pub fn encode(shape: Shape, (name, value, at): (&[u8], &[u8], Option<u64>), out: &mut Buffer) {
    if shape == Shape::Members {
        return out.extend_from_slice_copy(name);
    }
    if let Some(at) = at {
        out.push(TIMED);
        out.extend_from_slice_copy(&at.to_ne_bytes());
    }
    let is_score = shape == Shape::Scored;
    let integer = if is_score {
        scaled(value, 1.0)
    } else {
        parse_i64(value)
    };
    let flag = integer.map_or(0, |_| INTEGER_VALUE);
    match parse_i64(name) {
        Some(number @ 1..SHORT_END) => {
            out.extend([flag | (SHORT + (number >> 8) as u8), number as u8])
        }
        Some(number) => {
            out.push(flag | (INTEGER + width_of(number) as u8));
            put_integer(number, out);
        }
        None => {
            out.push(flag | name.len() as u8);
            out.extend_from_slice_copy(name);
        }
    }
    match integer.or_else(|| is_score.then(|| scaled(value, THOUSAND))?) {
        Some(number) => put_integer(number, out),
        None => out.extend_from_slice_copy(value),
    }
}

impl<'a> Record<'a> {
    /// Head, name and value as they are stored. Not for sets.
    #[inline]
    fn parts(self) -> (u8, &'a [u8], &'a [u8]) {
        let at = if self.bytes[0] == TIMED {
            1 + size_of::<u64>()
        } else {
            0
        };
        let head = self.bytes[at];
        let length = match head & !INTEGER_VALUE {
            length @ ..INTEGER => length,
            form @ INTEGER..SHORT => form - INTEGER,
            _ => 1,
        };
        let (name, value) = self.bytes[at + 1..].split_at(length.into());
        (head, name, value)
    }

    /// The field or member.
    #[inline]
    pub fn name(self) -> Text<'a> {
        let (head, name, _) = match self.shape {
            Shape::Members => return self.bytes.into(),
            Shape::Integers => return Text::of_integer(integer_of(self.bytes)),
            _ => self.parts(),
        };
        match head & !INTEGER_VALUE {
            ..INTEGER => name.into(),
            INTEGER..SHORT => Text::of_integer(integer_of(name)),
            form => Text::of_integer(integer_of(&[form - SHORT, name[0]])),
        }
    }

    /// The value as effects have it.
    #[inline]
    pub fn value(self) -> Text<'a> {
        match self.shape {
            Shape::Integers | Shape::Members => Text::default(),
            Shape::Scored => Text::spelled(&Score::encode(self.score())),
            Shape::Fields => match self.parts() {
                (INTEGER_VALUE.., _, value) => Text::of_integer(integer_of(value)),
                (_, _, value) => value.into(),
            },
        }
    }

    /// The score of a sorted set's member.
    #[inline]
    pub fn score(self) -> f64 {
        match self.parts() {
            (INTEGER_VALUE.., _, value) => integer_of(value) as f64,
            (_, _, value) if value.len() < 8 => integer_of(value) as f64 / THOUSAND,
            (_, _, value) => Score::decode(value),
        }
    }

    /// Time at which a field expires, Unix milliseconds.
    #[inline]
    pub fn expire_at(self) -> Option<u64> {
        match (self.shape, self.bytes) {
            (Shape::Fields, [TIMED, rest @ ..]) => {
                rest.first_chunk().copied().map(u64::from_ne_bytes)
            }
            _ => None,
        }
    }
}
