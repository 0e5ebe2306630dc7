//! Streams: entries in the order of their ids, and consumer groups that share the reading of them.

mod add;
mod budget;
mod change;
mod claim;
mod consumer;
mod deliver;
mod entries;
mod group;
mod group_table;
mod id;
mod idempotence;
mod info;
mod nodes;
mod pending;
mod progress;
mod read;
mod references;
mod release;
mod removal;
mod reply;
mod table;
mod trim;
mod upkeep_table;
mod waiting;
mod whole;

pub use group_table::COMMANDS as GROUP_COMMANDS;
pub(crate) use read::fit_reads;
pub use table::COMMANDS;
pub use upkeep_table::COMMANDS as UPKEEP_COMMANDS;
pub(crate) use waiting::has_reply;

use coterie_engine::Transaction;
use coterie_executor::{Call, CommandError};
use coterie_protocol::DatabaseId;
use coterie_protocol::text::parse_i64;
use coterie_store::{Group, StreamView};

use crate::value::stream_of;

/// Returns the stream at a key and counts the access (LRU or LFU).
fn stream<'t>(
    transaction: &'t mut Transaction<'_>,
    database: DatabaseId,
    key: &[u8],
) -> Result<Option<StreamView<'t>>, CommandError> {
    stream_of(transaction.get(database, key))
}

/// Returns a consumer group of the stream at a key.
///
/// # Errors
/// The key or the group does not exist, or the key holds another type.
fn group<'t>(
    transaction: &'t mut Transaction<'_>,
    database: DatabaseId,
    key: &[u8],
    name: &[u8],
) -> Result<(StreamView<'t>, &'t Group), CommandError> {
    let stream = stream(transaction, database, key)?;
    let found = stream.and_then(|stream| Some((stream, stream.group(name)?)));
    found.ok_or_else(|| no_group(key, name, ""))
}

/// Returns the error for a missing key or a missing group in it. `after` is appended to the text.
fn no_group(key: &[u8], group: &[u8], after: &str) -> CommandError {
    let parts: [&[u8]; 6] = [
        b"NOGROUP No such key '",
        c_text(key),
        b"' or consumer group '",
        c_text(group),
        b"'",
        after.as_bytes(),
    ];
    CommandError::Bytes(parts.concat())
}

/// Returns the error for a missing group in a stream that exists.
fn no_group_of_key(key: &[u8], group: &[u8]) -> CommandError {
    let parts: [&[u8]; 5] = [
        b"NOGROUP No such consumer group '",
        c_text(group),
        b"' for key name '",
        c_text(key),
        b"'",
    ];
    CommandError::Bytes(parts.concat())
}

/// Returns a client's text as Redis quotes it: up to the first NUL.
fn c_text(words: &[u8]) -> &[u8] {
    words.split(|&byte| byte == 0).next().unwrap_or_default()
}

/// Parses an argument as an integer.
fn integer(call: &Call<'_, '_>, index: usize) -> Result<i64, CommandError> {
    parse_i64(call.request.arg(index)).ok_or(CommandError::NotInteger)
}
