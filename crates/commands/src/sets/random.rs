//! Random members: `SPOP`, `SRANDMEMBER`.

use coterie_base::events::EventClasses;
use coterie_executor::working_memory::reserve_copies;
use coterie_executor::{Call, CommandError, CommandResult};
use coterie_protocol::text::parse_i64;
use coterie_store::effect::Effect;

use super::{change, removed, set};
use crate::sampling::{Choice, Pair, answer, distinct};
use crate::value::set_of;

/// `SPOP`: removes and returns random members.
pub fn spop(call: &mut Call<'_, '_>) -> CommandResult {
    let count = match call.request.len() {
        2 => None,
        3 => {
            let count = parse_i64(call.request.arg(2)).ok_or(CommandError::NotPositive)?;
            Some(usize::try_from(count).map_err(|_| CommandError::NotPositive)?)
        }
        _ => return Err(CommandError::Syntax),
    };
    let (node, offload_policy, wanted) = (call.node, call.offload_policy, count.unwrap_or(1));
    call.transaction.count_lookups();
    let (_memory, chosen) = match set(call)? {
        Some(set) => {
            offload_policy.allow_part(set, wanted.min(set.len()))?;
            let memory = reserve_copies(node, set, wanted.min(set.len()))?;
            (memory, owned(distinct(set, wanted)))
        }
        None => (None, Vec::new()),
    };
    match (count, chosen.first()) {
        (None, Some(member)) => call.reply.bulk(member),
        (None, None) => call.reply.null(),
        (Some(_), _) => {
            call.reply.set(chosen.len());
            chosen.iter().for_each(|member| call.reply.bulk(member));
        }
    }
    let key = call.request.arg(1);
    let effects: Vec<Effect<'_>> = chosen.iter().map(|member| removed(key, member)).collect();
    change(call, &effects)?;
    if !effects.is_empty() {
        call.notify_taken(EventClasses::SET, "spop", key);
    }
    Ok(())
}

fn owned(pairs: Vec<Pair<'_>>) -> Vec<Vec<u8>> {
    let members = pairs.into_iter().map(|(member, _)| member.into_owned());
    members.collect()
}

/// `SRANDMEMBER`: returns random members.
pub fn srandmember(call: &mut Call<'_, '_>) -> CommandResult {
    let request = call.request;
    if request.len() > 3 {
        return Err(CommandError::Syntax);
    }
    let choice = Choice::parse(request, b"")?;
    let set = set_of(call.transaction.get(call.database, request.arg(1)))?;
    // Members of a set have no values.
    answer(
        call.reply,
        (call.node, call.offload_policy),
        set,
        choice,
        |_, _| {},
    )
}
