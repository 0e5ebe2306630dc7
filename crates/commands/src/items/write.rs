//! Changes of single items: `ITEM.PUT` and `ITEM.DEL`.

use coterie_executor::{Call, CommandError, CommandResult};
use coterie_store::effect::{Effect, Kind};
use coterie_store::element_effect;

use super::operation::{Action, Expiry, Operation};
use super::read::write_expiry;
use super::{Words, version_of};
use crate::strings::digest_of;
use crate::value::hash_of;

/// An operation whose conditions hold, and which can no longer fail.
pub(super) struct Plan<'a> {
    pub effect: Option<Effect<'a>>,
    pub existed: bool,
    pub old_bytes: usize,
    expire_at: Option<u64>,
    sets_expiry: bool,
    field: &'a [u8],
}

impl<'a> Plan<'a> {
    pub fn of(call: &mut Call<'_, '_>, operation: &Operation<'a>) -> Result<Self, CommandError> {
        let (kind, key, element) = (Kind::Hash, operation.key, operation.range_key);
        let (now_ms, merges) = (
            call.transaction.now_ms(),
            call.transaction.is_eventually_consistent(),
        );
        let entry = call.transaction.get(call.database, key);
        let old = hash_of(entry)?.and_then(|hash| hash.field(element));
        let value = old.as_ref().map(|it| &it.value[..]);
        operation.check(value, version_of(entry), call.offload_policy)?;
        let (expire_at, sets_expiry) = match operation.expiry {
            Some(Expiry::At(at, _)) => (Some(at), true),
            Some(Expiry::Keep) => (old.and_then(|it| it.expire_at), false),
            None => (None, false),
        };
        let effect = match (operation.action, operation.new_value(now_ms)) {
            (Action::Check, _) => None,
            (_, Some(value)) => Some(element_effect(kind, key, (element, value, expire_at))),
            // In an eventually consistent database, another replica may have the item already.
            (_, None) => {
                (old.is_some() || merges).then_some(Effect::ElementDelete { kind, key, element })
            }
        };
        Ok(Plan {
            effect,
            existed: old.is_some(),
            old_bytes: value.map_or(0, <[u8]>::len),
            expire_at,
            sets_expiry,
            field: element,
        })
    }

    /// Makes the change, with the events of the hash command that does the same.
    pub fn apply(&self, call: &mut Call<'_, '_>) {
        let Some(effect) = &self.effect else { return };
        call.transaction.apply(call.database, effect);
        let key = effect.key().unwrap_or_default();
        if !matches!(effect, Effect::ElementDelete { .. }) {
            call.notify_fields("hset", key, [self.field]);
            if self.sets_expiry {
                call.notify_fields("hexpire", key, [self.field]);
            }
        } else if self.existed {
            call.notify_fields("hdel", key, [self.field]);
            call.notify_if_deleted(key);
        }
    }
}

/// Executes the only operation of a command, whose options begin `at` this argument.
fn execute<'c>(
    call: &mut Call<'c, '_>,
    action: Action<'c>,
    at: usize,
) -> Result<Plan<'c>, CommandError> {
    let request = call.request;
    let (item, mut words) = ((request.arg(1), request.arg(2)), Words { request, at });
    let operation = Operation::parse(item, action, &mut words, call.transaction.now_ms())?;
    words.expect_end()?;
    let plan = Plan::of(call, &operation)?;
    call.reserve(plan.effect.as_slice(), 0)?;
    plan.apply(call);
    Ok(plan)
}

/// `ITEM.PUT`: stores an item. Returns its ETag, its key's version, its expiry, and whether it is new.
pub fn put(call: &mut Call<'_, '_>) -> CommandResult {
    let value = call.request.arg(3);
    let etag = digest_of(value, call.offload_policy)?;
    let plan = execute(call, Action::Put(value), 4)?;
    call.reply.array(4);
    call.reply.bulk(&etag);
    match (call.transaction).final_version(call.database, call.request.arg(1)) {
        Some(version) => (call.reply).bulk(itoa::Buffer::new().format(version.0).as_bytes()),
        None => call.reply.null(),
    }
    write_expiry(call.reply, plan.expire_at);
    call.reply.integer((!plan.existed).into());
    Ok(())
}

/// `ITEM.DEL`: deletes an item, and returns whether it existed.
pub fn delete(call: &mut Call<'_, '_>) -> CommandResult {
    let plan = execute(call, Action::Delete, 3)?;
    call.reply.integer(plan.existed.into());
    Ok(())
}
