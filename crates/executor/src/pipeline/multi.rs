//! Queues the commands after `MULTI`, and turns an `EXEC` into one request.

use std::sync::Arc;

use coterie_protocol::{OwnedRequest, PartitionId, Request};

use crate::CommandResult;
use crate::admission::permissions::is_allowed;
use crate::batch::Batch;
use crate::node::Node;
use crate::routing::batching;
use crate::routing::router::check_queued;
use crate::session::multi::{Queued, database_in, encode_transaction};
use crate::session::{ReplyMode, Session};
use crate::spec::{Databases, Flags, Handler};
use crate::table::Command;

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
    // The queue is shared only while it is executed.
    if batch.routes.is_some()
        && let Some(queue) = &session.queue
    {
        let partition = check_queued(node, session, queue, command.spec, request)?;
        if let Some(queue) = session.queue.as_mut().and_then(Arc::get_mut) {
            queue.partition = partition;
        }
    }
    if let Some(queue) = session.queue.as_mut().and_then(Arc::get_mut) {
        queue.reserve(node, request)?;
        queue.push(command, request);
        if command.spec.flags.contains(Flags::ABOUT_CONNECTION)
            && command.spec.databases == Databases::Selects
        {
            queue.selected = database_in(node, request.arg(1)).or(queue.selected);
        }
    }
    out.extend_from_slice(b"+QUEUED\r\n");
    Ok(())
}

/// Encodes the session's transaction as one `COTERIE.UNIT` request, whose reply is that of a plain `EXEC`. That takes one leader for
/// all keys, and only commands on keys that leave nothing to do for the client's node.
pub(crate) fn as_one_request(
    node: &Node,
    session: &Session,
    batch: &Batch,
) -> Option<OwnedRequest> {
    let ((routes, _), queue) = (batch.routes.as_ref()?, session.queue.as_ref()?);
    let is_on_keys = |it: &Queued| {
        matches!(it.spec().handler, Handler::Data(_))
            && it.spec().keys.of(it.request()).len() > 0
            && !it.spec().locks.covers_everything(it.request())
            && is_allowed(node, session, it.command, it.request())
    };
    let (database, leaders) = (
        session.origin.database,
        &node.replication()?.linearizable.leaders,
    );
    let is_plain = routes.is_one_keyspace(database)
        && !node.engine.store().has_eventual_databases()
        && !batch.config.redirects()
        && session.tracking.is_none()
        && session.watched.iter().all(|it| it.database == database)
        && session.reply_mode == ReplyMode::On
        && !(queue.failed || queue.commands.is_empty())
        // In a forwarded batch, the leader would log the replies of reads. A large request is not batched anyway.
        && (queue.flags().is_write() || leaders.is_ready(PartitionId(0)))
        && queue.bytes < batching::BYTES_MAX
        && queue.commands.iter().all(is_on_keys);
    is_plain.then(|| encode_transaction(&session.watched, &queue.commands))
}
