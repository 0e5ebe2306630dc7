//! Reads paths.

use std::borrow::Cow;

use super::{Path, Segment, Selector};
use crate::LEVELS_MAX;
use crate::packed;
use crate::parse::{parse, utf8};
use crate::print::print_escape;

/// The longest path. A parsed path takes up to a hundred times the memory of its text.
const PATH_BYTES_MAX: usize = 1 << 20;

/// Error for text that is no path, or that exceeds a limit.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum PathError {
    #[error(
        "Error occurred at position {at}, Error at position {at}: expected one of the following: {expected}"
    )]
    Syntax { at: usize, expected: &'static str },
    #[error("the path is nested more than {LEVELS_MAX} levels deep")]
    TooDeep,
    #[error("the path is longer than {PATH_BYTES_MAX} bytes")]
    TooLong,
}

impl Path {
    pub fn parse(text: &str) -> Result<Path, PathError> {
        if text.len() > PATH_BYTES_MAX {
            return Err(PathError::TooLong);
        }
        let full = match text {
            _ if !is_legacy(text.as_bytes()) => Cow::Borrowed(text),
            "." => Cow::Borrowed("$"),
            _ if text.starts_with('.') => Cow::Owned(format!("${text}")),
            _ => Cow::Owned(format!("$.{text}")),
        };
        let mut parser = Parser {
            text: &full,
            at: 1,
            levels: LEVELS_MAX,
        };
        let segments = parser.segments()?;
        match parser.rest() {
            "" => Ok(Path {
                segments,
                is_legacy: is_legacy(text.as_bytes()),
            }),
            _ => Err(parser.expected("EOI, '..'")),
        }
    }
}

/// Returns whether the text is to be read as a legacy path, whatever else it holds.
pub fn is_legacy(text: &[u8]) -> bool {
    !matches!(text, [b'$'] | [b'$', b'.' | b'[', ..])
}

pub(super) struct Parser<'a> {
    text: &'a str,
    pub at: usize,
    /// The levels of filters, parentheses and literals that may still be opened.
    levels: usize,
}

fn is_space(character: char) -> bool {
    matches!(character, ' ' | '\t' | '\n' | '\r')
}

pub(super) fn is_in_name(character: char) -> bool {
    character.is_ascii_alphanumeric() || !character.is_ascii() || "_-#$%+/:^`~".contains(character)
}

/// Returns the letters, digits and underscores that a text begins with.
pub(super) fn first_word(text: &str) -> &str {
    let end = text.find(|it: char| !it.is_ascii_alphanumeric() && it != '_');
    &text[..end.unwrap_or(text.len())]
}

/// Returns the name of the function whose call a text begins with.
pub(super) fn called_name(text: &str) -> Option<&str> {
    let name = first_word(text);
    let is_called = text[name.len()..]
        .trim_start_matches(is_space)
        .starts_with('(');
    (is_called && !name.is_empty()).then_some(name)
}

impl<'a> Parser<'a> {
    pub fn expected(&self, expected: &'static str) -> PathError {
        PathError::Syntax {
            at: self.at,
            expected,
        }
    }

    pub fn take_while(&mut self, is_wanted: impl Fn(char) -> bool) -> &'a str {
        let rest = &self.text[self.at..];
        let length = rest.len() - rest.trim_start_matches(is_wanted).len();
        self.at += length;
        &rest[..length]
    }

    /// Skips white space, and returns what follows.
    pub fn rest(&mut self) -> &'a str {
        self.take_while(is_space);
        &self.text[self.at..]
    }

    pub fn skip(&mut self, token: &str) -> bool {
        let found = self.rest().starts_with(token);
        self.at += if found { token.len() } else { 0 };
        found
    }

    pub fn expect(&mut self, token: &'static str) -> Result<(), PathError> {
        if self.skip(token) {
            Ok(())
        } else {
            Err(self.expected(token))
        }
    }

    /// Reads one or more items between separators.
    pub fn list<T>(
        &mut self,
        separator: &str,
        item: fn(&mut Self) -> Result<T, PathError>,
    ) -> Result<Vec<T>, PathError> {
        let mut items = vec![item(self)?];
        while self.skip(separator) {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// Reads something one level deeper.
    pub fn nested<T>(
        &mut self,
        read: impl FnOnce(&mut Self) -> Result<T, PathError>,
    ) -> Result<T, PathError> {
        self.levels = self.levels.checked_sub(1).ok_or(PathError::TooDeep)?;
        let item = read(self)?;
        self.levels += 1;
        Ok(item)
    }

    pub fn segments(&mut self) -> Result<Vec<Segment>, PathError> {
        let mut segments = Vec::new();
        loop {
            if self
                .rest()
                .strip_prefix('.')
                .and_then(called_name)
                .is_some()
            {
                return Ok(segments);
            }
            let is_recursive = self.skip("..");
            let has_dot = is_recursive || self.skip(".");
            // The standard allows no white space here, and Redis only spaces.
            if has_dot && self.take_while(is_space).contains(|it| it != ' ') {
                return Err(self.expected("<string>, '*'"));
            }
            let selectors = if self.skip("[") {
                let selectors = self.list(",", Self::selector)?;
                self.expect("]")?;
                selectors
            } else if !has_dot {
                return Ok(segments);
            } else if self.skip("*") {
                vec![Selector::Wildcard]
            } else {
                match self.take_while(is_in_name) {
                    "" => return Err(self.expected("<string>, '*'")),
                    name => vec![Selector::Name(name.into())],
                }
            };
            segments.push(Segment {
                is_recursive,
                selectors,
            });
        }
    }

    fn selector(&mut self) -> Result<Selector, PathError> {
        if self.skip("*") {
            return Ok(Selector::Wildcard);
        } else if self.skip("?") {
            return Ok(Selector::Filter(Box::new(self.filter()?)));
        } else if let Some(name) = self.string()? {
            return Ok(Selector::Name(name));
        }
        let start = self.integer();
        if !self.skip(":") {
            let expected = "'<string>[,<string>,...]', '<number>', ['start:end:steps'], '*'";
            return start
                .map(Selector::Index)
                .ok_or_else(|| self.expected(expected));
        }
        let end = self.integer();
        let step = if self.skip(":") { self.integer() } else { None };
        match usize::try_from(step.unwrap_or(1)) {
            Ok(step @ 1..) => Ok(Selector::Slice { start, end, step }),
            _ => Err(self.expected("pos_number")),
        }
    }

    /// Reads an integer without leading zeros, which saturates.
    fn integer(&mut self) -> Option<i64> {
        let is_negative = self.rest().starts_with('-');
        let digits = match self.rest().as_bytes()[usize::from(is_negative)..] {
            [b'0', b'0'..=b'9', ..] => return None,
            [b'0'..=b'9', ..] => {
                self.at += usize::from(is_negative);
                self.take_while(|it| it.is_ascii_digit())
            }
            _ => return None,
        };
        let magnitude = digits.parse().unwrap_or(i64::MAX);
        Some(if is_negative { -magnitude } else { magnitude })
    }

    /// Reads a string in either kind of quotes. It has the escapes of JSON, but may also hold control characters.
    pub fn string(&mut self) -> Result<Option<String>, PathError> {
        let [quote @ (b'"' | b'\''), ref body @ ..] = *self.rest().as_bytes() else {
            return Ok(None);
        };
        let (invalid, mut rest, mut json) = (self.expected("<string>"), body, b"\"".to_vec());
        loop {
            let length = match *rest {
                [byte, ..] if byte == quote => break,
                [b'\\', byte @ (b'"' | b'\''), ..] if byte != quote => return Err(invalid),
                [b'\\', _, ..] => 2,
                [_, ..] => 1,
                [] => return Err(invalid),
            };
            match rest[..length] {
                [b'\\', b'\''] => json.push(b'\''),
                [byte @ (..0x20 | b'"')] => print_escape(byte, &mut json),
                ref other => json.extend_from_slice(other),
            }
            rest = &rest[length..];
        }
        json.push(b'"');
        self.at += body.len() - rest.len() + 2;
        let encoding = utf8(&json).and_then(parse).map_err(|_| invalid)?;
        Ok(packed::read(&encoding).as_str().map(Cow::into_owned))
    }
}
