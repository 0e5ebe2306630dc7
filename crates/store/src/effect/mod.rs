//! Effects: the state changes that commands emit, the log stores, and replicas and recovery apply.
//!
//! Effects are deterministic and small. Time and randomness are resolved before an effect is created, so applying the
//! same effects in the same order gives the same state anywhere. A record's payload is a sequence of encoded effects; a
//! multi-key transaction is one such sequence. The first effect has the record's version, and each further one the next
//! version, so that every change in a cluster has a [`Stamp`] of its own.

mod codec;
mod decode;
pub(crate) mod element_block;
#[cfg(test)]
mod tests;
mod timing;

use coterie_protocol::{DatabaseId, Incarnation, Stamp, Version};

use crate::ConsistencyMode;
use crate::value::module::Tag;

pub use crate::value::whole_value::{EncodedValue, ValueEncoder};
pub use codec::{
    EXPIRY, encode_database, encode_expiry, encode_incarnation, encode_skip, encode_stamp,
};
pub use decode::{Effects, Stamped, is_expiry, split_incarnation};
pub use element_block::ElementBlock;
pub use timing::Timing;

/// Encoding that Redis would use for a string, as reported by `OBJECT ENCODING`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub enum StringEncoding {
    /// The text of a 64-bit signed integer.
    Int = 0,
    /// At most 44 bytes, set as a whole.
    Embedded = 1,
    /// Anything longer, or edited in place.
    Raw = 2,
}

impl StringEncoding {
    /// Longest value Redis embeds in its object header, in bytes.
    const EMBEDDED_BYTES_MAX: usize = 44;

    /// Returns the encoding of a value set as a whole (`SET`, `MSET`, `GETSET`, …).
    pub fn of(value: &[u8]) -> Self {
        if value.len() <= 20 && coterie_protocol::text::parse_i64(value).is_some() {
            StringEncoding::Int
        } else {
            Self::of_text(value)
        }
    }

    /// Returns the encoding of a value that Redis does not try to read as an integer (`INCRBYFLOAT`).
    pub fn of_text(value: &[u8]) -> Self {
        if value.len() <= Self::EMBEDDED_BYTES_MAX {
            StringEncoding::Embedded
        } else {
            StringEncoding::Raw
        }
    }

    /// Returns the name that `OBJECT ENCODING` reports.
    pub fn name(self) -> &'static str {
        match self {
            StringEncoding::Int => "int",
            StringEncoding::Embedded => "embstr",
            StringEncoding::Raw => "raw",
        }
    }

    /// Returns the encoding with this number; `None` if there is none.
    pub fn from_u8(byte: u8) -> Option<Self> {
        match byte {
            0 => Some(StringEncoding::Int),
            1 => Some(StringEncoding::Embedded),
            2 => Some(StringEncoding::Raw),
            _ => None,
        }
    }
}

/// Identifies a write that must be executed exactly once, on whichever node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct OperationId {
    /// The node that has to answer the client.
    pub origin: Incarnation,
    /// Unique for the origin, and increasing.
    pub number: u64,
}

/// How an operation was executed, as earlier versions have noted it in eventually consistent databases.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct OperationKind {
    /// Whether a second node executed it, because the first did not answer.
    pub again: bool,
    /// Whether it concerns several keys.
    pub many: bool,
}

/// Type of a key's value.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[repr(u8)]
pub enum Kind {
    /// A string.
    String = 0,
    /// Fields with values.
    Hash = 1,
    /// Members.
    Set = 2,
    /// Members with scores.
    SortedSet = 3,
    /// Values at positions.
    List = 4,
    /// Entries with ids, and consumer groups.
    Stream = 5,
}

impl Kind {
    /// Returns the type with this number; `None` if there is none.
    pub fn from_u8(byte: u8) -> Option<Self> {
        match byte {
            0 => Some(Kind::String),
            1 => Some(Kind::Hash),
            2 => Some(Kind::Set),
            3 => Some(Kind::SortedSet),
            4 => Some(Kind::List),
            5 => Some(Kind::Stream),
            _ => None,
        }
    }
}

/// A state change. Times are absolute Unix milliseconds.
///
/// `CONTRIBUTING.md` lists the places that a new kind of change concerns.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Effect<'a> {
    /// The key holds exactly this string and this expiry, whatever it held before.
    Put {
        /// The key.
        key: &'a [u8],
        /// The whole value.
        value: &'a [u8],
        /// What `OBJECT ENCODING` answers.
        encoding: StringEncoding,
        /// When the key expires; `None` for never.
        expire_at: Option<u64>,
    },
    /// The key holds `offset` zeros followed by these bytes, without expiry, whatever it held before.
    PutPadded {
        /// The key.
        key: &'a [u8],
        /// Number of zeros.
        offset: u64,
        /// Bytes after the zeros.
        bytes: &'a [u8],
    },
    /// Bytes of an existing string are overwritten from `offset` on; a gap is filled with zeros.
    Splice {
        /// The key.
        key: &'a [u8],
        /// Offset of the first byte that changes.
        offset: u64,
        /// The new bytes.
        bytes: &'a [u8],
    },
    /// The key holds exactly this module value and this expiry, whatever it held before.
    ModulePut {
        /// Type of the value.
        tag: Tag,
        /// The key.
        key: &'a [u8],
        /// The whole value, as its type encodes it.
        value: &'a [u8],
        /// When the key expires; `None` for never.
        expire_at: Option<u64>,
    },
    /// An existing module value is edited. Only in linearizable databases.
    ModuleEdit {
        /// Type of the value.
        tag: Tag,
        /// The key.
        key: &'a [u8],
        /// The edit, as the type encodes it.
        edit: &'a [u8],
    },
    /// An existing key expires at this time, or never.
    ExpireAt {
        /// The key.
        key: &'a [u8],
        /// New expiry; `None` removes it.
        at: Option<u64>,
    },
    /// An element of a collection holds exactly this value. A key of another type becomes a collection of this type.
    ElementSet {
        /// Type of the collection; never a string.
        kind: Kind,
        /// The key.
        key: &'a [u8],
        /// Field of a hash, member of a set or sorted set, [`Position`](crate::Position) in a list,
        /// [`StreamId`](crate::StreamId) in a stream.
        element: &'a [u8],
        /// Value of a field or a list's element, nothing in a set, [`Score`](crate::Score) in a sorted set,
        /// encoded fields in a stream.
        value: &'a [u8],
    },
    /// Like [`Effect::ElementSet`], but the element expires at this time.
    FieldUntil {
        /// A hash or a set.
        kind: Kind,
        /// The key.
        key: &'a [u8],
        /// The field or member.
        field: &'a [u8],
        /// Its whole value; nothing in a set.
        value: &'a [u8],
        /// When the field expires.
        at: u64,
    },
    /// An existing field of a hash expires at this time, or never. Only in linearizable databases.
    FieldExpireAt {
        /// The key.
        key: &'a [u8],
        /// The field.
        field: &'a [u8],
        /// New expiry; `None` removes it.
        at: Option<u64>,
    },
    /// An element of a collection is deleted, and the key with the last one.
    ElementDelete {
        /// Type of the collection.
        kind: Kind,
        /// The key.
        key: &'a [u8],
        /// The element, as in [`Effect::ElementSet`].
        element: &'a [u8],
    },
    /// Several elements are set, each as by [`Effect::ElementSet`] or [`Effect::FieldUntil`]. Only in linearizable databases.
    BlockSet {
        /// Type of the collection.
        kind: Kind,
        /// The key.
        key: &'a [u8],
        /// Neighbouring elements of a list or stream, packed as in memory, or else an [`ElementBlock`].
        block: &'a [u8],
    },
    /// The key gets a copy of the value and expiry of another key of its partition. Only in linearizable databases.
    Copy {
        /// The key.
        key: &'a [u8],
        /// Database of the other key.
        within: DatabaseId,
        /// The other key.
        from: &'a [u8],
    },
    /// The key takes the value and expiry away from another key of its partition. It stands between a `Delete` of the key and
    /// one of the other key, for readers that only ask which keys change. Only in linearizable databases.
    Rename {
        /// The key.
        key: &'a [u8],
        /// Database of the other key.
        within: DatabaseId,
        /// The other key.
        from: &'a [u8],
    },
    /// All elements of a list, stream or sorted set within two bounds are deleted, and the key with the last one. Only in
    /// linearizable databases.
    ///
    /// The bounds are not indices: a replay over a checkpoint that lacks the key sees only some of its elements.
    RangeDelete {
        /// Type of the collection.
        kind: Kind,
        /// The key.
        key: &'a [u8],
        /// The lowest element, as in [`Effect::ElementSet`]; in a sorted set with its score in front.
        first: &'a [u8],
        /// The highest element, in the same form.
        last: &'a [u8],
    },
    /// An attribute of a stream holds exactly this value. Attributes are what a stream has besides its entries: its
    /// mark, groups, consumers and pending entries, see [`Attribute`](crate::Attribute). A key that is no stream
    /// becomes one, which may be without entries.
    AttributeSet {
        /// The key.
        key: &'a [u8],
        /// The encoded attribute.
        name: &'a [u8],
        /// Its whole value.
        value: &'a [u8],
    },
    /// An attribute of a stream is deleted.
    AttributeDelete {
        /// The key.
        key: &'a [u8],
        /// The encoded attribute.
        name: &'a [u8],
    },
    /// Entries of a stream with ids below this one are deleted.
    StreamTrim {
        /// The key.
        key: &'a [u8],
        /// The lowest id that stays.
        below: [u8; 16],
    },
    /// Total that the effect's incarnation has added to a counter since a base. Only in eventually consistent databases.
    Count {
        /// The key.
        key: &'a [u8],
        /// Stamp of the value that it adds to. Without a value, a mark before which nothing exists.
        base: Stamp,
        /// The total.
        total: i64,
        /// What this change added to the total; 0 in states.
        delta: i64,
    },
    /// Like [`Effect::Count`], for a counter in a field of a hash.
    HashCount {
        /// The key.
        key: &'a [u8],
        /// The field.
        field: &'a [u8],
        /// Stamp of the value that it adds to. Without a value, a mark before which nothing exists.
        base: Stamp,
        /// The total.
        total: i64,
        /// What this change added to the total; 0 in states.
        delta: i64,
    },
    /// A HyperLogLog sketch. Replicas merge sketches by keeping the larger value of each register. Only in eventually
    /// consistent databases.
    Sketch {
        /// The key.
        key: &'a [u8],
        /// Stamp of the value that it was made from. Without a value, a mark before which nothing exists.
        base: Stamp,
        /// The whole sketch, see [`hyperloglog`](crate::value::hyperloglog).
        value: &'a [u8],
    },
    /// The key got this type by a write of which nothing else is left. Only in encoded key states, as replicas exchange
    /// them and checkpoints hold them.
    Assertion {
        /// The key.
        key: &'a [u8],
        /// Its type.
        kind: Kind,
    },
    /// A `Put` of a string that expired, and whose value has been dropped since. Only in encoded key states, as
    /// replicas exchange them and checkpoints hold them.
    Lapsed {
        /// The key.
        key: &'a [u8],
        /// The expiry that it set.
        at: u64,
    },
    /// Everything known of the key before this version is gone. Precedes a write to a key that is absent at its
    /// coordinator, because it expired or all replicas had forgotten it. A replica that still remembers an old value
    /// that expired must not add the write to it. Only in eventually consistent databases.
    Anew {
        /// The key.
        key: &'a [u8],
        /// The GC watermark, or the version after the latest change of a key that expired.
        settled: Version,
    },
    /// Identifies the operation that made the preceding effects of its record, so that it is not executed again.
    /// Changes no key. Only in linearizable databases. Those that earlier versions logged for the others are ignored.
    /// With a reserved origin, it stores the state of a distributed transaction instead (`linearizable/intents/mod.rs`).
    Operation {
        /// Key of the operation; the first if it has several.
        key: &'a [u8],
        /// Identifies the operation.
        id: OperationId,
        /// Its origin has answered all operations with smaller numbers.
        settled: u64,
        /// How it was executed.
        kind: OperationKind,
        /// The encoded reply; empty if it is too large to be kept.
        reply: &'a [u8],
    },
    /// The key is deleted.
    Delete {
        /// The key.
        key: &'a [u8],
    },
    /// Every key of the database is deleted.
    Clear,
    /// The database and another one swap numbers.
    Swap {
        /// The other database.
        with: DatabaseId,
    },
}

/// A marker after a `Delete`: the next effects give that key the value which another key had before the record, and the record's
/// first change of the other key deletes it. Any reader may ignore or drop this.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MovedFrom<'a> {
    pub database: DatabaseId,
    pub key: &'a [u8],
    /// The number of those effects; at least 1.
    pub effects: usize,
}

/// Error for bytes that are not an effect: a program error or a newer format, since records are checksummed.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[error("malformed effect at byte {at} of a record")]
pub struct MalformedEffect {
    /// Offset of the effect in the payload.
    pub at: usize,
}

impl<'a> Effect<'a> {
    /// Whether the change writes something that clients see.
    pub fn is_write(&self) -> bool {
        matches!(
            self,
            Effect::Put { .. }
                | Effect::PutPadded { .. }
                | Effect::Splice { .. }
                | Effect::ModulePut { .. }
                | Effect::ModuleEdit { .. }
                | Effect::ElementSet { .. }
                | Effect::BlockSet { .. }
                | Effect::Copy { .. }
                | Effect::Rename { .. }
                | Effect::FieldUntil { .. }
                | Effect::FieldExpireAt { .. }
                | Effect::AttributeSet { .. }
                | Effect::Count { .. }
                | Effect::HashCount { .. }
                | Effect::Sketch { .. }
        )
    }

    /// Whether the key has a new value or none afterwards, whatever it held before.
    pub fn replaces_key(&self) -> bool {
        matches!(
            self,
            Effect::Put { .. }
                | Effect::PutPadded { .. }
                | Effect::ModulePut { .. }
                | Effect::Delete { .. }
        )
    }

    /// Whether the change is valid in this consistency mode.
    fn suits(&self, mode: ConsistencyMode) -> bool {
        match self {
            Effect::PutPadded { .. }
            | Effect::FieldExpireAt { .. }
            | Effect::Splice { .. }
            | Effect::ModuleEdit { .. }
            | Effect::BlockSet { .. }
            | Effect::Copy { .. }
            | Effect::Rename { .. }
            | Effect::RangeDelete { .. }
            | Effect::Swap { .. } => mode == ConsistencyMode::Linearizable,
            Effect::Count { .. }
            | Effect::HashCount { .. }
            | Effect::Sketch { .. }
            | Effect::Assertion { .. }
            | Effect::Lapsed { .. }
            | Effect::Anew { .. } => mode == ConsistencyMode::Eventual,
            _ => true,
        }
    }

    /// Returns the key that the change concerns; `None` for changes of a whole database.
    pub fn key(&self) -> Option<&'a [u8]> {
        match *self {
            Effect::Put { key, .. }
            | Effect::PutPadded { key, .. }
            | Effect::Splice { key, .. }
            | Effect::ModulePut { key, .. }
            | Effect::ModuleEdit { key, .. }
            | Effect::ExpireAt { key, .. }
            | Effect::ElementSet { key, .. }
            | Effect::FieldUntil { key, .. }
            | Effect::FieldExpireAt { key, .. }
            | Effect::ElementDelete { key, .. }
            | Effect::BlockSet { key, .. }
            | Effect::Copy { key, .. }
            | Effect::Rename { key, .. }
            | Effect::RangeDelete { key, .. }
            | Effect::AttributeSet { key, .. }
            | Effect::AttributeDelete { key, .. }
            | Effect::StreamTrim { key, .. }
            | Effect::Assertion { key, .. }
            | Effect::Count { key, .. }
            | Effect::HashCount { key, .. }
            | Effect::Sketch { key, .. }
            | Effect::Lapsed { key, .. }
            | Effect::Anew { key, .. }
            | Effect::Operation { key, .. }
            | Effect::Delete { key } => Some(key),
            Effect::Clear | Effect::Swap { .. } => None,
        }
    }

    /// Returns an upper bound of the encoded length, to reserve room before anything changes. Elements and attributes
    /// count as value.
    pub fn encoded_bytes_max(key: usize, value: usize) -> usize {
        // Includes an `Anew` or `Delete` that may precede it.
        2 * key + value + 64
    }
}
