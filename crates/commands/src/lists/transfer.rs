//! Moving elements between lists: `LMOVE`, `LMOVEM`, `RPOPLPUSH`.

use coterie_executor::working_memory::{self, WorkingSet};
use coterie_executor::{Call, CommandError, CommandResult};
use coterie_protocol::Request;
use coterie_store::Kind;
use coterie_store::effect::Effect;
use smallvec::SmallVec;

use super::ends::{push, remove_end, request_name};
use super::removal::Removal;
use super::{End, removed};
use crate::count::positive_count;
use crate::value::list_of;

/// Memory of an element on its way besides its bytes: its copy and its effects, in vectors that may have just doubled.
const MOVED_BYTES: usize = 2 * size_of::<Vec<u8>>() + 4 * size_of::<Effect<'_>>();

/// `LMOVE`: moves an element from one end of a list to one end of another.
pub fn lmove(call: &mut Call<'_, '_>) -> CommandResult {
    let ends = ends(call)?;
    answer(call, ends)
}

/// `LMOVEM`: moves several elements from one end of a list to one end of another.
pub fn lmovem(call: &mut Call<'_, '_>) -> CommandResult {
    let ends = ends(call)?;
    let amount = Amount::parse(call.request.skip(5))?;
    if !transfer_many(call, ends, amount)? {
        call.reply.null_array();
    }
    Ok(())
}

/// `RPOPLPUSH`: moves the last element of a list to the start of another.
pub fn rpoplpush(call: &mut Call<'_, '_>) -> CommandResult {
    answer(call, (End::Right, End::Left))
}

/// Parses the source and the destination end of `LMOVE`, `LMOVEM` and their blocking forms.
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
    reserve(call, &[value.as_slice()])?;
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

/// The options of `LMOVEM` and `BLMOVEM`.
#[derive(Clone, Copy)]
pub struct Amount {
    /// Nothing is moved from a shorter list.
    pub least: usize,
    most: usize,
    /// `BULK`: the elements keep their order, instead of being popped and pushed one by one.
    keeps_order: bool,
}

impl Amount {
    /// Parses `[COUNT|EXACTLY count OBO|BULK]`.
    pub fn parse(options: Request<'_>) -> Result<Self, CommandError> {
        let is_first_of = |at, first: &[u8], second: &[u8]| match options.arg(at) {
            word if word.eq_ignore_ascii_case(first) => Ok(true),
            word if word.eq_ignore_ascii_case(second) => Ok(false),
            _ => Err(CommandError::Syntax),
        };
        let (is_exact, most, keeps_order) = match options.len() {
            0 => (true, 1, true),
            3 => (
                is_first_of(0, b"exactly", b"count")?,
                positive_count(options.arg(1))?,
                is_first_of(2, b"bulk", b"obo")?,
            ),
            _ => return Err(CommandError::Syntax),
        };
        Ok(Amount {
            least: if is_exact { most } else { 1 },
            most,
            keeps_order,
        })
    }
}

/// Like [`transfer`], for several elements. The reply has them in their new order. Returns false if there are too few.
pub fn transfer_many(
    call: &mut Call<'_, '_>,
    (from, to): (End, End),
    amount: Amount,
) -> Result<bool, CommandError> {
    let (source, destination) = (call.request.arg(1), call.request.arg(2));
    let (database, loader) = (call.database, call.loader());
    let entry = call.transaction.get(database, source);
    if call.patience.ignores(source, entry) {
        return Ok(false);
    }
    let Some(list) = list_of(entry)?.filter(|list| list.len() >= amount.least) else {
        return Ok(false);
    };
    let count = amount.most.min(list.len());
    call.offload_policy.allow_part(list, count)?;
    let indices = from.indices(count, list.len());
    loader.load_next(list, indices.clone(), from.inward())?;
    let (mut copies, mut memory) = (Vec::new(), WorkingSet::new(call.node));
    for value in list.values_at(indices) {
        memory.grow(value.len() + MOVED_BYTES)?;
        copies.push(value.to_vec());
    }
    let mut values = Vec::from_iter(copies.iter().map(Vec::as_slice));
    if !amount.keeps_order && from == to {
        values.reverse();
    }
    list_of(call.transaction.get(database, destination))?;
    call.reply.array(count);
    values.iter().for_each(|value| call.reply.bulk(value));
    reserve(call, &values)?;
    // Removing them first could delete a list that is also the destination, and its expiry with it.
    push(call, destination, to, &values)?;
    let pushed = if source == destination && from == to {
        count
    } else {
        0
    };
    let mut removal = Removal::new(call);
    if let Some(list) = list_of(call.transaction.peek(database, source))? {
        let first = match from {
            End::Left => pushed,
            End::Right => list.len() - pushed - count,
        };
        removal.add_range(list, first..first + count)?;
    }
    removal.make(call, source, request_name(from))?;
    Ok(true)
}

/// Reserves room in the log for adding the elements to the destination and removing them from the source.
fn reserve(call: &mut Call<'_, '_>, values: &[&[u8]]) -> CommandResult {
    let position = &[0; 16];
    let (source, destination) = (call.request.arg(1), call.request.arg(2));
    let mut effects: SmallVec<Effect<'_>, 2> = SmallVec::new();
    for &value in values {
        effects.push(Effect::ElementSet {
            kind: Kind::List,
            key: destination,
            element: position,
            value,
        });
        effects.push(removed(source, position));
    }
    call.reserve(&effects, 0)
}
