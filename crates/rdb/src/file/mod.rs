//! Reads an RDB file of Redis or Valkey as a stream of items, from bytes that arrive in pieces of any size.
//!
//! A file is a header, records, and a checksum. The caller keeps the bytes of a record until it is whole, so items
//! borrow from them, and bytes behind the file's end stay the caller's. Each byte is looked at a fixed number of times.
//!
//! Servers give each new layout a new type, so a file of a later version is read as far as its types are known.

mod error;
mod filter;
mod item;
mod large;
mod layout;
mod long;
mod piece;
mod trailer;
mod walk;

use std::borrow::Cow;

use crc::{Digest, Table};

use crate::module::{module_name, type_of};
use crate::reader::{Read, Reader};
use crate::template::Templates;
use crate::{BYTES_MAX, CHECKSUM, DecodeError, Dialect, bitmap, collections, kinds};
use large::Large;
use layout::opcodes;
use long::Long;
use walk::{Stop, Walk};

pub use error::{FileError, Problem};
pub use filter::ModuleFilter;
pub use item::NO_EVICT;
pub use item::{Item, Key};
pub use piece::Piece;
pub use trailer::Trailer;

const HEADER_BYTES: usize = 9;
/// The latest versions all of whose records are known.
const REDIS_VERSION_MAX: u16 = 17;
const VALKEY_VERSION_MAX: u16 = 81;

/// Tells whether a file that begins with these bytes claims to be an RDB file.
pub fn has_signature(bytes: &[u8]) -> bool {
    bytes.starts_with(b"REDIS") || bytes.starts_with(b"VALKEY")
}

/// Facts about the next key, which have records of their own.
#[derive(Default)]
struct Hints {
    expires_at_ms: Option<u64>,
    idle_seconds: Option<u64>,
    frequency: Option<u8>,
}

/// Reader of one file.
pub struct FileReader {
    /// 0 until the header has been read.
    version: u16,
    dialect: Dialect,
    offset: u64,
    checksum: Digest<'static, u64, Table<16>>,
    database: u64,
    /// Number of keys that the file announces for that database.
    announced: u64,
    hints: Hints,
    templates: Templates,
    walk: Walk,
    is_in_parts: bool,
    long: Option<Long>,
    large: Option<Large>,
    has_ended: bool,
}

impl Default for FileReader {
    fn default() -> Self {
        FileReader {
            version: 0,
            dialect: Dialect::Redis,
            offset: 0,
            checksum: CHECKSUM.digest(),
            database: 0,
            announced: 0,
            hints: Hints::default(),
            templates: Templates::default(),
            walk: Walk::default(),
            is_in_parts: false,
            long: None,
            large: None,
            has_ended: false,
        }
    }
}

impl FileReader {
    /// Creates a reader that, if `is_in_parts`, returns a long list or stream as consecutive keys with the same name.
    /// [`Key::elements_before`] tells them apart.
    pub fn in_parts(is_in_parts: bool) -> Self {
        FileReader {
            is_in_parts,
            ..FileReader::default()
        }
    }

    /// Returns the number of bytes that have been used.
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// Reads the next item. Returns how many of the bytes are used, with or without an item; the next call has to get
    /// those behind them. Without an item, it needs more. After [`Item::End`], nothing more is used.
    ///
    /// # Errors
    /// The file is damaged, or has a record whose end is unknown. The reader is of no further use then.
    pub fn read<'a>(&mut self, bytes: &'a [u8]) -> Result<(usize, Option<Item<'a>>), FileError> {
        if let Some(part) = self.next_part() {
            return Ok((0, Some(part)));
        }
        let (used, item) = self.read_unsplit(bytes)?;
        self.large = None;
        if let Some(Item::Key(key)) = &item {
            match Large::of(key) {
                Ok(large) => self.large = large,
                Err(error) => return Ok((used, Some(key.as_foreign(error)?))),
            }
        }
        Ok((used, self.next_part().or(item)))
    }

    fn next_part(&mut self) -> Option<Item<'static>> {
        self.large.as_mut()?.next_part().map(Item::Key)
    }

    /// Like [`FileReader::read`], but leaves module values as they are.
    fn read_unsplit<'a>(
        &mut self,
        bytes: &'a [u8],
    ) -> Result<(usize, Option<Item<'a>>), FileError> {
        if self.has_ended {
            return Ok((0, Some(Item::End)));
        }
        let mut used = 0;
        loop {
            let rest = &bytes[used..];
            match self.record(rest) {
                Err(Problem::Truncated) => return Ok((used, None)),
                Err(problem) => return Err(self.error(rest, problem)),
                Ok((length, item)) => {
                    self.checksum.update(&rest[..length]);
                    self.offset += length as u64;
                    used += length;
                    if item.is_some() {
                        return Ok((used, item));
                    }
                }
            }
        }
    }

    /// Reads all whole records. Returns the number of their bytes, and their items.
    pub fn read_all<'a>(&mut self, bytes: &'a [u8]) -> Result<(usize, Vec<Item<'a>>), FileError> {
        let (mut used, mut items) = (0, Vec::new());
        while !matches!(items.last(), Some(Item::End)) {
            let (length, item) = self.read(&bytes[used..])?;
            used += length;
            match item {
                Some(item) => items.push(item),
                None => break,
            }
        }
        Ok((used, items))
    }

    /// Returns the error for a file that has no more bytes than the `unused` ones, although its end has not been read.
    pub fn truncated(&self, unused: &[u8]) -> FileError {
        self.error(unused, Problem::Truncated)
    }

    /// Returns the file's version, if that is later than the known ones.
    fn later_version(&self) -> Option<u16> {
        let latest = match self.dialect {
            Dialect::Redis => REDIS_VERSION_MAX,
            Dialect::Valkey => VALKEY_VERSION_MAX,
        };
        Some(self.version).filter(|it| *it > latest)
    }

    fn error(&self, record: &[u8], problem: Problem) -> FileError {
        let problem = problem.in_version(self.later_version());
        if let Some(long) = &self.long {
            return long.key.error(problem);
        }
        let mut reader = Reader::new(record, BYTES_MAX);
        let is_key = self.version > 0 && reader.byte().is_ok_and(|first| first <= kinds::GCRA);
        let name = is_key.then(|| reader.string().ok()).flatten();
        FileError {
            offset: self.offset,
            key: name.map(|name| (self.database, name.into_owned())),
            problem,
        }
    }

    /// Reads the header or one record. Returns its length, and its item if it is one.
    fn record<'a>(&mut self, bytes: &'a [u8]) -> Result<(usize, Option<Item<'a>>), Problem> {
        if self.version == 0 {
            let header = bytes.first_chunk().ok_or(Problem::Truncated)?;
            (self.dialect, self.version) = version(header)?;
            return Ok((HEADER_BYTES, None));
        }
        let first = *bytes.first().ok_or(Problem::Truncated)?;
        if !self.walk.is_under_way() {
            let parts = layout::of_record(first, self.dialect, self.version);
            let nodes_max = long::nodes_per_part(first).filter(|_| self.is_in_parts);
            self.walk
                .begin(parts.ok_or(Problem::UnknownType(first))?, nodes_max);
            self.walk.bytes_max = large::record_bytes_max(first);
        }
        let walked = self.walk.finish(bytes, &self.templates);
        let (length, nodes_left) = walked.map_err(|stop| match stop {
            Stop::Short => Problem::Truncated,
            Stop::Malformed => Problem::Malformed,
            Stop::TooLarge => Problem::TooLarge,
        })?;
        if nodes_left > 0 || self.long.is_some() {
            return Ok((length, self.part(&bytes[..length], nodes_left)?));
        }
        let body = &bytes[1..length];
        let item = match first {
            opcodes::END => Some(self.end(body)?),
            _ => self.item(first, Reader::new(body, BYTES_MAX))?,
        };
        Ok((length, item))
    }

    /// Reads a part of a long list or stream.
    fn part(&mut self, bytes: &[u8], nodes_left: u64) -> Read<Option<Item<'static>>> {
        let mut body = Reader::new(bytes, BYTES_MAX);
        let long = match self.long.take() {
            Some(long) => long,
            None => {
                let hints = std::mem::take(&mut self.hints);
                let key = self.key_of(hints, body.byte()?, body.string()?, &[]);
                Long::new(key, body.number()?)
            }
        };
        let long = self.long.insert(long);
        long.key.offset = self.offset;
        let part = long.part(body.rest(), nodes_left)?;
        if nodes_left == 0 {
            self.long = None;
        }
        Ok(part.map(Item::Key))
    }

    fn end(&mut self, stored: &[u8]) -> Result<Item<'static>, Problem> {
        let stored = stored.try_into().map_or(0, u64::from_le_bytes);
        let mut checksum = self.checksum.clone();
        checksum.update(&[opcodes::END]);
        let computed = checksum.finalize();
        // `rdbchecksum no` writes 0.
        if stored != 0 && stored != computed {
            return Err(Problem::Checksum { stored, computed });
        }
        self.has_ended = true;
        Ok(Item::End)
    }

    fn item<'a>(&mut self, first: u8, mut body: Reader<'a>) -> Read<Option<Item<'a>>> {
        let expiry = |ms: i64| Some(ms.max(1) as u64);
        match first {
            opcodes::SELECT => (self.database, self.announced) = (body.number()?, 0),
            opcodes::SIZES => self.announced = body.number()?,
            opcodes::IDLE => self.hints.idle_seconds = Some(body.number()?),
            opcodes::FREQUENCY => self.hints.frequency = Some(body.byte()?),
            opcodes::EXPIRY_MS => {
                self.hints.expires_at_ms = expiry(i64::from_le_bytes(body.array()?));
            }
            opcodes::EXPIRY_SECONDS => {
                let seconds = i32::from_le_bytes(body.array()?);
                self.hints.expires_at_ms = expiry(i64::from(seconds) * 1000);
            }
            opcodes::TEMPLATE_OR_COMMAND => match self.dialect {
                Dialect::Redis => self.templates.add(body)?,
                Dialect::Valkey => return Ok(Some(Item::of_command(self.database, body.rest()))),
            },
            opcodes::NO_EVICT => return Ok(Some(Item::ModuleData(NO_EVICT.to_owned()))),
            opcodes::LIBRARY => return Ok(Some(Item::Library(body.string()?))),
            opcodes::AUX => {
                let (name, value) = (body.string()?, body.string()?);
                return Ok(Some(Item::Aux { name, value }));
            }
            opcodes::MODULE_AUX => {
                return Ok(Some(Item::ModuleData(module_name(body.number()?, 9))));
            }
            opcodes::METADATA_OR_IMPORT if self.dialect == Dialect::Redis => {
                body.number()?;
                let class = u64::from(u32::from_le_bytes(body.array()?));
                return Ok(Some(Item::ModuleData(module_name(class << 32, 4))));
            }
            opcodes::METADATA_OR_IMPORT
            | opcodes::SLOT_INFO
            | opcodes::RAM_LRU
            | opcodes::SLOT_NUMBER => {}
            kind => return self.key(kind, body),
        }
        Ok(None)
    }

    fn key<'a>(&mut self, kind: u8, mut body: Reader<'a>) -> Read<Option<Item<'a>>> {
        let hints = std::mem::take(&mut self.hints);
        let (database, name) = (self.database, body.string()?);
        let foreign = match kind {
            kinds::MODULE => {
                let id = Reader::new(body.rest(), 0).number()?;
                type_of(id).is_none().then(|| module_name(id, 9))
            }
            kinds::BITMAP => {
                let length = bitmap::length(&mut Reader::new(body.rest(), 0));
                length
                    .is_err()
                    .then(|| "bitmap (1 GiB or more as a string)".to_owned())
            }
            _ => layout::foreign_name(kind, self.dialect).map(String::from),
        };
        if let Some(kind) = foreign {
            return Ok(Some(Item::Foreign {
                database,
                name,
                kind,
            }));
        }
        if let kinds::HASH_TEMPLATE_ID | kinds::HASH_TEMPLATE_LISTPACK_ID = kind {
            let (kind, template, values) = self.templates.resolve(kind, body.rest())?;
            return Ok(Some(Item::Key(Key {
                template: Some(template.encoded.clone()),
                ..self.key_of(hints, kind, name, values)
            })));
        }
        // Old servers could save collections without elements, which Redis passes over, too.
        if kind != kinds::STRING && is_empty(kind, self.dialect, body.rest()) {
            return Ok(None);
        }
        Ok(Some(Item::Key(self.key_of(hints, kind, name, body.rest()))))
    }

    fn key_of<'a>(
        &self,
        hints: Hints,
        kind: u8,
        name: Cow<'a, [u8]>,
        encoded: &'a [u8],
    ) -> Key<'a> {
        Key {
            database: self.database,
            name,
            expires_at_ms: hints.expires_at_ms,
            idle_seconds: hints.idle_seconds,
            frequency: hints.frequency,
            offset: self.offset,
            announced: self.announced,
            kind,
            dialect: self.dialect,
            later_version: self.later_version(),
            preceding: None,
            template: None,
            encoded: Cow::Borrowed(encoded),
        }
    }
}

/// Tells whether a collection has no elements.
fn is_empty(kind: u8, dialect: Dialect, encoded: &[u8]) -> bool {
    let decode = || collections::decode_as(&mut Reader::new(encoded, BYTES_MAX), kind, dialect);
    // Packed encodings then end right behind their count, which spares nearly all others the decoding.
    encoded == [0] || (encoded.ends_with(&[0, 0xff]) && decode() == Err(DecodeError::Empty))
}

fn version(header: &[u8; HEADER_BYTES]) -> Result<(Dialect, u16), Problem> {
    let (dialect, digits) = match header.strip_prefix(b"VALKEY") {
        Some(digits) => (Dialect::Valkey, Some(digits)),
        None => (Dialect::Redis, header.strip_prefix(b"REDIS")),
    };
    match digits.and_then(|digits| str::from_utf8(digits).ok()?.parse().ok()) {
        None | Some(0) => Err(Problem::NotRdb),
        Some(version) => Ok((dialect, version)),
    }
}
