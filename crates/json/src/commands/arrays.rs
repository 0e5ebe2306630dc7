//! The commands that change arrays.

use coterie_protocol::ReplyWriter;

use super::editor::{Editor, Order, last};
use super::read::compact_text;
use super::{Call, Error, Outcome};
use crate::DOCUMENT_BYTES_MAX;
use crate::edit::Action;
use crate::location::Location;
use crate::node::{Array, Node};
use crate::packed::Open;
use crate::path::position;

/// `JSON.ARRAPPEND key path value [value ...]`
pub fn arrappend<'a>(call: &mut Call<'a, '_, '_>) -> Outcome<'a> {
    insert(call, 3, (Some, Order::AsFound, true), "json.arrappend")
}

/// `JSON.ARRINSERT key path index value [value ...]`
pub fn arrinsert<'a>(call: &mut Call<'a, '_, '_>) -> Outcome<'a> {
    let index = call.integer(3)?;
    let offset = |length: usize| match usize::try_from(index) {
        Ok(index) => (index <= length).then_some(index),
        Err(_) => length.checked_add_signed(index as isize),
    };
    insert(
        call,
        4,
        (offset, Order::InnerFirst, index == 0),
        "json.arrinsert",
    )
}

/// Inserts the arguments from `first` on, at an offset that depends on the length of the array.
fn insert<'a>(
    call: &mut Call<'a, '_, '_>,
    first: usize,
    (offset, order, may_create): (impl Fn(usize) -> Option<usize>, Order, bool),
    event: &'static str,
) -> Outcome<'a> {
    if call.request.len() <= first {
        return Err(Error::Arity);
    }
    let mut values = Vec::new();
    let open = Open::new(&mut values);
    for index in first..call.request.len() {
        values.extend_from_slice(&call.value(index)?);
        if values.len() > DOCUMENT_BYTES_MAX {
            return Err(Error::TooLarge);
        }
    }
    open.close_array(call.request.len() - first, &mut values);
    let inserted = Array::packed(&values);
    let added = |old: Node<'_>| old.as_array().map(|_| values.len());
    let empty = may_create.then_some(Node::Array(Array::EMPTY));
    let (lengths, change) =
        call.extend_each((2, empty), order, added, |editor, location, node| {
            let Some(length) = node.as_array().map(Array::len) else {
                return Ok(None);
            };
            let offset = offset(length).ok_or(Error::OutOfBounds)?;
            editor.push(
                location,
                Action::Splice {
                    offset,
                    removed: 0,
                    inserted,
                },
            )?;
            Ok(Some(length + inserted.len()))
        })?;
    call.reply_lengths(2, lengths, Error::NoArray)?;
    call.writes(change, event)
}

fn remove(
    editor: &mut Editor<'_>,
    location: Location<'_>,
    offset: usize,
    removed: usize,
) -> Result<(), Error> {
    match removed {
        0 => Ok(()),
        _ => editor.push(
            location,
            Action::Splice {
                offset,
                removed,
                inserted: Array::EMPTY,
            },
        ),
    }
}

/// `JSON.ARRPOP key [path [index]]`
pub fn arrpop<'a>(call: &mut Call<'a, '_, '_>) -> Outcome<'a> {
    if call.request.len() > 3 && call.request.arg(2).eq_ignore_ascii_case(b"FORMAT") {
        return Err(Error::Format);
    }
    let index = call.integer_or(3, -1)?;
    let (results, change) = call.edit_each(2, Order::InnerFirst, |editor, location, node| {
        let Some(array) = node.as_array() else {
            return Ok(None);
        };
        let offset = position(index, array).min(array.len().saturating_sub(1));
        let popped = array
            .get(offset)
            .map(|it| compact_text(it, editor.budget))
            .transpose()?;
        remove(editor, location, offset, usize::from(popped.is_some()))?;
        Ok(Some(popped))
    })?;
    let write = |reply: &mut ReplyWriter<'_>, popped: Option<Vec<u8>>| match popped {
        Some(text) => reply.bulk(&text),
        None => reply.null(),
    };
    match call.has_legacy_path(2) {
        true => write(call.reply, last(results).ok_or(Error::NoArray)?),
        false => call.reply_each(results, write),
    }
    call.writes(change, "json.arrpop")
}

/// `JSON.ARRTRIM key path start stop`
pub fn arrtrim<'a>(call: &mut Call<'a, '_, '_>) -> Outcome<'a> {
    let (start, stop) = (call.integer(3)?, call.integer(4)?);
    let (lengths, change) = call.edit_each(2, Order::InnerFirst, |editor, location, node| {
        let Some(array) = node.as_array() else {
            return Ok(None);
        };
        let end = (position(stop, array) + 1).min(array.len());
        let start = position(start, array).min(end);
        let kept = if start < end { start..end } else { 0..0 };
        remove(editor, location, kept.end, array.len() - kept.end)?;
        remove(editor, location, 0, kept.start)?;
        Ok(Some(kept.len()))
    })?;
    call.reply_lengths(2, lengths, Error::NoArray)?;
    call.writes(change, "json.arrtrim")
}
