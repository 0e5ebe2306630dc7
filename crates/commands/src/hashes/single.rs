//! Commands on single fields.

use coterie_executor::{Call, CommandResult};
use coterie_store::HashView;

use super::{hash, hash_of, set_fields};

/// `HGET`: returns the value of a field.
pub fn hget(call: &mut Call<'_, '_>) -> CommandResult {
    let field = call.request.arg(2);
    let entry = call.transaction.get(call.database, call.request.arg(1));
    match hash_of(entry)?.and_then(|hash| hash.value(field)) {
        Some(value) => {
            call.offload_policy.allow_bytes(value.len())?;
            call.reply.bulk(&value);
        }
        None => call.reply.null(),
    }
    Ok(())
}

/// `HEXISTS`: returns whether a field exists.
pub fn hexists(call: &mut Call<'_, '_>) -> CommandResult {
    let field = call.request.arg(2);
    let exists = hash(call)?.is_some_and(|hash| hash.value(field).is_some());
    call.reply.integer(exists.into());
    Ok(())
}

/// `HSTRLEN`: returns the length of a field's value in bytes.
pub fn hstrlen(call: &mut Call<'_, '_>) -> CommandResult {
    let field = call.request.arg(2);
    let value = hash(call)?.and_then(|hash| hash.value(field));
    let length = value.map_or(0, |value| value.len());
    call.reply.integer(length as i64);
    Ok(())
}

/// `HLEN`: returns the number of fields.
pub fn hlen(call: &mut Call<'_, '_>) -> CommandResult {
    let length = hash(call)?.map_or(0, HashView::len);
    call.reply.integer(length as i64);
    Ok(())
}

/// `HSETNX`: sets a field, unless it exists.
pub fn hsetnx(call: &mut Call<'_, '_>) -> CommandResult {
    let (field, value) = (call.request.arg(2), call.request.arg(3));
    let missing = hash(call)?.is_none_or(|hash| hash.value(field).is_none());
    if missing {
        set_fields(call, std::iter::once((field, value)), "hset")?;
    }
    call.reply.integer(missing.into());
    Ok(())
}
