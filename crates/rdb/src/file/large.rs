//! Turns a large module value into parts, since it may fit neither a request nor a record of the log.

use std::borrow::Cow;

use coterie_store::value::module::Partial;

use super::{FileError, Key};
use crate::module::{decode_as, type_of};
use crate::{AnyValue, BYTES_MAX, Dialect, Reader, exact, kinds};

/// Size in the file above which a value is split. It may be a hundred times as large in memory.
const LARGE_BYTES: usize = 512 << 10;
/// The same for an array, which an eventually consistent database takes only whole.
const LARGE_ARRAY_BYTES: usize = 64 << 20;
const PART_BYTES: usize = 256 << 10;
/// Size of the largest module value, which is in memory whole while it is split.
const MODULE_BYTES_MAX: usize = 16 * BYTES_MAX;

/// Returns whether values of an RDB type are module values here.
pub(super) fn is_module(kind: u8) -> bool {
    kind == kinds::MODULE || kind == kinds::ARRAY
}

/// Returns the size of the largest record that begins with a byte.
pub(super) fn record_bytes_max(first: u8) -> usize {
    if is_module(first) {
        MODULE_BYTES_MAX
    } else {
        BYTES_MAX
    }
}

/// The parts that are left of a key.
pub(super) struct Large {
    key: Key<'static>,
    values: exact::Values,
}

impl Large {
    /// Returns `None` if the key stays as it is.
    pub fn of(key: &Key<'_>) -> Result<Option<Large>, FileError> {
        if !is_module(key.kind) || key.encoded.len() <= LARGE_BYTES || stays_whole(key) {
            return Ok(None);
        }
        let decoded = decode_as(
            &mut Reader::new(&key.encoded, MODULE_BYTES_MAX),
            key.kind,
            key.dialect,
        );
        Ok(match decoded.map_err(|error| key.error(error.into()))? {
            AnyValue::Core(_) => None,
            AnyValue::Module(value) => Some(Large {
                key: Key {
                    kind: kinds::MODULE,
                    dialect: Dialect::Redis,
                    ..key.without_value()
                },
                values: exact::Values::of(value, PART_BYTES),
            }),
        })
    }

    pub fn next_part(&mut self) -> Option<Key<'static>> {
        let (index, value) = self
            .values
            .next()?
            .expect("a decoded value has no cold chunks");
        Some(Key {
            preceding: Some(index),
            encoded: Cow::Owned(value),
            ..self.key.clone()
        })
    }
}

/// Returns whether a value has been split already, or may be bound for a database that takes no parts.
fn stays_whole(key: &Key<'_>) -> bool {
    if key.kind == kinds::ARRAY {
        return key.encoded.len() <= LARGE_ARRAY_BYTES;
    }
    let id = Reader::new(&key.encoded, 0).number().ok();
    id.and_then(type_of)
        .is_some_and(|it| it.tag() == Partial::TAG || it.may_be_eventual())
}
