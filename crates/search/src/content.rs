//! The values that the caller hands in, and the names of their parts.

use coterie_json::{Document, Path};

use crate::definition::Source;
use crate::error::{Result, invalid, shown};

/// The fields of a hash.
pub trait HashFields {
    /// Calls `found` with a field's value, if the field exists.
    fn get(&self, field: &[u8], found: &mut dyn FnMut(&[u8]));

    /// Calls `visit` with each field and its value.
    fn for_each(&self, visit: &mut dyn FnMut(&[u8], &[u8]));
}

impl HashFields for Vec<(Vec<u8>, Vec<u8>)> {
    fn get(&self, field: &[u8], found: &mut dyn FnMut(&[u8])) {
        if let Some((_, value)) = self.iter().find(|(name, _)| name == field) {
            found(value);
        }
    }

    fn for_each(&self, visit: &mut dyn FnMut(&[u8], &[u8])) {
        self.iter().for_each(|(name, value)| visit(name, value));
    }
}

/// The value of a key.
#[derive(Clone, Copy)]
pub enum Content<'a> {
    /// A hash.
    Hash(&'a dyn HashFields),
    /// A JSON document.
    Json(&'a Document),
}

/// The form in which a part of a JSON document is loaded. A hash field is always a text.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Form {
    /// The first match, with a number as a number.
    Typed,
    /// The first match, with a number as its exact text.
    Text,
    /// The first match as JSON.
    Json,
    /// All matches as a JSON array, as from dialect 3 on.
    Matches,
}

/// A field of a hash, or a path into a document.
#[derive(Clone)]
pub(crate) struct Selector {
    pub name: Vec<u8>,
    pub path: Option<Path>,
}

impl Selector {
    pub(crate) fn hash_field(name: &[u8]) -> Selector {
        Selector {
            name: name.to_vec(),
            path: None,
        }
    }

    pub fn parse(name: &[u8], source: Source) -> Result<Selector> {
        if source == Source::Hash {
            return Ok(Selector::hash_field(name));
        }
        let path = str::from_utf8(name)
            .ok()
            .and_then(|text| Path::parse(text).ok());
        let path = path.ok_or_else(|| invalid!("Invalid JSONPath '{}'", shown(name)))?;
        Ok(Selector {
            name: name.to_vec(),
            path: Some(path),
        })
    }

    pub fn is_singular(&self) -> bool {
        self.path.as_ref().is_none_or(Path::is_singular)
    }
}
