//! `SIBLINGS.…`: reading all concurrent values of a string, and replacing those that were read.

mod context;
mod table;

use coterie_base::events::EventClasses;
use coterie_engine::{Replacement, Transaction};
use coterie_executor::{Call, CommandError, CommandResult};
use coterie_protocol::{Stamp, Version};
use coterie_store::{Entry, Kind};

use super::set::{Condition, Expiry, SetOptions};
use crate::value::string_of;
use context::Contexts;

pub use table::COMMANDS;

/// Number of values from which a write has to replace one. Merging never drops a value, so it can lead to more.
const SIBLINGS_MAX: usize = 64;

const NOT_KEPT: CommandError = CommandError::line(
    "ERR This database keeps no siblings. Use COTERIE.POLICY SET <database> consistency available conflicts siblings",
);
const TOO_MANY: CommandError = CommandError::line(
    "TOOMANYSIBLINGS The key has too many concurrent values. Read them, and write with their context",
);
const FOREIGN: CommandError = CommandError::line(
    "ERR invalid context: it is damaged, or belongs to another key, database or cluster",
);
const FUTURE: CommandError = CommandError::line(
    "ERR invalid context: it is ahead of this node's clock by more than max-drift-ms",
);

/// `SIBLINGS.GET`: returns a context and all values of a string.
fn get(call: &mut Call<'_, '_>) -> CommandResult {
    let contexts = contexts(call);
    let entry = string_of(call.transaction.get(call.database, call.request.arg(1)))?;
    let siblings = entry.map(Entry::siblings).unwrap_or_default();
    let bytes = siblings.iter().map(|(_, value)| value.len()).sum();
    call.offload_policy.allow_bytes(bytes)?;
    let context = contexts.encode(siblings.iter().map(|(stamp, _)| *stamp));
    call.reply.array(2);
    call.reply.bulk(context.as_bytes());
    call.reply.array(siblings.len());
    for (_, value) in siblings {
        call.reply.bulk(value);
    }
    Ok(())
}

/// `SIBLINGS.SET`: replaces the values of a context by a new one, and returns the context of that.
fn set(call: &mut Call<'_, '_>) -> CommandResult {
    let (key, value) = (call.request.arg(1), call.request.arg(3));
    let options = SetOptions::parse(call.request, 4)?;
    if options.get || options.condition != Condition::Always {
        return Err(CommandError::Syntax);
    }
    let time = options.time(call.transaction.now_ms(), "siblings.set")?;
    let (seen, here) = &prepare(call, value.len())?;
    if here.len() >= SIBLINGS_MAX && !here.iter().any(|stamp| seen.contains(stamp)) {
        return Err(TOO_MANY);
    }
    let expire_at = match options.expiry {
        Expiry::Keep => (call.transaction.find(call.database, key)).and_then(Entry::expire_at),
        _ => time,
    };
    let new = Some((value, expire_at));
    let replacement = Replacement { key, seen, new };
    let stamp = (call.transaction).replace_siblings(call.database, &replacement);
    call.notify(EventClasses::STRING, "set", key);
    if time.is_some() {
        call.notify(EventClasses::GENERIC, "expire", key);
    }
    let context = contexts(call).encode(stamp.into_iter());
    call.reply.bulk(context.as_bytes());
    Ok(())
}

/// `SIBLINGS.DEL`: deletes the values of a context, and returns how many of them this replica had.
fn del(call: &mut Call<'_, '_>) -> CommandResult {
    let (key, new) = (call.request.arg(1), None);
    let (seen, here) = &prepare(call, 0)?;
    (call.transaction).replace_siblings(call.database, &Replacement { key, seen, new });
    let removed = here.iter().filter(|stamp| seen.contains(stamp)).count();
    if removed > 0 {
        call.notify_taken(EventClasses::STRING, "siblings.del", key);
    }
    call.reply.integer(removed as i64);
    Ok(())
}

fn contexts(call: &Call<'_, '_>) -> Contexts {
    let seed = call.node.engine.store().seed();
    Contexts::of(seed, call.database, call.request.arg(1))
}

/// Checks a change, and reserves room in the log. Returns the stamps of its context, and those of the key's values.
fn prepare(
    call: &mut Call<'_, '_>,
    value_bytes: usize,
) -> Result<(Vec<Stamp>, Vec<Stamp>), CommandError> {
    if !call.keeps_siblings()? {
        return Err(NOT_KEPT);
    }
    let key = call.request.arg(1);
    let seen = contexts(call).decode(call.request.arg(2)).ok_or(FOREIGN)?;
    let entry = string_of(call.transaction.get(call.database, key))?;
    // A string from before the policy is logged again.
    let plain = entry.filter(|entry| entry.stored_type() == Kind::String);
    let copied_bytes = plain.map_or(0, |entry| entry.value().len());
    let here = call.transaction.sibling_stamps(call.database, key);
    // The partition's clock moves past unknown stamps. A client may move it no further than another node could.
    let drift_ms = u64::from(call.node.config.load().max_drift_ms);
    let limit = Version::new(call.transaction.now_ms() + drift_ms, 0);
    let limit = limit.max(call.transaction.latest_version(key));
    if (seen.iter()).any(|stamp| stamp.version > limit && !here.contains(stamp)) {
        return Err(FUTURE);
    }
    let bytes = copied_bytes + Transaction::superseding_bytes(key, seen.len() + 1);
    call.offload_policy.allow_bytes(bytes)?;
    call.reserve_bytes(bytes + value_bytes)?;
    Ok((seen, here))
}
