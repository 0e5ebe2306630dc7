//! The commands that change arrays.

use coterie_protocol::ReplyWriter;

use super::editor::{Editor, last};
use super::read::compact_text;
use super::{Call, Error, Outcome};
use crate::DOCUMENT_BYTES_MAX;
use crate::edit::Action;
use crate::location::Location;
use crate::node::Array;
use crate::packed::Open;
use crate::path::position;

const NO_ARRAY: &str = "not an array";

/// `JSON.ARRAPPEND key path value [value ...]`
pub fn arrappend<'a>(call: &mut Call<'a, '_, '_>) -> Outcome<'a> {
    insert(call, 3, Some, "json.arrappend")
}

/// `JSON.ARRINSERT key path index value [value ...]`
pub fn arrinsert<'a>(call: &mut Call<'a, '_, '_>) -> Outcome<'a> {
    let index = call.integer(3)?;
    let offset = |length: usize| match usize::try_from(index) {
        Ok(index) => (index <= length).then_some(index),
        Err(_) => length.checked_add_signed(index as isize),
    };
    insert(call, 4, offset, "json.arrinsert")
}

/// Inserts the arguments from `first` on, at an offset that depends on the length of the array.
fn insert<'a>(
    call: &mut Call<'a, '_, '_>,
    first: usize,
    offset: impl Fn(usize) -> Option<usize>,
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
    let (path, inserted) = (call.path(2)?, Array::packed(&values));
    let (lengths, change) = call.edit_each(&path, |editor, location, node| {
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
    call.reply_lengths(&path, lengths, NO_ARRAY)?;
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
    call.check_arguments_max(4)?;
    let (path, index) = (call.path(2)?, call.integer_or(3, -1)?);
    let (results, change) = call.edit_each(&path, |editor, location, node| {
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
    match path.is_legacy() {
        true => write(call.reply, last(&path, results, NO_ARRAY)?),
        false => call.reply_each(results, write),
    }
    call.writes(change, "json.arrpop")
}

/// `JSON.ARRTRIM key path start stop`
pub fn arrtrim<'a>(call: &mut Call<'a, '_, '_>) -> Outcome<'a> {
    let (path, start, stop) = (call.path(2)?, call.integer(3)?, call.integer(4)?);
    let (lengths, change) = call.edit_each(&path, |editor, location, node| {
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
    call.reply_lengths(&path, lengths, NO_ARRAY)?;
    call.writes(change, "json.arrtrim")
}
