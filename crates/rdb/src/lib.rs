//! Values as Redis serialises them for `DUMP` and `RESTORE`: an RDB type, the value, the RDB version and a CRC-64.
//! Function libraries are serialised with the same parts.
//!
//! Writing produces what Redis 7.0 would write (RDB version 10), unless a value needs a later version. Reading accepts
//! every encoding back to the first ones, and later ones of Redis and Valkey. The version only tells whose type numbers
//! are used; unsupported values are recognised by their type. This crate works on bytes alone, without I/O. Input is
//! untrusted: a length is not relied on until that many bytes are there, and a value may not become larger than a record
//! of the log can hold.
//!
//! This crate is internal, and may change in any version.

mod bitmap;
mod checksum;
pub mod cold;
mod collections;
pub mod dump;
pub mod exact;
pub mod export;
pub mod file;
pub mod functions;
mod large;
mod listpack;
mod long;
mod lzf;
mod module;
mod native;
mod older;
mod parts;
mod reader;
pub mod requirement;
mod stream;
mod stream_format;
pub mod tap;
mod template;
#[cfg(test)]
mod tests;
mod write;

use coterie_store::effect::Kind;
use crc::{CRC_64_REDIS, Crc, Table};

pub use bitmap::bitmap_bytes;
pub use checksum::checksum_of_copy;
pub(crate) use listpack::Backlen;
pub use listpack::{listpack_bytes, listpack_bytes_of_number};
pub use long::Payloads;
pub use module::{AnyValue, decode_any, decode_reserved, module_type, module_version};
pub use parts::split_collection;
pub use reader::{BYTES_MAX, DecodeError, Reader};
pub(crate) use stream::{encode_groups, is_ambiguous};
pub use stream_format::StreamFormat;
pub use write::{encode, encode_exact, put_number};

/// RDB version that is written.
const VERSION: u16 = 10;
/// First RDB version of Valkey's own. Both servers write versions up to 11; those between are only Redis'.
const VALKEY_VERSION: u16 = 80;
/// Latest expiry of a field or member in Unix milliseconds, in the year 4199: Redis stores it in 46 bits. Valkey has no limit.
pub const FIELD_EXPIRY_MAX: u64 = (1 << 46) - 1;
/// Length of the version and checksum after the value.
const FOOTER_BYTES: usize = 10;

static CHECKSUM: Crc<u64, Table<16>> = Crc::<u64, Table<16>>::new(&CRC_64_REDIS);

/// RDB types of values. From 22 on, Redis and Valkey assign numbers independently.
mod kinds {
    pub const STRING: u8 = 0;
    pub const LIST: u8 = 1;
    pub const SET: u8 = 2;
    pub const SORTED_SET: u8 = 3;
    pub const HASH: u8 = 4;
    pub(crate) const SORTED_SET_2: u8 = 5;
    pub(crate) const HASH_ZIPMAP: u8 = 9;
    pub(crate) const LIST_ZIPLIST: u8 = 10;
    pub(crate) const SET_INTSET: u8 = 11;
    pub(crate) const SORTED_SET_ZIPLIST: u8 = 12;
    pub(crate) const HASH_ZIPLIST: u8 = 13;
    pub(crate) const LIST_QUICKLIST: u8 = 14;
    pub(crate) const STREAM_LISTPACKS: u8 = 15;
    pub(crate) const HASH_LISTPACK: u8 = 16;
    pub(crate) const SORTED_SET_LISTPACK: u8 = 17;
    pub(crate) const LIST_QUICKLIST_2: u8 = 18;
    pub(crate) const STREAM_LISTPACKS_2: u8 = 19;
    pub(crate) const SET_LISTPACK: u8 = 20;
    pub(crate) const STREAM_LISTPACKS_3: u8 = 21;
    /// Hashes with expiring fields, as release candidates of Redis 7.4 wrote them.
    pub(crate) const HASH_UNTIL_EARLY: u8 = 22;
    pub(crate) const HASH_LISTPACK_UNTIL_EARLY: u8 = 23;
    /// Hashes with expiring fields in later versions of Redis, which begin with the earliest expiry.
    pub(crate) const HASH_UNTIL: u8 = 24;
    pub(crate) const HASH_LISTPACK_UNTIL: u8 = 25;
    pub(crate) const STREAM_LISTPACKS_4: u8 = 26;
    pub(crate) const STREAM_LISTPACKS_5: u8 = 27;
    /// The sparse arrays of Redis 8.8.
    pub const ARRAY: u8 = 28;
    /// Hashes of Redis 8.10 that have their template before their values, or only its ID.
    pub(crate) const HASH_TEMPLATE_LISTPACK: u8 = 29;
    pub(crate) const HASH_TEMPLATE_LISTPACK_ID: u8 = 30;
    pub(crate) const HASH_TEMPLATE: u8 = 31;
    pub(crate) const HASH_TEMPLATE_ID: u8 = 32;
    /// The compressed bitmaps of Redis 8.12.
    pub const BITMAP: u8 = 33;
    /// Sets with expiring members in Redis 8.12. They are like such hashes, without the values.
    pub(crate) const SET_LISTPACK_UNTIL: u8 = 34;
    pub(crate) const SET_UNTIL: u8 = 35;
    /// A type of Redis 8.12 that is only passed over.
    pub(crate) const GCRA: u8 = 36;
    /// Hashes with expiring fields in Valkey.
    pub(crate) const VALKEY_HASH_UNTIL: u8 = 22;
    /// Values of modules, and metadata of a key that modules put before its value.
    pub(crate) const MODULE_EARLY: u8 = 6;
    pub const MODULE: u8 = 7;
    pub(crate) const MODULE_METADATA: u8 = 243;
}

/// The server whose type numbers a payload uses.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Dialect {
    /// Redis, and Valkey before 9.0.
    Redis,
    /// Valkey since 9.0.
    Valkey,
}

/// Elements with their values, and the expiry of fields that have one in Unix milliseconds.
pub type Elements = Vec<(Vec<u8>, Vec<u8>, Option<u64>)>;

/// Names with values.
pub type Pairs = Vec<(Vec<u8>, Vec<u8>)>;

/// A decoded value.
#[derive(Clone, PartialEq, Debug)]
pub enum Value {
    /// A string.
    String(Vec<u8>),
    /// The values of a list, in order.
    List(Vec<Vec<u8>>),
    /// Elements of any other collection with their values, and the attributes of a stream, both encoded as in effects.
    /// No element occurs twice.
    Elements {
        /// Type of the collection.
        kind: Kind,
        /// Elements with their values.
        elements: Elements,
        /// Attributes of a stream with their values; empty for other types.
        attributes: Pairs,
    },
}

/// Checks the footer. Returns the payload without it, and the dialect that its version belongs to.
///
/// # Errors
/// The footer is missing, or its checksum does not match.
pub fn verified(payload: &[u8]) -> Result<(&[u8], Dialect), DecodeError> {
    let length = payload.len().checked_sub(FOOTER_BYTES);
    let (value, footer) = payload.split_at(length.ok_or(DecodeError::Footer)?);
    let (version, checksum) = footer.split_at(2);
    let version = u16::from_le_bytes([version[0], version[1]]);
    let expected = || CHECKSUM.checksum(&payload[..value.len() + 2]);
    // Since version 15, Redis replicates `HIMPORT` as a `RESTORE` with the checksum 0, which stands for none.
    let has_none = checksum == [0; 8] && (15..VALKEY_VERSION).contains(&version);
    if !has_none && checksum != expected().to_le_bytes() {
        return Err(DecodeError::Footer);
    }
    let dialect = match version {
        ..VALKEY_VERSION => Dialect::Redis,
        VALKEY_VERSION.. => Dialect::Valkey,
    };
    Ok((value, dialect))
}

/// Decodes a value without its footer. Bytes after the value are ignored, as in Redis.
///
/// # Errors
/// The value is malformed or too large, belongs to a module, or has an unknown type.
pub fn decode((value, dialect): (&[u8], Dialect)) -> Result<Value, DecodeError> {
    collections::decode(value, dialect, reader::BYTES_MAX)
}

/// Appends the footer to a value.
pub fn sign(value: Vec<u8>) -> Vec<u8> {
    sign_as(value, VERSION)
}

fn sign_as(mut value: Vec<u8>, version: u16) -> Vec<u8> {
    value.extend_from_slice(&version.to_le_bytes());
    let checksum = CHECKSUM.checksum(&value);
    value.extend_from_slice(&checksum.to_le_bytes());
    value
}

#[cfg(test)]
coterie_base::unit_tests!();
