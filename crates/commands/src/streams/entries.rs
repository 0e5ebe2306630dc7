//! Commands on the entries of a stream: `XLEN`, `XRANGE`, `XREVRANGE`, `XDEL`, `XSETID`.

use std::collections::BTreeSet;

use coterie_base::events::EventClasses;
use coterie_executor::cold::pages::Direction;
use coterie_executor::{Call, CommandError, CommandResult};
use coterie_store::{StreamId, StreamView};

use super::change::Change;
use super::id::{between, first_of_range, id, last_of_range};
use super::reply::write_entries;
use super::{integer, stream};

/// `XLEN`: returns the number of entries.
pub fn xlen(call: &mut Call<'_, '_>) -> CommandResult {
    let stream = stream(call.transaction, call.database, call.request.arg(1))?;
    call.reply.integer(stream.map_or(0, StreamView::len) as i64);
    Ok(())
}

/// `XRANGE`: returns the entries between two ids.
pub fn xrange(call: &mut Call<'_, '_>) -> CommandResult {
    range(call, (2, 3), Direction::Forward)
}

/// `XREVRANGE`: returns the entries between two ids, the last first.
pub fn xrevrange(call: &mut Call<'_, '_>) -> CommandResult {
    range(call, (3, 2), Direction::Backward)
}

/// Writes the entries between the ids at these two arguments.
fn range(
    call: &mut Call<'_, '_>,
    (first, last): (usize, usize),
    direction: Direction,
) -> CommandResult {
    let loader = call.loader();
    let request = call.request;
    let first = first_of_range(request.arg(first))?;
    let last = last_of_range(request.arg(last))?;
    let mut count = None;
    let mut at = 4;
    while at < request.len() {
        if !request.arg(at).eq_ignore_ascii_case(b"count") || at + 1 == request.len() {
            return Err(CommandError::Syntax);
        }
        count = Some(usize::try_from(integer(call, at + 1)?).unwrap_or(0));
        at += 2;
    }
    let Some(stream) = stream(call.transaction, call.database, request.arg(1))? else {
        call.reply.array(0);
        return Ok(());
    };
    if count == Some(0) {
        call.reply.null_array();
        return Ok(());
    }
    let (first, last) = between(first, last);
    let all = loader.indices(stream, first, last)?;
    let count = all.len().min(count.unwrap_or(usize::MAX));
    call.offload_policy.allow_part(stream, count)?;
    let indices = match direction {
        Direction::Forward => all.start..all.start + count,
        Direction::Backward => all.end - count..all.end,
    };
    write_entries(call.reply, loader, stream, indices, direction)
}

/// `XDEL`: deletes entries by id.
pub fn xdel(call: &mut Call<'_, '_>) -> CommandResult {
    let request = call.request;
    let key = request.arg(1);
    let loader = call.loader();
    // In an eventually consistent database, missing entries are deleted too: another replica may have them already.
    let is_eventually_consistent = call.transaction.is_eventually_consistent();
    let Some(stream) = stream(call.transaction, call.database, key)? else {
        call.reply.integer(0);
        return Ok(());
    };
    let named = request.iter().skip(2).map(id);
    let named: BTreeSet<StreamId> = named.collect::<Result<_, _>>()?;
    loader.load_ids(stream, named.iter().copied())?;
    let is_here = |id: &StreamId| stream.fields(*id).is_some();
    let here: BTreeSet<StreamId> = named.iter().copied().filter(is_here).collect();
    let mut change = Change::new(call.node);
    if let Some(last) = here.last() {
        let mut mark = loader.mark(stream)?;
        mark.max_deleted_id = mark.max_deleted_id.max(*last);
        change.mark(&mark);
    }
    let gone = if is_eventually_consistent {
        &named
    } else {
        &here
    };
    gone.iter().for_each(|id| change.delete(*id));
    change.make(call, key)?;
    if !here.is_empty() {
        call.notify(EventClasses::STREAM, "xdel", key);
    }
    call.reply.integer(here.len() as i64);
    Ok(())
}

/// `XSETID`: sets the last id, for tools that copy streams.
pub fn xsetid(call: &mut Call<'_, '_>) -> CommandResult {
    let refusal = |text| Err(CommandError::line(text));
    let request = call.request;
    let key = request.arg(1);
    let last_id = id(request.arg(2))?;
    let (mut added, mut deleted) = (None, StreamId::MIN);
    let mut at = 3;
    while at < request.len() {
        let word = request.arg(at);
        if at + 1 == request.len() {
            return Err(CommandError::Syntax);
        }
        if word.eq_ignore_ascii_case(b"entriesadded") {
            let Ok(count) = u64::try_from(integer(call, at + 1)?) else {
                return refusal("ERR entries_added must be positive");
            };
            added = Some(count);
        } else if word.eq_ignore_ascii_case(b"maxdeletedid") {
            deleted = id(request.arg(at + 1))?;
            if last_id < deleted {
                return refusal(
                    "ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id",
                );
            }
        } else {
            return Err(CommandError::Syntax);
        }
        at += 2;
    }
    let loader = call.loader();
    // Redis 7.0 accepts an id below a deleted one, so a source or a file (client 0) may send it.
    let is_replayed = call.node.inbound.is_on() || call.transaction.moment().client == 0;
    let Some(stream) = stream(call.transaction, call.database, key)? else {
        return Err(CommandError::NoSuchKey);
    };
    let mut mark = loader.mark(stream)?;
    if last_id < mark.max_deleted_id && !is_replayed && !call.node.acts_as_redis_7_0() {
        return refusal(
            "ERR The ID specified in XSETID is smaller than current max_deleted_entry_id",
        );
    }
    if last_id < stream.top_id() {
        return refusal(
            "ERR The ID specified in XSETID is smaller than the target stream top item",
        );
    }
    if !stream.is_empty() && added.is_some_and(|added| added < stream.len() as u64) {
        return refusal(
            "ERR The entries_added specified in XSETID is smaller than the target stream length",
        );
    }
    mark.last_id = last_id;
    mark.entries_added = added.unwrap_or(mark.entries_added);
    if deleted != StreamId::MIN {
        mark.max_deleted_id = deleted;
    }
    let mut change = Change::new(call.node);
    change.mark(&mark);
    change.make(call, key)?;
    call.notify(EventClasses::STREAM, "xsetid", key);
    call.reply.ok();
    Ok(())
}
