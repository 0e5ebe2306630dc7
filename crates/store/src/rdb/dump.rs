//! Payloads of `DUMP`, each in the oldest RDB version that holds the whole value.

use coterie_types::RdbPlace;

use super::export::{Format, put_expiring};
use super::reader::Read;
use super::write::put_value;
use super::{Backlen, Reader, VERSION, is_ambiguous, kinds, native, put_number, sign, sign_as};
use crate::store::Entry;

/// RDB version of Redis 7.4, the first with expiry of fields.
const FIELD_EXPIRY_VERSION: u16 = 12;
/// RDB version of Redis 8.8. Servers that would abort on [`Backlen::Minimal`] refuse it.
const MINIMAL_BACKLEN_VERSION: u16 = 14;

/// Like [`super::encode`], but for Redis 8.8 where that can't get the same payload as Redis 7.0.
pub fn encode(entry: &Entry, is_compact: bool, now_ms: u64) -> Vec<u8> {
    let mut out = Vec::new();
    if entry.next_lapse().is_some() {
        put_expiring(entry, Format::Redis8, now_ms, &mut out);
    } else {
        put_value(entry, is_compact, Backlen::Minimal, &mut out);
    }
    match out.first() {
        Some(&kinds::HASH_UNTIL) => sign_as(out, FIELD_EXPIRY_VERSION),
        _ if is_ambiguous(entry) => sign_as(out, MINIMAL_BACKLEN_VERSION),
        _ => sign(out),
    }
}

/// Encodes a module value that travels without the other keys; `None` for any other value.
#[doc(hidden)]
pub fn encode_module(entry: &Entry) -> Option<Vec<u8>> {
    let (place, mut out) = (
        RdbPlace {
            key: entry.key(),
            is_alone: true,
        },
        Vec::new(),
    );
    super::module::put_module(&**entry.module()?, place, &mut out);
    Some(sign_as(out, native::version_for(entry).unwrap_or(VERSION)))
}

/// Converts what [`encode`] makes of a hash with expiring fields to a plain hash; `None` for any other payload.
pub fn without_field_expiry(payload: &[u8]) -> Option<Vec<u8>> {
    let value = payload.strip_prefix(&[kinds::HASH_UNTIL])?;
    plain_hash(Reader::new(value, usize::MAX)).ok().map(sign)
}

fn plain_hash(mut reader: Reader<'_>) -> Read<Vec<u8>> {
    reader.array::<8>()?; // The earliest expiry.
    let (count, mut out) = (reader.number()?, vec![kinds::HASH]);
    put_number(count, &mut out);
    for _ in 0..count {
        reader.number()?; // The field's expiry.
        let pair = reader.rest();
        reader.string()?;
        reader.string()?;
        out.extend_from_slice(&pair[..pair.len() - reader.rest().len()]);
    }
    Ok(out)
}
