//! Encoding of effects in records, checkpoints and messages.
//!
//! # Encoding
//! Each effect is a tag byte and its fields. Lengths and numbers are LEB128 varints, expiry times are
//! fixed 8-byte little-endian milliseconds since the Unix epoch.
//!
//! | tag | effect | fields |
//! | --- | --- | --- |
//! | 1 | `Put` | encoding byte, key, value |
//! | 2 | `Put` with an expiry | encoding byte, expiry, key, value |
//! | 3 | `Splice` | offset, key, bytes |
//! | 4 | `ExpireAt` | expiry, key |
//! | 5 | `ExpireAt` never | key |
//! | 6 | `Delete` | key |
//! | 7 | `Clear` | |
//! | 8 | `Swap` | database |
//! | 9 | sets the database of all following effects | database |
//! | 10 | `PutPadded` | offset, key, bytes |
//! | 11 | `ElementSet` | kind byte, key, element, value |
//! | 12 | `ElementDelete` | kind byte, key, element |
//! | 13 | `Count` | base, total (8 bytes), delta (zigzag varint), key |
//! | 14 | `HashCount` | base, total (8 bytes), delta (zigzag varint), key, field |
//! | 15 | sets the stamp of the next effect; later versions count on from it | stamp |
//! | 16 | `Lapsed` | time, key |
//! | 17 | `AttributeSet` | key, name, value |
//! | 18 | `AttributeDelete` | key, name |
//! | 19 | `StreamTrim` | id (16 bytes), key |
//! | 20 | `Assertion` | kind byte, key |
//! | 21 | `Operation` | flags byte (1 executed again, 2 several keys), origin's incarnation, number, settled, key, reply |
//! | 22 | `Sketch` | base, key, value |
//! | 23 | `FieldUntil` in a hash | expiry, key, field, value |
//! | 24 | `Anew` | version (8 bytes), key |
//! | 25 | `BlockSet` | kind byte, key, block (`value/blocks/view.rs`, `element_block.rs`) |
//! | 25 | `Copy` | 0, key, and as one string the other key's database (2 bytes) and the other key |
//! | 26 | `RangeDelete` | kind byte, key, first, last |
//! | 27 | states the [time](super::Timing) of all effects; only at the start | time (8 bytes) |
//! | 28 | sets the partition's time back to that; only after 27 | the time before (8 bytes) |
//! | 29 | `ModulePut` | type byte, key, value |
//! | 30 | `ModulePut` with an expiry | type byte, expiry, key, value |
//! | 31 | `ModuleEdit` | type byte, key, edit |
//! | 32 | `Rename` | key, the other key's database, the other key |
//! | 33 | marks the next effects as [`MovedFrom`] another key | database, key, number of effects |
//! | 36 | skips the versions of effects that were left out | their number |
//! | 37 | `FieldExpireAt` | expiry, key, field |
//! | 38 | `FieldExpireAt` never | key, field |
//! | 39 | `FieldUntil` in a set | as 23 |
//!
//! A stamp is the version in 8 little-endian bytes and the incarnation as a varint.

use coterie_protocol::{DatabaseId, Incarnation, Stamp, Version};
use coterie_types::codec::Writer;

use super::{Effect, Kind, MovedFrom};

impl Effect<'_> {
    /// Appends the encoded effect.
    pub fn encode(&self, out: &mut Vec<u8>) {
        match *self {
            Effect::Put {
                key,
                value,
                encoding,
                expire_at,
            } => {
                out.push(if expire_at.is_some() { 2 } else { 1 });
                out.push(encoding as u8);
                if let Some(at) = expire_at {
                    out.extend_from_slice(&at.to_le_bytes());
                }
                put_bytes(out, key);
                put_bytes(out, value);
            }
            Effect::PutPadded { key, offset, bytes } => {
                out.push(10);
                out.put_number(offset);
                put_bytes(out, key);
                put_bytes(out, bytes);
            }
            Effect::Splice { key, offset, bytes } => {
                out.push(3);
                out.put_number(offset);
                put_bytes(out, key);
                put_bytes(out, bytes);
            }
            Effect::ModulePut {
                tag,
                key,
                value,
                expire_at,
            } => {
                out.extend_from_slice(&[if expire_at.is_some() { 30 } else { 29 }, tag.0]);
                if let Some(at) = expire_at {
                    out.extend_from_slice(&at.to_le_bytes());
                }
                put_bytes(out, key);
                put_bytes(out, value);
            }
            Effect::ModuleEdit { tag, key, edit } => {
                out.extend_from_slice(&[31, tag.0]);
                put_bytes(out, key);
                put_bytes(out, edit);
            }
            Effect::ExpireAt { key, at } => {
                out.push(if at.is_some() { 4 } else { 5 });
                if let Some(at) = at {
                    out.extend_from_slice(&at.to_le_bytes());
                }
                put_bytes(out, key);
            }
            Effect::Delete { key } => {
                out.push(6);
                put_bytes(out, key);
            }
            Effect::ElementSet {
                kind,
                key,
                element,
                value,
            } => {
                out.extend_from_slice(&[11, kind as u8]);
                put_bytes(out, key);
                put_bytes(out, element);
                put_bytes(out, value);
            }
            Effect::FieldUntil {
                kind,
                key,
                field,
                value,
                at,
            } => {
                out.push(if kind == Kind::Set { 39 } else { 23 });
                out.extend_from_slice(&at.to_le_bytes());
                put_bytes(out, key);
                put_bytes(out, field);
                put_bytes(out, value);
            }
            Effect::FieldExpireAt { key, field, at } => {
                out.push(if at.is_some() { 37 } else { 38 });
                if let Some(at) = at {
                    out.extend_from_slice(&at.to_le_bytes());
                }
                put_bytes(out, key);
                put_bytes(out, field);
            }
            Effect::ElementDelete { kind, key, element } => {
                out.extend_from_slice(&[12, kind as u8]);
                put_bytes(out, key);
                put_bytes(out, element);
            }
            Effect::BlockSet { kind, key, block } => {
                out.extend_from_slice(&[25, kind as u8]);
                put_bytes(out, key);
                put_bytes(out, block);
            }
            Effect::Copy { key, within, from } => {
                let within = within.0.to_le_bytes();
                out.extend_from_slice(&[25, 0]);
                put_bytes(out, key);
                out.put_number((within.len() + from.len()) as u64);
                out.extend_from_slice(&within);
                out.extend_from_slice(from);
            }
            Effect::Rename { key, within, from } => {
                out.push(32);
                put_bytes(out, key);
                out.put_number(within.0.into());
                put_bytes(out, from);
            }
            Effect::RangeDelete {
                kind,
                key,
                first,
                last,
            } => {
                out.extend_from_slice(&[26, kind as u8]);
                put_bytes(out, key);
                put_bytes(out, first);
                put_bytes(out, last);
            }
            Effect::AttributeSet { key, name, value } => {
                out.push(17);
                put_bytes(out, key);
                put_bytes(out, name);
                put_bytes(out, value);
            }
            Effect::AttributeDelete { key, name } => {
                out.push(18);
                put_bytes(out, key);
                put_bytes(out, name);
            }
            Effect::StreamTrim { key, below } => {
                out.push(19);
                out.extend_from_slice(&below);
                put_bytes(out, key);
            }
            Effect::Assertion { key, kind } => {
                out.extend_from_slice(&[20, kind as u8]);
                put_bytes(out, key);
            }
            Effect::Count {
                key,
                base,
                total,
                delta,
            } => {
                out.push(13);
                put_stamp(out, base);
                out.extend_from_slice(&total.to_le_bytes());
                out.put_number(zigzag(delta));
                put_bytes(out, key);
            }
            Effect::HashCount {
                key,
                field,
                base,
                total,
                delta,
            } => {
                out.push(14);
                put_stamp(out, base);
                out.extend_from_slice(&total.to_le_bytes());
                out.put_number(zigzag(delta));
                put_bytes(out, key);
                put_bytes(out, field);
            }
            Effect::Sketch { key, base, value } => {
                out.push(22);
                put_stamp(out, base);
                put_bytes(out, key);
                put_bytes(out, value);
            }
            Effect::Lapsed { key, at } => {
                out.push(16);
                out.extend_from_slice(&at.to_le_bytes());
                put_bytes(out, key);
            }
            Effect::Anew { key, settled } => {
                out.push(24);
                out.extend_from_slice(&settled.to_bits().to_le_bytes());
                put_bytes(out, key);
            }
            Effect::Operation {
                key,
                id,
                settled,
                kind,
                reply,
            } => {
                out.push(21);
                out.push(u8::from(kind.again) | u8::from(kind.many) << 1);
                out.put_number(id.origin.0.into());
                out.put_number(id.number);
                out.put_number(settled);
                put_bytes(out, key);
                put_bytes(out, reply);
            }
            Effect::Clear => out.push(7),
            Effect::Swap { with } => {
                out.push(8);
                out.put_number(with.0.into());
            }
        }
    }
}

/// Tag of the marker that changes the database.
pub(crate) const DATABASE: u8 = 9;

/// Appends a marker that sets the database of all following effects.
pub fn encode_database(database: DatabaseId, out: &mut Vec<u8>) {
    out.push(DATABASE);
    out.put_number(database.0.into());
}

pub(crate) const MOVED_FROM: u8 = 33;

impl MovedFrom<'_> {
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.push(MOVED_FROM);
        out.put_number(self.database.0.into());
        put_bytes(out, self.key);
        out.put_number(self.effects as u64);
    }
}

/// Tag of the marker that skips versions.
pub(crate) const SKIP: u8 = 36;

/// Appends a marker that skips versions before the next effect, if there are any.
#[inline]
pub fn encode_skip(versions: u64, out: &mut Vec<u8>) {
    if versions > 0 {
        out.push(SKIP);
        out.put_number(versions);
    }
}

/// Appends a marker that sets the stamp of the next effect.
pub fn encode_stamp(stamp: Stamp, out: &mut Vec<u8>) {
    out.push(15);
    put_stamp(out, stamp);
}

/// The incarnation of logged expiries. To earlier versions they are ordinary deletions. No other stamp may have it: those of nodes
/// are lower, and the highest incarnations occur in the states of eventually consistent keys.
pub const EXPIRY: Incarnation = Incarnation(coterie_protocol::internal::request_id::CLIENT_ORIGIN);

/// Begins a payload whose effects delete keys and elements that had expired at a version.
pub fn encode_expiry(version: Version, out: &mut Vec<u8>) {
    encode_stamp(Stamp::new(version, EXPIRY), out);
}

/// Maps signed numbers near zero to small unsigned ones.
fn zigzag(value: i64) -> u64 {
    (value << 1 ^ value >> 63) as u64
}

/// Appends an incarnation. Payloads of replicated records begin with that of the node that made them.
pub fn encode_incarnation(incarnation: Incarnation, out: &mut Vec<u8>) {
    out.put_number(incarnation.0.into());
}

fn put_stamp(out: &mut Vec<u8>, stamp: Stamp) {
    out.extend_from_slice(&stamp.version.to_bits().to_le_bytes());
    out.put_number(stamp.incarnation.0.into());
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    out.put_number(bytes.len() as u64);
    out.extend_from_slice(bytes);
}

impl Effect<'_> {
    /// Changes effects that end with a `Put` of an empty string, so that a value of this many bytes has to follow.
    pub fn announce_value(encoded: &mut Vec<u8>, bytes: usize) {
        let length = encoded.pop();
        assert_eq!(length, Some(0));
        encoded.put_number(bytes as u64);
    }
}
