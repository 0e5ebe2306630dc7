//! Commands on the ends of a list: `LPUSH`, `LPOP` and similar ones.

use coterie_base::events::EventClasses;
use coterie_executor::call::offload_policy::OffloadPolicy;
use coterie_executor::cold::pages::Loader;
use coterie_executor::node::Node;
use coterie_executor::offload::BULK_BYTES;
use coterie_executor::spec::Positions;
use coterie_executor::working_memory::check_reply;
use coterie_executor::{Call, CommandError, CommandResult};
use coterie_protocol::text::parse_i64;
use coterie_protocol::{Incarnation, ReplyWriter, Request};
use coterie_store::effect::Effect;
use coterie_store::{ListChange, ListView, Position, Weighed, insert_changes};
use smallvec::SmallVec;

use super::removal::Removal;
use super::{End, list, removed};
use crate::count::positive_count;
use crate::value::list_of;

/// `LPUSH`: inserts elements at the start of a list, which is created if missing.
pub fn lpush(call: &mut Call<'_, '_>) -> CommandResult {
    push_arguments(call, End::Left, false)
}

/// `RPUSH`: appends elements to a list, which is created if missing.
pub fn rpush(call: &mut Call<'_, '_>) -> CommandResult {
    push_arguments(call, End::Right, false)
}

/// `LPUSHX`: inserts elements at the start of an existing list.
pub fn lpushx(call: &mut Call<'_, '_>) -> CommandResult {
    push_arguments(call, End::Left, true)
}

/// `RPUSHX`: appends elements to an existing list.
pub fn rpushx(call: &mut Call<'_, '_>) -> CommandResult {
    push_arguments(call, End::Right, true)
}

fn push_arguments(call: &mut Call<'_, '_>, end: End, must_exist: bool) -> CommandResult {
    let request = call.request;
    let incarnation = call.transaction.incarnation();
    let list = list(call)?;
    if list.is_none() && must_exist {
        call.reply.integer(0);
        return Ok(());
    }
    let length = list.map_or(0, ListView::len);
    let (key, count) = (request.arg(1), request.len() - 2);
    let beyond = |list: ListView<'_>| list.position_beyond(end == End::Left, incarnation);
    if let Some(position) = list.filter(|_| count == 1).and_then(beyond) {
        // The usual push needs no list of changes.
        let change = ListChange::Set(position, request.arg(2).into());
        call.transaction
            .apply(call.database, &change.to_effect(key));
        notify_push(call, key, end);
    } else {
        let mut values: SmallVec<&[u8], 1> = request.iter().skip(2).collect();
        if end == End::Left {
            values.reverse();
        }
        let changes = changes_at(list, end, &values, incarnation);
        apply_push(call, key, end, &changes)?;
    }
    call.reply.integer((length + count) as i64);
    Ok(())
}

/// Inserts values, in this order, at an end of the list at a key. The key must hold a list or nothing.
pub fn push(call: &mut Call<'_, '_>, key: &[u8], end: End, values: &[&[u8]]) -> CommandResult {
    let incarnation = call.transaction.incarnation();
    let list = list_of(call.transaction.peek(call.database, key))?;
    let changes = changes_at(list, end, values, incarnation);
    apply_push(call, key, end, &changes)
}

fn changes_at<'v>(
    list: Option<ListView<'_>>,
    end: End,
    values: &[&'v [u8]],
    incarnation: Incarnation,
) -> SmallVec<ListChange<'v>, 1> {
    let index = match end {
        End::Left => 0,
        End::Right => list.map_or(0, ListView::len),
    };
    insert_changes(list, index, values, incarnation)
}

fn apply_push(
    call: &mut Call<'_, '_>,
    key: &[u8],
    end: End,
    changes: &[ListChange<'_>],
) -> CommandResult {
    let effects: SmallVec<Effect<'_>, 1> =
        changes.iter().map(|change| change.to_effect(key)).collect();
    // For a single effect, the room reserved for the arguments is enough.
    if effects.len() > 1 {
        call.reserve(&effects, 0)?;
    }
    call.transaction.apply_all(call.database, &effects);
    notify_push(call, key, end);
    Ok(())
}

#[inline]
fn notify_push(call: &mut Call<'_, '_>, key: &[u8], end: End) {
    let event = match end {
        End::Left => "lpush",
        End::Right => "rpush",
    };
    call.notify(EventClasses::LIST, event, key);
}

/// `LPOP`: removes and returns the first elements.
pub fn lpop(call: &mut Call<'_, '_>) -> CommandResult {
    pop_argument(call, End::Left)
}

/// `RPOP`: removes and returns the last elements.
pub fn rpop(call: &mut Call<'_, '_>) -> CommandResult {
    pop_argument(call, End::Right)
}

fn pop_argument(call: &mut Call<'_, '_>, end: End) -> CommandResult {
    let request = call.request;
    let count = match request.len() {
        2 => None,
        3 => {
            let count = parse_i64(request.arg(2)).ok_or(CommandError::NotPositive)?;
            Some(usize::try_from(count).map_err(|_| CommandError::NotPositive)?)
        }
        _ => return Err(CommandError::Arity(request_name(end).into())),
    };
    let key = request.arg(1);
    let loader = call.loader();
    let list = list_of(call.transaction.get(call.database, key))?;
    if let Some(count) = count {
        return pop_many(call, key, end, count);
    }
    let position = write_end(
        call.reply,
        (call.node, call.offload_policy),
        loader,
        list,
        end,
    )?;
    call.reserve_for_reply()?;
    remove_end(call, key, end, position);
    Ok(())
}

/// Returns the name of the command that pops from this end, which is also the name of the event.
pub fn request_name(end: End) -> &'static str {
    match end {
        End::Left => "lpop",
        End::Right => "rpop",
    }
}

/// Removes the element at an end of the list at a key, and writes it to the reply.
pub fn pop_one(call: &mut Call<'_, '_>, key: &[u8], end: End) -> CommandResult {
    let loader = call.loader();
    let list = list_of(call.transaction.peek(call.database, key))?;
    let position = write_end(
        call.reply,
        (call.node, call.offload_policy),
        loader,
        list,
        end,
    )?;
    call.reserve_for_reply()?;
    remove_end(call, key, end, position);
    Ok(())
}

/// Writes the value at an end of a list, or null. Returns its position.
fn write_end(
    reply: &mut ReplyWriter<'_>,
    (node, offload_policy): (&Node, &OffloadPolicy),
    loader: Loader<'_>,
    list: Option<ListView<'_>>,
    end: End,
) -> Result<Option<Position>, CommandError> {
    let Some((position, value)) = list.map_or(Ok(None), |list| end.element(loader, list))? else {
        reply.null();
        return Ok(None);
    };
    offload_policy.allow_bytes(value.len())?;
    check_reply(node, value.len())?;
    reply.bulk(&value);
    Ok(Some(position))
}

/// Removes the element that was popped from an end, if there is one.
pub fn remove_end(call: &mut Call<'_, '_>, key: &[u8], end: End, position: Option<Position>) {
    if let Some(position) = position {
        call.transaction
            .apply(call.database, &removed(key, position.as_bytes()));
        call.notify_taken(EventClasses::LIST, request_name(end), key);
    }
}

/// Removes up to `count` elements at an end of the list at a key, and writes them as an array, the outermost first.
pub fn pop_many(call: &mut Call<'_, '_>, key: &[u8], end: End, count: usize) -> CommandResult {
    let loader = call.loader();
    let mut removal = Removal::new(call);
    let Some(list) = list_of(call.transaction.peek(call.database, key))? else {
        call.reply.null_array();
        return Ok(());
    };
    let count = count.min(list.len());
    call.offload_policy.allow_part(list, count)?;
    check_reply(call.node, count * list.element_bytes())?;
    let indices = end.indices(count, list.len());
    loader.load_next(list, indices.clone(), end.inward())?;
    let values = list.values_at(indices.clone());
    call.reply.array(count);
    match end {
        End::Left => values.for_each(|value| call.reply.bulk(&value)),
        End::Right => values.rev().for_each(|value| call.reply.bulk(&value)),
    }
    if call.reply.has_overflowed() {
        // These elements may be far larger than the average.
        let sizes = list
            .values_at(indices.clone())
            .map(|it| it.len() + 2 * BULK_BYTES);
        check_reply(call.node, sizes.sum())?;
    }
    removal.add_range(list, indices)?;
    call.reserve_for_reply()?;
    removal.make(call, key, request_name(end))
}

/// `LMPOP`: removes and returns elements of the first list that exists.
pub fn lmpop(call: &mut Call<'_, '_>) -> CommandResult {
    let many = Many::parse(call.request, 1)?;
    if !many.pop(call)? {
        call.reply.null_array();
    }
    Ok(())
}

/// Returns the positions of the keys of `LMPOP`.
pub fn keys_of_lmpop(request: Request<'_>) -> Positions {
    Positions::counted(request, 1)
}

/// Returns the positions of the keys of `BLMPOP`.
pub fn keys_of_blmpop(request: Request<'_>) -> Positions {
    Positions::counted(request, 2)
}

/// Arguments of `LMPOP` and `BLMPOP`, which pop elements from the first list that exists.
pub struct Many {
    /// Positions of the keys among the arguments.
    pub keys: std::ops::Range<usize>,
    end: End,
    count: usize,
}

impl Many {
    /// Parses the arguments from the number of keys on, which is at position `at`.
    pub fn parse(request: Request<'_>, at: usize) -> Result<Self, CommandError> {
        let keys = positive_count(request.arg(at))
            .map_err(|_| CommandError::line("ERR numkeys should be greater than 0"))?;
        let end_at = (at + 1).checked_add(keys).ok_or(CommandError::Syntax)?;
        let end = End::parse(request.get(end_at).ok_or(CommandError::Syntax)?)?;
        let mut count = None;
        let options = request.skip(end_at + 1);
        let mut words = options.iter();
        while let Some(word) = words.next() {
            let is_count = count.is_none() && word.eq_ignore_ascii_case(b"count");
            let value = words.next().filter(|_| is_count);
            count = Some(positive_count(value.ok_or(CommandError::Syntax)?)?);
        }
        Ok(Many {
            keys: at + 1..end_at,
            end,
            count: count.unwrap_or(1),
        })
    }

    /// Removes the elements and writes them to the reply. Returns false if none of the keys holds a list.
    ///
    /// # Errors
    /// A key before the first list holds another type.
    pub fn pop(&self, call: &mut Call<'_, '_>) -> Result<bool, CommandError> {
        let Some(key) = first_list(call, self.keys.clone())? else {
            return Ok(false);
        };
        call.reply.array(2);
        call.reply.bulk(key);
        pop_many(call, key, self.end, self.count)?;
        Ok(true)
    }
}

/// Returns the first of these keys that holds a list.
///
/// # Errors
/// A key before the first list holds another type.
pub fn first_list<'c>(
    call: &mut Call<'c, '_>,
    keys: std::ops::Range<usize>,
) -> Result<Option<&'c [u8]>, CommandError> {
    for index in keys {
        let key = call.request.arg(index);
        let patience = call.resumption();
        let entry = call.transaction.get(call.database, key);
        if patience.ignores(key, entry) {
            continue;
        }
        if list_of(entry)?.is_some() {
            return Ok(Some(key));
        }
    }
    Ok(None)
}
