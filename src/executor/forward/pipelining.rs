//! Lets a client's writes to one partition go to its leader without waiting for each other's replies (R16).
//!
//! Each names the one before it, and the leader refuses it unless that one is recorded. So all must be recorded, even those
//! that change nothing. Only clients that were recently seen to pipeline pay for that.

use std::sync::atomic::Ordering::Relaxed;

use coterie_protocol::PartitionId;
use coterie_protocol::internal::PIPELINE_VERSION;

use crate::cluster::replication::{Operation, Peer, Replication};
use crate::executor::session::Session;
use crate::executor::spec::{CommandSpec, Flags};
use crate::store::Half;

/// Number of writes without a successor after which a client no longer counts as one that pipelines.
const LONE_WRITES_MAX: u8 = 16;

/// Notes that a client has sent a write behind another one.
pub(crate) fn observe(session: &Session) {
    session
        .origin
        .client
        .pipelining
        .store(LONE_WRITES_MAX, Relaxed);
}

/// Returns the predecessor of a request that is about to be forwarded; `None` if it is sent by itself.
pub(crate) fn predecessor(
    replication: &Replication,
    session: &Session,
    spec: &CommandSpec,
    (partition, peer): (PartitionId, &Peer),
) -> Option<u64> {
    let (origin, left) = (&session.origin, &session.origin.client.pipelining);
    let is_pipelined = left.load(Relaxed) > 0
        && spec.flags.is_write()
        && !spec.flags.contains(Flags::BLOCKING)
        && session.request.operation.is_none()
        && !origin.forwarded
        && replication.is_leader(partition, peer)
        && replication.half_of(partition, origin.database) == Half::Ordered;
    if !is_pipelined {
        return None;
    }
    let mut earlier = session.outstanding.forwards.iter();
    let Some(last) = earlier.rfind(|it| it.writes && it.subject.partition == partition) else {
        left.store(left.load(Relaxed).saturating_sub(1), Relaxed);
        return (peer.link()?.status().version >= PIPELINE_VERSION).then_some(Operation::FIRST);
    };
    let operation = last.operation.as_ref()?;
    observe(session);
    (operation.predecessor.is_some() && last.peer.index == peer.index)
        .then_some(operation.id.number)
}
