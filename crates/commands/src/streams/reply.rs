//! Ids and entries in replies.

use std::ops::Range;

use coterie_executor::CommandResult;
use coterie_executor::cold::pages::{Direction, Loader};
use coterie_protocol::{ReplyWriter, RespVersion};
use coterie_store::{Fields, StreamId, StreamView};
use smallvec::SmallVec;

/// Writes an id as a bulk string, `ms-sequence`.
pub fn write_id(reply: &mut ReplyWriter<'_>, id: StreamId) {
    let mut text: SmallVec<u8, 48> = SmallVec::new();
    let mut digits = itoa::Buffer::new();
    text.extend_from_slice_copy(digits.format(id.ms).as_bytes());
    text.push(b'-');
    text.extend_from_slice_copy(digits.format(id.sequence).as_bytes());
    reply.bulk(&text);
}

/// Writes an entry as an array of its id and an array of its fields and values.
pub fn write_entry(reply: &mut ReplyWriter<'_>, entry: (StreamId, Fields<'_>)) {
    reply.array(2);
    write_parts(reply, entry);
}

/// Writes an entry as `XREADGROUP` with `CLAIM` does: also for how long it was idle, and how often it was delivered before.
pub fn write_claimed(
    reply: &mut ReplyWriter<'_>,
    entry: (StreamId, Fields<'_>),
    idle_ms: u64,
    deliveries: u64,
) {
    reply.array(4);
    write_parts(reply, entry);
    reply.integer(idle_ms as i64);
    reply.integer(deliveries as i64);
}

fn write_parts(reply: &mut ReplyWriter<'_>, (id, fields): (StreamId, Fields<'_>)) {
    write_id(reply, id);
    reply.array(fields.clone().count());
    fields.for_each(|text| reply.bulk(text));
}

/// Writes the entries at these indices, which must exist, as one array.
pub fn write_entries(
    reply: &mut ReplyWriter<'_>,
    loader: Loader<'_>,
    stream: StreamView<'_>,
    indices: Range<usize>,
    direction: Direction,
) -> CommandResult {
    reply.array(indices.len());
    loader.read(stream, indices, direction, |part, indices| {
        let entries = part.entries(indices);
        match direction {
            Direction::Forward => entries.for_each(|entry| write_entry(reply, entry)),
            Direction::Backward => entries.rev().for_each(|entry| write_entry(reply, entry)),
        }
        Ok(!reply.has_overflowed())
    })
}

/// Writes a reply with the entries of several streams: an array of pairs in RESP2, a map in RESP3. `write` writes the
/// key and the entries of the stream at an index, or returns false to leave that stream out. Returns whether any stream
/// was written; if none was, the reply is unchanged.
pub fn write_streams<E>(
    reply: &mut ReplyWriter<'_>,
    indices: Range<usize>,
    mut write: impl FnMut(&mut ReplyWriter<'_>, usize) -> Result<bool, E>,
) -> Result<bool, E> {
    let start = reply.mark();
    let is_map = reply.version() == RespVersion::Resp3;
    let mark = if is_map {
        reply.begin_map()
    } else {
        reply.begin_array()
    };
    let mut count = 0;
    for index in indices {
        let before = reply.mark();
        if !is_map {
            reply.array(2);
        }
        if write(reply, index)? {
            count += 1;
        } else {
            reply.truncate_to(before);
        }
        if count > 0 && reply.has_overflowed() {
            break;
        }
    }
    match (count, is_map) {
        (0, _) => reply.truncate_to(start),
        (_, true) => reply.end_map(mark, count),
        (_, false) => reply.end_array(mark, count),
    }
    Ok(count > 0)
}
