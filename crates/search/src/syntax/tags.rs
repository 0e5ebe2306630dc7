//! Parses the list of tags in `@field:{...}`.

use super::parser::{FieldName, PATTERN_BYTES_MAX, Parser, needs_index_empty};
use super::{Fields, Node, Scanner};
use crate::definition::Flag;
use crate::error::{Result, at_most};
use crate::index::Space;
use crate::pattern::Pattern;
use crate::text::{lower, unescape};

impl Parser<'_> {
    /// Parses what follows the opening brace.
    pub fn tags(&mut self, name: &FieldName<'_>) -> Result<Node> {
        let place = self.resolve(name, "TAG")?;
        let mut children = Vec::new();
        loop {
            self.count_operand()?;
            children.push(self.tag(place)?);
            if !self.scanner.eat("|") {
                break;
            }
        }
        self.scanner.expect("}")?;
        Ok(Node::Or(children))
    }

    /// Parses one tag or pattern. Without a field it matches nothing.
    fn tag(&mut self, place: Option<usize>) -> Result<Node> {
        let has = |flag| place.is_some_and(|place| self.context.definition.fields[place].has(flag));
        let (fold_case, allows_empty) = (!has(Flag::CaseSensitive), has(Flag::IndexEmpty));
        let fold = |text: &[u8]| {
            if fold_case {
                lower(text)
            } else {
                text.to_vec()
            }
        };
        let pattern = |pattern| match place {
            Some(place) => Node::Pattern {
                space: Space::Tags(place),
                pattern,
                fields: Fields::All,
            },
            None => Node::Nothing,
        };
        self.scanner.skip_spaces();
        if self.scanner.rest().starts_with(b"w'") {
            return Ok(pattern(Pattern::wildcard(&fold(self.wildcard()?))));
        }
        let start = self.scanner.at;
        let before = self.scanner.eat_adjacent("*");
        let text = match self.scanner.rest() {
            [b'"' | b'\'', ..] => unescape(self.scanner.quoted()?).into_owned(),
            [b'$', ..] if self.context.dialect > 1 => {
                self.scanner.at += 1;
                self.context.params.get(self.scanner.word())?.to_vec()
            }
            _ => self.bare_tag()?,
        };
        let after = self.scanner.eat_adjacent("*");
        // A star within a tag makes the whole a wildcard pattern.
        if after
            && !matches!(
                self.scanner.rest().trim_ascii_start(),
                [] | [b'|' | b'}', ..]
            )
        {
            self.scanner.at = start;
            let length = Scanner::length_until(self.scanner.rest(), b"|}")
                .ok_or_else(|| self.scanner.error())?;
            at_most(length, PATTERN_BYTES_MAX, "The length of a pattern")?;
            return Ok(pattern(Pattern::wildcard(&fold(
                self.scanner.take(length).trim_ascii_end(),
            ))));
        }
        match place.map(Space::Tags) {
            None => Ok(Node::Nothing),
            Some(space) if before || after => Ok(self.affix(space, fold(&text), before, after)),
            Some(_) if text.is_empty() && !allows_empty => Err(needs_index_empty()),
            Some(space) => Ok(Node::Exact {
                space,
                text: fold(text.trim_ascii()),
            }),
        }
    }

    /// Takes a tag without quotes. Punctuation that has no meaning here needs no escape.
    fn bare_tag(&mut self) -> Result<Vec<u8>> {
        let length =
            Scanner::length_until(self.scanner.rest(), b"|{}*").filter(|&length| length > 0);
        let length = length.ok_or_else(|| self.scanner.error())?;
        Ok(unescape(self.scanner.take(length)).into_owned())
    }
}
