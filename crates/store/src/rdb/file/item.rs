//! The items of an RDB file.

use std::borrow::Cow;
use std::sync::Arc;

use super::error::{FileError, Problem};
use crate::rdb::reader::Reader;
use crate::rdb::{
    AnyValue, BYTES_MAX, CHECKSUM, Dialect, FOOTER_BYTES, VALKEY_VERSION, VERSION, Value,
    collections, kinds, module,
};

/// An item. It borrows from the bytes that were read.
#[derive(Clone, PartialEq, Debug)]
pub enum Item<'a> {
    /// A key with its value.
    Key(Key<'a>),
    /// The code of a library of functions, as `FUNCTION LOAD` takes it.
    Library(Cow<'a, [u8]>),
    /// A fact about the file or its server, such as `redis-ver`, `repl-stream-db`, or `lua` with a script.
    Aux {
        /// Name of the field.
        name: Cow<'a, [u8]>,
        /// Its value; numbers are text.
        value: Cow<'a, [u8]>,
    },
    /// A key of a type that does not exist here: a module's, an array of Redis 8.8, or a path hash of Valkey 9.2.
    Foreign {
        /// Number of the key's database.
        database: u64,
        /// Name of the key.
        name: Cow<'a, [u8]>,
        /// The nine characters that name a module's type, such as `ReJSON-RL`, or `pathhash`.
        kind: String,
    },
    /// Data of the named module that is no value: its own state, or what it attaches to the next key.
    ModuleData(String),
    /// The end of the file. Its checksum is right, or it has none.
    End,
}

/// A key. Its value has been measured, but not yet checked.
#[derive(Clone, PartialEq, Debug)]
pub struct Key<'a> {
    /// Number of its database.
    pub database: u64,
    /// Its name.
    pub name: Cow<'a, [u8]>,
    /// Its expiry in Unix milliseconds, which may have passed; at least 1.
    pub expires_at_ms: Option<u64>,
    /// Time since its last use, from a server that evicts by that.
    pub idle_seconds: Option<u64>,
    /// Logarithmic count of its uses, from a server that evicts by that.
    pub frequency: Option<u8>,
    /// Offset of its record in the file.
    pub offset: u64,
    /// Number of keys that the file announces for its database, rightly or not; 0 if it does not.
    pub announced: u64,
    /// If this is a part of a long list or stream, the number of elements in the parts before it.
    pub preceding: Option<u64>,
    pub(super) kind: u8,
    pub(super) dialect: Dialect,
    /// The field names of a hash whose record has only the values.
    pub(super) template: Option<Arc<[u8]>>,
    pub(super) encoded: Cow<'a, [u8]>,
}

impl<'a> Key<'a> {
    /// Returns 0, unless this continues a list or stream that is [read in parts](super::FileReader::in_parts). It then
    /// has to be appended to that many elements, as by `COTERIE.BACKUP APPEND`. A large module value always comes in parts,
    /// which count as one element each.
    pub fn elements_before(&self) -> u64 {
        self.preceding.unwrap_or(0)
    }

    /// Returns whether this continues a module value, and is no value by itself.
    #[doc(hidden)]
    pub fn is_module_part(&self) -> bool {
        self.kind == kinds::MODULE && self.elements_before() > 0
    }

    /// Returns a first part that has no bytes yet.
    pub(super) fn without_value(&self) -> Key<'static> {
        Key {
            database: self.database,
            name: Cow::Owned(self.name.to_vec()),
            expires_at_ms: self.expires_at_ms,
            idle_seconds: self.idle_seconds,
            frequency: self.frequency,
            offset: self.offset,
            announced: self.announced,
            preceding: Some(0),
            kind: self.kind,
            dialect: self.dialect,
            template: None,
            encoded: Cow::Borrowed(&[]),
        }
    }

    /// Decodes the value.
    ///
    /// # Errors
    /// The value is malformed or too large.
    pub fn value(&self) -> Result<Value, FileError> {
        let encoded = self.with_template();
        let mut reader = Reader::new(&encoded, BYTES_MAX);
        let value = collections::decode_as(&mut reader, self.kind, self.dialect);
        value.map_err(|error| self.error(error.into()))
    }

    /// The same, also for a module value.
    ///
    /// # Errors
    /// The value is malformed or too large.
    pub fn any_value(&self) -> Result<AnyValue, FileError> {
        let encoded = self.with_template();
        let mut reader = Reader::new(&encoded, BYTES_MAX);
        let value = module::decode_as(&mut reader, self.kind, self.dialect);
        value.map_err(|error| self.error(error.into()))
    }

    /// Returns the value if it is an intact string, without a copy where the file has it as it is.
    pub fn string(&self) -> Option<Cow<'a, [u8]>> {
        let Cow::Borrowed(encoded) = self.encoded else {
            return None;
        };
        let mut reader = Reader::new(encoded, BYTES_MAX);
        (self.kind == kinds::STRING).then(|| reader.string().ok())?
    }

    /// Returns the value as Coterie's `RESTORE` takes it.
    pub fn payload(&self) -> Vec<u8> {
        let version = match self.dialect {
            Dialect::Redis => VERSION,
            Dialect::Valkey => VALKEY_VERSION,
        };
        let encoded = self.with_template();
        let mut payload = Vec::with_capacity(1 + encoded.len() + FOOTER_BYTES);
        payload.push(self.kind);
        payload.extend_from_slice(&encoded);
        payload.extend_from_slice(&version.to_le_bytes());
        let checksum = CHECKSUM.checksum(&payload);
        payload.extend_from_slice(&checksum.to_le_bytes());
        payload
    }

    /// Returns the encoded value in a form that needs nothing else of the file.
    pub(super) fn with_template(&self) -> Cow<'_, [u8]> {
        match &self.template {
            Some(names) => [&names[..], &self.encoded[..]].concat().into(),
            None => Cow::Borrowed(&self.encoded),
        }
    }

    pub(super) fn error(&self, problem: Problem) -> FileError {
        FileError {
            offset: self.offset,
            key: Some((self.database, self.name.to_vec())),
            problem,
        }
    }
}
