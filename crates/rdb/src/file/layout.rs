//! The layout of each kind of record in an RDB file, as far as it is needed to find the record's end.

use crate::{Dialect, kinds};

/// Records that are not keys.
pub mod opcodes {
    /// Redis Enterprise: hints on the next key that matter only there.
    pub(crate) const RAM_LRU: u8 = 107;
    pub(crate) const SLOT_NUMBER: u8 = 121;
    /// Redis: `BLESS` has protected the next key from eviction.
    pub const NO_EVICT: u8 = 241;
    /// Redis: a hash template. Valkey: a command that ran during a forkless synchronization, in RESP.
    pub(crate) const TEMPLATE_OR_COMMAND: u8 = 242;
    /// Redis: data that modules attach to the next key. Valkey: slots that the server was taking over.
    pub(crate) const METADATA_OR_IMPORT: u8 = 243;
    pub(crate) const SLOT_INFO: u8 = 244;
    pub const LIBRARY: u8 = 245;
    pub(crate) const MODULE_AUX: u8 = 247;
    pub const IDLE: u8 = 248;
    pub const FREQUENCY: u8 = 249;
    pub(crate) const AUX: u8 = 250;
    pub const SIZES: u8 = 251;
    pub(crate) const EXPIRY_MS: u8 = 252;
    pub(crate) const EXPIRY_SECONDS: u8 = 253;
    pub const SELECT: u8 = 254;
    pub const END: u8 = 255;
}

/// The type of the path hashes of Valkey 9.2.
const PATH_HASH: u8 = 23;

/// First version whose files end with a checksum.
const CHECKSUM_VERSION: u16 = 5;
/// The version of Redis 8.12. Earlier ones may give the numbers of its types other meanings.
const BITMAP_VERSION: u16 = 17;

/// A part of a record.
#[derive(Clone, Copy, Debug)]
pub enum Part {
    Number,
    Text,
    Bytes(u8),
    /// A score as text, behind its length in one byte.
    Score,
    /// A number, and that many times these parts.
    Many(&'static [Part]),
    /// Numbers and strings of a module, each behind its tag, up to the tag 0.
    Tagged,
    /// The number of an array's elements, the index of its next insert if it has one, and the elements.
    Array,
    /// An element of an array, behind its tag.
    Element,
    /// The field names of a hash, and then this many strings for each.
    Template(u8),
    /// The ID of a template, and a string for each of its fields.
    TemplateId,
    /// A RESP array of bulk strings, and one of those.
    Command,
    Argument,
}

use Part::{
    Array, Bytes, Command, Element, Many, Number, Score, Tagged, Template, TemplateId, Text,
};

/// The parts of each element of an array: its index and its value.
pub const ELEMENT: &[Part] = &[Number, Element];

const NODES: Part = Many(&[Text, Text]);
const IDS: Part = Many(&[Bytes(16)]);
const PENDING: Part = Many(&[Bytes(16 + 8), Number]);
const CONSUMERS_1: Part = Many(&[Text, Bytes(8), IDS]);
const CONSUMERS_3: Part = Many(&[Text, Bytes(8 + 8), IDS]);
const GROUPS_1: Part = Many(&[Text, Number, Number, PENDING, CONSUMERS_1]);
const GROUPS_2: Part = Many(&[Text, Number, Number, Number, PENDING, CONSUMERS_1]);
const GROUPS_3: Part = Many(&[Text, Number, Number, Number, PENDING, CONSUMERS_3]);
const GROUPS_5: Part = Many(&[Text, Number, Number, Number, PENDING, CONSUMERS_3, IDS]);
const PRODUCERS: Part = Many(&[Text, Many(&[Text, Number, Number])]);

/// The key, entries, length, last id, first id, highest deleted id and entries added, and then the given parts.
macro_rules! stream {
    ($($rest:expr),*) => {
        &[Text, NODES, Number, Number, Number, Number, Number, Number, Number, Number, $($rest),*]
    };
}

/// Returns the parts behind the first byte of a record; `None` if that byte is unknown.
pub fn of_record(first: u8, dialect: Dialect, version: u16) -> Option<&'static [Part]> {
    Some(match (first, dialect) {
        (opcodes::METADATA_OR_IMPORT, Dialect::Redis) => &[Many(&[Bytes(4), Tagged])],
        (opcodes::METADATA_OR_IMPORT, Dialect::Valkey) => &[Text, Many(&[Number, Number])],
        (opcodes::TEMPLATE_OR_COMMAND, Dialect::Redis) => &[Number, Many(&[Text])],
        (opcodes::TEMPLATE_OR_COMMAND, Dialect::Valkey) => &[Command],
        (opcodes::RAM_LRU | opcodes::SLOT_NUMBER, Dialect::Redis) => &[Number],
        (opcodes::NO_EVICT, Dialect::Redis) => &[],
        (opcodes::SLOT_INFO, _) => &[Number, Number, Number],
        (opcodes::LIBRARY, _) => &[Text],
        (opcodes::MODULE_AUX, _) => &[Number, Tagged],
        (opcodes::IDLE | opcodes::SELECT, _) => &[Number],
        (opcodes::FREQUENCY, _) => &[Bytes(1)],
        (opcodes::AUX, _) => &[Text, Text],
        (opcodes::SIZES, _) => &[Number, Number],
        (opcodes::EXPIRY_MS, _) => &[Bytes(8)],
        (opcodes::EXPIRY_SECONDS, _) => &[Bytes(4)],
        (opcodes::END, _) if version >= CHECKSUM_VERSION => &[Bytes(8)],
        (opcodes::END, _) => &[],
        (kinds::VALKEY_HASH_UNTIL, Dialect::Valkey) => &[Text, Many(&[Text, Text, Bytes(8)])],
        (PATH_HASH, Dialect::Valkey) => &[Text, Many(&[Text, Many(&[Text, Text])])],
        // Coterie writes these under any version, and in Valkey's dialect, which it also uses for a Coterie replica.
        (kinds::ARRAY | kinds::SET_UNTIL, _) => return of_key(first),
        (kinds::HASH_UNTIL.., Dialect::Valkey) => return None,
        (kinds::BITMAP..=kinds::GCRA, _) if version < BITMAP_VERSION => return None,
        _ => return of_key(first),
    })
}

/// Returns the parts of a key of one of Redis' types: its name, and its value.
fn of_key(kind: u8) -> Option<&'static [Part]> {
    Some(match kind {
        kinds::STRING
        | kinds::HASH_ZIPMAP..=kinds::HASH_ZIPLIST
        | kinds::HASH_LISTPACK
        | kinds::SORTED_SET_LISTPACK
        | kinds::SET_LISTPACK
        | kinds::HASH_TEMPLATE_LISTPACK_ID
        | kinds::HASH_LISTPACK_UNTIL_EARLY => &[Text, Text],
        kinds::LIST | kinds::SET | kinds::LIST_QUICKLIST => &[Text, Many(&[Text])],
        kinds::SORTED_SET => &[Text, Many(&[Text, Score])],
        kinds::SORTED_SET_2 => &[Text, Many(&[Text, Bytes(8)])],
        kinds::HASH => &[Text, Many(&[Text, Text])],
        kinds::LIST_QUICKLIST_2 => &[Text, Many(&[Number, Text])],
        kinds::HASH_UNTIL_EARLY => &[Text, Many(&[Number, Text, Text])],
        kinds::HASH_UNTIL => &[Text, Bytes(8), Many(&[Number, Text, Text])],
        kinds::HASH_LISTPACK_UNTIL => &[Text, Bytes(8), Text],
        kinds::HASH_TEMPLATE_LISTPACK => &[Text, Template(0), Text],
        kinds::HASH_TEMPLATE => &[Text, Template(1)],
        kinds::HASH_TEMPLATE_ID => &[Text, TemplateId],
        kinds::STREAM_LISTPACKS => &[Text, NODES, Number, Number, Number, GROUPS_1],
        kinds::STREAM_LISTPACKS_2 => stream![GROUPS_2],
        kinds::STREAM_LISTPACKS_3 => stream![GROUPS_3],
        kinds::STREAM_LISTPACKS_4 => stream![GROUPS_3, Number, Number, PRODUCERS, Number, Number],
        kinds::STREAM_LISTPACKS_5 => stream![GROUPS_5, Number, Number, PRODUCERS, Number, Number],
        kinds::MODULE => &[Text, Number, Tagged],
        kinds::ARRAY => &[Text, Array],
        kinds::BITMAP => &[Text, Number, Text],
        kinds::SET_LISTPACK_UNTIL => &[Text, Bytes(8), Text],
        kinds::SET_UNTIL => &[Text, Bytes(8), Many(&[Number, Text])],
        kinds::GCRA => &[Text, Number],
        _ => return None,
    })
}

/// Returns the name of a type whose layout is known, but that does not exist here.
pub fn foreign_name(kind: u8, dialect: Dialect) -> Option<&'static str> {
    match (kind, dialect) {
        (PATH_HASH, Dialect::Valkey) => Some("pathhash"),
        (kinds::GCRA, _) => Some("gcra"),
        _ => None,
    }
}
