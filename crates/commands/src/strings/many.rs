//! Commands on several strings.

use coterie_base::events::EventClasses;
use coterie_executor::spec::Positions;
use coterie_executor::{Call, CommandError, CommandResult};
use coterie_protocol::Request;
use coterie_protocol::text::parse_i64;
use coterie_store::Entry;
use coterie_store::effect::{Effect, StringEncoding};

use super::set::{Condition, Expiry, SetOptions};
use crate::value::string_of;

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
                call.offload_policy.allow_bytes(bytes)?;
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
        let (key, value) = (call.request.arg(index), call.request.arg(index + 1));
        let effect = Effect::Put {
            key,
            value,
            encoding: StringEncoding::of(value),
            expire_at: None,
        };
        let old = call.transaction.overwritten_kind(call.database, key);
        call.transaction.apply(call.database, &effect);
        call.transaction.notify_overwritten(call.database, key, old);
        call.notify(EventClasses::STRING, "set", key);
    }
}

/// Returns the positions of the keys of `MSETEX`; none if their number is invalid.
pub fn counted_pairs(request: Request<'_>) -> Positions {
    Positions {
        first: None,
        range: 2..end_of_pairs(request).unwrap_or(2),
        step: 2,
    }
}

/// Returns the position after the last value of `MSETEX`.
fn end_of_pairs(request: Request<'_>) -> Result<usize, CommandError> {
    let count = request.get(1).and_then(parse_i64);
    let count = count.filter(|count| (1..=i32::MAX.into()).contains(count));
    let end = 2 + 2 * count.ok_or(CommandError::line("ERR invalid numkeys value"))? as usize;
    if end > request.len() {
        return Err(CommandError::line("ERR wrong number of key-value pairs"));
    }
    Ok(end)
}

/// `MSETEX`: sets several keys to strings with one expiry, on request only if all or none of them exist.
pub fn msetex(call: &mut Call<'_, '_>) -> CommandResult {
    let request = call.request;
    let options = SetOptions::parse(request, end_of_pairs(request)?)?;
    let must_exist = match options.condition {
        _ if options.get => return Err(CommandError::Syntax),
        Condition::Compared(..) => return Err(CommandError::Syntax),
        Condition::Always => None,
        Condition::IfMissing => Some(false),
        Condition::IfPresent => Some(true),
    };
    let time = options.time(call.transaction.now_ms(), "msetex")?;
    let sets = must_exist.is_none_or(|must_exist| {
        let mut keys = counted_pairs(request).map(|index| request.arg(index));
        keys.all(|key| call.transaction.get(call.database, key).is_some() == must_exist)
    });
    for index in counted_pairs(request).filter(|_| sets) {
        let (key, value) = (request.arg(index), request.arg(index + 1));
        let expire_at = match options.expiry {
            Expiry::Keep => call
                .transaction
                .get(call.database, key)
                .and_then(Entry::expire_at),
            _ => time,
        };
        let encoding = StringEncoding::of(value);
        let effect = Effect::Put {
            key,
            value,
            encoding,
            expire_at,
        };
        let old = call.transaction.overwritten_kind(call.database, key);
        call.transaction.apply(call.database, &effect);
        call.transaction.notify_overwritten(call.database, key, old);
        // Redis sends the events in this order, unlike those of `SET`.
        if time.is_some() {
            call.notify(EventClasses::GENERIC, "expire", key);
        }
        call.notify(EventClasses::STRING, "set", key);
    }
    call.reply.integer(sets.into());
    Ok(())
}
