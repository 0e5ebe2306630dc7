//! The parts that the commands of Bloom and cuckoo filters share, such as the chunks of `SCANDUMP` and `LOADCHUNK`.
//!
//! The first chunk is a header. The others are parts of the sub-filters, and the cursor of each is one more than the number of
//! their bytes up to its end.

use std::ops::Range;

use coterie_types::command::{Call, Error, Outcome};

use crate::command::{find, log, reply_each};
use crate::pages::Words;
use crate::patch;
use crate::sketch::{Header, Sketch};

pub const CAPACITY_MAX: u64 = 1 << 30;
pub const EXPANSION_MAX: u16 = 1 << 15;
pub const HEADER_CURSOR: i64 = 1;
const CHUNK_BYTES_MAX: usize = 16 << 20;

pub const EXISTS: &str = "ERR item exists";
pub const NOT_FOUND: &str = "ERR not found";
pub const UNKNOWN_ARGUMENT: &str = "Unknown argument received";

pub trait Filter: Header {
    type Hash: Copy;

    fn hash(item: &[u8]) -> Self::Hash;

    fn contains(&self, array: &impl Words, hash: Self::Hash) -> bool;

    /// Returns the time to look for an item, in nanoseconds.
    fn work(&self, item: &[u8]) -> usize;

    /// Returns where the array has each sub-filter.
    fn ranges(&self) -> impl Iterator<Item = Range<usize>>;

    /// Returns the rest of the sub-filter in which the chunk after a cursor begins.
    fn rest_after(&self, cursor: i64) -> Option<Range<usize>> {
        let mut skipped = usize::try_from(cursor.checked_sub(HEADER_CURSOR)?).ok()?;
        for range in self.ranges() {
            if skipped < range.len() {
                return Some(range.start + skipped..range.end);
            }
            skipped -= range.len();
        }
        None
    }
}

/// Like [`find`], but a key of another type counts as missing, as it does for some of Redis' commands.
#[inline]
pub fn find_leniently<'a, F: Filter>(call: &Call<'a, '_>) -> Outcome<Option<&'a Sketch<F>>> {
    match find(call) {
        Err(Error::WrongType) => Ok(None),
        found => found,
    }
}

pub fn exists<F: Filter>(call: &mut Call<'_, '_>) -> Outcome {
    reply_presence(call, find_leniently::<F>(call)?, call.request.arg(2))
}

pub fn mexists<F: Filter>(call: &mut Call<'_, '_>) -> Outcome {
    let filter = find_leniently::<F>(call)?;
    reply_each(call, |call, item| reply_presence(call, filter, item))
}

fn reply_presence<F: Filter>(
    call: &mut Call<'_, '_>,
    filter: Option<&Sketch<F>>,
    item: &[u8],
) -> Outcome {
    call.host
        .allow_work(filter.map_or(0, |it| it.header.work(item)))?;
    call.reply
        .boolean(filter.is_some_and(|it| it.header.contains(&it.array, F::hash(item))));
    Ok(())
}

/// Returns the chunk that follows a cursor, behind its own cursor; `None` at the end.
pub fn next_chunk<F: Filter>(
    call: &Call<'_, '_>,
    filter: &Sketch<F>,
    cursor: i64,
) -> Outcome<Option<(i64, Vec<u8>)>> {
    let Some(rest) = filter.header.rest_after(cursor) else {
        return Ok(None);
    };
    let length = rest.len().min(CHUNK_BYTES_MAX);
    call.host.allow_work(length)?;
    Ok(Some((
        cursor + length as i64,
        filter.array.read(rest.start..rest.start + length),
    )))
}

/// Overwrites a part of a sub-filter.
pub fn load_chunk<F: Filter>(
    call: &mut Call<'_, '_>,
    header: &F,
    offset: usize,
    chunk: &[u8],
) -> Outcome {
    call.host.allow_work(chunk.len())?;
    log(call, header, header, |out| {
        patch::put_run(out, offset, chunk)
    });
    call.writes.is_verbatim = true;
    Ok(())
}
