//! Strings as counters.

use coterie_base::events::EventClasses;
use coterie_base::long_double;
use coterie_executor::{Call, CommandError, CommandResult};
use coterie_protocol::text::parse_i64;
use coterie_store::Entry;
use coterie_store::effect::{Effect, StringEncoding};

use crate::value::string_of;

/// `INCR`: adds 1 to an integer.
pub fn incr(call: &mut Call<'_, '_>) -> CommandResult {
    add(call, 1)
}

/// `DECR`: subtracts 1 from an integer.
pub fn decr(call: &mut Call<'_, '_>) -> CommandResult {
    add(call, -1)
}

/// `INCRBY`: adds a number to an integer.
pub fn incrby(call: &mut Call<'_, '_>) -> CommandResult {
    let increment = parse_i64(call.request.arg(2)).ok_or(CommandError::NotInteger)?;
    add(call, increment)
}

/// `DECRBY`: subtracts a number from an integer.
pub fn decrby(call: &mut Call<'_, '_>) -> CommandResult {
    let decrement = parse_i64(call.request.arg(2)).ok_or(CommandError::NotInteger)?;
    let increment = decrement
        .checked_neg()
        .ok_or(CommandError::line("ERR decrement would overflow"))?;
    add(call, increment)
}

fn add(call: &mut Call<'_, '_>, increment: i64) -> CommandResult {
    let key = call.request.arg(1);
    let found = string_of(call.transaction.get(call.database, key))?;
    let old = found.map_or(Some(0), |entry| parse_i64(entry.value()));
    let Some(old) = old else {
        return Err(CommandError::NotInteger);
    };
    let expire_at = found.and_then(Entry::expire_at);
    let Some(new) = old.checked_add(increment) else {
        return Err(CommandError::line(
            "ERR increment or decrement would overflow",
        ));
    };
    (call.transaction).count_until(call.database, key, (increment, new), expire_at);
    call.notify(EventClasses::STRING, "incrby", key);
    call.reply.integer(new);
    Ok(())
}

/// `INCRBYFLOAT`: adds to a number that may have a fraction.
pub fn incrbyfloat(call: &mut Call<'_, '_>) -> CommandResult {
    let key = call.request.arg(1);
    let (old, expire_at) = match string_of(call.transaction.get(call.database, key))? {
        Some(entry) => (
            long_double::parse(entry.value()).ok_or(CommandError::NotFloat)?,
            entry.expire_at(),
        ),
        None => (long_double::ZERO, None),
    };
    let increment = long_double::parse(call.request.arg(2)).ok_or(CommandError::NotFloat)?;
    let new = long_double::add(old, increment).ok_or(CommandError::line(
        "ERR increment would produce NaN or Infinity",
    ))?;
    let text = long_double::format(new);
    // The result can be much longer than the arguments: an exponent of a few digits makes thousands of digits.
    let bytes = Effect::encoded_bytes_max(key.len(), text.len());
    call.transaction
        .reserve(bytes)
        .map_err(|error| CommandError::NoRoom(error, bytes))?;
    let effect = Effect::Put {
        key,
        value: text.as_bytes(),
        encoding: StringEncoding::of_text(text.as_bytes()),
        expire_at,
    };
    call.transaction.apply(call.database, &effect);
    call.notify(EventClasses::STRING, "incrbyfloat", key);
    call.reply.bulk(text.as_bytes());
    Ok(())
}
