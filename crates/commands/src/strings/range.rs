//! Commands on parts of a string.

use coterie_base::events::EventClasses;
use coterie_executor::cold::unreadable;
use coterie_executor::{Call, CommandError, CommandResult};
use coterie_protocol::text::parse_i64;
use coterie_store::Entry;
use coterie_store::effect::{Effect, StringEncoding};
use coterie_store::value::cold::ColdError;

use super::checked_length;
use crate::value::string_of;

/// `APPEND`: appends bytes to a string, which is created if missing.
pub fn append(call: &mut Call<'_, '_>) -> CommandResult {
    let (key, bytes) = (call.request.arg(1), call.request.arg(2));
    let (effect, length) = match string_of(call.transaction.get(call.database, key))? {
        Some(entry) => {
            let offset = entry.value().len() as u64;
            let limit = call.node.config.load().proto_max_bulk_len;
            let length = checked_length(offset, bytes.len(), limit)?;
            (Effect::Splice { key, offset, bytes }, length)
        }
        None => {
            let effect = Effect::Put {
                key,
                value: bytes,
                encoding: StringEncoding::of(bytes),
                expire_at: None,
            };
            (effect, bytes.len() as u64)
        }
    };
    call.edit(&effect)?;
    call.notify(EventClasses::STRING, "append", key);
    call.reply.integer(length as i64);
    Ok(())
}

/// `STRLEN`: returns the length of a string in bytes.
pub fn strlen(call: &mut Call<'_, '_>) -> CommandResult {
    let key = call.request.arg(1);
    let entry = string_of(call.transaction.get(call.database, key))?;
    // A stub knows the length of a cold value, but not of a lost one.
    if entry.is_some_and(Entry::is_damaged) {
        return Err(unreadable(key, ColdError::Damaged));
    }
    let length = entry.map_or(0, Entry::value_bytes);
    call.reply.integer(length as i64);
    Ok(())
}

/// `SETRANGE`: overwrites bytes of a string from an offset on.
pub fn setrange(call: &mut Call<'_, '_>) -> CommandResult {
    let (key, bytes) = (call.request.arg(1), call.request.arg(3));
    let offset = parse_i64(call.request.arg(2)).ok_or(CommandError::NotInteger)?;
    let offset =
        u64::try_from(offset).map_err(|_| CommandError::line("ERR offset is out of range"))?;
    let entry = string_of(call.transaction.get(call.database, key))?;
    let old_length = entry.map(|entry| entry.value().len() as u64);
    if bytes.is_empty() {
        call.reply.integer(old_length.unwrap_or(0) as i64);
        return Ok(());
    }
    let limit = call.node.config.load().proto_max_bulk_len;
    let end = checked_length(offset, bytes.len(), limit)?;
    let effect = match old_length {
        Some(_) => Effect::Splice { key, offset, bytes },
        None => Effect::PutPadded { key, offset, bytes },
    };
    call.edit(&effect)?;
    call.notify(EventClasses::STRING, "setrange", key);
    call.reply.integer(end.max(old_length.unwrap_or(0)) as i64);
    Ok(())
}

/// `GETRANGE` and `SUBSTR`: return part of a string.
pub fn getrange(call: &mut Call<'_, '_>) -> CommandResult {
    let start = parse_i64(call.request.arg(2)).ok_or(CommandError::NotInteger)?;
    let end = parse_i64(call.request.arg(3)).ok_or(CommandError::NotInteger)?;
    let entry = string_of(call.transaction.get(call.database, call.request.arg(1)))?;
    let value = entry.map_or(&[][..], Entry::value);
    let part = slice(value, start, end);
    call.offload_policy.allow_bytes(part.len())?;
    call.reply.bulk(part);
    Ok(())
}

/// Returns the bytes from `start` to `end`, both included. Negative positions count from the end.
fn slice(value: &[u8], start: i64, end: i64) -> &[u8] {
    // Clamping would turn two positions before the first byte into the first byte.
    if start < 0 && end < 0 && start > end {
        return &[];
    }
    let length = value.len() as i64;
    let index = |at: i64| if at < 0 { (length + at).max(0) } else { at };
    let (start, end) = (index(start), index(end).min(length - 1));
    if start > end {
        return &[];
    }
    &value[start as usize..=end as usize]
}
