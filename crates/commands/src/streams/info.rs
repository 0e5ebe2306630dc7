//! `XINFO`: describes streams, consumer groups and their consumers.

use coterie_engine::Transaction;
use coterie_executor::cold::pages::{Direction, Loader};
use coterie_executor::{Call, CommandError, CommandResult, Control};
use coterie_lua::RedisVersion;
use coterie_protocol::{DatabaseId, ReplyWriter};
use coterie_store::{Consumer, Group, Idempotence, StreamView};

use super::progress::Progress;
use super::reply::{write_entries, write_entry, write_id};
use super::{idempotence, integer, no_group_of_key, release, stream};
use crate::help::{help, wrong_subcommand};

const HELP: &[&str] = &[
    "CONSUMERS <key> <groupname>",
    "    List the consumers of a group.",
    "GROUPS <key>",
    "    List the groups of a stream.",
    "STREAM <key> [FULL [COUNT <count>]]",
    "    Tell about a stream; FULL with entries, groups and consumers.",
];

/// Number of entries and of pending entries that `FULL` shows without `COUNT`.
const FULL_COUNT: usize = 10;

/// Returns the stream at a key, or an error if there is none.
fn existing<'t>(
    transaction: &'t mut Transaction<'_>,
    database: DatabaseId,
    key: &[u8],
) -> Result<StreamView<'t>, CommandError> {
    stream(transaction, database, key)?.ok_or(CommandError::NoSuchKey)
}

/// `XINFO CONSUMERS`: lists the consumers of a group.
pub fn consumers(call: &mut Call<'_, '_>) -> CommandResult {
    let (key, name) = (call.request.arg(2), call.request.arg(3));
    let now_ms = call.transaction.now_ms();
    let stream = existing(call.transaction, call.database, key)?;
    let group = stream
        .group(name)
        .ok_or_else(|| no_group_of_key(key, name))?;
    let reply = &mut *call.reply;
    reply.array(release::consumer_count(group));
    for (name, consumer) in release::consumers(group) {
        reply.map(4);
        reply.bulk(b"name");
        reply.bulk(name);
        reply.bulk(b"pending");
        reply.integer(consumer.pending().len() as i64);
        reply.bulk(b"idle");
        let idle_ms = now_ms.saturating_sub(consumer.state().seen_ms);
        reply.integer(idle_ms as i64);
        reply.bulk(b"inactive");
        reply.integer(active_ms(consumer).map_or(-1, |at| now_ms.saturating_sub(at) as i64));
    }
    Ok(())
}

/// Returns when a consumer last received new or claimed entries; `None` if it never did.
fn active_ms(consumer: &Consumer) -> Option<u64> {
    Some(consumer.state().active_ms).filter(|at| *at > 0)
}

/// `XINFO GROUPS`: lists the groups of a stream.
pub fn groups(call: &mut Call<'_, '_>) -> CommandResult {
    let loader = call.loader();
    let stream = existing(call.transaction, call.database, call.request.arg(2))?;
    loader.load(stream.cold_for_mark())?;
    let progress = Progress::of(stream, call.node.acts_as_redis_7_0());
    let reply = &mut *call.reply;
    reply.array(stream.groups().count());
    for (name, group) in stream.groups() {
        reply.map(6);
        reply.bulk(b"name");
        reply.bulk(name);
        reply.bulk(b"consumers");
        reply.integer(release::consumer_count(group) as i64);
        reply.bulk(b"pending");
        reply.integer(group.pending().len() as i64);
        write_position(reply, group, &progress);
    }
    Ok(())
}

/// Writes three pairs: the last delivered id, the number of entries read, and the number not read yet.
fn write_position(reply: &mut ReplyWriter<'_>, group: &Group, progress: &Progress<'_>) {
    let state = group.state();
    reply.bulk(b"last-delivered-id");
    write_id(reply, state.last_delivered);
    reply.bulk(b"entries-read");
    match state.entries_read {
        Some(read) => reply.integer(read as i64),
        None => reply.null(),
    }
    reply.bulk(b"lag");
    match progress.lag(state) {
        Some(lag) => reply.integer(lag),
        None => reply.null(),
    }
}

/// `XINFO STREAM`: describes a stream.
pub fn show_stream(call: &mut Call<'_, '_>) -> CommandResult {
    let request = call.request;
    let wrong = || Err(wrong_subcommand("XINFO", request.arg(1)));
    let key = request.arg(2);
    existing(call.transaction, call.database, key)?;
    let is = |index: usize, name: &str| {
        let word = request.get(index);
        word.is_some_and(|word| word.eq_ignore_ascii_case(name.as_bytes()))
    };
    let full = match request.len() {
        3 => None,
        4 if is(3, "full") => Some(FULL_COUNT),
        6 if is(3, "full") && is(4, "count") => {
            let count = integer(call, 5)?;
            Some(usize::try_from(count).unwrap_or(FULL_COUNT))
        }
        _ => return wrong(),
    };
    let now_ms = call.transaction.now_ms();
    let loader = call.loader();
    let node = call.node.config.load().stream_node_max_entries;
    let stream = existing(call.transaction, call.database, key)?;
    let shown = full.map_or(2, |count| if count == 0 { stream.len() } else { count });
    // As many pending entries are shown, which need not be in the stream any more.
    call.offload_policy.allow_elements(shown)?;
    call.offload_policy
        .allow_part(stream, shown.min(stream.len()))?;
    loader.load(stream.cold_for_mark())?;
    let reply = &mut *call.reply;
    // Clients such as go-redis refuse fields that they don't know. So those of a later version than the reported one are
    // shown only for streams that use its features.
    let version = call.node.config.load().redis_version;
    let unused = version.is_at_least(8, 6).then(Idempotence::default);
    let state = stream.idempotence().or(unused);
    reply.map(if full.is_some() { 9 } else { 10 } + state.map_or(0, |_| idempotence::DESCRIBED));
    write_numbers(reply, stream, node);
    if let Some(state) = state {
        idempotence::describe(reply, stream.producers(), &state, now_ms);
    }
    match full {
        None => {
            loader.load_ids(stream, stream.id_at(0).into_iter().chain([stream.top_id()]))?;
            write_ends(reply, stream);
        }
        // `COUNT 0` shows all entries.
        Some(0) => write_full(reply, loader, stream, usize::MAX, version)?,
        Some(count) => write_full(reply, loader, stream, count, version)?,
    }
    Ok(())
}

/// Writes the seven pairs that come first in both forms.
fn write_numbers(reply: &mut ReplyWriter<'_>, stream: StreamView<'_>, node: u64) {
    let mark = stream.mark();
    let nodes = nodes(stream, node);
    reply.bulk(b"length");
    reply.integer(stream.len() as i64);
    reply.bulk(b"radix-tree-keys");
    reply.integer(nodes as i64);
    reply.bulk(b"radix-tree-nodes");
    // One radix tree node for each stream node, the root, and one where the branches part.
    reply.integer((nodes + 1 + u64::from(nodes > 1)) as i64);
    reply.bulk(b"last-generated-id");
    write_id(reply, mark.last_id);
    reply.bulk(b"max-deleted-entry-id");
    write_id(reply, mark.max_deleted_id);
    reply.bulk(b"entries-added");
    reply.integer(mark.entries_added as i64);
    reply.bulk(b"recorded-first-entry-id");
    write_id(reply, stream.id_at(0).unwrap_or_default());
}

/// Returns how many nodes Redis would store the entries in, if none was deleted between them.
fn nodes(stream: StreamView<'_>, node: u64) -> u64 {
    let length = stream.len() as u64;
    if length == 0 || node == 0 {
        return length.min(1);
    }
    let first = stream.mark().entries_added.saturating_sub(length);
    (first + length).div_ceil(node) - first / node
}

fn write_ends(reply: &mut ReplyWriter<'_>, stream: StreamView<'_>) {
    reply.bulk(b"groups");
    reply.integer(stream.groups().count() as i64);
    for (name, entry) in [
        ("first-entry", stream.entry(0)),
        ("last-entry", stream.last_entry()),
    ] {
        reply.bulk(name.as_bytes());
        match entry {
            Some(entry) => write_entry(reply, entry),
            None => reply.null(),
        }
    }
}

fn write_full(
    reply: &mut ReplyWriter<'_>,
    loader: Loader<'_>,
    stream: StreamView<'_>,
    count: usize,
    version: RedisVersion,
) -> CommandResult {
    let progress = Progress::of(stream, version.is_before_7_2());
    reply.bulk(b"entries");
    write_entries(
        reply,
        loader,
        stream,
        0..count.min(stream.len()),
        Direction::Forward,
    )?;
    reply.bulk(b"groups");
    reply.array(stream.groups().count());
    for (name, group) in stream.groups() {
        let released = release::released(group);
        let shows_released = released > 0 || version.is_at_least(8, 8);
        reply.map(7 + usize::from(shows_released));
        reply.bulk(b"name");
        reply.bulk(name);
        write_position(reply, group, &progress);
        let pending = group.pending();
        reply.bulk(b"pel-count");
        reply.integer(pending.len() as i64);
        if shows_released {
            reply.bulk(b"nacked-count");
            reply.integer(released as i64);
        }
        reply.bulk(b"pending");
        reply.array(pending.len().min(count));
        for (id, pending) in pending.iter().take(count) {
            reply.array(4);
            write_id(reply, *id);
            reply.bulk(pending.consumer());
            reply.integer(pending.state().delivery_time() as i64);
            reply.integer(pending.deliveries as i64);
        }
        reply.bulk(b"consumers");
        reply.array(release::consumer_count(group));
        for (name, consumer) in release::consumers(group) {
            write_consumer(reply, group, name, consumer, count);
        }
    }
    Ok(())
}

fn write_consumer(
    reply: &mut ReplyWriter<'_>,
    group: &Group,
    name: &[u8],
    consumer: &Consumer,
    count: usize,
) {
    reply.map(5);
    reply.bulk(b"name");
    reply.bulk(name);
    reply.bulk(b"seen-time");
    reply.integer(consumer.state().seen_ms as i64);
    reply.bulk(b"active-time");
    reply.integer(active_ms(consumer).map_or(-1, |at| at as i64));
    let ids = consumer.pending();
    reply.bulk(b"pel-count");
    reply.integer(ids.len() as i64);
    reply.bulk(b"pending");
    let mark = reply.begin_array();
    let mut written = 0;
    let pending = ids.iter().take(count);
    for (id, pending) in pending.filter_map(|id| Some((id, group.pending().get(id)?))) {
        reply.array(3);
        write_id(reply, *id);
        reply.integer(pending.state().delivery_time() as i64);
        reply.integer(pending.deliveries as i64);
        written += 1;
    }
    reply.end_array(mark, written);
}

/// `XINFO HELP`: lists the subcommands.
pub fn show_help(call: &mut Control<'_, '_>) -> CommandResult {
    help(call.reply, "XINFO", HELP);
    Ok(())
}
