//! The step that marks the matching words in returned texts, and cuts those to the fragments around them.
//!
//! It splits each text again, as indexing did, so the index needs no byte offsets.

use std::cmp::Reverse;
use std::ops::Range;
use std::sync::Arc;

use hashbrown::{HashMap, HashSet};

use super::{HashCopy, Row};
use crate::error::Result;
use crate::meter::Meter;
use crate::text::{Language, NO_STOP_WORDS, Role, for_each_term};
use crate::value::Value;

/// The options of `HIGHLIGHT`.
pub(crate) struct Tags {
    pub open: Vec<u8>,
    pub close: Vec<u8>,
}

impl Default for Tags {
    fn default() -> Tags {
        Tags {
            open: b"<b>".to_vec(),
            close: b"</b>".to_vec(),
        }
    }
}

/// The options of `SUMMARIZE`. Both numbers are positive.
pub(crate) struct Summary {
    pub fragments: usize,
    /// The most words in a fragment.
    pub words: usize,
    pub separator: Vec<u8>,
}

impl Default for Summary {
    fn default() -> Summary {
        Summary {
            fragments: 3,
            words: 20,
            separator: b"... ".to_vec(),
        }
    }
}

/// The options that apply to one field.
pub(crate) struct Style {
    pub tags: Option<Arc<Tags>>,
    pub summary: Option<Arc<Summary>>,
}

pub(crate) struct Snippets {
    /// The column with the terms by which a document has matched.
    pub words: usize,
    /// The column of `LANGUAGE_FIELD`.
    pub language: Option<usize>,
    pub default_language: Language,
    /// The texts to change, by their columns or by their fields in a whole hash.
    pub in_columns: Vec<(usize, Style)>,
    pub in_hash: HashMap<Vec<u8>, Style>,
}

struct Word {
    place: Range<usize>,
    /// The number of the term by which it matches.
    term: Option<usize>,
}

impl Snippets {
    pub(super) fn apply(&self, row: &mut Row, meter: &Meter<'_>) -> Result<()> {
        let terms = row.get(self.words).cloned().unwrap_or(Value::Null);
        let terms = terms.items().iter().filter_map(|it| match it {
            Value::Text(term) => Some(&**term),
            _ => None,
        });
        let own_language = || Language::parse(&row.get(self.language?)?.to_text()?);
        let writer = Writer {
            terms: terms.zip(0..).collect(),
            language: own_language().unwrap_or(self.default_language),
            meter,
        };
        for &(column, ref style) in &self.in_columns {
            if let Some(Value::Text(text)) = row.get(column) {
                let text = writer.rewrite(text, style)?;
                meter.reserve(text.len())?;
                row.set(column, Value::text(text));
            }
        }
        let mut hash = HashCopy::default();
        for (name, value) in row.hash.iter() {
            match self.in_hash.get(name) {
                Some(style) => hash.push(name, &writer.rewrite(value, style)?, meter)?,
                None => hash.push(name, value, meter)?,
            }
        }
        row.hash = hash;
        Ok(())
    }
}

/// Rewrites the texts of one document.
struct Writer<'a> {
    terms: HashMap<&'a [u8], usize>,
    language: Language,
    meter: &'a Meter<'a>,
}

impl Writer<'_> {
    fn rewrite(&self, text: &[u8], style: &Style) -> Result<Vec<u8>> {
        let (words, mut out) = (self.words(text)?, Vec::new());
        let Some(summary) = &style.summary else {
            self.write(text, &words, 0..words.len(), style, &mut out)?;
            return Ok(out);
        };
        let fragments = self.fragments(&words, summary)?;
        if fragments.is_empty() {
            self.write(
                text,
                &words,
                0..words.len().min(summary.words),
                style,
                &mut out,
            )?;
        }
        for fragment in fragments {
            self.write(text, &words, fragment, style, &mut out)?;
            self.append(&summary.separator, &mut out)?;
        }
        Ok(out)
    }

    /// Returns the words of a text, whose places don't overlap.
    fn words(&self, text: &[u8]) -> Result<Vec<Word>> {
        let mut words = Vec::<Word>::new();
        for_each_term(
            text,
            (self.language, &NO_STOP_WORDS),
            |place, text, role| {
                self.meter.tick(16 + text.len() / 4)?;
                let term = self.terms.get(text).copied();
                let first = words.len()
                    - words
                        .iter()
                        .rev()
                        .take_while(|it| it.place.end > place.start)
                        .count();
                match &words[first..] {
                    // A token is marked as a whole only if none of its words is.
                    inside if inside.iter().any(|it| it.term.is_some()) => {}
                    _ if role == Role::Token && term.is_none() => {}
                    _ => {
                        words.truncate(first);
                        self.meter.grow(&mut words, 1)?;
                        words.push(Word { place, term });
                    }
                }
                Ok(())
            },
        )?;
        Ok(words)
    }

    /// Returns the words of the fragments with the most distinct terms, and then the most matches, in their order in the text.
    fn fragments(&self, words: &[Word], summary: &Summary) -> Result<Vec<Range<usize>>> {
        let mut spans = Vec::<Range<usize>>::new();
        for at in (0..words.len()).filter(|&at| words[at].term.is_some()) {
            match spans.last_mut() {
                Some(span) if at - span.start < summary.words => span.end = at + 1,
                _ => {
                    self.meter.grow(&mut spans, 1)?;
                    spans.push(at..at + 1);
                }
            }
        }
        self.meter.reserve(2 * size_of_val(&spans[..]))?;
        spans.sort_by_cached_key(|span| {
            let terms = words[span.clone()].iter().filter_map(|it| it.term);
            Reverse((terms.clone().collect::<HashSet<_>>().len(), terms.count()))
        });
        spans.truncate(summary.fragments);
        spans.sort_unstable_by_key(|span| span.start);
        let mut written = 0;
        for at in 0..spans.len() {
            let next = spans.get(at + 1).map_or(words.len(), |it| it.start);
            let span = &mut spans[at];
            let context = (summary.words - span.len()) / 2;
            *span = span.start.saturating_sub(context).max(written)..(span.end + context).min(next);
            written = span.end;
        }
        Ok(spans)
    }

    /// Writes some words with what lies between them, and what lies outside them at either end of the text.
    fn write(
        &self,
        text: &[u8],
        words: &[Word],
        range: Range<usize>,
        style: &Style,
        out: &mut Vec<u8>,
    ) -> Result<()> {
        let mut at = if range.start == 0 {
            0
        } else {
            words[range.start].place.start
        };
        let copy = |part: &[u8], out: &mut Vec<u8>| match style.summary.is_some() {
            true => self.append_in_one_line(part, out),
            false => self.append(part, out),
        };
        for Word { place, term } in &words[range.clone()] {
            copy(&text[at..place.start], out)?;
            let tags = style.tags.as_deref().filter(|_| term.is_some());
            self.append(tags.map_or(&[][..], |it| &it.open), out)?;
            copy(&text[place.clone()], out)?;
            self.append(tags.map_or(&[][..], |it| &it.close), out)?;
            at = place.end;
        }
        match range.end == words.len() {
            true => copy(&text[at..], out),
            false => Ok(()),
        }
    }

    /// Turns each run of spaces and line breaks into one space, so that a line break can separate fragments.
    fn append_in_one_line(&self, text: &[u8], out: &mut Vec<u8>) -> Result<()> {
        let mut runs =
            text.chunk_by(|one, other| one.is_ascii_whitespace() == other.is_ascii_whitespace());
        runs.try_for_each(|run| match run[0].is_ascii_whitespace() {
            true if out.is_empty() || out.ends_with(b" ") => Ok(()),
            true => self.append(b" ", out),
            false => self.append(run, out),
        })
    }

    fn append(&self, text: &[u8], out: &mut Vec<u8>) -> Result<()> {
        self.meter.tick(1 + text.len() / 16)?;
        self.meter.grow(out, text.len())?;
        out.extend_from_slice(text);
        Ok(())
    }
}
