//! Module values in a partition. `coterie_types` has the traits through which the store reaches them.
//!
//! A module value is stored, merged and moved to disk like a string: as a whole. Entries share it by reference, which makes
//! the copies for rollbacks cheap, and an edit works on a snapshot while another entry still has the value.

use std::sync::Arc;

use coterie_protocol::{Actor, DatabaseId, Version};
pub use coterie_types::{Change, DataType, Malformed, Tag, Value, edit, register, registered};

use super::cold::{Stub, damaged};
use super::effect::{Effect, Kind, StringEncoding};
use super::{AccessClock, Entry, Partition, Parts};

/// The type of a key's value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum ValueType {
    Core(Kind),
    Module(Tag),
}

impl ValueType {
    /// Marks a [byte](Self::to_byte) that has a tag.
    pub(super) const MODULE_BIT: u8 = 1 << 7;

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
    pub(super) fn to_byte(self) -> u8 {
        match self {
            ValueType::Core(kind) => kind as u8,
            ValueType::Module(tag) => Self::MODULE_BIT | tag.0,
        }
    }

    /// Returns `None` for a type that this program lacks.
    pub(super) fn from_byte(byte: u8) -> Option<Self> {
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
pub(super) fn known_tag(number: u8) -> Option<Tag> {
    let known = Tag(number).data_type().map(DataType::tag);
    if known.is_none() {
        tracing::error!(
            tag = number,
            "the data has a type that this build lacks: check its version and its features"
        );
    }
    known
}

/// Decodes a value. Records are checksummed, so one that fails shows a bug: the key then counts as damaged.
pub(super) fn decode(tag: Tag, bytes: &[u8]) -> Result<Arc<dyn Value>, Box<Stub>> {
    let decoded = tag.data_type().and_then(|it| it.decode(bytes).ok());
    decoded.ok_or_else(|| Box::new(damaged(ValueType::Module(tag))))
}

impl Entry {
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

impl Partition {
    /// Applies an [`Effect::ModulePut`] or an [`Effect::ModuleEdit`].
    pub(super) fn apply_module(
        &mut self,
        database: DatabaseId,
        effect: &Effect<'_>,
        (version, access): (Version, &AccessClock),
    ) {
        let outcome = match *effect {
            Effect::ModulePut {
                tag,
                key,
                value,
                expire_at,
            } => {
                let empty = Parts {
                    key,
                    value: &[],
                    encoding: StringEncoding::Raw,
                    expire_at,
                    version,
                    actor: Actor::default(),
                    access: access.initial(),
                };
                self.put(database, &empty, access);
                decode(tag, value)
                    .map(|value| self.update(database, key, version, |it| it.set_module(value)))
            }
            Effect::ModuleEdit {
                tag,
                key,
                edit: bytes,
            } => {
                self.require(database, key, Kind::String);
                let mut outcome = Ok(());
                // A replay may find the key missing, or of another type.
                let is_indexed = tag
                    .data_type()
                    .is_some_and(|it| it.may_change_indexes(bytes));
                self.update_marking(is_indexed, (database, key), version, |entry| {
                    if let Some(value) = entry.module_mut().filter(|it| it.data_type().tag() == tag)
                    {
                        outcome = edit(value, bytes)
                            .map_err(|_| Box::new(damaged(ValueType::Module(tag))));
                    }
                });
                outcome
            }
            _ => return debug_assert!(false, "not a module effect"),
        };
        if let (Err(stub), Some(key)) = (outcome, effect.key()) {
            self.replace_by_stub(database, key, *stub);
        }
    }
}
