//! Copies the indexed values out of a hash or a document, which is all that needs the caller's lock.

use coterie_json::{Array, Node};
use xxhash_rust::xxh3::xxh3_128_with_seed;

use crate::content::{Content, Form, Selector};
use crate::definition::{Definition, Field, Filter, FilterInput, Kind, Source};
use crate::error::{Error, Result};
use crate::reader::Reader;
use crate::value::Value;

const HEADER_BYTES: usize = 11;
/// Rises when text beyond ASCII gets other terms, also through a new version of Unicode in ICU. A saved index then keeps its
/// other documents, and all of its graphs.
const UNICODE_TERMS: u64 = 1;

/// The meaning of the bytes of a copied value.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Part {
    /// A hash field or a JSON string.
    Text,
    /// JSON numbers, as `f64` in little-endian order. They are one vector in a vector field.
    Numbers,
    /// An array, which shows that the field is present. Its elements follow.
    Array,
    /// The reason why the field can't be indexed.
    Problem,
    /// The value of `LANGUAGE_FIELD`.
    Language,
    /// The value of `SCORE_FIELD`.
    Score,
    /// The document is over its budget, and nothing was copied.
    Exhausted,
}

const PARTS: [Part; 7] = [
    Part::Text,
    Part::Numbers,
    Part::Array,
    Part::Problem,
    Part::Language,
    Part::Score,
    Part::Exhausted,
];

/// The indexed values of one key.
#[derive(Clone)]
pub struct Extract {
    /// Each value has its part, its field in two bytes, its length in eight, and its bytes.
    bytes: Vec<u8>,
}

impl Extract {
    /// Returns its size in memory.
    pub fn bytes(&self) -> usize {
        self.bytes.capacity()
    }

    /// Returns a hash that changes whenever an indexed value does, or the terms that it has.
    pub fn fingerprint(&self) -> u128 {
        let is_ascii =
            (self.values()).all(|(part, _, value)| part != Part::Text || value.is_ascii());
        xxh3_128_with_seed(&self.bytes, if is_ascii { 0 } else { UNICODE_TERMS })
    }

    /// Returns the values in the order of the schema, after the language and the score.
    pub(crate) fn values(&self) -> impl Iterator<Item = (Part, usize, &[u8])> {
        let mut rest = &self.bytes[..];
        std::iter::from_fn(move || {
            let (&[part, low, high, length @ ..], tail) =
                rest.split_first_chunk::<HEADER_BYTES>()?;
            let value;
            (value, rest) = tail.split_at(u64::from_le_bytes(length) as usize);
            Some((
                PARTS[usize::from(part)],
                usize::from(u16::from_le_bytes([low, high])),
                value,
            ))
        })
    }

    fn push(&mut self, part: Part, field: usize, value: &[u8]) {
        self.bytes.reserve(HEADER_BYTES + value.len());
        self.bytes.push(part as u8);
        self.bytes.extend_from_slice(&(field as u16).to_le_bytes());
        self.bytes
            .extend_from_slice(&(value.len() as u64).to_le_bytes());
        self.bytes.extend_from_slice(value);
    }

    /// Copies the values of a field. Each is paid for afterwards, since one alone takes linear time.
    fn push_field(&mut self, place: usize, field: &Field, reader: &Reader<'_>) -> Result<()> {
        if let Content::Hash(hash) = reader.content {
            let start = self.bytes.len();
            hash.get(&field.selector.name, &mut |it| {
                self.push(Part::Text, place, it)
            });
            return reader.spend(self.bytes.len() - start);
        }
        for node in reader.select(&field.selector)? {
            let start = self.bytes.len();
            self.push_json(place, &field.kind, node);
            reader.spend(self.bytes.len() - start + node.as_array().map_or(0, Array::len))?;
        }
        Ok(())
    }

    fn push_json(&mut self, field: usize, kind: &Kind, node: Node<'_>) {
        match (node, kind) {
            (Node::Array(array), Kind::Vector(_)) => {
                let numbers: Option<Vec<_>> = array
                    .iter()
                    .map(|item| item.as_f64().map(f64::to_le_bytes))
                    .collect();
                match numbers {
                    Some(numbers) => self.push(Part::Numbers, field, numbers.as_flattened()),
                    None => self.push(
                        Part::Problem,
                        field,
                        b"Invalid vector element: it must be a number",
                    ),
                }
            }
            (Node::Array(array), _) => {
                self.push(Part::Array, field, &[]);
                array
                    .iter()
                    .for_each(|item| self.push_scalar(field, kind, item));
            }
            _ => self.push_scalar(field, kind, node),
        }
    }

    fn push_scalar(&mut self, field: usize, kind: &Kind, node: Node<'_>) {
        match (node, kind) {
            (Node::Null, _) => {}
            (Node::String(text), Kind::Text { .. } | Kind::Tag { .. } | Kind::Geo) => {
                self.push(Part::Text, field, &text.to_bytes());
            }
            (Node::Bool(truth), Kind::Tag { .. }) => {
                self.push(Part::Text, field, if truth { b"true" } else { b"false" })
            }
            (Node::Number(number), Kind::Numeric) => {
                self.push(Part::Numbers, field, &number.to_f64().to_le_bytes())
            }
            _ => {
                let problem = format!(
                    "Invalid JSON type: a {} field can't hold {}",
                    kind.name(),
                    node.type_name()
                );
                self.push(Part::Problem, field, problem.as_bytes());
            }
        }
    }
}

impl Definition {
    /// Returns whether [`Definition::extract`] neither searches a document nor computes.
    pub fn extracts_directly(&self) -> bool {
        let others = self.language_field.iter().chain(&self.score_field);
        let mut all = self
            .fields
            .iter()
            .map(|field| &field.selector)
            .chain(others);
        self.filter.is_none() && all.all(Selector::is_singular)
    }

    /// Copies the indexed values. Returns `None` if the value has another type or `FILTER` rejects it.
    ///
    /// The work is at most proportional to the size of the value. One that needs more fails in [`Definition::analyze`].
    pub fn extract(&self, key: &[u8], content: Content<'_>) -> Option<Extract> {
        if matches!(content, Content::Hash(_))
            != matches!(self.source(), Source::Hash | Source::Labels)
        {
            return None;
        }
        self.copy(key, &Reader::new(content, true))
            .unwrap_or_else(|_| {
                let mut extract = Extract { bytes: Vec::new() };
                extract.push(Part::Exhausted, 0, &[]);
                Some(extract)
            })
    }

    /// Fails only with [`Error::Exhausted`].
    fn copy(&self, key: &[u8], reader: &Reader<'_>) -> Result<Option<Extract>> {
        if let Some(filter) = &self.filter
            && !filter.admits(key, reader)?
        {
            return Ok(None);
        }
        let mut extract = Extract { bytes: Vec::new() };
        for (part, selector) in [
            (Part::Language, &self.language_field),
            (Part::Score, &self.score_field),
        ] {
            if let Some(selector) = selector
                && let Some(Value::Text(text)) = reader.load(selector, Form::Text)?
            {
                extract.push(part, 0, &text);
            }
        }
        for (place, field) in self.fields.iter().enumerate() {
            extract.push_field(place, field, reader)?;
        }
        Ok(Some(extract))
    }
}

impl Filter {
    /// Evaluates it. An error in the expression, such as a missing field, rejects the document.
    pub(crate) fn admits(&self, key: &[u8], reader: &Reader<'_>) -> Result<bool> {
        let load = |input: &FilterInput| match input {
            FilterInput::Key => reader
                .spend(key.len() / 16)
                .map(|()| Some(Value::text(key))),
            FilterInput::Value(selector) => reader.load(selector, Form::Typed),
        };
        let row = self.inputs.iter().map(load).collect::<Result<Vec<_>>>()?;
        match reader.evaluate(&self.expression, &row) {
            Err(Error::Exhausted) => Err(Error::Exhausted),
            outcome => Ok(outcome.is_ok_and(|value| value.is_true())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Indexes of data format 11 have the hash without a seed for every document.
    #[test]
    fn a_saved_index_is_outdated_only_in_documents_beyond_ascii() {
        for (text, is_current) in [("plain", true), ("“quoted”", false)] {
            let mut extract = Extract { bytes: Vec::new() };
            extract.push(Part::Text, 200, text.as_bytes());
            let saved = xxhash_rust::xxh3::xxh3_128(&extract.bytes);
            assert_eq!(extract.fingerprint() == saved, is_current);
        }
    }
}
