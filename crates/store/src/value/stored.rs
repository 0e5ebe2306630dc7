//! Encodes a value as bytes, and decodes it, so that no client can tell. Value files contain these bytes.
//!
//! A string is its own bytes, and a module value its encoding. A collection begins with a byte for its form. A packed one follows as it is in memory, so
//! another layout needs another form. Any other follows as its layout and the effects that create it under an empty key.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use coterie_base::allocator::size_class;
use coterie_disk::tier::compression::{decompress, decompressed_len};

use crate::value::cold::{ColdError, ColdSource, Wait};
use crate::value::collection::{Collection, Small};
use crate::value::module;
use crate::{Entry, Kind, ValueType};

const PACKED: u8 = 1;
const UNPACKED: u8 = 2;

/// The value of a loaded stub, which is never changed.
#[derive(Clone)]
pub(crate) enum Value {
    Text(Bytes),
    Packed(Bytes),
    Collection(Arc<Collection>),
    Module(Arc<dyn module::Value>),
}

impl Value {
    pub(crate) fn decode(value_type: ValueType, bytes: Bytes, seed: u64) -> Option<Value> {
        let kind = match value_type {
            ValueType::Core(Kind::String) => return Some(Value::Text(bytes)),
            ValueType::Module(tag) => return module::decode(tag, &bytes).ok().map(Value::Module),
            ValueType::Core(kind) => kind,
        };
        match bytes.split_first()? {
            (&PACKED, rest) => {
                let fits = (1..=usize::from(u16::MAX)).contains(&rest.len());
                (fits && Small::of(rest).kind() == kind).then(|| Value::Packed(bytes.slice(1..)))
            }
            (&UNPACKED, rest) => Some(Value::Collection(Arc::new(Collection::decode(
                kind, rest, seed,
            )?))),
            _ => None,
        }
    }

    /// Returns it in memory of its own, so that it pins nothing of the source.
    pub(crate) fn detached(self) -> Value {
        match self {
            Value::Text(bytes) => Value::Text(Bytes::copy_from_slice(&bytes)),
            Value::Packed(bytes) => Value::Packed(Bytes::copy_from_slice(&bytes)),
            shared => shared,
        }
    }

    pub fn allocated_bytes(&self) -> usize {
        match self {
            Value::Text(bytes) | Value::Packed(bytes) => size_class(bytes.len()),
            Value::Collection(collection) => collection.allocated_bytes(),
            Value::Module(value) => value.allocated_bytes(),
        }
    }
}

impl Entry {
    /// Encodes a value that is resident or compressed.
    pub(crate) fn encode_value(&self) -> Option<Cow<'_, [u8]>> {
        if self.is_stub() {
            let frame = self.compressed()?;
            return decompress(frame, decompressed_len(frame)?)
                .ok()
                .map(Cow::Owned);
        }
        Some(match (self.own_small(), self.own_collection()) {
            (Some(_), _) => Cow::Owned([&[PACKED], self.inline()].concat()),
            (_, Some(collection)) => {
                let mut bytes = vec![UNPACKED];
                collection.encode_layout(&mut bytes);
                self.encode_as(b"", true, &mut bytes);
                Cow::Owned(bytes)
            }
            _ if let Some(value) = self.own_module() => Cow::Owned(value.encoded()),
            _ => Cow::Borrowed(self.value()),
        })
    }

    /// Returns the value of a stub, wherever it is.
    pub(crate) fn read_value(
        &self,
        source: Option<&dyn ColdSource>,
        seed: u64,
        wait: Wait,
    ) -> Result<Value, ColdError> {
        if let Some(value) = self.loaded() {
            return Ok(value.clone());
        }
        let bytes = match (self.cold_address(), source) {
            (Some(address), Some(source)) => source.read(address, self.key(), wait)?,
            (Some(_), None) => {
                return Err(ColdError::Unavailable("no value files are open".into()));
            }
            (None, _) => self
                .encode_value()
                .ok_or(ColdError::Damaged)?
                .into_owned()
                .into(),
        };
        Value::decode(self.stored_type(), bytes, seed).ok_or(ColdError::Damaged)
    }

    /// Returns a copy that is not a stub.
    pub(crate) fn to_resident(
        &self,
        source: Option<&dyn ColdSource>,
        seed: u64,
        wait: Wait,
    ) -> Result<Entry, ColdError> {
        let mut copy = self.duplicate();
        if self.is_stub() {
            copy.promote(self.read_value(source, seed, wait)?);
        }
        Ok(copy)
    }
}
