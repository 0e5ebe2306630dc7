//! Decides which requests are forwarded in batches.

use coterie_protocol::{DatabaseId, PartitionId, Request};
use coterie_replication::{Operation, Peer, Replication, Routes};
use coterie_store::ConsistencyMode;

use crate::call::size::request_bytes;
use crate::session::Session;
use crate::spec::{CommandSpec, Flags, Handler};

/// Size in bytes from which a batch is full, and a request is sent by itself.
pub(crate) const BYTES_MAX: usize = 512 * 1024;

/// Returns whether a pipeline takes effect in its order across all keys, as on one Redis.
pub(crate) fn is_sequential(routes: &Routes, database: DatabaseId) -> bool {
    routes.has_one_leader() && !routes.policy(database).merges()
}

/// Returns whether a request is forwarded in a batch. Retries, relayed requests and those that may block are not.
pub(crate) fn takes(
    replication: &Replication,
    session: &Session,
    (spec, request): (&CommandSpec, Request<'_>),
    (partition, peer): (PartitionId, &Peer),
) -> bool {
    let (origin, mut batches) = (&session.origin, session.outstanding.batches.iter());
    !origin.forwarded
        && origin.tries == 0
        && !spec.may_block(request)
        // Even without `BLOCK`, a retry of such a write would take another id.
        && !(spec.flags.contains(Flags::BLOCKING) && spec.flags.is_write())
        // Later writes can't fence a flush, so the leader checks its age after each wait.
        && !spec.locks.is_all()
        && !matches!(spec.handler, Handler::Deferred(_))
        && (session.request.operation.as_ref()).is_none_or(Operation::is_of_client)
        && request_bytes(request) < BYTES_MAX
        && replication.is_leader(partition, peer)
        && replication.mode_of(partition, origin.database) == ConsistencyMode::Linearizable
        && (batches.any(|it| it.peer.index == peer.index)
            || (peer.link()).is_some_and(|it| it.is_up()))
}
