//! Checks that memory and the write-ahead log have room for a command.

use coterie_disk::wal::NoRoom;
use coterie_engine::Transaction;
use coterie_lua::functions::FunctionFlags;
use coterie_protocol::{OwnedRequest, Request};
use coterie_replication::linearizable::ROOM_BYTES;
use coterie_store::effect::Effect;

use crate::batch::Batch;
use crate::call::size::{OUT_OF_MEMORY, UNCHECKED_BYTES, claim_data, record_bytes};
use crate::delay::Delay;
use crate::error::MOVING;
use crate::node::Node;
use crate::session::{Session, multi};
use crate::spec::routing_keys::routing_keys;
use crate::spec::{Categories, CommandSpec, Flags, Plain};
use crate::{CommandError, CommandResult, table};

/// Checks that memory and the log have room for a command, and evicts keys if necessary.
#[inline(always)]
pub(crate) fn check_resources(
    node: &Node,
    session: &Session,
    spec: &CommandSpec,
    request: Request<'_>,
    batch: &Batch,
) -> CommandResult {
    // A pause of writes keeps the data as it is, evictions included.
    if node.has_memory_limit(&batch.config)
        && node.pause.holds(true, batch.moment.now_ms).is_none()
        && let Some(settings) = node.eviction(&batch.config)
    {
        let evicted = node.evict(&settings, batch.moment);
        let needs_memory = || {
            multi::flags(session, spec).contains(Flags::DENYOOM)
                || calls_for_memory(node, spec, request)
                || session.origin.is_link && is_growing_transaction(request)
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
        let room = match only_deletes_keys(spec) {
            true => node.engine.log().room_for_deletes(bytes),
            false => node.engine.log().room(bytes),
        };
        room.map_err(|error| CommandError::NoRoom(error, bytes))?;
    }
    Ok(())
}

/// Checks that a value may grow by far more than its request holds, before anything is allocated (K5).
pub fn check_allocation(node: &Node, transaction: &Transaction<'_>, bytes: usize) -> CommandResult {
    if bytes <= UNCHECKED_BYTES {
        return Ok(());
    }
    claim_data(node, transaction, bytes)
}

fn only_deletes_keys(write: &CommandSpec) -> bool {
    write.categories.contains(Categories::KEYSPACE) && matches!(write.plain, Plain::Always)
}

/// Holds a command behind blocked clients that wait for cold values, or a writer until spilling has caught up.
#[inline]
pub(super) fn delay_for_tier(
    node: &Node,
    session: &Session,
    spec: &CommandSpec,
    flags: Flags,
) -> Option<Delay> {
    if session.outstanding.woken.is_some() && !session.origin.forwarded {
        return Some(Delay::EarlierReplies);
    }
    // Even a command that only removes elements brings its value back into memory.
    (flags.is_write() && node.engine.tiering().must_wait() && !only_deletes_keys(spec))
        .then(|| Delay::Room(0))
}

/// Returns whether a client's request writes a key whose index lags far behind. Other nodes hold back their own clients.
#[cold]
pub(super) fn outruns_indexer(
    node: &Node,
    session: &Session,
    spec: &CommandSpec,
    request: Request<'_>,
) -> bool {
    let writes_lagging = |spec: &CommandSpec, request: Request<'_>| {
        let lags = |key| node.indexes.lags_on(session.origin.database, key);
        spec.flags.is_write() && spec.keys.of(request).any(lags)
    };
    let waits = match &session.queue {
        Some(queue) => {
            let mut queued = queue.commands.iter();
            multi::is_exec(spec) && queued.any(|it| writes_lagging(it.spec(), it.request()))
        }
        None => writes_lagging(spec, request),
    };
    waits && !session.origin.forwarded && !spec.flags.contains(Flags::TWO_PHASE)
}

/// Returns whether the log has room for `earlier_bytes` and more than [`record_bytes`], without a look at the arguments.
#[inline]
pub(crate) fn surely_fits(node: &Node, request: Request<'_>, earlier_bytes: usize) -> bool {
    let (all, each) = (request.bytes_max(), Effect::encoded_bytes_max(0, 0));
    let bytes = Effect::encoded_bytes_max(all, all) + request.len() * each;
    node.engine.log().has_room(earlier_bytes + bytes)
}

pub(super) fn is_log_full(node: &Node) -> bool {
    let log = node.engine.log();
    log.has_failed_to_grow() || matches!(log.room(ROOM_BYTES), Err(NoRoom::Failed(_)))
}

/// Returns whether another node can soon execute a request for which the log has no room here.
#[inline(never)]
fn is_for_next_leader(
    node: &Node,
    session: &Session,
    spec: &CommandSpec,
    request: Request<'_>,
) -> bool {
    if !is_log_full(node) || session.request.operation.is_none() {
        return false;
    }
    let place = node
        .replication()
        .zip(routing_keys(node.engine.store(), spec, request).next());
    place.is_some_and(|(it, key)| it.is_dispensable(node.engine.store().partition_of(key)))
}

/// Returns whether a script with this declaration is refused when memory is over its limit. A script without one may
/// begin, but its commands are refused.
pub fn script_needs_memory(declared: Option<FunctionFlags>) -> bool {
    let may_begin = FunctionFlags::ALLOW_OOM | FunctionFlags::NO_WRITES;
    declared.is_some_and(|flags| !flags.intersects(may_begin))
}

/// Returns whether a request is a transaction with a command that needs memory. A client's is checked at its `EXEC`.
fn is_growing_transaction(request: Request<'_>) -> bool {
    let grows = |it: OwnedRequest| {
        table::find(it.request()).is_ok_and(|it| it.spec.flags.contains(Flags::DENYOOM))
    };
    (multi::commands_of_transaction(request)
        .into_iter()
        .flatten())
    .any(grows)
}

/// Returns whether a request calls a script or function that is refused when memory is over its limit.
fn calls_for_memory(node: &Node, spec: &CommandSpec, request: Request<'_>) -> bool {
    let declares = spec.declares;
    declares.is_some_and(|declares| script_needs_memory(declares(node, request.arg(1))))
}
