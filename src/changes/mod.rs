//! The change feed: committed changes in order, from a cursor that any node can resume. `docs/internals/changes.md` has
//! its rules.

mod cursor;
mod error;
mod item;
mod merged;
mod scope;
mod token;

pub(crate) use cursor::{Copied, Cursor, Progress};
pub(crate) use error::ChangesError;
pub(crate) use item::{Batch, Item, Items, Section, Sections};
pub(crate) use scope::{Keys, Scope};
pub(crate) use token::Token;
