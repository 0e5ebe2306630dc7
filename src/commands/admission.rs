//! Checks that every command must pass before it is executed.

use coterie_protocol::{Request, RespVersion};

use super::acl;
use super::error::{CommandError, CommandResult};
use super::execute::Batch;
use super::routing::MOVING;
use super::scripts;
use super::spec::{CommandSpec, Flags};
use super::table::Command;
use super::transactions;

use crate::cluster::replication::ordered::ROOM_BYTES;
use crate::commands::session::Session;
use crate::node::Node;
use crate::node::cluster_view::REMOVED;
use crate::store::effect::Effect;
use crate::wal::NoRoom;

/// Refusal of a command that needs memory when nothing can be evicted.
pub(super) const OUT_OF_MEMORY: CommandError =
    CommandError::line("OOM command not allowed when used memory > 'maxmemory'.");

/// Checks whether the session may execute a command now. Looks only at the session and the node's state, not at data.
#[inline(always)]
pub(super) fn admit(
    node: &Node,
    session: &Session,
    command: &Command,
    request: Request<'_>,
) -> CommandResult {
    let spec = command.spec;
    if session.origin.client.port_kind.is_sentinel {
        super::sentinel::port::admit(spec)?;
    }
    if node.scripts.is_busy() && !spec.flags.contains(Flags::ALLOW_BUSY) {
        return Err(CommandError::line(
            "BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.",
        ));
    }
    if session.needs_password() && !spec.flags.contains(Flags::NO_AUTH) {
        return Err(CommandError::line("NOAUTH Authentication required."));
    }
    if session.queue.is_some() && spec.flags.contains(Flags::NO_MULTI) {
        return Err(CommandError::line(
            "ERR Command not allowed inside a transaction",
        ));
    }
    acl::admit(node, session, command, request)?;
    if session.is_subscriber()
        && session.origin.resp == RespVersion::Resp2
        && !spec.flags.contains(Flags::WHILE_LISTENING)
    {
        return Err(not_while_subscribed(spec));
    }
    let keys = Flags::READONLY | Flags::WRITE | Flags::MAY_REPLICATE;
    if node.is_removed() && spec.flags.intersects(keys) {
        return Err(CommandError::line(REMOVED));
    }
    if spec.flags.contains(Flags::INTERNAL) && !session.origin.internal {
        return Err(CommandError::line(
            "ERR This command can only be called by nodes of the cluster",
        ));
    }
    if session.monitor && spec.flags.intersects(keys) {
        // Redis treats a monitor like a replica, and says so.
        return Err(CommandError::line(
            "ERR Replica can't interact with the keyspace",
        ));
    }
    // `EXEC` is refused for writes that were queued before following began.
    super::following::admit(node, &session.origin, transactions::flags(session, spec))
}

#[cold]
fn not_while_subscribed(spec: &CommandSpec) -> CommandError {
    CommandError::err(format_args!(
        "Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context",
        spec.name
    ))
}

/// Checks that memory and the log have room for a command, and evicts keys if necessary.
#[inline(always)]
pub(super) fn check_resources(
    node: &Node,
    session: &Session,
    spec: &CommandSpec,
    request: Request<'_>,
    batch: &Batch,
) -> CommandResult {
    // A pause of writes keeps the data as it is, evictions included.
    let is_frozen = node.pause.holds(true, batch.moment.now_ms).is_some();
    if !is_frozen && let Some(settings) = node.eviction(&batch.config) {
        let evicted = node.evict(&settings, batch.moment);
        let needs_memory = || {
            transactions::needs_memory(session, spec)
                || scripts::calls_for_memory(node, spec, request)
        };
        if evicted.is_err() && needs_memory() {
            return Err(OUT_OF_MEMORY);
        }
    }
    if session.origin.forwarded && is_for_next_leader(node, session, spec, request) {
        return Err(MOVING);
    }
    if spec.flags.contains(Flags::WRITE) && !surely_fits(node, request, 0) {
        let bytes = record_bytes(request);
        node.engine
            .log()
            .room(bytes)
            .map_err(|error| CommandError::NoRoom(error, bytes))?;
    }
    Ok(())
}

/// Returns whether the log has room for `earlier_bytes` and more than [`record_bytes`], without a look at the arguments.
#[inline]
pub(super) fn surely_fits(node: &Node, request: Request<'_>, earlier_bytes: usize) -> bool {
    let (all, each) = (request.bytes_max(), Effect::encoded_bytes_max(0, 0));
    let bytes = Effect::encoded_bytes_max(all, all) + request.len() * each;
    node.engine.log().has_room(earlier_bytes + bytes)
}

/// Returns whether another node can soon execute a request for which the log has no room here.
#[inline(never)]
fn is_for_next_leader(
    node: &Node,
    session: &Session,
    spec: &CommandSpec,
    request: Request<'_>,
) -> bool {
    let log = node.engine.log();
    let is_full = !log.can_grow() || matches!(log.room(ROOM_BYTES), Err(NoRoom::Failed(_)));
    if !is_full || session.request.operation.is_none() {
        return false;
    }
    let place = node.replication().zip(spec.keys.of(request).next());
    place.is_some_and(|(it, key)| it.is_dispensable(node.engine.store().partition_of(key)))
}

/// Returns an upper bound of a command's log record in bytes, if its effects contain nothing but its arguments.
pub(super) fn record_bytes(request: Request<'_>) -> usize {
    request
        .iter()
        .map(|argument| Effect::encoded_bytes_max(argument.len(), argument.len()))
        .sum()
}
