//! Reads the arguments of a command from left to right.

use coterie_protocol::text::{parse_f64, parse_u64};

use crate::error::{Error, Result, invalid, shown};

pub(crate) struct Args<'a> {
    rest: &'a [&'a [u8]],
}

impl<'a> Args<'a> {
    pub fn new(rest: &'a [&'a [u8]]) -> Self {
        Args { rest }
    }

    pub fn peek(&self) -> Option<&'a [u8]> {
        self.rest.first().copied()
    }

    pub fn next(&mut self) -> Option<&'a [u8]> {
        self.rest.split_off_first().copied()
    }

    /// Takes the next argument in upper case.
    pub fn keyword(&mut self) -> Option<String> {
        self.next().map(upper)
    }

    /// Takes the next argument if it is this keyword.
    pub(crate) fn eat(&mut self, keyword: &str) -> bool {
        let found = self
            .peek()
            .is_some_and(|next| next.eq_ignore_ascii_case(keyword.as_bytes()));
        if found {
            self.next();
        }
        found
    }

    pub fn value(&mut self, option: &str) -> Result<&'a [u8]> {
        self.next().ok_or_else(|| missing(option))
    }

    pub fn count(&mut self, option: &str) -> Result<usize> {
        count(self.value(option)?, option)
    }

    pub fn number(&mut self, option: &str) -> Result<f64> {
        number(self.value(option)?, option)
    }

    /// Takes a count and that many arguments.
    pub fn list(&mut self, option: &str) -> Result<&'a [&'a [u8]]> {
        let count = self.count(option)?;
        self.rest.split_off(..count).ok_or_else(|| missing(option))
    }

    /// Takes `AS name`, if that follows.
    pub fn alias(&mut self) -> Result<Option<&'a [u8]>> {
        self.eat("AS").then(|| self.value("AS")).transpose()
    }

    /// Takes `ASC` or `DESC`, if one follows, and returns whether the order is descending.
    pub fn descending(&mut self) -> bool {
        !self.eat("ASC") && self.eat("DESC")
    }

    /// Refuses any further argument.
    pub fn end(&self) -> Result<()> {
        self.peek()
            .map_or(Ok(()), |word| Err(unknown(&shown(word))))
    }
}

pub(crate) fn upper(word: &[u8]) -> String {
    shown(word).to_ascii_uppercase()
}

pub(crate) fn count(text: &[u8], option: &str) -> Result<usize> {
    parse_u64(text)
        .and_then(|count| usize::try_from(count).ok())
        .ok_or_else(|| mistyped(option))
}

pub(crate) fn number(text: &[u8], option: &str) -> Result<f64> {
    parse_f64(text).ok_or_else(|| mistyped(option))
}

/// Returns a property's name without its `@`.
pub(crate) fn property(word: &[u8]) -> &[u8] {
    word.strip_prefix(b"@").unwrap_or(word)
}

pub(crate) fn unknown(word: &str) -> Error {
    invalid!("Unknown argument `{word}`")
}

fn missing(option: &str) -> Error {
    invalid!("Bad arguments for {option}: Expected an argument, but none provided")
}

pub(crate) fn mistyped(option: &str) -> Error {
    invalid!("Bad arguments for {option}: Could not convert argument to expected type")
}
