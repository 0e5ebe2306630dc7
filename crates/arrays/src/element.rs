//! The encoding of elements, which blocks and edits share.

use coterie_types::Malformed;
use coterie_types::codec::{Reader, Writer};

/// Lower first bytes are the length of a text that follows. From this one on, they count the decimal places of an `i64`.
const DECIMAL: u8 = 224;
const PLACES_MAX: u8 = 22;
const DECIMAL_LAST: u8 = DECIMAL + PLACES_MAX;
/// A text follows behind its length.
const LONG: u8 = 252;
/// The bytes above [`LONG`] begin no element. This one precedes the number of indexes that are skipped, modulo 2^64.
pub const GAP: u8 = 253;
pub const GAP_BYTES_MAX: usize = 11;

/// Room for the text of a decimal number: its places, a sign, a zero and a point.
pub type Digits = [u8; PLACES_MAX as usize + 3];

/// An encoded element.
#[derive(Clone, Copy)]
pub struct Element<'a>(&'a [u8]);

impl<'a> Element<'a> {
    pub fn encode(text: &[u8], out: &mut Vec<u8>) {
        if let Some((number, places)) = decimal(text) {
            out.push(DECIMAL + places);
            out.extend_from_slice(&number.to_le_bytes());
        } else if text.len() < DECIMAL.into() {
            out.push(text.len() as u8);
            out.extend_from_slice(text);
        } else {
            out.push(LONG);
            out.put_bytes(text);
        }
    }

    #[inline]
    pub fn read(reader: &mut Reader<'a>) -> Result<Self, Malformed> {
        let mut ahead = *reader;
        let length = match ahead.byte()? {
            length @ ..DECIMAL => 1 + usize::from(length),
            DECIMAL..=DECIMAL_LAST => 1 + size_of::<i64>(),
            LONG => ahead.bytes().map(|_| reader.0.len() - ahead.0.len())?,
            _ => return Err(Malformed),
        };
        reader.take(length).map(Element)
    }

    pub fn encoded(self) -> &'a [u8] {
        self.0
    }

    #[inline]
    pub fn text<'t>(self, digits: &'t mut Digits) -> &'t [u8]
    where
        'a: 't,
    {
        let mut body = Reader(&self.0[1..]);
        match self.0[0] {
            ..DECIMAL => body.0,
            LONG => body.bytes().expect("it has been read"),
            first => {
                let number = i64::from_le_bytes(body.array().expect("it has been read"));
                spell(number, first - DECIMAL, digits)
            }
        }
    }

    pub fn to_vec(self) -> Vec<u8> {
        self.text(&mut Digits::default()).to_vec()
    }
}

/// Returns the digits of a text as a number, and its decimal places, if they are shorter and spell that text again.
fn decimal(text: &[u8]) -> Option<(i64, u8)> {
    if text.len() <= size_of::<i64>() || text.len() > size_of::<Digits>() {
        return None;
    }
    let (mut number, mut places, mut sign) = (0_i64, 0, 1);
    for (at, &byte) in text.iter().enumerate() {
        match byte {
            b'-' => sign = -1,
            b'.' => places = (text.len() - 1 - at) as u8,
            b'0'..=b'9' => number = number.checked_mul(10)?.checked_add((byte - b'0').into())?,
            _ => return None,
        }
    }
    (places <= PLACES_MAX && spell(sign * number, places, &mut Digits::default()) == text)
        .then_some((sign * number, places))
}

fn spell(number: i64, places: u8, digits: &mut Digits) -> &[u8] {
    let (mut rest, mut start, mut count) = (number.unsigned_abs(), digits.len(), 0);
    let mut prepend = |byte| {
        start -= 1;
        digits[start] = byte;
    };
    while rest > 0 || count <= places {
        prepend(b'0' + (rest % 10) as u8);
        (rest, count) = (rest / 10, count + 1);
        if count == places {
            prepend(b'.');
        }
    }
    if number < 0 {
        prepend(b'-');
    }
    &digits[start..]
}

/// The encoded distance of an element from the index that it would otherwise have.
#[derive(Default)]
pub struct Gap {
    bytes: [u8; GAP_BYTES_MAX],
    length: usize,
}

impl Gap {
    #[inline]
    pub fn between(expected: u64, index: u64) -> Gap {
        let (mut gap, mut rest) = (Gap::default(), index.wrapping_sub(expected));
        (gap.bytes[0], gap.length) = (GAP, usize::from(rest > 0));
        while rest > 0 {
            gap.bytes[gap.length] = rest as u8 | u8::from(rest >= 0x80) << 7;
            (gap.length, rest) = (gap.length + 1, rest >> 7);
        }
        gap
    }

    pub fn encoded(&self) -> &[u8] {
        &self.bytes[..self.length]
    }
}

/// Reads elements with their indexes.
#[derive(Clone, Copy)]
pub struct Run<'a> {
    pub rest: Reader<'a>,
    /// The index of the next element, unless a gap precedes it.
    pub expected: u64,
}

impl<'a> Run<'a> {
    pub fn new(bytes: &'a [u8]) -> Self {
        Run {
            rest: Reader(bytes),
            expected: 0,
        }
    }

    /// Fails at the end too.
    #[inline]
    pub fn read(&mut self) -> Result<(u64, Element<'a>), Malformed> {
        let mut index = self.expected;
        if let [GAP, rest @ ..] = self.rest.0 {
            self.rest = Reader(rest);
            index = index.wrapping_add(self.rest.number()?);
        }
        self.expected = index.checked_add(1).ok_or(Malformed)?;
        Ok((index, Element::read(&mut self.rest)?))
    }

    /// Passes the elements below an index, and counts them.
    #[inline]
    pub(crate) fn skip_below(&mut self, end: u64) -> u32 {
        let (mut ahead, mut count) = (*self, 0);
        while ahead.read().is_ok_and(|(index, _)| index < end) {
            (*self, count) = (ahead, count + 1);
        }
        count
    }
}
