//! Commands on members: `SADD`, `SREM`, `SISMEMBER`, `SSCAN` and similar ones.

use coterie_base::events::EventClasses;
use coterie_executor::call::offload_policy::OffloadPolicy;
use coterie_executor::{Call, CommandError, CommandResult};
use coterie_store::effect::Effect;
use coterie_store::{Kind, SetView};
use hashbrown::HashSet;
use smallvec::SmallVec;

use super::{added, change, removed, set};
use crate::scan::{element_cursor, elements};
use crate::value::{is_compact_set, is_listpack_set, set_of};

/// `SADD`: adds members, and returns how many are new.
pub fn sadd(call: &mut Call<'_, '_>) -> CommandResult {
    if call.transaction.is_eventually_consistent() {
        return change_members(call, false);
    }
    let (request, key) = (call.request, call.request.arg(1));
    let present = set(call)?;
    // A member that is there is no change for the log and for `WATCH`. One that is given twice counts once in the store.
    let new = request
        .iter()
        .skip(2)
        .filter(|member| !present.is_some_and(|set| set.contains(member)));
    let effects: SmallVec<Effect<'_>, 1> = new.map(|member| added(key, member, None)).collect();
    let mut count = 0;
    if !effects.is_empty() {
        call.reserve(&effects, 0)?;
        count = call.transaction.apply_counting(call.database, &effects);
        call.notify(EventClasses::SET, "sadd", key);
    }
    call.reply.integer(count as i64);
    Ok(())
}

/// `SREM`: removes members, and returns how many existed.
pub fn srem(call: &mut Call<'_, '_>) -> CommandResult {
    change_members(call, true)
}

/// Adds or removes the given members. The reply is the number of members that were actually added or removed.
fn change_members(call: &mut Call<'_, '_>, removes: bool) -> CommandResult {
    let request = call.request;
    let key = request.arg(1);
    // In an eventually consistent database, members without a change are written too: another replica may differ.
    let is_eventually_consistent = call.transaction.is_eventually_consistent();
    let present = set(call)?;
    let mut effects: SmallVec<Effect<'_>, 1> = SmallVec::new();
    let mut changed = 0;
    let mut seen = HashSet::new();
    let is_single = request.len() == 3;
    for member in request.iter().skip(2) {
        if !is_single && !seen.insert(member) {
            continue;
        }
        let is_here = present.is_some_and(|set| set.contains(member));
        changed += i64::from(is_here == removes);
        if is_here == removes || is_eventually_consistent {
            effects.push(if removes {
                removed(key, member)
            } else {
                added(key, member, present.and_then(|set| set.expire_at(member)))
            });
        }
    }
    change(call, &effects)?;
    match (changed, removes) {
        (0, _) => {}
        (_, true) => call.notify_taken(EventClasses::SET, "srem", key),
        (_, false) => call.notify(EventClasses::SET, "sadd", key),
    }
    call.reply.integer(changed);
    Ok(())
}

/// `SCARD`: returns the number of members.
pub fn scard(call: &mut Call<'_, '_>) -> CommandResult {
    let count = set(call)?.map_or(0, SetView::len);
    call.reply.integer(count as i64);
    Ok(())
}

/// `SISMEMBER`: returns whether a set has a member. With `XX`, a missing set gives -1.
pub fn sismember(call: &mut Call<'_, '_>) -> CommandResult {
    let member = call.request.arg(2);
    let if_missing = match call.request.len() {
        3 => 0,
        4 if call.request.arg(3).eq_ignore_ascii_case(b"xx") => -1,
        _ => return Err(CommandError::Arity("sismember".into())),
    };
    let answer = set(call)?.map_or(if_missing, |set| i64::from(set.contains(member)));
    call.reply.integer(answer);
    Ok(())
}

/// `SMISMEMBER`: returns for each of several members whether a set has it.
pub fn smismember(call: &mut Call<'_, '_>) -> CommandResult {
    let set = set_of(call.transaction.get(call.database, call.request.arg(1)))?;
    call.reply.array(call.request.len() - 2);
    for member in call.request.iter().skip(2) {
        let is_member = set.is_some_and(|set| set.contains(member));
        call.reply.integer(is_member.into());
    }
    Ok(())
}

/// `SMEMBERS`: returns all members.
pub fn smembers(call: &mut Call<'_, '_>) -> CommandResult {
    let entry = call.transaction.get(call.database, call.request.arg(1));
    let set = set_of(entry)?;
    if let (OffloadPolicy::Offloaded(_), Some(entry)) = (call.offload_policy, entry) {
        call.reply.reserve(entry.allocated_bytes());
    }
    call.reply.set(set.map_or(0, SetView::len));
    for member in set.into_iter().flat_map(SetView::members) {
        call.reply.bulk(&member);
    }
    Ok(())
}

/// `SMOVE`: moves a member from one set to another, with its expiry.
pub fn smove(call: &mut Call<'_, '_>) -> CommandResult {
    let [source, destination, member] = [1, 2, 3].map(|index| call.request.arg(index));
    let database = call.database;
    // Removes the destination if it has expired, even if the member is not moved.
    call.transaction.is_there(database, destination);
    let from = call.transaction.get(database, source);
    let is_missing = from.is_none();
    let expiry_in = |set: SetView<'_>| set.contains(member).then(|| set.expire_at(member));
    let (moved, replaced) = if is_missing {
        (None, None)
    } else {
        let moved = set_of(from)?.and_then(expiry_in);
        let to = set_of(call.transaction.get(database, destination))?;
        (moved, to.and_then(expiry_in))
    };
    if let Some(at) = moved
        && source != destination
    {
        let effects = [removed(source, member), added(destination, member, at)];
        let event = match at {
            Some(_) => Some("sexpire"),
            None => replaced.flatten().map(|_| "spersist"),
        };
        call.reserve(&effects, 0)?;
        // As for `SADD`: in an eventually consistent database, an existing member is written too, since another replica may
        // lack it.
        let is_change =
            replaced.is_none() || event.is_some() || call.transaction.is_eventually_consistent();
        for effect in &effects[..1 + usize::from(is_change)] {
            call.transaction.apply(database, effect);
        }
        call.notify_taken(EventClasses::SET, "srem", source);
        for name in replaced
            .is_none()
            .then_some("sadd")
            .into_iter()
            .chain(event)
        {
            call.notify(EventClasses::SET, name, destination);
        }
    }
    call.reply.integer(moved.is_some().into());
    Ok(())
}

/// `SSCAN`: returns the members, a few with each call.
pub fn sscan(call: &mut Call<'_, '_>) -> CommandResult {
    let cursor = element_cursor(call)?;
    let config = call.node.config.load();
    let set = set_of(call.transaction.get(call.database, call.request.arg(1)))?;
    let walk = set.map(|set| {
        move |count, visit: &mut dyn FnMut(&[&[u8]])| {
            if is_compact_set(set, &config) || is_listpack_set(set, &config) {
                // The whole set is returned at once, whatever the cursor, as Redis does with these encodings.
                set.members().for_each(|member| visit(&[&member]));
                return None;
            }
            set.scan(cursor, count, |member| visit(&[member]))
        }
    });
    elements(
        call.request,
        Kind::Set,
        (call.node, call.offload_policy),
        call.reply,
        walk,
    )
}
