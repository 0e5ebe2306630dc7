//! `VRANGE` and `VRANDMEMBER`, which list names.

use std::collections::HashMap;

use coterie_protocol::text::parse_i64;
use coterie_types::command::{Call, Error, Outcome};

use super::arguments::invalid;
use super::{reply_text, set_of};
use crate::element::{Element, Elements};

/// The bytes of an empty name in a reply.
const REPLY_BYTES_MIN: usize = 6;

/// A place between names.
#[derive(PartialEq)]
enum Cut<'a> {
    First,
    Before(&'a [u8]),
    After(&'a [u8]),
    Last,
}

impl<'a> Cut<'a> {
    /// `before` is the bracket that cuts before its name.
    fn parse(text: &'a [u8], before: u8) -> Option<Self> {
        match text {
            b"-" => Some(Cut::First),
            b"+" => Some(Cut::Last),
            [_] => None,
            [bracket, name @ ..] if *bracket == before => Some(Cut::Before(name)),
            [b'[' | b'(', name @ ..] => Some(Cut::After(name)),
            _ => None,
        }
    }

    fn rank(self, elements: &Elements) -> usize {
        match self {
            Cut::First => 0,
            Cut::Before(name) => elements.partition_point(|it| it.name() < name),
            Cut::After(name) => elements.partition_point(|it| it.name() <= name),
            Cut::Last => elements.len(),
        }
    }
}

pub fn vrange(call: &mut Call<'_, '_>) -> Outcome {
    let count = last_integer(call, 4, "ERR invalid COUNT value")?;
    let start =
        Cut::parse(call.request.arg(2), b'[').ok_or_else(|| invalid("start range format"))?;
    let end = Cut::parse(call.request.arg(3), b'(').ok_or_else(|| invalid("end range format"))?;
    if start == Cut::Last || end == Cut::First {
        return Err(Error::line(
            "ERR '-' can only be used as first argument, '+' only as second",
        ));
    }
    let Some(elements) = elements_of(call)? else {
        return reply_names(call, [].iter());
    };
    let limit = count
        .and_then(|it| it.try_into().ok())
        .unwrap_or(usize::MAX);
    reply_names(
        call,
        elements
            .between(start.rank(elements)..end.rank(elements))
            .take(limit),
    )
}

pub fn vrandmember(call: &mut Call<'_, '_>) -> Outcome {
    let count = last_integer(call, 2, "ERR COUNT value is not an integer")?;
    let elements = if count == Some(0) {
        None
    } else {
        elements_of(call)?
    };
    let Some(elements) = elements else {
        match count {
            Some(_) => call.reply.array(0),
            None => call.reply.null(),
        }
        return Ok(());
    };
    let host = call.host;
    let draw_from = |first: usize| first + host.random() as usize % (elements.len() - first);
    let at = |rank| elements.at(rank).expect("the rank is below the length");
    match count {
        None => reply_text(call, at(draw_from(0)).0.name()),
        Some(count @ ..0) => {
            let count = count.unsigned_abs() as usize;
            host.allow_memory(count.saturating_mul(REPLY_BYTES_MIN))?;
            reply_names(call, (0..count).map(|_| at(draw_from(0))))
        }
        Some(count) => {
            // A Fisher-Yates shuffle of the ranks, which stores only those that have moved.
            let (count, mut moved) = (elements.len().min(count as usize), HashMap::new());
            host.reserve(2 * count * size_of::<(usize, usize)>())?;
            let ranks = (0..count).map(|place| {
                let (drawn, displaced) = (draw_from(place), *moved.get(&place).unwrap_or(&place));
                moved.insert(drawn, displaced).unwrap_or(drawn)
            });
            reply_names(call, ranks.map(at))
        }
    }
}

/// Only a dump can make a set without elements, which counts as missing here.
fn elements_of<'a>(call: &Call<'a, '_>) -> Outcome<Option<&'a Elements>> {
    Ok(set_of(call)?
        .map(|it| &it.elements)
        .filter(|it| !it.is_empty()))
}

/// Reads an optional argument that must end the request.
fn last_integer(call: &Call<'_, '_>, index: usize, error: &'static str) -> Outcome<Option<i64>> {
    if call.request.len() > index + 1 {
        return Err(Error::Arity);
    }
    call.request
        .get(index)
        .map(|it| parse_i64(it).ok_or(Error::line(error)))
        .transpose()
}

fn reply_names<'e>(
    call: &mut Call<'_, '_>,
    elements: impl ExactSizeIterator<Item = &'e Element>,
) -> Outcome {
    call.reply.array(elements.len());
    for (member, _) in elements {
        if call.reply.has_overflowed() {
            break;
        }
        reply_text(call, member.name())?;
    }
    Ok(())
}
