//! Commands on several or all fields.

use coterie_base::events::EventClasses;
use coterie_executor::{Call, CommandError, CommandResult};
use coterie_store::effect::Effect;
use coterie_store::{HashView, Kind, Text};
use hashbrown::HashSet;

use super::{hash, hash_of, set_fields};

/// `HSET`: sets fields, and returns how many of them are new.
pub fn hset(call: &mut Call<'_, '_>) -> CommandResult {
    check_pairs(call, "hset")?;
    let fields = call.request.iter().skip(2).step_by(2);
    let merges = call.transaction.is_eventually_consistent();
    let missing = match hash(call)? {
        _ if !merges => 0,
        Some(hash) => count_distinct(fields.filter(|field| hash.value(field).is_none())),
        None => count_distinct(fields),
    };
    let added = set_pairs(call)?;
    call.reply
        .integer(if merges { missing } else { added } as i64);
    Ok(())
}

/// `HMSET`: sets fields.
pub fn hmset(call: &mut Call<'_, '_>) -> CommandResult {
    check_pairs(call, "hmset")?;
    hash(call)?;
    set_pairs(call)?;
    call.reply.ok();
    Ok(())
}

/// Checks that every field has a value, which the arity in the command table can't express.
fn check_pairs(call: &Call<'_, '_>, command: &'static str) -> CommandResult {
    if call.request.len().is_multiple_of(2) {
        Ok(())
    } else {
        Err(CommandError::Arity(command.into()))
    }
}

fn set_pairs(call: &mut Call<'_, '_>) -> Result<usize, CommandError> {
    let request = call.request;
    let pairs = (2..request.len())
        .step_by(2)
        .map(|index| (request.arg(index), request.arg(index + 1)));
    set_fields(call, pairs, "hset")
}

/// Counts distinct fields.
fn count_distinct<'a>(mut fields: impl Iterator<Item = &'a [u8]>) -> usize {
    match (fields.next(), fields.next()) {
        (None, _) => 0,
        (Some(_), None) => 1,
        (Some(first), Some(second)) => {
            let all = [first, second].into_iter().chain(fields);
            all.collect::<HashSet<_>>().len()
        }
    }
}

/// `HMGET`: returns the values of several fields.
pub fn hmget(call: &mut Call<'_, '_>) -> CommandResult {
    let entry = call.transaction.get(call.database, call.request.arg(1));
    let hash = hash_of(entry)?;
    call.reply.array(call.request.len() - 2);
    for field in call.request.iter().skip(2) {
        match hash.and_then(|hash| hash.value(field)) {
            Some(value) => {
                call.offload_policy
                    .allow_bytes(call.reply.len() + value.len())?;
                call.reply.bulk(&value);
            }
            None => call.reply.null(),
        }
    }
    Ok(())
}

/// `HDEL`: deletes fields, and returns how many existed.
pub fn hdel(call: &mut Call<'_, '_>) -> CommandResult {
    let request = call.request;
    let key = request.arg(1);
    let is_eventually_consistent = call.transaction.is_eventually_consistent();
    let (mut effects, mut found) = (Vec::new(), 0);
    let (wants_fields, mut deleted) = (call.transaction.wants_fields(), Vec::new());
    let hash = hash(call)?;
    let length = hash.map_or(0, |hash| hash.len() as i64);
    let mut seen = HashSet::new();
    for field in request.iter().skip(2).filter(|field| seen.insert(*field)) {
        let is_here = hash.is_some_and(|hash| hash.value(field).is_some());
        found += i64::from(is_here);
        deleted.extend((is_here && wants_fields).then_some(field));
        // In an eventually consistent database, missing fields are deleted too: another replica may have them already.
        if is_here || is_eventually_consistent {
            let (kind, element) = (Kind::Hash, field);
            effects.push(Effect::ElementDelete { kind, key, element });
        }
    }
    if !effects.is_empty() {
        call.reserve(&effects, 0)?;
        call.transaction.apply_all(call.database, &effects);
    }
    if found > 0 {
        call.notify_fields("hdel", key, deleted);
        if found == length {
            call.notify(EventClasses::GENERIC, "del", key);
        }
    }
    call.reply.integer(found);
    Ok(())
}

/// `HGETALL`: returns all fields with their values.
pub fn hgetall(call: &mut Call<'_, '_>) -> CommandResult {
    let entry = call.transaction.get(call.database, call.request.arg(1));
    let hash = hash_of(entry)?;
    call.reply.map(hash.map_or(0, HashView::len));
    for (field, value) in hash.into_iter().flat_map(HashView::pairs) {
        call.reply.bulk(&field);
        call.reply.bulk(&value);
    }
    Ok(())
}

/// `HKEYS`: returns the names of all fields.
pub fn hkeys(call: &mut Call<'_, '_>) -> CommandResult {
    list(call, |(field, _)| field)
}

/// `HVALS`: returns the values of all fields.
pub fn hvals(call: &mut Call<'_, '_>) -> CommandResult {
    list(call, |(_, value)| value)
}

/// Selects the name or the value of a field.
type Part = for<'a> fn((Text<'a>, Text<'a>)) -> Text<'a>;

fn list(call: &mut Call<'_, '_>, part: Part) -> CommandResult {
    let entry = call.transaction.get(call.database, call.request.arg(1));
    let hash = hash_of(entry)?;
    call.reply.array(hash.map_or(0, HashView::len));
    for pair in hash.into_iter().flat_map(HashView::pairs) {
        call.reply.bulk(&part(pair));
    }
    Ok(())
}
