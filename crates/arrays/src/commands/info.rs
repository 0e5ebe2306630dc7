//! `ARINFO`. Like `OBJECT ENCODING`, it describes how Redis would hold the value: in *slices* of a fixed number of indexes.

use coterie_protocol::ReplyWriter;
use coterie_protocol::text::DoubleFormat;
use coterie_types::command::{Call, Error, Outcome};

use super::{LOOKUP_NANOSECONDS, SYNTAX, array, count_in, is, reply_number};
use crate::INDEX_MAX;
use crate::array::Array;

/// The slices of a directory. An array with higher indexes has a directory of such directories.
const DIRECTORY_SLICES: u64 = 2048;

/// The totals of the dense slices, or of the sparse ones.
#[derive(Default)]
struct Totals {
    slices: u64,
    capacity: u64,
    elements: u64,
}

#[derive(Default)]
struct Layout {
    slice_size: u64,
    slices: u64,
    dense: Totals,
    sparse: Totals,
    directories: u64,
    last_slice: Option<u64>,
}

impl Layout {
    /// Only the full layout has the totals, which take a walk over all blocks.
    fn of(call: &Call<'_, '_>, array: &Array, is_full: bool) -> Outcome<Layout> {
        let setting = |name| {
            call.host
                .setting(name)
                .and_then(|it| it.parse().ok())
                .unwrap_or(0_u64)
        };
        let (slice_size, sparse_max) = (
            setting("array-slice-size").next_power_of_two(),
            setting("array-sparse-kmax"),
        );
        let (mut layout, mut next) = (
            Layout {
                slice_size,
                ..Layout::default()
            },
            0,
        );
        while let Some((first, _)) = array.ascending(next..=INDEX_MAX).next() {
            call.host.allow_work(2 * LOOKUP_NANOSECONDS)?;
            let (slice, span) = (
                first / slice_size,
                first..=INDEX_MAX.min(first | (slice_size - 1)),
            );
            next = span.end() + 1;
            layout.slices += 1;
            let previous = layout.last_slice.replace(slice);
            layout.directories += u64::from(
                previous.is_none_or(|it| it / DIRECTORY_SLICES != slice / DIRECTORY_SLICES),
            );
            if !is_full {
                continue;
            }
            let count = count_in(call, array, &span)? as u64;
            let (totals, capacity) = if count <= sparse_max {
                (
                    &mut layout.sparse,
                    count.max(4).next_power_of_two().min(sparse_max),
                )
            } else {
                let last = array.descending(span).next().map_or(first, |it| it.0);
                (
                    &mut layout.dense,
                    (last - first + 1).max(8).next_power_of_two(),
                )
            };
            totals.slices += 1;
            totals.capacity += capacity;
            totals.elements += count;
        }
        Ok(layout)
    }

    /// Returns the capacity of the top directory, and the number of those below it.
    fn directory(&self) -> (u64, u64) {
        match self.last_slice.unwrap_or(0) {
            last @ ..DIRECTORY_SLICES => ((last + 1).next_power_of_two(), 0),
            _ => (
                self.directories.max(4).next_power_of_two(),
                self.directories,
            ),
        }
    }
}

pub fn arinfo(call: &mut Call<'_, '_>) -> Outcome {
    let is_full = match call.request.len() {
        2 => false,
        3 if is(call.request.arg(2), "FULL") => true,
        _ => return Err(SYNTAX),
    };
    let array = array(call)?.ok_or(Error::line("ERR no such key"))?;
    let layout = Layout::of(call, array, is_full)?;
    let (Layout { dense, sparse, .. }, (top, below)) = (&layout, layout.directory());
    let reply = &mut *call.reply;
    reply.map(if is_full { 12 } else { 7 });
    number(reply, "count", array.count() as u64);
    number(reply, "len", array.length());
    number(
        reply,
        "next-insert-index",
        if array.cursor > INDEX_MAX {
            0
        } else {
            array.cursor
        },
    );
    number(reply, "slices", layout.slices);
    number(reply, "directory-size", top);
    number(reply, "super-dir-entries", below);
    number(reply, "slice-size", layout.slice_size);
    if is_full {
        number(reply, "dense-slices", dense.slices);
        number(reply, "sparse-slices", sparse.slices);
        ratio(reply, "avg-dense-size", dense.capacity, dense.slices);
        ratio(reply, "avg-dense-fill", dense.elements, dense.capacity);
        ratio(reply, "avg-sparse-size", sparse.capacity, sparse.slices);
    }
    Ok(())
}

fn number(reply: &mut ReplyWriter<'_>, name: &str, number: u64) {
    reply.bulk(name.as_bytes());
    reply_number(reply, number);
}

fn ratio(reply: &mut ReplyWriter<'_>, name: &str, total: u64, parts: u64) {
    reply.bulk(name.as_bytes());
    reply.double_in(DoubleFormat::Shortest, total as f64 / parts.max(1) as f64);
}
