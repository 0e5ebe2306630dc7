//! `COTERIE.BACKUP LOAD`: a single server stores the keys of a small RDB file, as fast as at a first start.

use std::sync::atomic::Ordering::Relaxed;

use coterie_base::offload::try_offload;
use coterie_executor::admission::region::check_primary;
use coterie_executor::call::size::OUT_OF_MEMORY;
use coterie_executor::node::Node;
use coterie_executor::{CommandError, CommandResult, Control, Deferred};
use coterie_rdb::file::{FileReader, Item};
use coterie_replication::Local;

use super::backup::{clustered, is_alone};
use crate::dump::loader::{KeyLoader, NotLoaded};

/// Number of bytes whose items are in memory at once.
const WINDOW_BYTES: usize = 1 << 20;
/// End of each error that comes after the work has begun.
const PARTLY: &[u8] = b" (some of its keys may have been stored)";

pub fn load(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    // The keys are no arguments, so no rule would be applied to them.
    let account = call.session.origin.user.as_ref();
    if account.is_some_and(|account| !account.is_unrestricted()) {
        return Err(CommandError::line(
            "NOPERM Only a user without restrictions may load a file",
        ));
    }
    if clustered(call.node).is_some() || !is_alone(call.node) {
        return Err(CommandError::err(NotLoaded::Clustered));
    }
    let (node, file) = (call.node.clone(), call.request.arg(2).to_vec());
    Ok(call.defer_ok(async move {
        let for_thread = node.clone();
        let stored = try_offload(move || store(&for_thread, &file)).await;
        let (log, is_synced) = (node.engine.log(), node.has_synced(&node.config.load()));
        let stored_until = Some(log.appended());
        let safe = Local {
            stored: stored_until,
            synced: stored_until.filter(|_| is_synced),
        };
        safe.reached(log).await;
        let stored = stored.map_err(CommandError::err).flatten();
        stored.map_err(|error| CommandError::Bytes([&error.to_line(), PARTLY].concat()))
    }))
}

/// Stores the keys of a file, and passes over its libraries.
fn store(node: &Node, file: &[u8]) -> CommandResult {
    let (mut reader, mut loader) = (FileReader::default(), KeyLoader::new(node, node.now_ms()));
    let damaged = |error| CommandError::err(NotLoaded::Damaged(error));
    let (mut start, mut end) = (0, 0);
    while end < file.len() {
        end = file.len().min(end + WINDOW_BYTES);
        let (used, items) = reader.read_all(&file[start..end]).map_err(damaged)?;
        start += used;
        refuse_foreign(&items)?;
        for group in loader.sort(&items).map_err(CommandError::err)?.groups() {
            check_writable(node)?;
            make_room(node)?;
            loader.put_all(group).map_err(CommandError::err)?;
            (node.statistics.changes).fetch_add(group.len() as u64, Relaxed);
            refuse_foreign(&loader.foreign)?;
        }
        if items.last() == Some(&Item::End) {
            return Ok(());
        }
    }
    Err(damaged(reader.truncated(&file[start..])))
}

fn refuse_foreign(items: &[Item<'_>]) -> CommandResult {
    match items
        .iter()
        .any(|item| matches!(item, Item::Foreign { .. }))
    {
        true => Err(CommandError::err(
            "the file has a key of an unsupported type",
        )),
        false => Ok(()),
    }
}

/// Refuses further keys if writes have been stopped since the command began.
fn check_writable(node: &Node) -> CommandResult {
    check_primary(node)?;
    if node.inbound.is_on() {
        return Err(CommandError::line(
            "READONLY The server has become a replica",
        ));
    }
    match node.pause.holds(true, node.now_ms()) {
        Some(_) => Err(CommandError::line("TRYAGAIN Writes are paused")),
        None => Ok(()),
    }
}

/// Evicts keys until memory is below `maxmemory`.
fn make_room(node: &Node) -> CommandResult {
    let config = node.config.load();
    let Some(settings) = node.eviction(&config) else {
        return Ok(());
    };
    let evict = || node.evict(&settings, node.moment(&config));
    while evict().map_err(|_| OUT_OF_MEMORY)? > 0 {}
    Ok(())
}
