//! The values that the caller hands in, and the selection of their parts.

use coterie_json::{Document, Node, Path};

use crate::definition::Source;
use crate::error::{Result, invalid, shown};
use crate::value::Value;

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
    path: Option<Path>,
}

impl Selector {
    pub fn hash_field(name: &[u8]) -> Selector {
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

    pub fn select<'a>(&self, document: &'a Document) -> Result<Vec<Node<'a>>> {
        let Some(path) = &self.path else {
            return Ok(Vec::new());
        };
        path.select(document.root())
            .map_err(|error| invalid!("ERR {error}"))
    }

    pub fn load(&self, content: Content<'_>, form: Form) -> Result<Option<Value>> {
        match content {
            Content::Hash(fields) => {
                let mut value = None;
                fields.get(&self.name, &mut |found| value = Some(Value::text(found)));
                Ok(value)
            }
            Content::Json(document) => {
                let nodes = self.select(document)?;
                Ok(nodes.first().map(|&first| match (form, first) {
                    (Form::Matches, _) => json_array(&nodes),
                    (Form::Json, _) => Value::text(first.to_json()),
                    (_, Node::Null) => Value::Null,
                    (_, Node::Bool(truth)) => Value::truth(truth),
                    (_, Node::String(text)) => Value::text(text.to_bytes()),
                    (Form::Typed, Node::Number(number)) => Value::Number(number.to_f64()),
                    _ => Value::text(first.to_json()),
                }))
            }
        }
    }
}

fn json_array(nodes: &[Node<'_>]) -> Value {
    let mut text = Vec::new();
    for node in nodes {
        text.push(if text.is_empty() { b'[' } else { b',' });
        node.write_json(&mut text);
    }
    text.push(b']');
    Value::text(text)
}
