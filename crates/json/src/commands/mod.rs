//! The `JSON.*` commands, as functions that change nothing: each writes its reply, and returns the writes to make.
//!
//! The caller has checked the arity that `COMMAND` reports. After an error, it discards the reply.

mod arrays;
mod create;
mod editor;
mod error;
mod inspect;
mod precision;
mod read;
mod remove;
mod scalars;
mod set;

use std::ops::AddAssign;

use coterie_protocol::text::parse_i64;
use coterie_protocol::{ReplyWriter, Request};

use crate::DOCUMENT_BYTES_MAX;
use crate::budget::{Budget, Exhausted};
use crate::document::Document;
use crate::node::Node;
use crate::parse::parse;
use crate::path::{Path, is_legacy};
use crate::print::{Printer, Style};
pub use arrays::{arrappend, arrinsert, arrpop, arrtrim};
pub use error::Error;
pub use inspect::{arrindex, arrlen, memory, objkeys, objlen, strlen, type_of};
pub use read::{get, mget, resp};
pub use remove::{clear, del, valkey_clear, valkey_del};
pub use scalars::{numincrby, nummultby, numpowby, strappend, toggle};
pub use set::{merge, mset, set};

/// The longest JSON text in a reply.
const TEXT_BYTES_MAX: usize = 2 * DOCUMENT_BYTES_MAX;

/// The function of a command.
pub type Handler = for<'a> fn(&mut Call<'a, '_, '_>) -> Outcome<'a>;

/// The writes of a command, at most one for each key.
pub type Outcome<'a> = Result<Vec<Write<'a>>, Error>;

/// The keys of a database.
pub trait Documents {
    /// Returns the document of a key, or [`Error::WrongType`].
    fn get(&self, key: &[u8]) -> Result<Option<&Document>, Error>;

    /// Asks for memory before an edit is built that repeats a value. Calls add up.
    fn allow(&self, _: Growth) -> Result<(), Exhausted> {
        Ok(())
    }
}

/// The bytes that an edit writes, and those that it replaces or removes.
#[derive(Clone, Copy, Default)]
pub struct Growth {
    pub written: usize,
    pub removed: usize,
}

impl Growth {
    /// Returns the growth of writing this many bytes in place of a value, or in addition.
    fn of(written: usize, old: Option<Node<'_>>) -> Growth {
        Growth {
            written,
            removed: old.map_or(0, Node::encoded_bytes_max),
        }
    }
}

impl AddAssign for Growth {
    fn add_assign(&mut self, other: Growth) {
        self.written += other.written;
        self.removed += other.removed;
    }
}

/// The call of a command.
pub struct Call<'a, 'd, 'r> {
    /// The arguments, of which the first is the command's name.
    pub request: Request<'a>,
    pub documents: &'d dyn Documents,
    pub reply: &'d mut ReplyWriter<'r>,
    pub budget: &'d Budget,
    /// Whether writes create the members that their paths name, as `json-auto-create-deep-paths` has it.
    pub creates_paths: bool,
}

/// A change of a key, and the name of its keyspace event.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Write<'a> {
    pub key: &'a [u8],
    pub change: Change,
    pub event: &'static str,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Change {
    /// The key gets this encoded document, and keeps its expiry.
    Put(Vec<u8>),
    /// Its document gets this edit.
    Edit(Vec<u8>),
    Delete,
}

impl<'a, 'd> Call<'a, 'd, '_> {
    fn key(&self) -> &'a [u8] {
        self.request.arg(1)
    }

    fn document_of(&self, key: &[u8]) -> Result<Option<&'d Document>, Error> {
        let document = self.documents.get(key)?;
        Ok(document.inspect(|it| self.budget.admit_document(it)))
    }

    fn document(&self) -> Result<Option<&'d Document>, Error> {
        self.document_of(self.key())
    }

    fn existing_document(&self) -> Result<&'d Document, Error> {
        self.document()?.ok_or(Error::NoKey)
    }

    /// Reads the path in an argument. Without that argument, it is the legacy path of the root.
    fn path(&self, index: usize) -> Result<Path, Error> {
        self.parse_path(self.request.get(index).unwrap_or(b"."))
    }

    fn has_legacy_path(&self, index: usize) -> bool {
        self.request.get(index).is_none_or(is_legacy)
    }

    fn parse_path(&self, text: &[u8]) -> Result<Path, Error> {
        self.budget.admit(text.len());
        self.budget.spend(text.len())?;
        Ok(Path::parse(
            str::from_utf8(text).map_err(|_| Error::NotUtf8)?,
        )?)
    }

    /// Returns the encoding of the JSON in an argument.
    fn value(&self, index: usize) -> Result<Vec<u8>, Error> {
        let text = self.request.arg(index);
        self.budget.admit(text.len());
        self.budget.spend_text(text.len())?;
        self.budget.reserve(text.len())?;
        Ok(parse(str::from_utf8(text).map_err(|_| Error::NotUtf8)?)?)
    }

    /// Does the same for a value that is not stored as it is.
    fn operand(&self, index: usize) -> Result<Vec<u8>, Error> {
        self.value(index).map_err(|error| match error {
            Error::Json(error) => Error::Operand(error),
            other => other,
        })
    }

    fn integer(&self, index: usize) -> Result<i64, Error> {
        parse_i64(self.request.arg(index)).ok_or(Error::NotInteger)
    }

    fn integer_or(&self, index: usize, default: i64) -> Result<i64, Error> {
        self.request
            .get(index)
            .map_or(Ok(default), |_| self.integer(index))
    }

    /// Returns the write of the command's key, if there is a change.
    fn writes(&self, change: Option<Change>, event: &'static str) -> Outcome<'a> {
        Ok(Vec::from_iter(change.map(|change| Write {
            key: self.key(),
            change,
            event,
        })))
    }

    /// Stops a reply that repeats parts of a large document too often.
    fn check_reply(&self) -> Result<(), Exhausted> {
        if self.reply.len() <= TEXT_BYTES_MAX {
            Ok(())
        } else {
            Err(Exhausted)
        }
    }

    /// Replies with one element for each match, which is null if the match was of another type.
    fn reply_each<T>(
        &mut self,
        results: Vec<Option<T>>,
        mut write: impl FnMut(&mut ReplyWriter<'_>, T),
    ) {
        self.reply.array(results.len());
        for result in results {
            match result {
                Some(result) => write(self.reply, result),
                None => self.reply.null(),
            }
        }
    }
}

/// Returns the JSON text that a function prints, and pays for it.
fn text(
    budget: &Budget,
    (style, capacity): (Style<'_>, usize),
    print: impl FnOnce(&mut Printer<'_>) -> Result<(), Exhausted>,
) -> Result<Vec<u8>, Exhausted> {
    let limit = budget.text_bytes_left().min(TEXT_BYTES_MAX);
    budget.reserve(capacity.min(limit))?;
    let mut out = Vec::with_capacity(capacity.min(limit));
    print(&mut Printer::new(&mut out, style, limit).paid_from(budget))?;
    budget.spend_text(out.len())?;
    Ok(out)
}

fn write_count(reply: &mut ReplyWriter<'_>, count: usize) {
    reply.integer(count as i64);
}
