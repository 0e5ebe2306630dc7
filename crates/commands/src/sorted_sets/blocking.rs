//! Sorted set commands that can wait for a member: `BZPOPMIN`, `BZPOPMAX`, `BZMPOP`, `BZMOVE`.

use coterie_executor::call::wait::Wait;
use coterie_executor::spec::Positions;
use coterie_executor::{Call, CommandResult};
use coterie_protocol::Request;
use coterie_store::Kind;

use super::pop::{End, Many, first_sorted_set, pop};
use super::transfer::{Selection, count, transfer};
use crate::timeout::timeout;

/// `BZPOPMIN`: like `ZPOPMIN` on the first sorted set that exists; waits if there is none.
pub fn bzpopmin(call: &mut Call<'_, '_>) -> CommandResult {
    pop_one(call, End::Min)
}

/// `BZPOPMAX`: like `ZPOPMAX` on the first sorted set that exists; waits if there is none.
pub fn bzpopmax(call: &mut Call<'_, '_>) -> CommandResult {
    pop_one(call, End::Max)
}

/// Removes one member. The reply is a flat array of key, member and score in both protocol versions.
fn pop_one(call: &mut Call<'_, '_>, end: End) -> CommandResult {
    let last = call.request.len() - 1;
    let timeout = timeout(call.request.arg(last))?;
    let Some(key) = first_sorted_set(call, 1..last)? else {
        return call.wait(Wait::new(Kind::SortedSet, timeout, 1..last));
    };
    pop(call, key, (end, 1), |reply, doubles, members| {
        reply.array(1 + 2 * members.len());
        reply.bulk(key);
        for (member, score) in members {
            reply.bulk(member);
            reply.double_in(doubles, *score);
        }
    })
}

/// `BZMPOP`: like `ZMPOP`, but waits if none of the keys exists.
pub fn bzmpop(call: &mut Call<'_, '_>) -> CommandResult {
    let many = Many::parse(call.request, 2)?;
    let timeout = timeout(call.request.arg(1))?;
    if many.pop(call)? {
        return Ok(());
    }
    call.wait(Wait::new(Kind::SortedSet, timeout, many.keys))
}

/// `BZMOVE`: like `ZMOVE` from an end, but waits if the source is missing.
pub fn bzmove(call: &mut Call<'_, '_>) -> CommandResult {
    let request = call.request;
    let end = End::parse(request.arg(3))?;
    let timeout = timeout(request.arg(4))?;
    let count = count(request.skip(5))?.unwrap_or(1);
    if transfer(call, &Selection::Outermost(end, count))? {
        return Ok(());
    }
    if request.arg(1) == request.arg(2) {
        // No member could ever move.
        call.reply.null_array();
        return Ok(());
    }
    call.wait(Wait::new(Kind::SortedSet, timeout, 1..2))
}

/// Returns the positions of the keys of `BZMPOP`.
pub fn keys_of_bzmpop(request: Request<'_>) -> Positions {
    Positions::counted(request, 2)
}
