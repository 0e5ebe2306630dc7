//! Commands that change an array.

use coterie_protocol::text::{parse_i64, parse_u64_lenient};
use coterie_types::Value;
use coterie_types::command::{Call, Error, EventClasses, Outcome};
use smallvec::SmallVec;

use super::{
    INVALID_INDEX, LOOKUP_NANOSECONDS, Walk, allow_visit, array, backwards, count_in, index,
    reply_number,
};
use crate::array::Array;
use crate::edit::Edit;
use crate::element::Element;
use crate::value::TAG;
use crate::{INDEX_MAX, Span};

type Few<T> = SmallVec<T, 8>;

/// Edits the key, or creates it with that edit. No step may empty the array, since a Redis replica would drop its expiry.
fn change(
    call: &mut Call<'_, '_>,
    old: Option<&Array>,
    event: &'static str,
    steps: impl FnOnce(&mut Edit<'_>),
) -> Outcome {
    call.host
        .allow_work(call.request.len() * LOOKUP_NANOSECONDS)?;
    let key = call.request.arg(1);
    if old.is_some() {
        call.writes.edit(TAG, key, |out| steps(&mut Edit::new(out)));
    } else {
        let (mut new, mut edit) = (Array::default(), Vec::new());
        steps(&mut Edit::new(&mut edit));
        new.apply(&edit).expect("the indexes are checked");
        call.writes.put(key, &new);
    }
    call.writes.notify(EventClasses::ARRAY, event, key);
    Ok(())
}

/// Returns the indexes of at least one value; `None` if they don't all exist.
fn consecutive(first: u64, count: usize) -> Option<Span> {
    Some(first..=first.checked_add(count as u64)? - 1)
}

pub fn arset(call: &mut Call<'_, '_>) -> Outcome {
    let values = call.request.iter().skip(3);
    let span = consecutive(index(call.request.arg(2))?, values.len())
        .ok_or(Error::line("ERR array index overflow"))?;
    let old = array(call)?;
    call.reply
        .integer((values.len() - old.map_or(0, |it| it.count_in(&span))) as i64);
    change(call, old, "arset", |edit| {
        span.zip(values)
            .for_each(|(index, value)| edit.set(index, value))
    })
}

pub fn armset(call: &mut Call<'_, '_>) -> Outcome {
    let request = call.request;
    let mut indexes = pairs(call)?
        .map(|at| index(request.arg(at)))
        .collect::<Outcome<Few<_>>>()?;
    let (old, values) = (array(call)?, request.iter().skip(3).step_by(2));
    change(call, old, "armset", |edit| {
        indexes
            .iter()
            .zip(values)
            .for_each(|(index, value)| edit.set(*index, value))
    })?;
    indexes.sort_unstable();
    indexes.dedup();
    indexes.retain(|index| old.is_none_or(|it| it.get(*index).is_none()));
    call.reply.integer(indexes.len() as i64);
    Ok(())
}

/// Returns where the pairs of arguments behind the key begin.
fn pairs(call: &Call<'_, '_>) -> Outcome<impl Iterator<Item = usize> + use<>> {
    let end = call.request.len();
    end.is_multiple_of(2)
        .then(|| (2..end).step_by(2))
        .ok_or(Error::Arity)
}

pub fn arinsert(call: &mut Call<'_, '_>) -> Outcome {
    let (old, values) = (array(call)?, call.request.iter().skip(2));
    let span = consecutive(old.map_or(0, |it| it.cursor), values.len())
        .ok_or(Error::line("ERR insert index overflow"))?;
    let last = *span.end();
    reply_number(call.reply, last);
    change(call, old, "arinsert", |edit| {
        span.zip(values)
            .for_each(|(index, value)| edit.set(index, value));
        edit.seek(last + 1);
    })
}

pub fn arring(call: &mut Call<'_, '_>) -> Outcome {
    let size = match parse_i64(call.request.arg(2)) {
        None => return Err(Error::line("ERR invalid size")),
        Some(..=0) => return Err(Error::line("ERR size must be positive")),
        Some(size) => size as u64,
    };
    let (old, values) = (array(call)?, call.request.iter().skip(3));
    let (cursor, length) = old.map_or((0, 0), |it| (it.cursor, it.length()));
    let has_wrapped = (1..length).contains(&cursor);
    let resized = old.filter(|_| size < length || size > length && has_wrapped);
    let kept = resized.map(|it| newest(call, it, size)).transpose()?;
    let start = kept.as_ref().map_or(cursor % size, |it| it.len() as u64);
    let end = start + values.len() as u64;
    let last = (end - 1) % size;
    reply_number(call.reply, last);
    change(call, old, "arring", |edit| {
        (0..)
            .zip(kept.iter().flatten().rev())
            .for_each(|(index, element)| edit.copy(index, *element));
        (start..)
            .zip(values)
            .for_each(|(index, value)| edit.set(index % size, value));
        if kept.is_some() {
            edit.delete(&(end.min(size)..=INDEX_MAX));
        }
        edit.seek(last + 1);
    })
}

/// Returns the elements that a ring keeps when its size changes, from the newest back to the first gap.
fn newest<'a>(call: &Call<'_, '_>, ring: &'a Array, size: u64) -> Outcome<Vec<Element<'a>>> {
    let length = ring.length();
    let from = ring
        .cursor
        .checked_sub(1)
        .map_or(length - 1, |it| it % length);
    let (mut kept, mut bytes) = (Vec::new(), 0);
    for element in backwards(ring, from)
        .take(size.min(length) as usize)
        .map_while(|it| it)
    {
        call.host.allow_work(LOOKUP_NANOSECONDS)?;
        allow_visit(call, Some(element))?;
        bytes += element.encoded().len();
        call.host.reserve(2 * size_of_val(&element))?;
        kept.push(element);
    }
    // The others are deleted.
    call.host.allow_work(ring.count())?;
    call.host.allow_memory(bytes)?;
    Ok(kept)
}

pub fn arseek(call: &mut Call<'_, '_>) -> Outcome {
    let cursor = parse_u64_lenient(call.request.arg(2)).ok_or(INVALID_INDEX)?;
    let old = array(call)?;
    call.reply.integer(old.is_some().into());
    old.map_or(Ok(()), |_| {
        change(call, old, "arseek", |edit| edit.seek(cursor))
    })
}

pub fn ardel(call: &mut Call<'_, '_>) -> Outcome {
    let spans = call
        .request
        .iter()
        .skip(2)
        .map(|text| index(text).map(|it| it..=it));
    delete(call, "ardel", spans.collect::<Outcome<_>>()?)
}

pub fn ardelrange(call: &mut Call<'_, '_>) -> Outcome {
    let spans = pairs(call)?
        .map(|at| Walk::parse(call, at).map(Walk::span))
        .collect::<Outcome<_>>()?;
    delete(call, "ardelrange", spans)
}

fn delete(call: &mut Call<'_, '_>, event: &'static str, mut spans: Few<Span>) -> Outcome {
    let (key, Some(old)) = (call.request.arg(1), array(call)?) else {
        call.reply.integer(0);
        return Ok(());
    };
    spans.sort_unstable_by_key(|it| *it.start());
    let (mut occupied, mut total, mut unseen) = (Few::new(), 0, 0);
    for span in spans {
        let span = unseen.max(*span.start())..=*span.end();
        if !span.is_empty() {
            let count = count_in(call, old, &span)?;
            (total, unseen) = (total + count, span.end() + 1);
            occupied.extend((count > 0).then_some(span));
        }
    }
    if total == old.count() {
        call.writes.notify(EventClasses::ARRAY, event, key);
        call.writes.notify(EventClasses::GENERIC, "del", key);
        call.writes.delete(key);
    } else if total > 0 {
        change(call, Some(old), event, |edit| {
            occupied.iter().for_each(|it| edit.delete(it))
        })?;
    }
    call.reply.integer(total as i64);
    Ok(())
}
