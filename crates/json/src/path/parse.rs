//! Reads paths.

use std::borrow::Cow;

use super::{Filter, Operator, Path, Segment, Selector, Term};
use crate::LEVELS_MAX;
use crate::document::Document;
use crate::node::{Node, Text};
use crate::number::Number;

/// The longest path. A parsed path takes up to a hundred times the memory of its text.
const PATH_BYTES_MAX: usize = 1 << 20;

/// Error for text that is no path, or that exceeds a limit.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum PathError {
    #[error("Error occurred on position {}, \"{before} ---->>>> {after}\", expected {expected}.", before.len())]
    Syntax {
        before: String,
        after: String,
        expected: &'static str,
    },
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
        let full = Path::full_text(text);
        let mut parser = Parser {
            text: &full,
            at: 1,
            levels: LEVELS_MAX,
        };
        let segments = parser.segments()?;
        match parser.rest() {
            "" => Ok(Path {
                segments,
                is_legacy: full != text,
            }),
            _ => Err(parser.expected("one of the following: EOI, literal, all")),
        }
    }

    /// Returns the JSONPath that a legacy path stands for, and any other path as it is.
    pub(crate) fn full_text(text: &str) -> Cow<'_, str> {
        match text.as_bytes() {
            [b'$'] | [b'$', b'.' | b'[', ..] => Cow::Borrowed(text),
            [b'.'] => Cow::Borrowed("$"),
            [b'.', ..] => Cow::Owned(format!("${text}")),
            _ => Cow::Owned(format!("$.{text}")),
        }
    }
}

struct Parser<'a> {
    text: &'a str,
    at: usize,
    /// The levels of filters and parentheses that may still be opened.
    levels: usize,
}

fn is_space(character: char) -> bool {
    matches!(character, ' ' | '\t' | '\n' | '\r')
}

fn is_in_name(character: char) -> bool {
    !is_space(character)
        && !matches!(
            character,
            '.' | '['
                | ']'
                | '('
                | ')'
                | '*'
                | ','
                | '<'
                | '>'
                | '='
                | '!'
                | '&'
                | '|'
                | '"'
                | '\''
                | '?'
        )
}

impl<'a> Parser<'a> {
    fn expected(&self, expected: &'static str) -> PathError {
        let (before, after) = self.text.split_at(self.at);
        PathError::Syntax {
            before: before.into(),
            after: after.into(),
            expected,
        }
    }

    fn take_while(&mut self, is_wanted: impl Fn(char) -> bool) -> &'a str {
        let rest = &self.text[self.at..];
        let length = rest.len() - rest.trim_start_matches(is_wanted).len();
        self.at += length;
        &rest[..length]
    }

    /// Skips white space, and returns what follows.
    fn rest(&mut self) -> &'a str {
        self.take_while(is_space);
        &self.text[self.at..]
    }

    fn skip(&mut self, token: &str) -> bool {
        let found = self.rest().starts_with(token);
        self.at += if found { token.len() } else { 0 };
        found
    }

    fn expect(&mut self, token: &'static str) -> Result<(), PathError> {
        if self.skip(token) {
            Ok(())
        } else {
            Err(self.expected(token))
        }
    }

    /// Reads one or more items between separators.
    fn list<T>(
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

    fn segments(&mut self) -> Result<Vec<Segment>, PathError> {
        let mut segments = Vec::new();
        loop {
            let is_recursive = self.skip("..");
            let has_dot = is_recursive || self.skip(".");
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
                    "" => return Err(self.expected("one of the following: literal, all")),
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
            let expected = "one of the following: string, number, range, all, filter";
            return start
                .map(Selector::Index)
                .ok_or_else(|| self.expected(expected));
        }
        let end = self.integer();
        let step = if self.skip(":") { self.integer() } else { None };
        match usize::try_from(step.unwrap_or(1)) {
            Ok(step @ 1..) => Ok(Selector::Slice { start, end, step }),
            _ => Err(self.expected("a positive step")),
        }
    }

    /// Reads an integer, which saturates.
    fn integer(&mut self) -> Option<i64> {
        let rest = self.rest();
        let is_negative = rest.starts_with('-');
        rest[usize::from(is_negative)..]
            .chars()
            .next()
            .filter(char::is_ascii_digit)?;
        self.at += usize::from(is_negative);
        let magnitude = self
            .take_while(|it| it.is_ascii_digit())
            .parse()
            .unwrap_or(i64::MAX);
        Some(if is_negative { -magnitude } else { magnitude })
    }

    /// Reads a string in either kind of quotes. A backslash that begins no escape stands for itself, as regular
    /// expressions need.
    fn string(&mut self) -> Result<Option<String>, PathError> {
        let Some(quote @ ('"' | '\'')) = self.rest().chars().next() else {
            return Ok(None);
        };
        self.at += 1;
        let mut string = String::new();
        loop {
            string.push_str(self.take_while(|it| it != quote && it != '\\'));
            let (character, length) = match self.text.as_bytes()[self.at..] {
                [] => return Err(self.expected("the end of the string")),
                [b'\\', escaped @ (b'\\' | b'"' | b'\''), ..] => (char::from(escaped), 2),
                [b'\\', ..] => ('\\', 1),
                _ => break,
            };
            string.push(character);
            self.at += length;
        }
        self.at += 1;
        Ok(Some(string))
    }

    fn filter(&mut self) -> Result<Filter, PathError> {
        self.levels = self.levels.checked_sub(1).ok_or(PathError::TooDeep)?;
        let filter = join(self.list("||", Self::conjunction)?, Filter::Any);
        self.levels += 1;
        Ok(filter)
    }

    fn conjunction(&mut self) -> Result<Filter, PathError> {
        Ok(join(self.list("&&", Self::condition)?, Filter::All))
    }

    fn condition(&mut self) -> Result<Filter, PathError> {
        const OPERATORS: [(&str, Operator); 7] = [
            ("==", Operator::Equal),
            ("!=", Operator::NotEqual),
            ("=~", Operator::Matches),
            ("<=", Operator::LessOrEqual),
            (">=", Operator::GreaterOrEqual),
            ("<", Operator::Less),
            (">", Operator::Greater),
        ];
        if self.skip("(") {
            let filter = self.filter()?;
            return self.expect(")").map(|()| filter);
        }
        let left = self.term()?;
        Ok(
            match OPERATORS.into_iter().find(|(token, _)| self.skip(token)) {
                Some((_, operator)) => Filter::Compare(left, operator, self.term()?),
                None => Filter::Exists(left),
            },
        )
    }

    fn term(&mut self) -> Result<Term, PathError> {
        if self.skip("@") {
            return self.segments().map(Term::Current);
        } else if self.skip("$") {
            return self.segments().map(Term::Root);
        } else if let Some(string) = self.string()? {
            return Ok(Term::Literal(Document::new(Node::String(Text::flat(
                string.as_bytes(),
            )))));
        }
        let start = self.at;
        let word =
            self.take_while(|it| it.is_ascii_alphanumeric() || matches!(it, '-' | '+' | '.'));
        let literal = match word {
            "true" => Some(Node::Bool(true)),
            "false" => Some(Node::Bool(false)),
            "null" => Some(Node::Null),
            _ => Number::from_text(word).map(Node::Number),
        };
        literal
            .map(|it| Term::Literal(Document::new(it)))
            .ok_or_else(|| {
                self.at = start;
                self.expected("one of the following: string, number, boolean, null, path")
            })
    }
}

fn join(filters: Vec<Filter>, joined: fn(Vec<Filter>) -> Filter) -> Filter {
    <[Filter; 1]>::try_from(filters).map_or_else(joined, |[only]| only)
}
