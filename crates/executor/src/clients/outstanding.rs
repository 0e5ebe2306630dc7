//! Conditions that the replies of a connection still wait for. [`crate::commit`] waits until they are met.
//!
//! Commands of a pipeline are executed one after the other. Round trips to other nodes (a replica's acknowledgement,
//! the comparison of a read, the reply to a forwarded request) are awaited once for all of them, before the replies are
//! sent.

use std::cell::RefCell;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use coterie_cluster::topology::BoxFuture;
use coterie_cluster::transport::CallError;
use coterie_consensus::Term;
use coterie_disk::wal::LogOffset;
use coterie_engine::transaction::loads::Loads;
use coterie_protocol::{OwnedRequest, PartitionId, RequestList, RequestPlace};
use coterie_replication::{Barrier, EpochGuard, Local, Operation, Peer, ReadKey};
use coterie_store::ConsistencyMode;
use smallvec::SmallVec;
use tokio::time::Instant;

use super::forward_batch::ForwardBatch;
use super::reply_memory::ReplyMemory;
use super::turns::Served;
use crate::messaging::messages::PendingMessages;
use crate::telemetry::request_latency::Timer;

/// Memory of a write in the lists, besides its request.
const ENTRY_BYTES: usize = size_of::<(HeldReply, Subject, Led)>();
/// Memory of the lists that a connection keeps for itself.
const KEPT_BYTES: usize = 1024;
/// Limits of the lists that a thread keeps for its connections.
const SPARE_BYTES_MAX: usize = 16 * 1024;
const SPARES_MAX: usize = 64;

type Lists = (Vec<HeldReply>, RequestList, Vec<Subject>, Vec<Led>);

thread_local! {
    static SPARE_LISTS: RefCell<Vec<Lists>> = const { RefCell::new(Vec::new()) };
}

/// Writes, reads and forwarded requests whose replies can't be sent yet. Positions are in the connection's output.
#[derive(Default)]
pub struct Outstanding {
    /// Log offsets that this node and its replicas must reach.
    pub barrier: Barrier,
    /// Size of the writes' records in bytes, which takes time to send.
    pub record_bytes: usize,
    /// Replies that wait for the barrier.
    pub held: Vec<HeldReply>,
    /// Their requests, which are executed again if a failover discards their changes.
    pub(crate) requests: RequestList,
    /// Subjects of their writes. Other nodes may not have the changes yet.
    pub changed: Vec<Subject>,
    /// Reads to compare with other replicas.
    pub reads: Vec<Read>,
    /// Requests that other nodes execute, and that were sent by themselves.
    pub forwards: Vec<Forward>,
    /// Those that are sent together.
    #[expect(clippy::vec_box, reason = "each moves on by itself")]
    pub(crate) batches: Vec<Box<ForwardBatch>>,
    /// Changes of partitions that this node leads.
    pub led: Vec<Led>,
    /// Messages that wait for these requests, or that their replies wait for.
    pub(crate) messages: PendingMessages,
    /// Blocked clients that the last write has woken, but that are on other nodes or need cold values.
    pub(crate) woken: Option<Served>,
    /// Number of writes of the current pipeline that have waited for such clients.
    pub awaited_wakeups: u8,
    /// A hash of the script among the forwarded requests that may yet become a distributed transaction, and the partition of
    /// its calls if they have only one.
    pub(crate) script: Option<(u64, Option<PartitionId>)>,
    /// Whether a forwarded read may yet become one, because of its linked keys.
    pub(crate) has_linked_read: bool,
    /// The cold values that the next requests need.
    pub loads: Loads,
    /// The reservation for the output.
    pub memory: ReplyMemory,
    /// The time at which the current request stops waiting for working memory.
    pub(crate) memory_deadline: Option<Instant>,
    /// Times the requests of a client.
    pub timer: Timer,
    /// Whether the session executes a part of a request, or another attempt at one, which this node counts by itself.
    pub(crate) is_part: bool,
    guards: SmallVec<Arc<EpochGuard>, 1>,
}

/// A change that this node has logged as leader: that of a request, or the latest one that its reply is based on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Led {
    /// The partition.
    pub partition: PartitionId,
    /// Term in which this node led it.
    pub term: Term,
    /// End of the change's record.
    pub end: LogOffset,
    /// Whether the connection has made the change, rather than read it.
    pub is_own: bool,
}

/// A reply that is wrong unless some changes are committed.
pub struct HeldReply {
    /// Its position; `None` if the client does not want it (`CLIENT REPLY`).
    pub reply: Option<Range<usize>>,
    /// The indices of those changes in [`Outstanding::led`].
    pub changes: Range<usize>,
    pub if_discarded: IfDiscarded,
}

/// The way on for a request whose changes were discarded.
pub enum IfDiscarded {
    /// It is executed again.
    Repeat(RequestPlace),
    /// It gets the error of a request without a leader.
    Refuse,
    /// Its sender tries again under the same id, since another copy may have been executed.
    LeaveOpen,
}

/// Keys that a command concerns.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Subject {
    /// Partition of the keys.
    pub partition: PartitionId,
    /// Hash of the key; `None` if there are several.
    pub key: Option<u64>,
}

impl Subject {
    pub(crate) fn overlaps(&self, other: &Subject) -> bool {
        self.partition == other.partition
            && (self.key.is_none() || other.key.is_none() || self.key == other.key)
    }
}

/// A read that was answered from this node's data and has to be compared with other replicas.
pub struct Read {
    /// Position of the reply.
    pub reply: Range<usize>,
    /// Keys that it concerns.
    pub subject: Subject,
    /// The request, to execute it again if replicas differ.
    pub request: OwnedRequest,
    /// State of the keys that the reply is based on.
    pub keys: Vec<ReadKey>,
    /// The term in which this node led when it read; `None` if the partition has no leaders.
    pub term: Option<Term>,
    /// By which the request is known, if it could have changed something.
    pub operation: Option<Operation>,
}

/// A request that another node executes.
pub struct Forward {
    /// Position where its reply belongs.
    pub at: usize,
    /// Whether the client does not want the reply (`CLIENT REPLY`).
    pub withheld: bool,
    /// Keys that it concerns.
    pub subject: Subject,
    /// The consistency mode of the database there.
    pub mode: ConsistencyMode,
    /// Whether it may write.
    pub writes: bool,
    /// Node that executes it.
    pub peer: Arc<Peer>,
    /// When it was sent.
    pub sent_at: Instant,
    /// The latest term of the partition at the time; `None` if the node has no cluster.
    pub sent_in: Option<Term>,
    /// The request, to send it again.
    pub request: OwnedRequest,
    /// Whether it is safe to execute it twice.
    pub repeatable: bool,
    /// Identity of the request if it must be executed exactly once.
    pub operation: Option<Operation>,
    /// The pending reply.
    pub answer: BoxFuture<'static, Result<Bytes, CallError>>,
}

/// Next command of a pipeline, as far as its order among the others matters.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Step {
    /// Whether it may write.
    pub writes: bool,
    /// Index of the node that executes it; 0 for this one.
    pub node: usize,
}

/// How a command is ordered behind the earlier ones of its pipeline.
#[derive(Clone, Copy, Default)]
pub(crate) struct Order {
    /// Whether it is forwarded in a batch.
    pub is_batched: bool,
    /// Whether it comes after all of them, and not only after those on its keys.
    pub is_sequential: bool,
}

impl Outstanding {
    /// Returns whether the replies can be sent at once.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.barrier.is_empty() && !self.orders_commands() && !self.messages.are_awaited
    }

    /// Returns the position that this node's log must reach, if nothing else has to be awaited.
    pub fn only_local(&self) -> Option<Local> {
        let others = !self.barrier.conditions().is_empty()
            || self.orders_commands()
            || self.messages.are_awaited;
        let local = self.barrier.local();
        (!others && !local.is_empty()).then_some(local)
    }

    /// Returns whether the replies wait until other nodes have received this node's messages.
    pub fn awaits_messages(&self) -> bool {
        self.messages.are_awaited
    }

    /// Returns whether later commands may have to wait for any of this.
    #[inline]
    pub fn orders_commands(&self) -> bool {
        !self.reads.is_empty()
            || !self.forwards.is_empty()
            || !self.batches.is_empty()
            || self.woken.is_some()
    }

    /// Returns the number of requests that other nodes execute.
    pub(crate) fn forwarded(&self) -> usize {
        let batched = self.batches.iter().map(|it| it.requests.len());
        self.forwards.len() + batched.sum::<usize>()
    }

    /// Returns whether other nodes may have yet to execute writes.
    pub(crate) fn has_forwarded_writes(&self) -> bool {
        self.forwards.iter().rev().any(|forward| forward.writes)
            || self.batches.iter().any(|it| !it.written.is_empty())
    }

    /// Holds back a reply that is all of the output, and is based on all changes so far.
    pub(crate) fn hold_whole(&mut self, out: &[u8]) {
        self.held.push(HeldReply {
            reply: Some(0..out.len()),
            changes: 0..self.led.len(),
            if_discarded: IfDiscarded::Refuse,
        });
    }

    /// Keeps the epoch of a request from ending.
    pub fn hold(&mut self, guard: &Arc<EpochGuard>) {
        if !self.guards.iter().any(|held| Arc::ptr_eq(held, guard)) {
            self.guards.push(guard.clone());
        }
    }

    /// Takes the conditions, in a pipeline that may go on.
    pub fn take(&mut self) -> Self {
        let mut taken = std::mem::take(self);
        self.loads = std::mem::take(&mut taken.loads);
        self.memory = std::mem::take(&mut taken.memory);
        self.memory_deadline = taken.memory_deadline;
        self.awaited_wakeups = taken.awaited_wakeups;
        (self.timer, self.is_part) = (taken.timer, taken.is_part);
        taken
    }

    /// Takes the lists of an earlier pipeline of this thread, if it has none yet. Growing them would add 5% to each write.
    #[inline]
    pub(crate) fn reuse_lists(&mut self) {
        if self.led.capacity() == 0
            && self.held.capacity() == 0
            && let Some(lists) = SPARE_LISTS.with_borrow_mut(Vec::pop)
        {
            (self.held, self.requests, self.changed, self.led) = lists;
        }
    }

    /// Forgets conditions that are met. Keeps enough memory for a few requests.
    pub fn clear(&mut self) {
        debug_assert!(!self.orders_commands());
        self.held.clear();
        self.requests.clear();
        self.changed.clear();
        self.led.clear();
        let count = self.held.capacity().max(self.led.capacity());
        let bytes = count * ENTRY_BYTES + self.requests.allocated_bytes();
        if bytes > KEPT_BYTES {
            let it = self.take();
            return SPARE_LISTS.with_borrow_mut(|spares| {
                if bytes <= SPARE_BYTES_MAX && spares.len() < SPARES_MAX {
                    spares.push((it.held, it.requests, it.changed, it.led));
                }
            });
        }
        (self.barrier, self.record_bytes) = (Barrier::default(), 0);
        self.script = None;
        self.has_linked_read = false;
        self.release();
    }

    /// Lets the epochs of the requests end.
    #[inline]
    pub fn release(&mut self) {
        self.guards.clear();
        self.messages.release();
    }

    /// Discards the last reply, which begins at this position and which the client does not want.
    pub fn withhold_from(&mut self, start: usize) {
        self.reads.retain(|read| read.reply.start < start);
        if let Some(last) = self.held.last_mut() {
            last.reply.take_if(|reply| reply.start >= start);
        }
    }

    /// Returns whether earlier commands must complete first, so that commands on one key keep their order. A read may
    /// have to be executed again. A change made here must reach the node that executes the next command. A forwarded
    /// request is executed elsewhere, and possibly again: then a later one must not have been executed in between.
    pub(crate) fn must_wait(&self, subject: &Subject, step: Step, order: Order) -> bool {
        let overlaps = |earlier: &Subject| order.is_sequential || earlier.overlaps(subject);
        let joins = |batch: &ForwardBatch| order.is_batched && batch.is_open_for(step.node);
        step.writes && self.reads.iter().any(|read| overlaps(&read.subject))
            || step.node != 0 && self.changed.iter().any(overlaps)
            // Batched writes could not pause for their client with a single request under way behind them.
            || step.node != 0 && !order.is_batched && self.batches.iter().any(|it| !it.written.is_empty())
            || (self.batches.iter()).any(|it| it.conflicts(subject, step.writes, joins(it)))
            || self.forwards.iter().any(|forward| {
                overlaps(&forward.subject)
                    && (step.writes || forward.writes)
                    && (forward.repeatable
                        || forward.operation.is_some()
                        || order.is_batched
                        || step.node != forward.peer.index)
            })
    }
}
