//! The sizes of a request and of its changes, and the room that they may take.

use coterie_engine::Transaction;
use coterie_protocol::Request;
use coterie_store::effect::Effect;

use crate::node::Node;
use crate::{CommandError, CommandResult};

/// Returns the size of a request's arguments, in bytes.
pub fn request_bytes(request: Request<'_>) -> usize {
    request.iter().map(<[u8]>::len).sum()
}

/// Refusal of a command that needs memory when nothing can be evicted.
pub const OUT_OF_MEMORY: CommandError =
    CommandError::line("OOM command not allowed when used memory > 'maxmemory'.");

/// Any command may exceed a limit of memory by this much.
pub(crate) const UNCHECKED_BYTES: usize = 256 << 10;

/// Checks that a transaction's data may grow by `more` bytes that are not in its record. As in Redis, a write that has begun
/// may exceed `maxmemory`, but here only as far as the pool has room.
#[cold]
pub(crate) fn check_growth(
    node: &Node,
    transaction: &Transaction<'_>,
    more: usize,
) -> CommandResult {
    let unlogged = transaction.unlogged_bytes() + more;
    // Asking for a margin makes a claim fail once the room is used up.
    let wanted = transaction.removed_bytes() + more.max(UNCHECKED_BYTES);
    if unlogged > UNCHECKED_BYTES && claim_data(node, transaction, wanted).is_err() {
        transaction.reserve_growth(unlogged)?;
    }
    Ok(())
}

pub(crate) fn claim_data(
    node: &Node,
    transaction: &Transaction<'_>,
    bytes: usize,
) -> CommandResult {
    let config = node.config.load();
    let limit = match node.eviction(&config) {
        Some(settings) => node.eviction_limit(&settings),
        None if config.maxmemory > 0 => config.maxmemory,
        // Checkpoints and the write-ahead log need the rest.
        None => machine_bytes() / 4 * 3,
    };
    let others_give_way = node.has_memory_limit(&config)
        && (node.engine.tiering().keeps_limit()
            || config.maxmemory_policy != coterie_config::MaxmemoryPolicy::Noeviction);
    let excess = if others_give_way { limit / 4 } else { 0 };
    claim(transaction, bytes, |used| match limit.checked_sub(used) {
        Some(free) => free.max(excess),
        None => excess.saturating_sub(used - limit),
    })
}

fn machine_bytes() -> u64 {
    coterie_base::system::total_memory().min(
        coterie_base::system::calls()
            .memory_limit()
            .unwrap_or(u64::MAX),
    )
}

fn claim(
    transaction: &Transaction<'_>,
    bytes: usize,
    room: impl FnOnce(u64) -> u64,
) -> CommandResult {
    transaction
        .claim_memory(bytes as u64, room)
        .map_err(|room| {
            let line = format!(
                "OOM This command needs {bytes} bytes of memory, but there is room for only {room}"
            );
            CommandError::Line(line.into())
        })
}

/// Returns an upper bound of a command's log record in bytes, if its effects contain nothing but its arguments.
pub(crate) fn record_bytes(request: Request<'_>) -> usize {
    request
        .iter()
        .map(|argument| Effect::encoded_bytes_max(argument.len(), argument.len()))
        .sum()
}
