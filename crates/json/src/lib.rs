//! JSON documents, JSONPath and the JSON commands. `README.md` describes their formats, memory and work budget.
//!
//! This crate is internal. It must not know of the store, the log, locks or connections: a command gets its documents,
//! and returns its changes.

#![forbid(unsafe_code)]

mod budget;
mod cbor;
pub mod commands;
mod document;
mod edit;
mod location;
mod node;
mod number;
mod oldest;
mod packed;
mod parse;
mod path;
mod print;
#[cfg(test)]
mod tests;
mod tree;
mod validate;

pub use budget::{Budget, Exhausted};
pub use document::{Document, JsonType};
pub use node::{Array, Elements, Members, Node, Object, Text};
pub use number::Number;
pub use parse::SyntaxError;
pub use path::{Path, PathError};

/// The most levels of arrays and objects in a document, and of filters and parentheses in a path.
pub const LEVELS_MAX: usize = 128;

/// The most bytes in the encoding of a document, or of an edit. Unit tests reach it early.
pub(crate) const DOCUMENT_BYTES_MAX: usize = if cfg!(test) { 4 << 20 } else { 512 << 20 };
