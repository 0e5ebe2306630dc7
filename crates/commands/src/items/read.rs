//! Reads items: `ITEM.GET` and `ITEM.RANGE`.

use coterie_executor::call::offload_policy::OffloadPolicy;
use coterie_executor::{Call, CommandError, CommandResult};
use coterie_protocol::ReplyWriter;
use coterie_store::Field;

use super::selection::Selection;
use super::{Words, version_of};
use crate::strings::digest_of;
use crate::value::hash_of;

const DEFAULT_LIMIT: usize = 100;
const LIMIT_MAX: usize = 10_000;
/// Size of the range keys and values of a page, in bytes. Only a single item can exceed it.
const PAGE_BYTES_MAX: usize = 1 << 20;

pub(super) fn write_expiry(reply: &mut ReplyWriter<'_>, expire_at: Option<u64>) {
    match expire_at {
        Some(at) => reply.integer(at as i64),
        None => reply.null(),
    }
}

fn write_items(
    reply: &mut ReplyWriter<'_>,
    items: &[Field<'_>],
    version: u64,
    offload_policy: &OffloadPolicy,
) -> CommandResult {
    let mut digits = itoa::Buffer::new();
    let version = digits.format(version).as_bytes();
    for item in items {
        offload_policy.allow_bytes(item.name.len() + item.value.len())?;
        reply.array(5);
        reply.bulk(&item.name);
        reply.bulk(&item.value);
        reply.bulk(&digest_of(&item.value, offload_policy)?);
        reply.bulk(version);
        write_expiry(reply, item.expire_at);
    }
    Ok(())
}

/// `ITEM.GET`: returns an item's range key, value and ETag, its key's version, and its expiry.
pub fn get(call: &mut Call<'_, '_>) -> CommandResult {
    let range_key = call.request.arg(2);
    let entry = call.transaction.get(call.database, call.request.arg(1));
    match hash_of(entry)?.and_then(|hash| hash.field(range_key)) {
        Some(item) => write_items(call.reply, &[item], version_of(entry), call.offload_policy)?,
        None => call.reply.null(),
    }
    Ok(())
}

/// `ITEM.RANGE`: returns the range key after which the next page begins, and a page of items.
pub fn range(call: &mut Call<'_, '_>) -> CommandResult {
    let (request, key) = (call.request, call.request.arg(1));
    let mut words = Words { request, at: 2 };
    let selection = Selection::parse(&mut words)?;
    words.expect_end()?;
    let limit = selection.limit.unwrap_or(DEFAULT_LIMIT);
    if limit > LIMIT_MAX {
        return Err(CommandError::err(format_args!(
            "The limit of a page is at most {LIMIT_MAX} items"
        )));
    }
    prepare_index(call, key)?;
    let entry = call.transaction.find(call.database, key);
    // One item more tells whether another page follows.
    let items = hash_of(entry)?.map_or_else(Vec::new, |it| it.range(&selection.range(), limit + 1));
    let page = &items[..count_fitting(&items).min(limit)];
    call.reply.array(2);
    match page.last().filter(|_| page.len() < items.len()) {
        Some(last) => call.reply.bulk(&last.name),
        None => call.reply.null(),
    }
    call.reply.array(page.len());
    write_items(call.reply, page, version_of(entry), call.offload_policy)
}

/// Builds the order index of a large hash, if that fits into `maxmemory`. Otherwise each page reads all fields.
fn prepare_index(call: &mut Call<'_, '_>, key: &[u8]) -> CommandResult {
    if let Some(hash) = hash_of(call.transaction.get(call.database, key))?
        && let Some(bytes) = hash.missing_index_bytes()
    {
        call.offload_policy.allow_elements(hash.len())?;
        if call.node.has_memory_for(&call.node.config.load(), bytes) {
            call.transaction.index_order(call.database, key);
        }
    }
    Ok(())
}

/// Returns how many of the first items fit into a page.
fn count_fitting(items: &[Field<'_>]) -> usize {
    let mut bytes = 0;
    let excess = items.iter().position(|item| {
        bytes += item.name.len() + item.value.len();
        bytes > PAGE_BYTES_MAX
    });
    excess.map_or(items.len(), |count| count.max(1))
}
