//! Changes at any position of a list: `LSET`, `LREM`, `LTRIM`, `LINSERT`.

use coterie_base::events::EventClasses;
use coterie_executor::working_memory::WorkingSet;
use coterie_executor::{Call, CommandError, CommandResult};
use coterie_store::effect::Effect;
use coterie_store::{Kind, insert_changes};

use super::removal::Removal;
use super::search::for_each_match;
use super::{End, index_of, indices, integer, list};
use crate::value::list_of;

/// `LSET`: replaces the element at an index.
pub fn lset(call: &mut Call<'_, '_>) -> CommandResult {
    let (key, value) = (call.request.arg(1), call.request.arg(3));
    let index = integer(call, 2);
    let loader = call.loader();
    let list = list(call)?.ok_or(CommandError::NoSuchKey)?;
    let index = index_of(index?, list.len());
    loader.load_at(list, index.map_or(0..0, |it| it..it + 1))?;
    let found = index.and_then(|index| list.position_at(index));
    let position = found.ok_or(CommandError::line("ERR index out of range"))?;
    let kind = Kind::List;
    call.transaction.apply(
        call.database,
        &Effect::ElementSet {
            kind,
            key,
            element: position.as_bytes(),
            value,
        },
    );
    call.notify(EventClasses::LIST, "lset", key);
    call.reply.ok();
    Ok(())
}

/// `LREM`: removes elements with a value.
pub fn lrem(call: &mut Call<'_, '_>) -> CommandResult {
    let count = integer(call, 2)?;
    let value = call.request.arg(3);
    let limit = match usize::try_from(count.unsigned_abs()) {
        Ok(0) | Err(_) => usize::MAX,
        Ok(limit) => limit,
    };
    let (loader, offload_policy) = (call.loader(), call.offload_policy);
    let end = if count < 0 { End::Right } else { End::Left };
    let (mut positions, mut memory, mut reserved) =
        (Vec::new(), WorkingSet::new(call.node), Ok(()));
    if let Some(list) = list(call)? {
        for_each_match(
            (loader, offload_policy),
            list,
            value,
            (end, usize::MAX),
            &mut |_, position| {
                positions.push(position);
                // It becomes a run of two positions, and an effect.
                reserved = memory.grow(3 * size_of_val(&position) + size_of::<Effect<'_>>());
                reserved.is_ok() && positions.len() < limit
            },
        )?;
    }
    reserved?;
    let mut removal = Removal::new(call);
    positions.iter().for_each(|position| removal.add(*position));
    removal.make(call, call.request.arg(1), "lrem")?;
    call.reply.integer(positions.len() as i64);
    Ok(())
}

/// `LTRIM`: removes the elements outside a range of indices.
pub fn ltrim(call: &mut Call<'_, '_>) -> CommandResult {
    let (first, last) = (integer(call, 2)?, integer(call, 3)?);
    let key = call.request.arg(1);
    let mut removal = Removal::new(call);
    let Some(list) = list(call)? else {
        call.reply.ok();
        return Ok(());
    };
    let kept = indices(first, last, list.len());
    removal.add_range(list, 0..kept.start)?;
    removal.add_range(list, kept.end..list.len())?;
    if kept.len() == list.len() {
        // As in Redis, the command counts as a change even if no element is removed.
        call.transaction.note_change(key);
        call.notify(EventClasses::LIST, "ltrim", key);
    }
    removal.make(call, key, "ltrim")?;
    call.reply.ok();
    Ok(())
}

/// `LINSERT`: inserts an element before or after another one.
pub fn linsert(call: &mut Call<'_, '_>) -> CommandResult {
    let request = call.request;
    let [key, place, pivot, value] = [1, 2, 3, 4].map(|index| request.arg(index));
    let behind = match () {
        () if place.eq_ignore_ascii_case(b"before") => 0,
        () if place.eq_ignore_ascii_case(b"after") => 1,
        () => return Err(CommandError::Syntax),
    };
    let (loader, offload_policy) = (call.loader(), call.offload_policy);
    let incarnation = call.transaction.incarnation();
    let Some(list) = list_of(call.transaction.get(call.database, key))? else {
        call.reply.integer(0);
        return Ok(());
    };
    let mut found = None;
    for_each_match(
        (loader, offload_policy),
        list,
        pivot,
        (End::Left, usize::MAX),
        &mut |index, _| {
            found = Some(index);
            false
        },
    )?;
    let Some(index) = found else {
        call.reply.integer(-1);
        return Ok(());
    };
    let length = list.len();
    list.load_for_insertion(index + behind, |indices| loader.load_at(list, indices))?;
    let changes = insert_changes(Some(list), index + behind, &[value], incarnation);
    let effects: Vec<Effect<'_>> = changes.iter().map(|change| change.to_effect(key)).collect();
    call.reserve(&effects, 0)?;
    call.transaction.apply_all(call.database, &effects);
    call.notify(EventClasses::LIST, "linsert", key);
    call.reply.integer(length as i64 + 1);
    Ok(())
}
