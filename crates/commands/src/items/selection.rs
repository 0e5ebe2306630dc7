//! Parses the options that select a range of items.

use coterie_executor::CommandError;
use coterie_protocol::text::parse_u64;
use coterie_store::FieldRange;

use super::{Words, set_once};

#[derive(Clone, Copy, Default)]
pub(super) struct Selection<'a> {
    prefix: Option<&'a [u8]>,
    pub from: Option<&'a [u8]>,
    to: Option<&'a [u8]>,
    pub after: Option<&'a [u8]>,
    is_reversed: bool,
    pub limit: Option<usize>,
}

impl<'a> Selection<'a> {
    /// Parses the options, up to the first word that is none.
    pub fn parse(words: &mut Words<'a>) -> Result<Self, CommandError> {
        let mut selection = Selection::default();
        loop {
            if words.accept("PREFIX") {
                set_once(&mut selection.prefix, words.value()?)?;
            } else if words.accept("FROM") {
                set_once(&mut selection.from, words.value()?)?;
            } else if words.accept("TO") {
                set_once(&mut selection.to, words.value()?)?;
            } else if words.accept("AFTER") {
                set_once(&mut selection.after, words.value()?)?;
            } else if words.accept("REV") {
                selection.is_reversed = true;
            } else if words.accept("LIMIT") {
                let limit = parse_u64(words.value()?).filter(|limit| *limit > 0);
                let limit = limit.ok_or(CommandError::line(
                    "ERR The limit must be a positive integer",
                ))?;
                set_once(&mut selection.limit, limit as usize)?;
            } else {
                return Ok(selection);
            }
        }
    }

    /// Returns the options that stay the same from page to page.
    pub(crate) fn fixed_options(&self) -> Vec<&'a [u8]> {
        let mut words = Vec::from_iter(self.is_reversed.then_some(&b"REV"[..]));
        for (keyword, value) in [
            ("PREFIX", self.prefix),
            ("FROM", self.from),
            ("TO", self.to),
        ] {
            if let Some(value) = value {
                words.extend([keyword.as_bytes(), value]);
            }
        }
        words
    }

    /// Returns the intersection of all bounds.
    pub fn range(&self) -> FieldRange {
        let (above, below) = match self.is_reversed {
            true => (None, self.after),
            false => (self.after, None),
        };
        let starts = [
            self.prefix.max(self.from).map(Vec::from),
            above.map(successor),
        ];
        let ends = [
            self.prefix.and_then(end_of_prefix),
            self.to.map(successor),
            below.map(Vec::from),
        ];
        FieldRange {
            start: starts.into_iter().flatten().max().unwrap_or_default(),
            end: ends.into_iter().flatten().min(),
            is_reversed: self.is_reversed,
        }
    }
}

/// Returns the lowest name above this one.
fn successor(name: &[u8]) -> Vec<u8> {
    [name, b"\0"].concat()
}

/// Returns the lowest name above all that have this prefix, if there is one.
fn end_of_prefix(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|byte| *byte < u8::MAX)?;
    Some([&prefix[..last], &[prefix[last] + 1]].concat())
}
