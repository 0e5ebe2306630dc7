//! Turns copied values into terms, numbers and vectors, without any lock.

use coterie_protocol::text::parse_f64;
use coterie_vector::Vector;

use crate::definition::{Definition, Field, Flag, Kind};
use crate::error::{Result, at_most, invalid, shown};
use crate::extract::{Extract, Part};
use crate::geo::Point;
use crate::index::{Coordinates, Occurrence, Space};
use crate::text::{Language, Role, for_each_term, lower, push_lower};

/// The positions that are left free between the values of one field, so that no phrase spans two.
const VALUE_GAP: u32 = 100;

/// A document that is ready to be indexed, or the reason why it can't be.
pub struct Analyzed {
    pub(crate) fingerprint: u128,
    pub(crate) outcome: Result<Parts>,
}

/// The lists are in the order of the schema.
#[derive(Default)]
pub(crate) struct Parts {
    /// The dictionary's keys of all tokens, one after the other.
    keys: Vec<u8>,
    /// The end of each token's key, and its occurrence.
    tokens: Vec<(usize, Occurrence)>,
    position: u32,
    /// The number of words, weighted by their fields.
    pub length: f64,
    pub score: f64,
    pub language: Language,
    pub points: Vec<(usize, Coordinates)>,
    pub vectors: Vec<(usize, Vec<Vector>)>,
    pub sort_keys: Vec<(usize, Vec<u8>)>,
}

impl Definition {
    /// Tokenizes and parses copied values.
    pub fn analyze(&self, extract: Extract) -> Analyzed {
        Analyzed {
            fingerprint: extract.fingerprint(),
            outcome: self.parts(&extract),
        }
    }

    fn parts(&self, extract: &Extract) -> Result<Parts> {
        let mut parts = Parts {
            score: self.score,
            language: self.language,
            ..Parts::default()
        };
        parts.keys.reserve(extract.bytes().min(4096) * 5 / 4);
        parts.tokens.reserve(extract.bytes().min(4096) / 5);
        parts.mark(Space::Everything);
        let mut unseen = 0;
        for (part, place, value) in extract.values() {
            match part {
                Part::Exhausted => return Err(crate::Error::Exhausted),
                Part::Language => parts.language = Language::parse(value).unwrap_or(self.language),
                Part::Score => {
                    parts.score = parse_f64(value)
                        .filter(|score| score.is_finite())
                        .unwrap_or(self.score)
                }
                _ => {
                    let (field, is_first) = (&self.fields[place], unseen <= place);
                    parts.mark_missing(self, unseen..place);
                    unseen = place + 1;
                    parts
                        .add(self, place, part, value, is_first)
                        .map_err(|error| invalid!("{error} (field `{}`)", shown(&field.name)))?;
                }
            }
        }
        parts.mark_missing(self, unseen..self.fields.len());
        Ok(parts)
    }
}

/// Returns the list of a field, which is the last one or a new one.
fn list_of<T: Default>(lists: &mut Vec<(usize, T)>, field: usize) -> &mut T {
    if lists.last().is_none_or(|(last, _)| *last != field) {
        lists.push((field, T::default()));
    }
    &mut lists.last_mut().expect("the list was just added").1
}

fn numbers(bytes: &[u8]) -> impl Iterator<Item = f64> {
    bytes
        .as_chunks()
        .0
        .iter()
        .map(|number| f64::from_le_bytes(*number))
}

impl Parts {
    pub fn tokens(&self) -> impl ExactSizeIterator<Item = (&[u8], Occurrence)> {
        let mut start = 0;
        self.tokens.iter().map(move |&(end, occurrence)| {
            (
                &self.keys[std::mem::replace(&mut start, end)..end],
                occurrence,
            )
        })
    }

    /// Adds the empty term of a space.
    fn mark(&mut self, space: Space) {
        self.push(space, b"", Occurrence::default());
    }

    fn mark_missing(&mut self, definition: &Definition, places: std::ops::Range<usize>) {
        for place in places.filter(|&place| definition.fields[place].has(Flag::IndexMissing)) {
            self.mark(Space::Missing(place));
        }
    }

    fn add(
        &mut self,
        definition: &Definition,
        place: usize,
        part: Part,
        value: &[u8],
        is_first: bool,
    ) -> Result<()> {
        let field = &definition.fields[place];
        let is_numeric = matches!(field.kind, Kind::Numeric);
        if part == Part::Text
            && field.has(Flag::Sortable)
            && !is_numeric
            && self.sort_keys.last().is_none_or(|(last, _)| *last != place)
        {
            self.sort_keys.push((
                place,
                if field.has(Flag::Unnormalized) {
                    value.to_vec()
                } else {
                    lower(value)
                },
            ));
        }
        match (part, &field.kind) {
            (Part::Problem, _) => return Err(invalid!("{}", String::from_utf8_lossy(value))),
            (Part::Array, _) => {}
            (Part::Numbers, Kind::Numeric) => {
                list_of(&mut self.points, place).extend(numbers(value))
            }
            (_, Kind::Numeric) => {
                let number = parse_f64(value)
                    .ok_or_else(|| invalid!("Invalid numeric value: '{}'", shown(value)))?;
                list_of(&mut self.points, place).push(number);
            }
            _ if field.has(Flag::NoIndex) => {}
            (_, Kind::Text { weight }) => {
                self.position += if is_first { 0 } else { VALUE_GAP };
                self.add_text(definition, place, value, *weight)?;
            }
            (_, Kind::Tag { separator }) => self.add_tags(field, place, value, *separator),
            (_, Kind::Geo) => {
                let point = Point::parse(value)
                    .ok_or_else(|| invalid!("Invalid geo string: '{}'", shown(value)))?;
                list_of(&mut self.points, place).extend([point.latitude, point.longitude]);
            }
            (_, Kind::Vector(options)) => {
                let vector = match part {
                    Part::Numbers => options.space.parse_numbers(&Vec::from_iter(numbers(value))),
                    _ => options.space.parse_blob(value),
                };
                list_of(&mut self.vectors, place)
                    .push(vector.map_err(|error| invalid!("Could not add vector: {error}"))?);
            }
        }
        Ok(())
    }

    fn add_text(
        &mut self,
        definition: &Definition,
        place: usize,
        text: &[u8],
        weight: f64,
    ) -> Result<()> {
        let check = |position: u32| {
            at_most(
                position as usize,
                Occurrence::POSITION_MAX as usize,
                "The number of words",
            )
        };
        check(self.position)?;
        if text.is_empty() && definition.fields[place].has(Flag::IndexEmpty) {
            self.mark(Space::Tags(place));
        }
        for_each_term(
            text,
            (self.language, &definition.stop_words),
            |_, term, role| {
                match role {
                    Role::StopWord => return Ok(()),
                    Role::Word => {
                        self.position += 1;
                        self.length += weight;
                    }
                    // It shares the position of its last word.
                    Role::Token => {}
                }
                check(self.position)?;
                self.push(Space::Words, term, Occurrence::new(place, self.position));
                Ok(())
            },
        )
    }

    fn push(&mut self, space: Space, term: &[u8], occurrence: Occurrence) {
        self.keys.extend(space.prefix());
        self.keys.extend_from_slice(term);
        self.tokens.push((self.keys.len(), occurrence));
    }

    fn add_tags(&mut self, field: &Field, place: usize, text: &[u8], separator: Option<u8>) {
        for tag in text
            .split(|&byte| Some(byte) == separator)
            .map(<[u8]>::trim_ascii)
        {
            if tag.is_empty() && !field.has(Flag::IndexEmpty) {
                continue;
            }
            self.keys.extend(Space::Tags(place).prefix());
            if field.has(Flag::CaseSensitive) {
                self.keys.extend_from_slice(tag);
            } else {
                push_lower(tag, &mut self.keys);
            }
            self.tokens.push((self.keys.len(), Occurrence::default()));
        }
    }
}
