//! Payloads of `DUMP`, each in the oldest RDB version that holds the whole value.

use coterie_store::Entry;
use coterie_types::RdbPlace;

use crate::export::{Format, put_expiring};
use crate::reader::Read;
use crate::write::put_value;
use crate::{
    Backlen, Reader, StreamFormat, VERSION, is_ambiguous, kinds, native, put_number, sign, sign_as,
};

/// RDB version of Redis 7.4, the first with expiry of fields.
const FIELD_EXPIRY_VERSION: u16 = 12;
/// RDB version of Redis 8.12, the first with expiry of members.
const MEMBER_EXPIRY_VERSION: u16 = 17;
/// RDB version of Redis 8.8. Servers that would abort on [`Backlen::Minimal`] refuse it.
const MINIMAL_BACKLEN_VERSION: u16 = 14;

/// Like [`crate::encode`], but for a later Redis where that would lose state, or could make Redis 8.8 abort. A node that
/// `is_redis_7` does so only for state that its clients see.
pub fn encode(entry: &Entry, is_compact: bool, is_redis_7: bool, now_ms: u64) -> Vec<u8> {
    let (format, mut out) = (StreamFormat::needed_by(entry, !is_redis_7), Vec::new());
    let is_minimal = (!is_redis_7 || format > StreamFormat::Groups) && is_ambiguous(entry);
    let (backlen, version) = match is_minimal {
        true => (Backlen::Minimal, MINIMAL_BACKLEN_VERSION),
        false => (Backlen::Padded, format.rdb_version()),
    };
    if entry.next_lapse().is_some() {
        put_expiring(entry, Format::Redis8, now_ms, &mut out);
    } else {
        put_value(entry, is_compact, (format, backlen), &mut out);
    }
    match out.first() {
        Some(&kinds::HASH_UNTIL) => sign_as(out, FIELD_EXPIRY_VERSION),
        Some(&kinds::SET_UNTIL) => sign_as(out, MEMBER_EXPIRY_VERSION),
        _ => sign_as(out, version),
    }
}

/// Encodes a module value that travels without the other keys; `None` for any other value.
pub fn encode_module(entry: &Entry) -> Option<Vec<u8>> {
    let (place, mut out) = (
        RdbPlace {
            key: entry.key(),
            is_alone: true,
        },
        Vec::new(),
    );
    crate::module::put_module(&**entry.module()?, place, &mut out);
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
