//! Commands on the expiry of set members.

use coterie_base::events::EventClasses;
use coterie_executor::{Call, CommandResult};
use coterie_protocol::internal::Capability;
use hashbrown::HashSet;

use super::{added, change, removed, set};
use crate::expiry::elements::{MEMBERS, persist, reply_with_expiries, set_times};
use crate::expiry::options::{Expiry, Options, SADDEX};
use crate::expiry::{MILLISECONDS, SECONDS, UNIX_MILLISECONDS, UNIX_SECONDS};

/// `SADDEX`: adds members and sets their expiry, on request only if all or none of them exist. Returns whether that changed any.
pub fn saddex(call: &mut Call<'_, '_>) -> CommandResult {
    call.node.require(Capability::NewerRedis)?;
    let (request, key) = (call.request, call.request.arg(1));
    let options = Options::parse(request, &SADDEX, call.transaction.now_ms())?;
    let expiry = options.expiry.unwrap_or(Expiry::Remove);
    let members = options.fields.map(|at| request.arg(at));
    let merges = call.transaction.is_eventually_consistent();
    let set = set(call)?;
    let having = |member: &[u8]| set.filter(|set| set.contains(member));
    let fails = |must_exist| members.clone().any(|it| having(it).is_some() != must_exist);
    if options.must_exist.is_some_and(fails) {
        call.reply.integer(0);
        return Ok(());
    }
    let (mut seen, mut effects, mut changed) = (HashSet::new(), Vec::new(), Vec::new());
    for member in members.filter(|it| seen.insert(*it)) {
        let present = having(member).map(|set| set.expire_at(member));
        let (effect, is_change) = match expiry {
            Expiry::Keep => (added(key, member, present.flatten()), present.is_none()),
            Expiry::Remove => (added(key, member, None), present != Some(None)),
            Expiry::At(at) => (added(key, member, Some(at)), present != Some(Some(at))),
            Expiry::Passed => (removed(key, member), present.is_some()),
        };
        // In an eventually consistent database, another replica may differ.
        effects.extend((is_change || merges).then_some(effect));
        changed.extend(is_change.then_some(member));
    }
    change(call, &effects)?;
    if !changed.is_empty() {
        notify(call, expiry, &changed);
    }
    call.reply.integer((!changed.is_empty()).into());
    Ok(())
}

/// Sends the events of `SADDEX`.
fn notify(call: &mut Call<'_, '_>, expiry: Expiry, changed: &[&[u8]]) {
    let events: &[&str] = match expiry {
        Expiry::Keep | Expiry::Remove => &["sadd"],
        Expiry::At(_) => &["sadd", "sexpire"],
        Expiry::Passed => &["srem"],
    };
    let key = call.request.arg(1);
    for &name in events {
        let members = changed.iter().copied();
        call.transaction
            .notify_subkeys(call.database, EventClasses::SET, name, key, members);
    }
    if matches!(expiry, Expiry::Passed) {
        call.notify_if_deleted(key);
    }
}

/// `SEXPIRE`: lets members expire after some seconds.
pub fn sexpire(call: &mut Call<'_, '_>) -> CommandResult {
    set_times(call, MEMBERS, SECONDS, "sexpire")
}

/// `SPEXPIRE`: lets members expire after some milliseconds.
pub fn spexpire(call: &mut Call<'_, '_>) -> CommandResult {
    set_times(call, MEMBERS, MILLISECONDS, "spexpire")
}

/// `SEXPIREAT`: lets members expire at a Unix time in seconds.
pub fn sexpireat(call: &mut Call<'_, '_>) -> CommandResult {
    set_times(call, MEMBERS, UNIX_SECONDS, "sexpireat")
}

/// `SPEXPIREAT`: lets members expire at a Unix time in milliseconds.
pub fn spexpireat(call: &mut Call<'_, '_>) -> CommandResult {
    set_times(call, MEMBERS, UNIX_MILLISECONDS, "spexpireat")
}

/// `SPERSIST`: removes the expiry of members.
pub fn spersist(call: &mut Call<'_, '_>) -> CommandResult {
    persist(call, MEMBERS)
}

/// `STTL`: returns the remaining seconds until members expire.
pub fn sttl(call: &mut Call<'_, '_>) -> CommandResult {
    reply_with_expiries(call, MEMBERS, SECONDS)
}

/// `SPTTL`: returns the remaining milliseconds until members expire.
pub fn spttl(call: &mut Call<'_, '_>) -> CommandResult {
    reply_with_expiries(call, MEMBERS, MILLISECONDS)
}

/// `SEXPIRETIME`: returns when members expire, as a Unix time in seconds.
pub fn sexpiretime(call: &mut Call<'_, '_>) -> CommandResult {
    reply_with_expiries(call, MEMBERS, UNIX_SECONDS)
}

/// `SPEXPIRETIME`: returns when members expire, as a Unix time in milliseconds.
pub fn spexpiretime(call: &mut Call<'_, '_>) -> CommandResult {
    reply_with_expiries(call, MEMBERS, UNIX_MILLISECONDS)
}
