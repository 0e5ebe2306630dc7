//! Reads JSON text (RFC 8259) into the packed form, with the errors of Redis.
//!
//! Those errors are the ones of `serde_json`, which is not used because it stops one level short of [`LEVELS_MAX`].

use std::collections::HashMap;

use crate::number::Number;
use crate::packed::{self, Open};
use crate::print::plain_length;
use crate::validate::repeats_a_name;
use crate::{DOCUMENT_BYTES_MAX, LEVELS_MAX};

/// Error for text that is no JSON, or that exceeds a limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{cause} at line {line} column {column}")]
pub struct SyntaxError {
    cause: Cause,
    line: usize,
    column: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
enum Cause {
    #[error("EOF while parsing a value")]
    EndInValue,
    #[error("EOF while parsing a string")]
    EndInString,
    #[error("EOF while parsing a list")]
    EndInArray,
    #[error("EOF while parsing an object")]
    EndInObject,
    #[error("expected value")]
    NoValue,
    #[error("expected value, but found a byte-order mark")]
    ByteOrderMark,
    #[error("expected ident")]
    NoLiteral,
    #[error("expected `:`")]
    NoColon,
    #[error("expected `,` or `]`")]
    NoCommaInArray,
    #[error("expected `,` or `}}`")]
    NoCommaInObject,
    #[error("key must be a string")]
    NoName,
    #[error("trailing comma")]
    TrailingComma,
    #[error("trailing characters")]
    TrailingCharacters,
    #[error("invalid number")]
    InvalidNumber,
    #[error("number out of range")]
    NumberOutOfRange,
    #[error("invalid escape")]
    InvalidEscape,
    #[error("invalid unicode code point")]
    InvalidUtf8,
    #[error("expected UTF-8, but found the byte-order mark of UTF-16")]
    Utf16,
    #[error("lone leading surrogate in hex escape")]
    LoneSurrogate,
    #[error("unexpected end of hex escape")]
    NoSecondSurrogate,
    #[error("control character (\\u0000-\\u001F) found while parsing a string")]
    ControlCharacter,
    #[error("recursion limit exceeded")]
    TooDeep,
    #[error("document is too large")]
    TooLarge,
}

impl SyntaxError {
    /// Locates an error at the last of the bytes that were read.
    fn after(read: &[u8], cause: Cause) -> SyntaxError {
        let line = 1 + read.iter().filter(|&&byte| byte == b'\n').count();
        let column = read.iter().rev().take_while(|&&byte| byte != b'\n').count();
        SyntaxError {
            cause,
            line,
            column,
        }
    }
}

/// Returns bytes as text, if they are UTF-8.
pub fn utf8(bytes: &[u8]) -> Result<&str, SyntaxError> {
    str::from_utf8(bytes).map_err(|error| {
        let cause = match bytes {
            [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => Cause::Utf16,
            _ => Cause::InvalidUtf8,
        };
        SyntaxError::after(&bytes[..=error.valid_up_to()], cause)
    })
}

/// Returns the encoding of the value in a text. Of members with one name, the last value takes the first position.
pub fn parse(text: &str) -> Result<Vec<u8>, SyntaxError> {
    let mut parser = Parser {
        text,
        at: 0,
        out: Vec::with_capacity(text.len() + 64),
        unescaped: Vec::new(),
    };
    match parser.document() {
        Ok(()) => Ok(parser.out),
        Err(_) if text.starts_with('\u{feff}') => Err(SyntaxError::after(
            &text.as_bytes()[..1],
            Cause::ByteOrderMark,
        )),
        Err(cause) => Err(SyntaxError::after(&text.as_bytes()[..parser.at], cause)),
    }
}

struct Parser<'a> {
    text: &'a str,
    at: usize,
    out: Vec<u8>,
    /// The string being read, if it has escapes.
    unescaped: Vec<u8>,
}

impl<'a> Parser<'a> {
    #[inline(always)]
    fn peek(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    #[inline(always)]
    fn next(&mut self, at_end: Cause) -> Result<u8, Cause> {
        let byte = self.peek().ok_or(at_end)?;
        self.at += 1;
        Ok(byte)
    }

    #[inline(always)]
    fn skip_if(&mut self, is_wanted: impl Fn(u8) -> bool) -> bool {
        let found = self.peek().is_some_and(is_wanted);
        self.at += usize::from(found);
        found
    }

    /// Takes the next byte that is no white space.
    #[inline(always)]
    fn token(&mut self, at_end: Cause) -> Result<u8, Cause> {
        loop {
            match self.next(at_end)? {
                b' ' | b'\n' | b'\t' | b'\r' => {}
                byte => return Ok(byte),
            }
        }
    }

    fn document(&mut self) -> Result<(), Cause> {
        let first = self.token(Cause::EndInValue)?;
        self.value(first, LEVELS_MAX)?;
        match self.token(Cause::EndInValue) {
            Ok(_) => Err(Cause::TrailingCharacters),
            Err(_) => Ok(()),
        }
    }

    /// Reads the rest of a value, which may have this many levels.
    #[inline(always)]
    fn value(&mut self, first: u8, levels: usize) -> Result<(), Cause> {
        match first {
            b'"' => self.string(),
            b'-' | b'0'..=b'9' => self.number(first),
            b'[' | b'{' if levels == 0 => Err(Cause::TooDeep),
            b'[' => self.array(levels - 1),
            b'{' => self.object(levels - 1),
            b't' => self.literal(b"rue", packed::TRUE),
            b'f' => self.literal(b"alse", packed::FALSE),
            b'n' => self.literal(b"ull", packed::NULL),
            _ => Err(Cause::NoValue),
        }?;
        match self.out.len() {
            ..=DOCUMENT_BYTES_MAX => Ok(()),
            _ => Err(Cause::TooLarge),
        }
    }

    fn literal(&mut self, rest: &[u8], tag: u8) -> Result<(), Cause> {
        for &expected in rest {
            if self.next(Cause::EndInValue)? != expected {
                return Err(Cause::NoLiteral);
            }
        }
        self.out.push(tag);
        Ok(())
    }

    /// Takes the first byte of the item that follows `count` others; `None` at the end of their container.
    #[inline(always)]
    fn item(
        &mut self,
        count: usize,
        close: u8,
        at_end: Cause,
        no_comma: Cause,
    ) -> Result<Option<u8>, Cause> {
        match self.token(at_end)? {
            byte if byte == close => Ok(None),
            byte if count == 0 => Ok(Some(byte)),
            b',' => match self.token(Cause::EndInValue)? {
                byte if byte == close => Err(Cause::TrailingComma),
                byte => Ok(Some(byte)),
            },
            _ => Err(no_comma),
        }
    }

    fn array(&mut self, levels: usize) -> Result<(), Cause> {
        let (open, mut count) = (Open::new(&mut self.out), 0);
        while let Some(first) = self.item(count, b']', Cause::EndInArray, Cause::NoCommaInArray)? {
            self.value(first, levels)?;
            count += 1;
        }
        open.close_array(count, &mut self.out);
        Ok(())
    }

    fn object(&mut self, levels: usize) -> Result<(), Cause> {
        let (open, mut count) = (Open::new(&mut self.out), 0);
        while let Some(first) =
            self.item(count, b'}', Cause::EndInObject, Cause::NoCommaInObject)?
        {
            if first != b'"' {
                return Err(Cause::NoName);
            }
            self.string()?;
            if self.token(Cause::EndInObject)? != b':' {
                return Err(Cause::NoColon);
            }
            let first = self.token(Cause::EndInValue)?;
            self.value(first, levels)?;
            count += 1;
        }
        if repeats_a_name(open.values(2 * count, &self.out)) {
            count = self.drop_repeated_names(open.body_start());
        }
        open.close_object(count, &mut self.out);
        Ok(())
    }

    /// Rewrites the members from `start` on, and returns how many are left.
    #[cold]
    fn drop_repeated_names(&mut self, start: usize) -> usize {
        let body = self.out.split_off(start);
        let (mut rest, mut members, mut positions) = (&body[..], Vec::new(), HashMap::new());
        while let Some((name, value)) = packed::take(&mut rest).zip(packed::take(&mut rest)) {
            match *positions.entry(name).or_insert(members.len()) {
                position if position < members.len() => members[position] = [name, value],
                _ => members.push([name, value]),
            }
        }
        for part in members.as_flattened() {
            self.out.extend_from_slice(part);
        }
        members.len()
    }

    /// Takes the bytes up to the next quote, backslash or control character.
    #[inline(always)]
    fn plain(&mut self) -> &'a [u8] {
        let rest = &self.text.as_bytes()[self.at..];
        let length = plain_length(rest);
        self.at += length;
        &rest[..length]
    }

    #[inline]
    fn string(&mut self) -> Result<(), Cause> {
        let plain = self.plain();
        if self.skip_if(|byte| byte == b'"') {
            packed::write_string(plain, &mut self.out);
            return Ok(());
        }
        self.escaped_string(plain)
    }

    fn escaped_string(&mut self, mut plain: &'a [u8]) -> Result<(), Cause> {
        self.unescaped.clear();
        loop {
            self.unescaped.extend_from_slice(plain);
            let character = match self.next(Cause::EndInString)? {
                b'"' => break,
                b'\\' => self.escape()?,
                _ => return Err(Cause::ControlCharacter),
            };
            self.unescaped
                .extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
            plain = self.plain();
        }
        packed::write_string(&self.unescaped, &mut self.out);
        Ok(())
    }

    fn escape(&mut self) -> Result<char, Cause> {
        Ok(match self.next(Cause::EndInString)? {
            byte @ (b'"' | b'\\' | b'/') => char::from(byte),
            b'b' => '\u{8}',
            b'f' => '\u{c}',
            b'n' => '\n',
            b'r' => '\r',
            b't' => '\t',
            b'u' => return self.code_point(),
            _ => return Err(Cause::InvalidEscape),
        })
    }

    fn code_point(&mut self) -> Result<char, Cause> {
        let mut units = [self.code_unit()?, 0];
        if (0xd800..0xdc00).contains(&units[0]) {
            if self.next(Cause::EndInString)? != b'\\' || self.next(Cause::EndInString)? != b'u' {
                return Err(Cause::NoSecondSurrogate);
            }
            units[1] = self.code_unit()?;
        }
        (char::decode_utf16(units).next())
            .and_then(Result::ok)
            .ok_or(Cause::LoneSurrogate)
    }

    fn code_unit(&mut self) -> Result<u16, Cause> {
        let mut unit = Some(0);
        for _ in 0..4 {
            let digit = char::from(self.next(Cause::EndInString)?).to_digit(16);
            unit = unit
                .zip(digit)
                .map(|(unit, digit)| unit << 4 | digit as u16);
        }
        unit.ok_or(Cause::InvalidEscape)
    }

    /// Takes one or more digits, of which the first is given, and adds them to a number that may wrap around.
    #[inline(always)]
    fn digits(&mut self, first: u8, number: &mut u64) -> Result<usize, Cause> {
        if !first.is_ascii_digit() {
            return Err(Cause::InvalidNumber);
        }
        let start = self.at - 1;
        self.at = start;
        while let Some(digit @ b'0'..=b'9') = self.peek() {
            *number = number
                .wrapping_mul(10)
                .wrapping_add(u64::from(digit - b'0'));
            self.at += 1;
        }
        Ok(self.at - start)
    }

    fn number(&mut self, first: u8) -> Result<(), Cause> {
        let (start, is_negative, mut mantissa) = (self.at - 1, first == b'-', 0);
        let first = if is_negative {
            self.next(Cause::EndInValue)?
        } else {
            first
        };
        if first == b'0' && self.skip_if(|byte| byte.is_ascii_digit()) {
            return Err(Cause::InvalidNumber);
        }
        let (whole, mut places) = (self.digits(first, &mut mantissa)?, 0);
        if self.skip_if(|byte| byte == b'.') {
            let first = self.next(Cause::EndInValue)?;
            places = self.digits(first, &mut mantissa)?;
        }
        let has_exponent = self.skip_if(|byte| matches!(byte, b'e' | b'E'));
        if has_exponent {
            self.skip_if(|byte| matches!(byte, b'+' | b'-'));
            let first = self.next(Cause::EndInValue)?;
            self.digits(first, &mut 0)?;
        }
        let number = match has_exponent || whole + places >= POWERS_OF_TEN.len() {
            true => Number::from_text(&self.text[start..self.at]).ok_or(Cause::NumberOutOfRange)?,
            false => short_number(is_negative, mantissa, places),
        };
        packed::write_number(number, &mut self.out);
        Ok(())
    }
}

const POWERS_OF_TEN: [f64; 16] = [
    1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15,
];

/// Converts up to 15 digits. They and the power of ten are exact as floats, so their quotient is rounded correctly.
#[inline]
fn short_number(is_negative: bool, mantissa: u64, places: usize) -> Number {
    match (places, is_negative) {
        (0, false) => Number::Integer(mantissa as i64),
        (0, true) if mantissa > 0 => Number::Integer(-(mantissa as i64)),
        (_, false) => Number::Float(mantissa as f64 / POWERS_OF_TEN[places]),
        (_, true) => Number::Float(-(mantissa as f64) / POWERS_OF_TEN[places]),
    }
}

#[cfg(test)]
mod tests {
    use crate::Document;

    #[test]
    fn a_byte_order_mark_is_named() {
        for text in [&b"\xef\xbb\xbf{}"[..], b"\xff\xfe{\0}\0", b"\xfe\xff\0{\0}"] {
            let error = Document::parse(text).unwrap_err().to_string();
            assert!(error.contains("byte-order mark"), "{error}");
        }
    }
}
