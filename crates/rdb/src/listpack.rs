//! Listpacks: compact sequences of texts and integers.
//!
//! A listpack consists of a header (total bytes and number of elements, little-endian `u32` and `u16`), the elements,
//! and `0xff`. An element is an encoding byte, its data, and the length of both. That length is encoded backwards, so
//! that a listpack can be read from the end. See <https://github.com/antirez/listpack/blob/master/listpack.md>.

use coterie_protocol::text::parse_i64;
use std::borrow::Cow;

use crate::reader::{DecodeError, Read};

const HEADER_BYTES: usize = 6;
const END: u8 = 0xff;
/// Number of elements in the header if there are this many or more. They have to be counted then.
const UNCOUNTED: u16 = u16::MAX;
/// Longest text of an integer, in bytes.
const INTEGER_BYTES_MAX: usize = 20;

/// Lengths of the texts whose trailing length field depends on the [`Backlen`]. With their header, they have 2^14 - 1,
/// 2^21 - 1 and 2^28 - 1 bytes.
pub const AMBIGUOUS_LENGTHS: [usize; 3] = [16_378, 2_097_146, 268_435_450];

/// The trailing length field of a text with one of the [`AMBIGUOUS_LENGTHS`]. A server aborts on the form that it does
/// not write itself, and no RDB version tells the two apart.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Backlen {
    /// One byte longer than needed, as up to Redis 8.6 and Valkey 9.0.
    Padded,
    /// As in Redis 8.8 and Valkey 9.1.
    Minimal,
}

/// An element.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Item<'a> {
    Text(&'a [u8]),
    Number(i64),
}

impl<'a> Item<'a> {
    pub fn text(self) -> Cow<'a, [u8]> {
        match self {
            Item::Text(text) => Cow::Borrowed(text),
            Item::Number(number) => {
                Cow::Owned(itoa::Buffer::new().format(number).as_bytes().to_vec())
            }
        }
    }
}

/// Reader for the elements of a listpack.
pub struct Listpack<'a> {
    rest: &'a [u8],
    announced: u16,
    count: usize,
}

impl<'a> Listpack<'a> {
    pub fn new(bytes: &'a [u8]) -> Read<Self> {
        let (header, rest) =
            (bytes.split_first_chunk::<HEADER_BYTES>()).ok_or(DecodeError::Malformed)?;
        let [a, b, c, d, low, high] = *header;
        let total = u32::from_le_bytes([a, b, c, d]) as usize;
        let (Some((&END, rest)), true) = (rest.split_last(), total == bytes.len()) else {
            return Err(DecodeError::Malformed);
        };
        Ok(Listpack {
            rest,
            announced: u16::from_le_bytes([low, high]),
            count: 0,
        })
    }

    /// Returns the next element; `None` at the end. Fails there if the number in the header is wrong.
    pub fn next(&mut self) -> Read<Option<Item<'a>>> {
        if self.rest.is_empty() {
            let is_right = self.announced == UNCOUNTED || usize::from(self.announced) == self.count;
            return if is_right {
                Ok(None)
            } else {
                Err(DecodeError::Malformed)
            };
        }
        let (item, length) = element(self.rest).ok_or(DecodeError::Malformed)?;
        let rest = self.rest.get(length..).unwrap_or_default();
        let after = |backlen| {
            back_length(length, backlen).try_fold(rest, |rest, byte| rest.strip_prefix(&[byte]))
        };
        let rest = after(Backlen::Minimal).or_else(|| after(Backlen::Padded));
        self.rest = rest.ok_or(DecodeError::Malformed)?;
        self.count += 1;
        Ok(Some(item))
    }

    /// Returns the next element. Fails if there is none.
    pub fn item(&mut self) -> Read<Item<'a>> {
        self.next()?.ok_or(DecodeError::Malformed)
    }

    /// Returns the next element. Fails if it is not an integer.
    pub fn number(&mut self) -> Read<i64> {
        match self.item()? {
            Item::Number(number) => Ok(number),
            Item::Text(_) => Err(DecodeError::Malformed),
        }
    }
}

/// Decodes the first element. Returns it with its length, without the trailing length field.
fn element(bytes: &[u8]) -> Option<(Item<'_>, usize)> {
    let first = *bytes.first()?;
    let number = |number: i64, length| Some((Item::Number(number), length));
    let text = |start: usize, length: usize| {
        let end = start.checked_add(length)?;
        Some((Item::Text(bytes.get(start..end)?), end))
    };
    match first {
        0..0x80 => number(first.into(), 1),
        0x80..0xc0 => text(1, usize::from(first & 0x3f)),
        0xc0..0xe0 => {
            let bits = i64::from(first & 0x1f) << 8 | i64::from(*bytes.get(1)?);
            number((bits << 51) >> 51, 2)
        }
        0xe0..0xf0 => {
            let length = usize::from(first & 0xf) << 8 | usize::from(*bytes.get(1)?);
            text(2, length)
        }
        0xf0 => {
            let length = u32::from_le_bytes(*bytes.get(1..)?.first_chunk()?);
            text(5, length as usize)
        }
        0xf1 => number(little_endian(bytes.get(1..3)?), 3),
        0xf2 => number(little_endian(bytes.get(1..4)?), 4),
        0xf3 => number(little_endian(bytes.get(1..5)?), 5),
        0xf4 => number(little_endian(bytes.get(1..9)?), 9),
        _ => None,
    }
}

/// Decodes a signed little-endian number of up to eight bytes.
pub fn little_endian(bytes: &[u8]) -> i64 {
    let high = bytes.last().is_some_and(|byte| *byte >= 0x80);
    let mut whole = [if high { 0xff } else { 0 }; 8];
    for (byte, from) in whole.iter_mut().zip(bytes) {
        *byte = *from;
    }
    i64::from_le_bytes(whole)
}

/// Writer for a listpack. The caller has to keep it below 4 GiB.
pub struct Builder {
    bytes: Vec<u8>,
    count: usize,
    backlen: Backlen,
}

impl Builder {
    /// Begins a listpack without texts of the [`AMBIGUOUS_LENGTHS`].
    pub fn new() -> Self {
        Builder::with(Backlen::Padded)
    }

    pub fn with(backlen: Backlen) -> Self {
        Builder {
            backlen,
            bytes: vec![0; HEADER_BYTES],
            count: 0,
        }
    }

    /// Length of the listpack so far, in bytes.
    pub fn len(&self) -> usize {
        self.bytes.len() + 1
    }

    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Appends a text, as an integer if it is one.
    pub fn push(&mut self, text: &[u8]) {
        let number = (text.len() <= INTEGER_BYTES_MAX).then(|| parse_i64(text));
        if let Some(number) = number.flatten() {
            return self.push_number(number);
        }
        let start = self.bytes.len();
        match text.len() {
            length @ 0..64 => self.bytes.push(0x80 | length as u8),
            length @ 64..4096 => {
                let bytes = [0xe0 | (length >> 8) as u8, length as u8];
                self.bytes.extend_from_slice(&bytes);
            }
            length => {
                debug_assert!(u32::try_from(length).is_ok());
                self.bytes.push(0xf0);
                self.bytes.extend_from_slice(&(length as u32).to_le_bytes());
            }
        }
        self.bytes.extend_from_slice(text);
        self.end_element(start);
    }

    /// Appends an integer.
    pub fn push_number(&mut self, number: i64) {
        let start = self.bytes.len();
        let bytes = number.to_le_bytes();
        match number {
            0..128 => self.bytes.push(bytes[0]),
            -4096..4096 => {
                let bits = number as u16;
                let bytes = [0xc0 | (bits >> 8) as u8 & 0x1f, bits as u8];
                self.bytes.extend_from_slice(&bytes);
            }
            -0x8000..0x8000 => self.put(0xf1, &bytes[..2]),
            -0x80_0000..0x80_0000 => self.put(0xf2, &bytes[..3]),
            -0x8000_0000..0x8000_0000 => self.put(0xf3, &bytes[..4]),
            _ => self.put(0xf4, &bytes),
        }
        self.end_element(start);
    }

    fn put(&mut self, encoding: u8, data: &[u8]) {
        self.bytes.push(encoding);
        self.bytes.extend_from_slice(data);
    }

    fn end_element(&mut self, start: usize) {
        let length = self.bytes.len() - start;
        self.bytes.extend(back_length(length, self.backlen));
        self.count += 1;
    }

    pub fn finish(mut self) -> Vec<u8> {
        self.bytes.push(END);
        debug_assert!(u32::try_from(self.bytes.len()).is_ok());
        let total = (self.bytes.len() as u32).to_le_bytes();
        let count = u16::try_from(self.count).unwrap_or(UNCOUNTED);
        self.bytes[..4].copy_from_slice(&total);
        self.bytes[4..HEADER_BYTES].copy_from_slice(&count.to_le_bytes());
        self.bytes
    }
}

/// Returns the length of a text as an element, in bytes.
pub fn listpack_bytes(text: &[u8]) -> u64 {
    let is_number = |first: &u8| first.is_ascii_digit() || *first == b'-';
    if text.len() <= INTEGER_BYTES_MAX
        && text.first().is_some_and(is_number)
        && let Some(number) = parse_i64(text)
    {
        return listpack_bytes_of_number(number);
    }
    let head = match text.len() {
        0..64 => 1,
        64..4096 => 2,
        _ => 5,
    };
    with_back_length(head + text.len())
}

/// Returns the length of an integer as an element, in bytes.
pub fn listpack_bytes_of_number(number: i64) -> u64 {
    with_back_length(match number {
        0..128 => 1,
        -4096..4096 => 2,
        -0x8000..0x8000 => 3,
        -0x80_0000..0x80_0000 => 4,
        -0x8000_0000..0x8000_0000 => 5,
        _ => 9,
    })
}

fn with_back_length(length: usize) -> u64 {
    (length + back_length_bytes(length, Backlen::Padded)) as u64
}

/// Returns the size of the trailing length field for an element of this length, in bytes.
fn back_length_bytes(length: usize, backlen: Backlen) -> usize {
    match length + usize::from(backlen == Backlen::Padded) {
        _ if length < 0x80 => 1,
        ..0x4000 => 2,
        0x4000..0x20_0000 => 3,
        0x20_0000..0x1000_0000 => 4,
        _ => 5,
    }
}

/// Returns the trailing length field of an element, which is read backwards: seven bits a byte, the highest first; all
/// but the first have the eighth bit set.
fn back_length(length: usize, backlen: Backlen) -> impl Iterator<Item = u8> {
    let bytes = back_length_bytes(length, backlen);
    (0..bytes).rev().map(move |index| {
        let bits = (length >> (7 * index)) as u8 & 0x7f;
        let is_first = index == bytes - 1;
        if is_first { bits } else { bits | 0x80 }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_two_forms_differ_at_the_ambiguous_lengths_only() {
        let forms = |text: usize| {
            [Backlen::Padded, Backlen::Minimal]
                .map(|form| Vec::from_iter(back_length(5 + text, form)))
        };
        assert_eq!(forms(16_378), [&b"\x00\xff\xff"[..], b"\x7f\xff"]);
        for length in [7, 14, 21, 28]
            .into_iter()
            .flat_map(|bits| (1 << bits) - 9..1 << bits)
        {
            let [padded, minimal] = forms(length);
            assert_eq!(padded != minimal, AMBIGUOUS_LENGTHS.contains(&length));
        }
    }

    #[test]
    fn elements_take_what_is_said() {
        let numbers = (0..63).flat_map(|bits| [1_i64 << bits, (1 << bits) - 1]);
        let numbers = numbers.flat_map(|number| [number, -number]);
        let texts = [0, 1, 20, 63, 64, 126, 127, 4095, 4096, 16_381, 16_382];
        let texts = texts.map(|length| vec![b'x'; length]);
        let numbers = numbers.map(|number| number.to_string().into_bytes());
        for text in numbers.chain(texts) {
            let mut pack = Builder::new();
            let empty = pack.len();
            pack.push(&text);
            assert_eq!(listpack_bytes(&text), (pack.len() - empty) as u64);
        }
    }
}
