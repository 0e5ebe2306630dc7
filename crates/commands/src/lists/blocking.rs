//! List commands that can wait for an element: `BLPOP`, `BRPOP`, `BLMPOP`, `BLMOVE`, `BLMOVEM`, `BRPOPLPUSH`.

use coterie_executor::call::wait::Wait;
use coterie_executor::{Call, CommandResult};
use coterie_protocol::Request;
use coterie_store::Kind;

use super::End;
use super::ends::{Many, first_list, pop_one};
use super::transfer::{Amount, ends, transfer, transfer_many};
use crate::timeout::timeout;

/// `BLPOP`: like `LPOP` on the first list that exists; waits if there is none.
pub fn blpop(call: &mut Call<'_, '_>) -> CommandResult {
    pop(call, End::Left)
}

/// `BRPOP`: like `RPOP` on the first list that exists; waits if there is none.
pub fn brpop(call: &mut Call<'_, '_>) -> CommandResult {
    pop(call, End::Right)
}

fn pop(call: &mut Call<'_, '_>, end: End) -> CommandResult {
    let last = call.request.len() - 1;
    let timeout = timeout(call.request.arg(last))?;
    let Some(key) = first_list(call, 1..last)? else {
        return call.wait(Wait::new(Kind::List, timeout, 1..last));
    };
    call.reply.array(2);
    call.reply.bulk(key);
    pop_one(call, key, end)
}

/// `BLMPOP`: like `LMPOP`, but waits if no list exists.
pub fn blmpop(call: &mut Call<'_, '_>) -> CommandResult {
    let many = Many::parse(call.request, 2)?;
    let timeout = timeout(call.request.arg(1))?;
    if many.pop(call)? {
        return Ok(());
    }
    call.wait(Wait::new(Kind::List, timeout, many.keys))
}

/// `BLMOVE`: like `LMOVE`, but waits if the source is missing.
pub fn blmove(call: &mut Call<'_, '_>) -> CommandResult {
    let ends = ends(call)?;
    move_or_wait(call, ends, 5)
}

/// `BLMOVEM`: like `LMOVEM`, but waits until the source has enough elements.
pub fn blmovem(call: &mut Call<'_, '_>) -> CommandResult {
    let ends = ends(call)?;
    let timeout = timeout(call.request.arg(5))?;
    let amount = Amount::parse(call.request.skip(6))?;
    if transfer_many(call, ends, amount)? {
        return Ok(());
    }
    call.wait(Wait::new(Kind::List, timeout, 1..2))
}

/// Returns the number of elements that a blocked request waits for. Only `BLMOVEM` can need more than one.
pub(crate) fn elements_awaited(request: Request<'_>) -> usize {
    match request.get(0) {
        Some(name) if name.eq_ignore_ascii_case(b"blmovem") => {
            Amount::parse(request.skip(6)).map_or(1, |amount| amount.least)
        }
        _ => 1,
    }
}

/// `BRPOPLPUSH`: like `RPOPLPUSH`, but waits if the source is missing.
pub fn brpoplpush(call: &mut Call<'_, '_>) -> CommandResult {
    move_or_wait(call, (End::Right, End::Left), 3)
}

fn move_or_wait(call: &mut Call<'_, '_>, ends: (End, End), timeout_at: usize) -> CommandResult {
    let timeout = timeout(call.request.arg(timeout_at))?;
    if transfer(call, ends)? {
        return Ok(());
    }
    // Where a command must not wait, the reply is the null for a missing list, not the null array for a timeout.
    call.wait(Wait::new(Kind::List, timeout, 1..2).denied_with_null())
}
