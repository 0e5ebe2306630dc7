//! The requests of a connection that go to one leader in one message. `forward/batching.rs` fills and sends it.

use std::cell::RefCell;
use std::mem::take;
use std::sync::Arc;

use bytes::Bytes;
use coterie_cluster::topology::BoxFuture;
use coterie_cluster::transport::CallError;
use coterie_consensus::Term;
use coterie_protocol::internal::batch::Head;
use coterie_replication::peers::lacking::Partitions;
use coterie_replication::{Operation, Peer};
use tokio::time::Instant;

use super::outstanding::Subject;

/// Limits of the buffers that a thread keeps for later batches. The allocator keeps too few of their size.
const SPARE_BYTES_MAX: usize = 8 * 1024;
const SPARES_MAX: usize = 64;

thread_local! {
    static SPARES: RefCell<Vec<(Vec<Batched>, Vec<u8>)>> = const { RefCell::new(Vec::new()) };
}

pub(crate) struct ForwardBatch {
    pub peer: Arc<Peer>,
    pub head: Head,
    pub requests: Vec<Batched>,
    /// The encoded requests.
    pub items: Vec<u8>,
    /// The partitions of its reads, and of its writes.
    pub read: Partitions,
    pub written: Partitions,
    /// Keeps replicas from forgetting the ids of the writes that have no reply yet.
    pub ids: Option<Operation>,
    /// The pending reply, and when the call was made; `None` while requests may be added.
    pub call: Option<(BoxFuture<'static, Result<Bytes, CallError>>, Instant)>,
}

/// A request of a batch.
pub(crate) struct Batched {
    /// Position in the output where its reply belongs.
    pub at: usize,
    /// Its index among all outstanding forwarded requests, which orders replies at the same position.
    pub sequence: usize,
    /// Whether the client does not want the reply (`CLIENT REPLY`).
    pub withheld: bool,
    pub subject: Subject,
    pub writes: bool,
    /// The latest term of its partition when it was routed.
    pub term: Term,
    /// The id that a native client has given it.
    pub operation: Option<Box<Operation>>,
    /// Where it begins in the items.
    pub offset: usize,
}

impl ForwardBatch {
    /// Boxed, since it moves from the session to whatever collects its replies.
    pub fn new(peer: Arc<Peer>, head: Head) -> Box<Self> {
        let spare = SPARES.with_borrow_mut(Vec::pop);
        let (requests, items) = spare.unwrap_or_else(|| (Vec::new(), Vec::with_capacity(256)));
        Box::new(ForwardBatch {
            peer,
            head,
            requests,
            items,
            read: Partitions::default(),
            written: Partitions::default(),
            ids: None,
            call: None,
        })
    }

    /// Returns whether it takes further requests for the node with this index.
    pub(crate) fn is_open_for(&self, node: usize) -> bool {
        self.call.is_none() && self.peer.index == node
    }

    /// Returns whether a later request must wait for its replies. One that `joins` it is executed in order, but a read may
    /// be retried, and must not see a later write then.
    pub(crate) fn conflicts(&self, subject: &Subject, writes: bool, joins: bool) -> bool {
        if self.head.is_sequential {
            return !joins || writes && !self.read.is_empty();
        }
        let after_read = writes && self.read.may_contain(subject.partition);
        let after_write = !joins && self.written.may_contain(subject.partition);
        let matters = |it: &&Batched| if it.writes { after_write } else { after_read };
        (after_read || after_write)
            && (self.requests.iter().filter(matters)).any(|it| it.subject.overlaps(subject))
    }
}

impl Drop for ForwardBatch {
    fn drop(&mut self) {
        if self.requests.capacity() * size_of::<Batched>() + self.items.capacity() > SPARE_BYTES_MAX
        {
            return;
        }
        self.requests.clear();
        self.items.clear();
        let _thread_has_ended = SPARES.try_with(|spares| {
            let mut spares = spares.borrow_mut();
            if spares.len() < SPARES_MAX {
                spares.push((take(&mut self.requests), take(&mut self.items)));
            }
        });
    }
}
