//! Commands that return elements or sizes.

use coterie_protocol::text::parse_i64;
use coterie_types::command::{Call, Error, Outcome};

use super::{
    LOOKUP_NANOSECONDS, SYNTAX, VISIT_NANOSECONDS, Walk, array, backwards, index, is, limit,
    reply_element, reply_number, reply_pair,
};
use crate::INDEX_MAX;
use crate::array::Array;
use crate::element::Element;

const RANGE_MAX: u64 = 1_000_000;

pub fn arcount(call: &mut Call<'_, '_>) -> Outcome {
    let count = array(call)?.map_or(0, Array::count);
    call.reply.integer(count as i64);
    Ok(())
}

pub fn arlen(call: &mut Call<'_, '_>) -> Outcome {
    let length = array(call)?.map_or(0, Array::length);
    reply_number(call.reply, length);
    Ok(())
}

pub fn arnext(call: &mut Call<'_, '_>) -> Outcome {
    match array(call)?.map_or(0, |it| it.cursor) {
        cursor @ ..=INDEX_MAX => reply_number(call.reply, cursor),
        _ => call.reply.null(),
    }
    Ok(())
}

/// Replies with the element at each index among the arguments.
pub fn arget(call: &mut Call<'_, '_>) -> Outcome {
    let array = array(call)?;
    for text in call.request.iter().skip(2) {
        let index = index(text)?;
        reply_element(call, array.and_then(|it| it.get(index)))?;
    }
    Ok(())
}

pub fn armget(call: &mut Call<'_, '_>) -> Outcome {
    let count = call.request.len() - 2;
    call.host.allow_work(count * LOOKUP_NANOSECONDS)?;
    call.reply.array(count);
    arget(call)
}

pub fn argetrange(call: &mut Call<'_, '_>) -> Outcome {
    let (walk, array) = (Walk::parse(call, 2)?, array(call)?);
    let count = walk.from.abs_diff(walk.to) + 1;
    if count > RANGE_MAX {
        return Err(Error::Line(
            format!("ERR range exceeds maximum of {RANGE_MAX} items").into(),
        ));
    }
    call.reply.array(count as usize);
    walk.positions(array)
        .try_for_each(|it| reply_element(call, it))
}

pub fn arscan(call: &mut Call<'_, '_>) -> Outcome {
    let walk = Walk::parse(call, 2)?;
    let limit = match call.request.len() {
        4 => usize::MAX,
        6 if is(call.request.arg(4), "LIMIT") => limit(call.request.arg(5))?,
        6 => return Err(SYNTAX),
        _ => return Err(Error::Arity),
    };
    let (mark, mut count) = (call.reply.begin_array(), 0);
    for (index, element) in walk.elements(array(call)?).take(limit) {
        reply_pair(call, index, element)?;
        count += 1;
    }
    call.reply.end_array(mark, count);
    Ok(())
}

pub fn arlastitems(call: &mut Call<'_, '_>) -> Outcome {
    let count = parse_i64(call.request.arg(2)).ok_or(Error::line("ERR invalid COUNT"))?;
    let (array, is_newest_first) = match call.request.len() {
        _ if count <= 0 => (None, false),
        3 => (array(call)?, false),
        4 if is(call.request.arg(3), "REV") => (array(call)?, true),
        4 => return Err(SYNTAX),
        _ => return Err(Error::Arity),
    };
    let mut items = Vec::new();
    if let Some(array) = array {
        let count = array.count().min(count as usize);
        call.host.allow_work(count * VISIT_NANOSECONDS)?;
        let end = if array.cursor > 0 {
            array.cursor
        } else {
            array.length()
        };
        call.host
            .reserve(count * size_of::<Option<Element<'_>>>())?;
        items.reserve_exact(count);
        items.extend(backwards(array, end.saturating_sub(1)).take(count));
    }
    if !is_newest_first {
        items.reverse();
    }
    call.reply.array(items.len());
    items.into_iter().try_for_each(|it| reply_element(call, it))
}
