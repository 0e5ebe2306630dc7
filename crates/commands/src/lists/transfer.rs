//! Moving elements between lists: `LMOVE`, `RPOPLPUSH`.

use coterie_executor::{Call, CommandError, CommandResult, working_memory};
use coterie_store::Kind;
use coterie_store::effect::Effect;

use super::ends::{push, remove_end};
use super::{End, removed};
use crate::value::list_of;

/// `LMOVE`: moves an element from one end of a list to one end of another.
pub fn lmove(call: &mut Call<'_, '_>) -> CommandResult {
    let ends = ends(call)?;
    answer(call, ends)
}

/// `RPOPLPUSH`: moves the last element of a list to the start of another.
pub fn rpoplpush(call: &mut Call<'_, '_>) -> CommandResult {
    answer(call, (End::Right, End::Left))
}

/// Parses the source and the destination end of `LMOVE` and `BLMOVE`.
pub fn ends(call: &Call<'_, '_>) -> Result<(End, End), CommandError> {
    let from = End::parse(call.request.arg(3))?;
    Ok((from, End::parse(call.request.arg(4))?))
}

fn answer(call: &mut Call<'_, '_>, ends: (End, End)) -> CommandResult {
    if !transfer(call, ends)? {
        call.reply.null();
    }
    Ok(())
}

/// Moves an element from the list at the first key to the one at the second, and writes it to the reply. Returns false
/// if there is no element.
pub fn transfer(call: &mut Call<'_, '_>, (from, to): (End, End)) -> Result<bool, CommandError> {
    let (source, destination) = (call.request.arg(1), call.request.arg(2));
    let database = call.database;
    let loader = call.loader();
    let entry = call.transaction.get(database, source);
    if call.patience.ignores(source, entry) {
        return Ok(false);
    }
    let Some(list) = list_of(entry)? else {
        return Ok(false);
    };
    let found = from.element(loader, list)?;
    let value = found.map(|(_, value)| value).unwrap_or_default();
    call.offload_policy.allow_bytes(value.len())?;
    let _memory = working_memory::reserve(call.node, value.len())?;
    let value = value.to_vec();
    list_of(call.transaction.get(database, destination))?;
    reserve(call, &value)?;
    push(call, destination, to, &[value.as_slice()])?;
    // Source and destination may be the same list, which then already contains the new element.
    let list = list_of(call.transaction.peek(database, source))?;
    let is_same = source == destination;
    let position = list.and_then(|list| {
        let index = match from {
            End::Left => usize::from(is_same && to == End::Left),
            End::Right => list.len() - 1 - usize::from(is_same && to == End::Right),
        };
        list.position_at(index)
    });
    remove_end(call, source, from, position);
    call.reply.bulk(&value);
    Ok(true)
}

/// Reserves room in the log for adding the element to the destination and removing it from the source.
fn reserve(call: &mut Call<'_, '_>, value: &[u8]) -> CommandResult {
    let position = &[0; 16];
    let (source, destination) = (call.request.arg(1), call.request.arg(2));
    let added = Effect::ElementSet {
        kind: Kind::List,
        key: destination,
        element: position,
        value,
    };
    call.reserve(&[added, removed(source, position)], 0)
}
