//! The packed form of a value, which is both its stored encoding and the layout of small values in memory.
//!
//! A value begins with a tag. Numbers and lengths are little-endian.
//!
//! | Tag | Value | Followed by |
//! | --- | --- | --- |
//! | `00`, `01`, `02` | `null`, `false`, `true` | |
//! | `03` | an integer above `i64::MAX` | 8 bytes |
//! | `04`, `05` | a finite float | an `f32`; an `f64` |
//! | `06` | a string of 128 bytes or more | its length in 4 bytes, and UTF-8 |
//! | `08` to `0f` | an integer | 1 to 8 bytes of two's complement |
//! | `10` | an array | a header, and the elements |
//! | `11` | an object | a header, and a string and a value for each member, in the order of insertion |
//! | `14`, `15`, `18` to `1f` | a dense array | a header, and numbers without their tag, which is this one less `10` |
//! | `80` to `ff` | a string of 0 to 127 bytes | UTF-8 |
//!
//! A header has the number of elements or members, and the length of what follows. Each takes one byte, unless that
//! length exceeds 255: then each takes four bytes, and `20` is added to the tag.
//!
//! Every value has exactly one encoding. A number takes the shortest form that keeps its value, and the names of an
//! object differ. An array is dense if it has only signed integers or only floats, and is no longer that way. Its
//! numbers then all take the form of the widest.

use crate::node::{Array, Node, Object, Text};
use crate::number::Number;

pub const NULL: u8 = 0x00;
pub const FALSE: u8 = 0x01;
pub const TRUE: u8 = 0x02;
const UNSIGNED: u8 = 0x03;
const FLOAT_32: u8 = 0x04;
const FLOAT_64: u8 = 0x05;
const LONG_STRING: u8 = 0x06;
const INTEGER: u8 = 0x08;
pub const ARRAY: u8 = 0x10;
pub const OBJECT: u8 = 0x11;
const WIDE: u8 = 0x20;
const SHORT_STRING: u8 = 0x80;

/// The most bytes that precede the content of a string or container, and the most that a number takes.
pub const HEADER_BYTES_MAX: usize = 9;
const NARROW_HEADER_BYTES: usize = 3;

/// Returns the number of bytes that follow the tag of a number.
#[inline]
fn width(tag: u8) -> Option<usize> {
    match tag {
        FLOAT_32 => Some(4),
        UNSIGNED | FLOAT_64 => Some(8),
        INTEGER..ARRAY => Some(usize::from(tag - INTEGER) + 1),
        _ => None,
    }
}

#[inline]
fn length_at(bytes: &[u8], at: usize) -> Option<usize> {
    Some(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?) as usize)
}

/// Takes the encoding of the first value, without looking inside it. Returns `None` if none is there.
#[inline(always)]
pub fn take<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let tag = *bytes.first()?;
    let length = match tag {
        SHORT_STRING.. => 1 + usize::from(tag - SHORT_STRING),
        NULL | FALSE | TRUE => 1,
        LONG_STRING => 5 + length_at(bytes, 1)?,
        ..ARRAY => 1 + width(tag)?,
        ARRAY..WIDE => NARROW_HEADER_BYTES + usize::from(*bytes.get(2)?),
        _ if tag & 0xf0 == ARRAY | WIDE => HEADER_BYTES_MAX + length_at(bytes, 5)?,
        _ => return None,
    };
    bytes.split_off(..length)
}

/// Reads an encoding that [`take`] has returned.
#[inline(always)]
pub fn read(value: &[u8]) -> Node<'_> {
    match value[0] {
        SHORT_STRING.. | LONG_STRING => Node::String(Text::flat(string(value))),
        NULL => Node::Null,
        FALSE => Node::Bool(false),
        TRUE => Node::Bool(true),
        tag @ ..ARRAY => Node::Number(number(tag, &value[1..])),
        tag if tag & !WIDE == OBJECT => Node::Object(Object::packed(value)),
        _ => Node::Array(Array::packed(value)),
    }
}

#[inline]
pub fn is_string(tag: u8) -> bool {
    matches!(tag, SHORT_STRING.. | LONG_STRING)
}

/// Returns the content of an encoded string.
#[inline]
pub fn string(value: &[u8]) -> &[u8] {
    &value[if value[0] == LONG_STRING { 5 } else { 1 }..]
}

/// Returns the length of a string whose tag has it.
#[inline]
pub fn short_string_length(tag: u8) -> Option<u8> {
    tag.checked_sub(SHORT_STRING)
}

/// Reads a number from the first bytes.
#[inline]
fn number(tag: u8, bytes: &[u8]) -> Number {
    let bits = match bytes.first_chunk() {
        Some(chunk) => u64::from_le_bytes(*chunk),
        None => (bytes.iter().rev()).fold(0, |bits, &byte| bits << 8 | u64::from(byte)),
    };
    match tag {
        UNSIGNED => Number::Unsigned(bits),
        FLOAT_32 => Number::Float(f64::from(f32::from_bits(bits as u32))),
        FLOAT_64 => Number::Float(f64::from_bits(bits)),
        _ => {
            let unused = 8 * (7 - (tag & 7));
            Number::Integer((bits << unused) as i64 >> unused)
        }
    }
}

/// The values in a packed container. Those of an object are its names and values in turn.
#[derive(Clone, Copy, Default)]
pub struct Values<'a> {
    /// The tag of all numbers of a dense array.
    pub dense: Option<u8>,
    pub count: usize,
    pub body: &'a [u8],
}

impl<'a> Values<'a> {
    #[inline]
    pub fn of(container: &'a [u8]) -> Self {
        let (count, body) = match container[0] & WIDE {
            0 => (usize::from(container[1]), &container[NARROW_HEADER_BYTES..]),
            _ => (
                length_at(container, 1).unwrap_or(0),
                &container[HEADER_BYTES_MAX..],
            ),
        };
        let (dense, count) = match container[0] & !WIDE {
            ARRAY => (None, count),
            OBJECT => (None, 2 * count),
            tag => (Some(tag - ARRAY), count),
        };
        Values { dense, count, body }
    }

    /// Takes the encoding of the next value, unless the array is dense.
    #[inline(always)]
    pub(crate) fn next_encoding(&mut self) -> Option<&'a [u8]> {
        self.count = self.count.checked_sub(1)?;
        take(&mut self.body)
    }
}

impl<'a> Iterator for Values<'a> {
    type Item = Node<'a>;

    #[inline(always)]
    fn next(&mut self) -> Option<Node<'a>> {
        let Some(tag) = self.dense else {
            return self.next_encoding().map(read);
        };
        self.count = self.count.checked_sub(1)?;
        let bytes = self.body;
        self.body = bytes.get(width(tag)?..)?;
        Some(Node::Number(number(tag, bytes)))
    }

    fn nth(&mut self, skipped: usize) -> Option<Node<'a>> {
        let skipped = skipped.min(self.count);
        self.count -= skipped;
        match self.dense {
            Some(tag) => self.body = self.body.get(skipped * width(tag)?..)?,
            None => (0..skipped).try_for_each(|_| take(&mut self.body).map(drop))?,
        }
        self.next()
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.count, Some(self.count))
    }
}

/// Returns the tag of a number's shortest form.
#[inline]
fn tag_of(number: Number) -> u8 {
    match number {
        Number::Integer(number) => {
            let bits = 65 - (number ^ (number >> 63)).leading_zeros();
            INTEGER + (bits.div_ceil(8) - 1) as u8
        }
        Number::Unsigned(_) => UNSIGNED,
        Number::Float(number) if f64::from(number as f32) == number => FLOAT_32,
        Number::Float(_) => FLOAT_64,
    }
}

/// Returns the length of a number's encoding.
#[inline]
pub fn number_bytes(number: Number) -> usize {
    1 + width(tag_of(number)).unwrap_or(8)
}

#[inline]
fn write_untagged(tag: u8, number: Number, out: &mut Vec<u8>) {
    let bits = match number {
        Number::Integer(number) => number as u64,
        Number::Unsigned(number) => number,
        Number::Float(number) if tag == FLOAT_32 => u64::from((number as f32).to_bits()),
        Number::Float(number) => number.to_bits(),
    };
    // A copy of fixed length needs no call.
    let end = out.len() + width(tag).unwrap_or(8);
    out.extend_from_slice(&bits.to_le_bytes());
    out.truncate(end);
}

#[inline]
pub fn write_number(number: Number, out: &mut Vec<u8>) {
    let tag = tag_of(number);
    out.push(tag);
    write_untagged(tag, number, out);
}

/// Returns the length of the encoding of a string with this many bytes.
#[inline]
pub fn string_bytes(length: usize) -> usize {
    length + if length < 128 { 1 } else { 5 }
}

/// Appends what precedes a string of this many bytes.
#[inline]
pub fn write_string_header(length: usize, out: &mut Vec<u8>) {
    if length < 128 {
        out.push(SHORT_STRING + length as u8);
    } else {
        out.push(LONG_STRING);
        out.extend_from_slice(&(length as u32).to_le_bytes());
    }
}

#[inline]
pub fn write_string(text: &[u8], out: &mut Vec<u8>) {
    write_string_header(text.len(), out);
    out.extend_from_slice(text);
}

/// Returns the tag that these elements share in a dense array; `None` if their array is not dense.
pub fn dense_tag(elements: Values<'_>) -> Option<u8> {
    let (mut lowest, mut highest, mut tagged_bytes) = (u8::MAX, 0, 0);
    for element in elements {
        let number = element.as_number()?;
        let tag = tag_of(number);
        (lowest, highest) = (lowest.min(tag), highest.max(tag));
        tagged_bytes += number_bytes(number);
    }
    let is_uniform = lowest >= INTEGER || lowest >= FLOAT_32 && highest <= FLOAT_64;
    (is_uniform && elements.count * width(highest)? <= tagged_bytes).then_some(highest)
}

/// Returns whether a container has the header that its length calls for.
pub fn has_canonical_header(container: &[u8]) -> bool {
    (container[0] & WIDE != 0) == (Values::of(container).body.len() > 255)
}

/// A container at the end of a buffer, to which values are being appended.
#[must_use]
pub struct Open {
    start: usize,
}

impl Open {
    /// Leaves room for a wide header, so that only short content has to move afterwards.
    #[inline]
    pub fn new(out: &mut Vec<u8>) -> Open {
        let start = out.len();
        out.extend_from_slice(&[0; HEADER_BYTES_MAX]);
        Open { start }
    }

    /// Returns where the first value begins.
    #[inline]
    pub(crate) fn body_start(&self) -> usize {
        self.start + HEADER_BYTES_MAX
    }

    /// Returns the values that have been appended, of which there must be `count`.
    #[inline]
    pub fn values<'a>(&self, count: usize, out: &'a [u8]) -> Values<'a> {
        Values {
            dense: None,
            count,
            body: &out[self.body_start()..],
        }
    }

    /// Ends an array of `count` elements.
    pub(crate) fn close_array(self, count: usize, out: &mut Vec<u8>) {
        let Some(tag) = dense_tag(self.values(count, out)) else {
            return self.close(ARRAY, count, out);
        };
        let body = &out.split_off(self.body_start());
        let elements = Values {
            dense: None,
            count,
            body,
        };
        for number in elements.filter_map(Node::as_number) {
            write_untagged(tag, number, out);
        }
        self.close(ARRAY + tag, count, out);
    }

    /// Ends an object of `count` members, whose names must differ.
    pub(crate) fn close_object(self, count: usize, out: &mut Vec<u8>) {
        self.close(OBJECT, count, out);
    }

    fn close(self, tag: u8, count: usize, out: &mut Vec<u8>) {
        let length = out.len() - self.body_start();
        let header = &mut out[self.start..self.body_start()];
        if let Ok(length) = u8::try_from(length) {
            header[..NARROW_HEADER_BYTES].copy_from_slice(&[tag, count as u8, length]);
            out.drain(self.start + NARROW_HEADER_BYTES..self.body_start());
        } else {
            header[0] = tag | WIDE;
            header[1..5].copy_from_slice(&(count as u32).to_le_bytes());
            header[5..].copy_from_slice(&(length as u32).to_le_bytes());
        }
    }
}

/// Appends an array.
pub fn write_array<'a>(elements: impl IntoIterator<Item = Node<'a>>, out: &mut Vec<u8>) {
    let open = Open::new(out);
    let count = elements.into_iter().map(|it| it.encode(out)).count();
    open.close_array(count, out);
}

/// Appends an object. The names must differ.
pub fn write_object<'a>(
    members: impl IntoIterator<Item = (&'a [u8], Node<'a>)>,
    out: &mut Vec<u8>,
) {
    let (open, mut count) = (Open::new(out), 0);
    for (name, value) in members {
        write_string(name, out);
        value.encode(out);
        count += 1;
    }
    open.close_object(count, out);
}
