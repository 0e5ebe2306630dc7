//! Reading or setting fields together with their expiry: `HGETEX`, `HSETEX`, `HGETDEL`.

use coterie_executor::working_memory::check_reply;
use coterie_executor::{Call, CommandResult};
use coterie_store::effect::{Effect, Kind};
use coterie_store::element_effect;
use hashbrown::{HashMap, HashSet};

use super::{hash, hash_of};
use crate::expiry::elements::{Change, FIELDS, change_fields, fields};
use crate::expiry::options::{Expiry, HGETEX, HSETEX, Options};

/// `HSETEX`: sets fields and their expiry, on request only if all or none of them exist.
pub fn hsetex(call: &mut Call<'_, '_>) -> CommandResult {
    let request = call.request;
    let (key, kind) = (request.arg(1), Kind::Hash);
    let options = Options::parse(request, &HSETEX, call.transaction.now_ms())?;
    let expiry = options.expiry.unwrap_or(Expiry::Remove);
    let pairs = options
        .fields
        .step_by(2)
        .map(|at| (request.arg(at), request.arg(at + 1)));
    let merges = call.transaction.is_eventually_consistent();
    let hash = hash(call)?;
    let having = |field: &[u8]| hash.filter(|hash| hash.value(field).is_some());
    let fails = |must_exist| {
        pairs
            .clone()
            .any(|(field, _)| having(field).is_some() != must_exist)
    };
    if options.key_must_exist == Some(hash.is_none()) || options.must_exist.is_some_and(fails) {
        call.reply.integer(0);
        return Ok(());
    }
    let fields = pairs.clone().map(|it| it.0);
    let mut gone = HashSet::new();
    let effects = pairs.filter_map(|(field, value)| {
        let at = match expiry {
            Expiry::Keep => having(field).and_then(|hash| hash.expire_at(field)),
            Expiry::Remove => None,
            Expiry::At(at) => Some(at),
            Expiry::Passed => {
                // In an eventually consistent database, another replica may have the field already.
                let deletes = (merges || having(field).is_some()) && gone.insert(field);
                return deletes.then_some(Effect::ElementDelete {
                    kind,
                    key,
                    element: field,
                });
            }
        };
        Some(element_effect(kind, key, (field, value, at)))
    });
    let effects: Vec<_> = effects.collect();
    if !effects.is_empty() {
        call.reserve(&effects, 0)?;
        call.transaction.apply_all(call.database, &effects);
    }
    call.notify_fields("hset", key, fields.clone());
    match expiry {
        Expiry::At(_) => call.notify_fields("hexpire", key, fields),
        Expiry::Passed => {
            call.notify_fields("hdel", key, fields);
            call.notify_if_deleted(key);
        }
        Expiry::Keep | Expiry::Remove => {}
    }
    call.reply.integer(1);
    Ok(())
}

/// `HGETEX`: returns the values of fields, and can set or remove their expiry.
pub fn hgetex(call: &mut Call<'_, '_>) -> CommandResult {
    let request = call.request;
    hash_of(call.transaction.find(call.database, request.arg(1)))?;
    let options = Options::parse(request, &HGETEX, call.transaction.now_ms())?;
    let fields: Vec<_> = options.fields.map(|at| request.arg(at)).collect();
    get(call, &fields, options.expiry.unwrap_or(Expiry::Keep))
}

/// `HGETDEL`: returns the values of fields, and deletes them.
pub fn hgetdel(call: &mut Call<'_, '_>) -> CommandResult {
    hash_of(call.transaction.find(call.database, call.request.arg(1)))?;
    let fields = fields(call.request, FIELDS)?;
    get(call, &fields, Expiry::Passed)
}

fn get(call: &mut Call<'_, '_>, fields: &[&[u8]], expiry: Expiry) -> CommandResult {
    let hash = hash_of(call.transaction.get(call.database, call.request.arg(1)))?;
    let mut changes = HashMap::new();
    let mut bytes = 0;
    call.reply.array(fields.len());
    for &field in fields {
        let is_gone = matches!(changes.get(field), Some(Change::Gone));
        let Some(value) = hash.filter(|_| !is_gone).and_then(|hash| hash.value(field)) else {
            call.reply.null();
            continue;
        };
        bytes += value.len();
        call.offload_policy.allow_bytes(bytes)?;
        check_reply(call.node, bytes)?;
        call.reply.bulk(&value);
        let change = match expiry {
            Expiry::At(at) => Change::Until(value.to_vec(), at),
            Expiry::Passed => Change::Gone,
            Expiry::Remove if hash.is_some_and(|hash| hash.expire_at(field).is_some()) => {
                Change::Lasting(value.to_vec())
            }
            Expiry::Remove | Expiry::Keep => continue,
        };
        changes.insert(field, change);
    }
    let length = hash.map_or(0, |hash| hash.len());
    // A repeated field gets its expiry again, but loses it or its value only once.
    let mut seen = HashSet::new();
    let named = fields.iter().copied().filter(|it| {
        changes.contains_key(it) && (matches!(expiry, Expiry::At(_)) || seen.insert(*it))
    });
    call.reserve_for_reply()?;
    change_fields(call, FIELDS, &changes, named, length)
}
