//! Module values in an entry. `coterie_types` has the traits through which the store reaches them.
//!
//! A module value is stored and merged like a string, but a large one is copied in parts. Entries share it by reference, which makes
//! the copies for rollbacks cheap, and an edit works on a snapshot while another entry still has the value.

pub(crate) mod partial;
#[cfg(test)]
mod tests;
mod transfer;

use std::sync::Arc;

pub use coterie_types::chunks::Chunk;
pub use coterie_types::{Change, DataType, Malformed, Tag, Value, command, registered};

pub use self::partial::{Part, Partial, PartialType};
pub use self::transfer::{Derived, Step, Transfer, visit_encoding};
use crate::Entry;
use crate::effect::Kind;
use crate::value::stub::{Stub, damaged};

/// Size of the largest value that a database may have when it becomes eventually consistent, where values travel in one piece.
pub const MERGED_BYTES_MAX: usize = 256 << 20;

/// See [`coterie_types::register`].
pub fn register(data_type: &'static dyn DataType) {
    coterie_types::register(&PartialType);
    coterie_types::register(data_type);
}

/// Like [`coterie_types::edit`]. The last part of a partial value leaves the whole one.
#[inline]
pub fn edit(value: &mut Arc<dyn Value>, edit: &[u8]) -> Result<(), Malformed> {
    coterie_types::edit(value, edit)?;
    if let Some(finished) = value.downcast::<Partial>().filter(|it| it.next.is_empty()) {
        *value = finished.value.clone();
    }
    Ok(())
}

/// Returns a value for a change that its other holders don't see.
pub(crate) fn unshared(value: &mut Arc<dyn Value>) -> Option<&mut dyn Value> {
    if Arc::strong_count(value) > 1 {
        *value = value.snapshot();
    }
    Arc::get_mut(value)
}

/// The type of a key's value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ValueType {
    Core(Kind),
    Module(Tag),
}

impl ValueType {
    /// Marks a [byte](Self::to_byte) that has a tag.
    pub(crate) const MODULE_BIT: u8 = 1 << 7;

    /// Returns how values of the type are stored and merged.
    pub fn kind(self) -> Kind {
        match self {
            ValueType::Core(kind) => kind,
            ValueType::Module(_) => Kind::String,
        }
    }

    /// Returns the name that `TYPE` reports.
    pub fn name(self) -> &'static str {
        match self {
            ValueType::Core(Kind::String) => "string",
            ValueType::Core(Kind::Hash) => "hash",
            ValueType::Core(Kind::Set) => "set",
            ValueType::Core(Kind::SortedSet) => "zset",
            ValueType::Core(Kind::List) => "list",
            ValueType::Core(Kind::Stream) => "stream",
            ValueType::Module(tag) => tag.data_type().map_or("unknown", DataType::name),
        }
    }

    /// Checkpoints, checksums and messages contain this byte.
    pub(crate) fn to_byte(self) -> u8 {
        match self {
            ValueType::Core(kind) => kind as u8,
            ValueType::Module(tag) => Self::MODULE_BIT | tag.0,
        }
    }

    /// Returns `None` for a type that this program lacks.
    pub(crate) fn from_byte(byte: u8) -> Option<Self> {
        match byte & Self::MODULE_BIT {
            0 => Kind::from_u8(byte).map(ValueType::Core),
            _ => known_tag(byte & !Self::MODULE_BIT).map(ValueType::Module),
        }
    }
}

impl From<Kind> for ValueType {
    fn from(kind: Kind) -> Self {
        ValueType::Core(kind)
    }
}

impl PartialEq<Kind> for ValueType {
    #[inline]
    fn eq(&self, kind: &Kind) -> bool {
        *self == ValueType::Core(*kind)
    }
}

/// Returns the tag with this number, if this program has its type. Data of another type can't be read at all.
pub(crate) fn known_tag(number: u8) -> Option<Tag> {
    let known = Tag(number).data_type().map(DataType::tag);
    if known.is_none() {
        tracing::error!(
            tag = number,
            "the data has a type that this build lacks: check its version and its features"
        );
    }
    known
}

/// Returns whether an encoded value is a partial one of a type that this program lacks.
pub(crate) fn hides_unknown_type(tag: Tag, bytes: &[u8]) -> bool {
    tag == Partial::TAG && partial::tag_within(bytes).is_some_and(|it| known_tag(it.0).is_none())
}

/// Decodes a value. Records are checksummed, so one that fails shows a bug: the key then counts as damaged.
pub(crate) fn decode(tag: Tag, bytes: &[u8]) -> Result<Arc<dyn Value>, Box<Stub>> {
    let decoded = tag.data_type().and_then(|it| it.decode(bytes).ok());
    decoded.ok_or_else(|| Box::new(damaged(ValueType::Module(tag))))
}

impl Entry {
    /// Whether it has a module value whose last part has not arrived.
    pub fn is_partial(&self) -> bool {
        self.module_tag() == Some(Partial::TAG)
    }

    /// Returns the type that clients see.
    #[inline]
    pub fn value_type(&self) -> ValueType {
        match self.stored_type() {
            ValueType::Core(Kind::Hash) if self.has_siblings() => Kind::String.into(),
            stored => stored,
        }
    }

    /// The same, except that siblings count as a hash.
    #[inline]
    pub fn stored_type(&self) -> ValueType {
        match self.module_tag() {
            Some(tag) => ValueType::Module(tag),
            None => self.kind().into(),
        }
    }
}
