//! The items of an RDB file.

use std::borrow::Cow;
use std::sync::Arc;

use super::error::{FileError, Problem};
use crate::reader::Reader;
use crate::{
    AnyValue, BYTES_MAX, CHECKSUM, Dialect, FOOTER_BYTES, VALKEY_VERSION, VERSION, Value, bitmap,
    collections, kinds, module,
};

/// The name in the [`Item::ModuleData`] before a key that Redis protects from eviction. No module has such a name.
pub const NO_EVICT: &str = "BLESS NO-EVICT";
/// The kind of the [`Item::Foreign`] that carries a command. A caller that does not know of commands thus refuses the file,
/// instead of losing writes.
const COMMAND: &str = "inline command";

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
    /// A key of a type that does not exist here, such as a module's or a path hash of Valkey 9.2. With the kind
    /// `inline command`, the name is instead a command in RESP, which changes the keys before it.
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

impl<'a> Item<'a> {
    pub(super) fn of_command(database: u64, command: &'a [u8]) -> Self {
        Item::Foreign {
            database,
            name: Cow::Borrowed(command),
            kind: COMMAND.to_owned(),
        }
    }

    /// Returns the database and the RESP of a command that Valkey has put among the keys.
    pub fn command(&self) -> Option<(u64, &[u8])> {
        match self {
            Item::Foreign {
                database,
                name,
                kind,
            } if kind == COMMAND => Some((*database, name)),
            _ => None,
        }
    }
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
    /// The version of its file, if that is later than the known ones.
    pub(super) later_version: Option<u16>,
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
    pub fn is_module_part(&self) -> bool {
        self.kind == kinds::MODULE && self.elements_before() > 0
    }

    /// Returns the name of its type and the version of its encoding, if it belongs to a module.
    pub fn module_encoding(&self) -> Option<(String, u16)> {
        let id =
            (self.kind == kinds::MODULE).then(|| Reader::new(&self.encoded, 0).number().ok())??;
        Some((module::module_name(id, 9), module::version_of(id)))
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
            later_version: self.later_version,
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

    /// Returns what a key is whose value has failed to decode, although its end was found. Modules and later servers have
    /// variants that are unknown here, and it is for the file's checksum to tell those from damage.
    ///
    /// # Errors
    /// The given one, if no server writes such a value.
    pub fn as_foreign(&self, error: FileError) -> Result<Item<'static>, FileError> {
        let kind = match (error.problem, self.module_encoding()) {
            _ if self.preceding.is_some() => return Err(error),
            (Problem::Malformed | Problem::Version(_), Some((name, version))) => {
                format!("{name} (unknown variant, encoding {version})")
            }
            (Problem::Version(version), None) => {
                format!("{} (unknown variant, RDB version {version})", self.kind)
            }
            _ => return Err(error),
        };
        Ok(Item::Foreign {
            database: self.database,
            name: Cow::Owned(self.name.to_vec()),
            kind,
        })
    }

    /// Returns the value if it is an intact string, without a copy where the file has it as it is.
    pub fn string(&self) -> Option<Cow<'a, [u8]>> {
        let Cow::Borrowed(encoded) = self.encoded else {
            return None;
        };
        let mut reader = Reader::new(encoded, BYTES_MAX);
        (self.kind == kinds::STRING).then(|| reader.string().ok())?
    }

    /// Returns the length of the string that it becomes, if it is a compressed bitmap.
    pub fn bitmap_bytes(&self) -> Option<usize> {
        (self.kind == kinds::BITMAP)
            .then(|| bitmap::length(&mut Reader::new(&self.encoded, 0)).ok())?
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
            problem: problem.in_version(self.later_version),
        }
    }
}
