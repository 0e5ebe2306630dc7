//! Commands on several strings.

use crate::commands::value::string_of;
use crate::commands::{Call, CommandError, CommandResult};
use crate::store::effect::{Effect, StringEncoding};
use crate::store::events::EventClasses;

/// `MGET`: returns the strings at several keys.
pub fn mget(call: &mut Call<'_, '_>) -> CommandResult {
    call.reply.array(call.request.len() - 1);
    let mut bytes = 0;
    for key in call.request.iter().skip(1) {
        // Keys of other types count as missing.
        let entry = call.transaction.get(call.database, key);
        match string_of(entry).ok().flatten() {
            Some(entry) => {
                bytes += entry.value().len();
                call.haste.allow_bytes(bytes)?;
                call.reply.bulk(entry.value());
            }
            None => call.reply.null(),
        }
    }
    Ok(())
}

/// `MSET`: sets several keys to strings.
pub fn mset(call: &mut Call<'_, '_>) -> CommandResult {
    check_pairs(call, "mset")?;
    store_pairs(call);
    call.reply.ok();
    Ok(())
}

/// `MSETNX`: sets several keys to strings, unless any of them exists.
pub fn msetnx(call: &mut Call<'_, '_>) -> CommandResult {
    check_pairs(call, "msetnx")?;
    let mut keys = call.request.iter().skip(1).step_by(2);
    let sets = keys.all(|key| call.transaction.get(call.database, key).is_none());
    if sets {
        store_pairs(call);
    }
    call.reply.integer(sets.into());
    Ok(())
}

/// Checks that every key has a value, which the arity in the command table can't express.
fn check_pairs(call: &Call<'_, '_>, command: &'static str) -> CommandResult {
    if call.request.len() % 2 == 1 {
        Ok(())
    } else {
        Err(CommandError::Arity(command.into()))
    }
}

fn store_pairs(call: &mut Call<'_, '_>) {
    for index in (1..call.request.len()).step_by(2) {
        let value = call.request.arg(index + 1);
        let effect = Effect::Put {
            key: call.request.arg(index),
            value,
            encoding: StringEncoding::of(value),
            expire_at: None,
        };
        call.transaction.apply(call.database, &effect);
        call.notify(EventClasses::STRING, "set", call.request.arg(index));
    }
}
