//! Transactions: `MULTI`, `EXEC`, `DISCARD`, `WATCH`, `UNWATCH`.

mod cluster;
mod exec;
mod queue;
mod table;

use std::sync::Arc;

use coterie_protocol::{ReplyWriter, Request};

use super::beside::{self, Named};
use super::call::{Control, Deferred};
use super::error::{CommandError, CommandResult};
use super::execute::Batch;
use super::spec::{CommandSpec, Flags, Handler};
use super::table::Command;
use super::unit::Opening;
use crate::commands::session::Session;
use crate::engine::Scope;
use crate::node::Node;

pub use queue::{Queue, Watched};
pub use table::COMMANDS;

use queue::Seen;

/// Reply to `EXEC` after a queued command was refused.
const ABORTED: CommandError =
    CommandError::line("EXECABORT Transaction discarded because of previous errors.");

/// Returns whether a command is queued instead of executed.
pub fn is_queued(session: &Session, spec: &CommandSpec) -> bool {
    let at_once = Flags::ENDS_MULTI | Flags::REFUSES_MULTI;
    session.queue.is_some() && !spec.flags.intersects(at_once)
}

/// Returns whether a command executes the queued ones.
pub(super) fn is_exec(spec: &CommandSpec) -> bool {
    spec.flags.contains(Flags::ENDS_MULTI) && matches!(spec.handler, Handler::Unit(_))
}

/// Returns the flags of everything that a command executes: for `EXEC`, including those of the queued commands.
pub fn flags(session: &Session, spec: &CommandSpec) -> Flags {
    match &session.queue {
        Some(queue) if is_exec(spec) => spec.flags.union(queue.flags()),
        _ => spec.flags,
    }
}

/// Returns whether a command is refused when memory is over its limit.
pub fn needs_memory(session: &Session, spec: &CommandSpec) -> bool {
    flags(session, spec).contains(Flags::DENYOOM)
}

/// Queues a command, and replies with `QUEUED`.
///
/// # Errors
/// The command can't be part of this transaction.
pub fn enqueue(
    node: &Node,
    session: &mut Session,
    command: &'static Command,
    request: Request<'_>,
    out: &mut Vec<u8>,
    batch: &Batch,
) -> CommandResult {
    let resp = session.origin.resp;
    // The queue is shared only while it is executed.
    if batch.routes.is_some()
        && let Some(queue) = &session.queue
    {
        let partition = cluster::check(node, session, queue, command.spec, request)?;
        if let Some(queue) = session.queue.as_mut().and_then(Arc::get_mut) {
            queue.partition = partition;
        }
    }
    if let Some(queue) = session.queue.as_mut().and_then(Arc::get_mut) {
        queue.push(command, request);
    }
    ReplyWriter::new(out, resp).simple("QUEUED");
    Ok(())
}

/// Handles the refusal of a command: `EXEC` will fail. Returns the error to send instead of `error`, if there is one.
pub fn refused(
    session: &mut Session,
    spec: Option<&CommandSpec>,
    error: &CommandError,
) -> Option<CommandError> {
    if spec.is_some_and(is_exec) {
        session.end_transaction();
        let line = error.to_line();
        let line = line.strip_prefix(b"ERR ").unwrap_or(&line);
        let before = b"EXECABORT Transaction discarded because of: ";
        return Some(CommandError::Bytes([before.as_slice(), line].concat()));
    }
    if let Some(queue) = session.queue.as_mut().and_then(Arc::get_mut) {
        queue.failed = true;
    }
    None
}

fn multi(call: &mut Control<'_, '_>) -> CommandResult {
    if call.session.queue.is_some() {
        return Err(CommandError::line("ERR MULTI calls can not be nested"));
    }
    call.session.queue = Some(Arc::default());
    call.reply.ok();
    Ok(())
}

fn discard(call: &mut Control<'_, '_>) -> CommandResult {
    if call.session.queue.is_none() {
        return Err(CommandError::line("ERR DISCARD without MULTI"));
    }
    call.session.end_transaction();
    call.reply.ok();
    Ok(())
}

fn unwatch(call: &mut Control<'_, '_>) -> CommandResult {
    call.session.watched.clear();
    call.reply.ok();
    Ok(())
}

fn watch(
    opening: Opening<'_>,
    request: Request<'_>,
    out: &mut Vec<u8>,
) -> Result<Option<Deferred>, CommandError> {
    let Opening {
        node,
        session,
        batch,
        ..
    } = opening;
    if session.queue.is_some() {
        return Err(CommandError::line("ERR WATCH inside MULTI is not allowed"));
    }
    if batch.routes.is_some() {
        return cluster::watch(node, session, request).map(Some);
    }
    let (database, moment) = (session.origin.database, batch.moment);
    let mut keys = request.iter().skip(1);
    let named = || Named {
        keys: Some(request.iter().skip(1).collect()),
        writes: false,
        narrows: true,
    };
    let (way, scope) = ((&mut *batch, &session.haste), Scope::Keys(&mut keys));
    let payload = &mut session.payload;
    let mut transaction = beside::begin(node, way, (scope, named), moment, payload)?;
    for key in request.iter().skip(1) {
        let is_it = |watched: &Watched| watched.database == database && watched.key == key;
        if !session.watched.iter().any(is_it) {
            session.watched.push(Watched {
                database,
                key: key.to_vec(),
                seen: Seen::Here(transaction.fingerprint(database, key)),
            });
        }
    }
    drop(transaction);
    ReplyWriter::new(out, session.origin.resp).ok();
    Ok(None)
}
