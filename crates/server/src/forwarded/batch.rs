//! Executes a batch of one client's requests in order (R16).
//!
//! The client's node sends nothing that must come after a batch until it has the reply. So batches need no order among each
//! other, and one that has to wait holds up no others.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coterie_base::wakeups::without_wakeups;
use coterie_base::working_memory::SMALL_BYTES;
use coterie_cluster::transport::{CallId, Inbound};
use coterie_config::acl::Account;
use coterie_consensus::Term;
use coterie_executor::admission::permissions;
use coterie_executor::batch::Batch;
use coterie_executor::call::offload_policy::OffloadPolicy;
use coterie_executor::commit;
use coterie_executor::context::Context;
use coterie_executor::delay::Delay;
use coterie_executor::node::Node;
use coterie_executor::pipeline::attempt::Outcome;
use coterie_executor::pipeline::prefetch::Prepared;
use coterie_executor::pipeline::{FrontEnd, Next, read_ahead};
use coterie_executor::reply::{REPLY_LOST, Status, error_line};
use coterie_executor::session::Session;
use coterie_executor::spec::Handler;
use coterie_executor::statistics::Pending;
use coterie_executor::turns::Wakeup;
use coterie_protocol::internal::batch::Call;
use coterie_protocol::{PartitionId, Request};
use coterie_replication::peers::lacking::Partitions;
use coterie_replication::{InBatch, Operation};
use coterie_store::PREFETCH_KEYS;
use tokio::time::Instant;

use super::replies::Reply;
use super::request::{Executed, Forwarded, first_locked, is_too_old, may_take_long, stays_locked};

/// Size of the replies, and time, from which a batch is answered as far as it is executed. Its node sends the rest again,
/// with a new time limit.
const REPLY_BYTES_MAX: usize = 1 << 20;
const ANSWERED_AFTER: Duration = Duration::from_millis(50);
/// Size of the replies that the batches in one queue divide among them.
const QUEUED_REPLY_BYTES: usize = 8 << 20;

/// A batch, and what has become of it so far.
pub(super) struct ForwardedBatch {
    pub session: Box<Session>,
    to: (Arc<Inbound>, CallId),
    out: Vec<u8>,
    cursor: Cursor,
}

/// The requests of a batch, and the position among them.
struct Cursor {
    call: Arc<Call<Bytes>>,
    /// The id of its first request, and the user whose permissions apply to its scripts.
    first_id: Option<Operation>,
    user: Option<Arc<Account>>,
    /// For each request up to the last write, the term of its partition before the batch began.
    terms: Vec<Term>,
    /// Where a write was not recorded. Its retry must come before the later requests there, so they are skipped.
    interrupted: Partitions,
    /// Number of requests to answer.
    count: usize,
    /// The replies of writes overdraw the pool, so a batch ends early while that is nearly full.
    reply_limit: usize,
    began: Instant,
    /// The last partition whose lock was found to be available.
    unlocked: Option<PartitionId>,
    ends: Vec<usize>,
}

impl ForwardedBatch {
    /// Takes a call of this many bytes, whose partitions exist.
    pub fn new(
        node: &Node,
        (call, bytes): (Arc<Call<Bytes>>, usize),
        mut session: Box<Session>,
        to: (Arc<Inbound>, CallId),
    ) -> Self {
        let (head, items) = (&call.head.execute, &call.items);
        let writing = items
            .iter()
            .rposition(|it| it.writes)
            .map_or(0, |last| last + 1);
        let terms = items[..writing]
            .iter()
            .map(|it| node.engine.store().voted_term(it.partition).0);
        let user =
            (!head.rights.is_empty()).then(|| permissions::account_of_rights(node, &head.rights));
        // Its node then sends each request by itself, and learns the reason if that remains.
        let is_refused =
            matches!(user, Some(Err(_))) || writing > 0 && is_too_old(node, head.sent_ms, bytes);
        let cursor = Cursor {
            first_id: session.request.operation.take(),
            user: user.and_then(Result::ok),
            terms: terms.collect(),
            interrupted: Partitions::default(),
            count: if is_refused { 0 } else { items.len() },
            reply_limit: (node.engine.working_memory().available())
                .clamp(SMALL_BYTES, REPLY_BYTES_MAX),
            began: Instant::now(),
            unlocked: None,
            ends: Vec::with_capacity(items.len()),
            call,
        };
        ForwardedBatch {
            session,
            to,
            out: Vec::with_capacity(bytes.min(4096)),
            cursor,
        }
    }

    /// Shrinks its answer while many other calls wait, since their origin has reserved no memory for first answers.
    pub(crate) fn share_with(&mut self, queued: usize) {
        let share = (QUEUED_REPLY_BYTES / (queued + 1)).max(SMALL_BYTES);
        self.cursor.reply_limit = self.cursor.reply_limit.min(share);
    }

    /// Executes requests on this thread. A script or transaction that turns out to be long is rolled back, and has to wait.
    /// Returns `Replied` once the batch is to be answered, and otherwise the outcome of the next request.
    pub(crate) fn run_here(&mut self, node: &Arc<Node>) -> Outcome {
        self.session.offload_policy = OffloadPolicy::offloading();
        let (stop, owes_wakeup) = without_wakeups(|| self.run(node));
        if owes_wakeup {
            drop(Wakeup::take_on(node));
        }
        stop
    }

    fn run(&mut self, node: &Arc<Node>) -> Outcome {
        let (call, cursor) = (self.cursor.call.clone(), &mut self.cursor);
        if cursor.is_due(&self.out) {
            return Outcome::Replied;
        }
        cursor.unlocked = None;
        let mut requests = (cursor.next()..cursor.count).map(|index| call.request(index));
        let outcome = Batch::with(node, |batch| {
            let context = Context::new(node, &mut self.session, &mut self.out, batch);
            context.prefetch_and_run(&mut requests, cursor)
        });
        match outcome {
            // The partition of the next request stays locked.
            Outcome::Replied if !cursor.is_due(&self.out) => Outcome::Later(Delay::Offload(None)),
            outcome => outcome,
        }
    }

    /// Goes on from a stop to the end, however long that takes. `None` if a request has panicked, or nobody waits any more.
    pub async fn finish(
        mut self: Box<Self>,
        node: Arc<Node>,
        mut stop: Outcome,
    ) -> Option<Box<Self>> {
        loop {
            match stop {
                Outcome::Replied => return Some(self),
                Outcome::Later(mut delay) => {
                    let Cursor { call, count, .. } = &self.cursor;
                    let later = (self.cursor.next() + 1..*count).map(|index| call.request(index));
                    read_ahead::add_requests(
                        &node,
                        &mut delay,
                        self.session.origin.database,
                        later,
                    );
                    self.commit(&node).await;
                    delay.over(&node).await;
                    self = self.execute_alone(&node).await?;
                }
                Outcome::Deferred(pending) => self.complete(&node, pending).await,
            }
            if !self.to.0.room_for_replies().await || !self.to.0.is_open() {
                return None;
            }
            stop = self.run_here(&node);
        }
    }

    /// Executes the next request like one that came by itself.
    async fn execute_alone(mut self: Box<Self>, node: &Arc<Node>) -> Option<Box<Self>> {
        let mut alone = Forwarded {
            request: self.cursor.call.request(self.cursor.next()).into(),
            session: self.session,
            sent_ms: 0,
            place: None,
            on_time: None,
            to: self.to.clone(),
            out: self.out,
        };
        let executed = Box::pin(alone.execute(node)).await;
        (self.session, self.out) = (alone.session, alone.out);
        match executed {
            Executed::Replied => self.cursor.end(&mut self.session, &mut self.out),
            Executed::Deferred(pending) => self.complete(node, pending).await,
            Executed::Lost => return None,
        }
        Some(self)
    }

    /// Waits for the deferred reply to the next request.
    async fn complete(&mut self, node: &Arc<Node>, mut pending: Box<Pending>) {
        self.commit(node).await;
        pending.resume(&mut self.session).await;
        self.out.extend(pending.wait(node).await);
        self.cursor.end(&mut self.session, &mut self.out);
    }

    /// Waits until the replies so far are final, so that their epoch can end.
    async fn commit(&mut self, node: &Arc<Node>) {
        let outstanding = self.session.outstanding.take();
        if !outstanding.is_empty() {
            let replies = (&mut self.out, &mut self.cursor.ends);
            Box::pin(commit::wait_each(
                outstanding,
                node,
                &self.session.origin,
                replies,
            ))
            .await;
        }
    }

    pub fn age(&self) -> Duration {
        self.cursor.began.elapsed()
    }

    pub(crate) fn into_reply(self) -> Reply {
        Reply {
            out: self.out,
            ends: Some(self.cursor.ends),
            outstanding: self.session.outstanding,
            origin: self.session.origin,
            to: self.to,
        }
    }
}

impl Cursor {
    /// Returns the index of the next request.
    fn next(&self) -> usize {
        self.ends.len()
    }

    fn is_done(&self, out: &[u8]) -> bool {
        self.next() == self.count || out.len() >= self.reply_limit
    }

    fn is_due(&self, out: &[u8]) -> bool {
        self.is_done(out) || self.next() > 0 && self.began.elapsed() >= ANSWERED_AFTER
    }

    fn next_id(&self, node: &Node) -> Option<Operation> {
        let (index, head) = (self.next(), &self.call.head);
        let item = Some(&self.call.items[index]).filter(|it| it.writes)?;
        let mut operation = match &item.operation {
            Some(own) => node.replication()?.received_operation(own),
            None => {
                let mut operation = self.first_id.clone()?;
                operation.id.number = operation.id.number.wrapping_add(index as u64);
                let fences = head.fences.iter().filter(|(at, _)| *at == item.partition);
                operation.given_up.extend(fences.map(|(_, number)| number));
                operation
            }
        };
        operation.in_batch = Some(InBatch {
            partition: item.partition,
            term: self.terms[index],
            has_successor: index + 1 < self.terms.len(),
        });
        Some(operation)
    }
}

impl FrontEnd for Cursor {
    /// Gives the session the id and the user of the next request.
    fn begin(&mut self, cx: Context<'_>, request: Request<'_>, prepared: Prepared) -> Next {
        let Context { session, out, .. } = cx;
        let (index, spec) = (self.next(), prepared.command.map(|it| it.spec));
        let reads_clock = index.is_multiple_of(PREFETCH_KEYS) || spec.is_some_and(may_take_long);
        if self.is_done(out) || reads_clock && self.is_due(out) {
            return Next::Stop;
        }
        let partition = self.call.items[index].partition;
        if self
            .interrupted
            .may_contain(self.call.head.order_of(partition))
        {
            self.ends.push(out.len());
            return Next::Skip;
        }
        let is_data = spec.is_some_and(|it| matches!(it.handler, Handler::Data(_)));
        session.origin.user = self.user.as_ref().filter(|_| !is_data).cloned();
        session.request.operation = self.next_id(cx.node);
        session.last_write = None;
        if self.unlocked != Some(partition) && stays_locked(cx.node, partition)
            || spec.is_some_and(|it| first_locked(cx.node, it.keys.of(request).skip(1)).is_some())
        {
            return Next::Stop;
        }
        self.unlocked = Some(partition);
        Next::Execute
    }

    fn end(&mut self, session: &mut Session, out: &mut Vec<u8>) {
        let (index, start) = (self.next(), self.ends.last().copied().unwrap_or(0));
        let is_recorded =
            session.last_write.is_some() || Status::of(&out[start..]) == Status::Applied;
        if !is_recorded && error_line(&out[start..]) == Some(REPLY_LOST.as_bytes()) {
            // Later ids may have pushed this one out of the table. Only its node knows whether it was sent before.
            out.truncate(start);
            session.outstanding.withhold_from(start);
        }
        self.ends.push(out.len());
        coterie_base::test_hooks::inject_bug!(IgnoresPredecessor, return);
        let item = &self.call.items[index];
        if item.writes && index + 1 < self.terms.len() && !is_recorded {
            self.interrupted
                .add(self.call.head.order_of(item.partition));
        }
    }
}
