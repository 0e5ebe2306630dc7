//! Reads the bytes of a query or an expression from left to right.

use crate::DEPTH_MAX;
use crate::error::{Error, Result, at_most, shown};
use crate::text::{is_word_byte, word_length};

pub(crate) struct Scanner<'a> {
    text: &'a [u8],
    pub at: usize,
    depth: usize,
}

impl<'a> Scanner<'a> {
    pub fn new(text: &'a [u8]) -> Self {
        Scanner {
            text,
            at: 0,
            depth: 0,
        }
    }

    pub fn rest(&self) -> &'a [u8] {
        &self.text[self.at..]
    }

    pub(crate) fn follows_word(&self) -> bool {
        self.text[..self.at]
            .last()
            .is_some_and(|&byte| is_word_byte(byte))
    }

    pub fn take(&mut self, length: usize) -> &'a [u8] {
        self.at += length;
        &self.text[self.at - length..self.at]
    }

    pub fn take_while(&mut self, wanted: impl Fn(u8) -> bool) -> &'a [u8] {
        self.take(self.rest().iter().take_while(|&&byte| wanted(byte)).count())
    }

    pub(crate) fn skip_spaces(&mut self) {
        self.take_while(|byte| byte.is_ascii_whitespace());
    }

    /// Takes a symbol if it comes next, without any space before it.
    pub(crate) fn eat_adjacent(&mut self, symbol: &str) -> bool {
        let found = self.rest().starts_with(symbol.as_bytes());
        self.at += if found { symbol.len() } else { 0 };
        found
    }

    pub(crate) fn eat(&mut self, symbol: &str) -> bool {
        self.skip_spaces();
        self.eat_adjacent(symbol)
    }

    pub fn expect(&mut self, symbol: &str) -> Result<()> {
        if self.eat(symbol) {
            Ok(())
        } else {
            Err(self.error())
        }
    }

    /// Takes a word with its escapes, which is empty if none comes next.
    pub fn word(&mut self) -> &'a [u8] {
        self.take(word_length(self.rest()))
    }

    /// Returns the length of the text before the first unescaped byte that is one of `ends`.
    pub(crate) fn length_until(text: &[u8], ends: &[u8]) -> Option<usize> {
        let mut at = 0;
        loop {
            match text.get(at)? {
                b'\\' => at += 2,
                byte if ends.contains(byte) => return Some(at),
                _ => at += 1,
            }
        }
    }

    /// Takes the text between the quote that comes next and its partner, with its escapes.
    pub fn quoted(&mut self) -> Result<&'a [u8]> {
        let (quote, rest) = self.rest().split_first().ok_or_else(|| self.error())?;
        let length = Scanner::length_until(rest, &[*quote]).ok_or_else(|| self.error())?;
        self.at += length + 2;
        Ok(&rest[..length])
    }

    /// Enters a level of nesting, which `leave` ends.
    pub fn enter(&mut self) -> Result<()> {
        self.depth += 1;
        at_most(self.depth, DEPTH_MAX, "The depth of nesting")
    }

    pub fn leave(&mut self) {
        self.depth -= 1;
    }

    pub fn error(&self) -> Error {
        let rest = self.rest();
        let near = &rest[..word_length(rest).max(1).min(rest.len())];
        Error::Syntax {
            offset: self.at,
            near: shown(near).into_owned(),
        }
    }
}
