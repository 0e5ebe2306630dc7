//! The entry point: executes requests in their order, and returns their outcomes once they are committed.
//!
//! The parts and retries of a request begin here, too: a stage submits them as a front end would.

use std::borrow::Cow;
use std::ops::ControlFlow;
use std::sync::Arc;

use coterie_base::working_memory::Overdraft;
use coterie_cluster::topology::BoxFuture;
use coterie_config::Config;
use coterie_engine::transaction::long_commands::Needs;
use coterie_protocol::internal::request_id::{NO_ID, RequestId};
use coterie_protocol::{OwnedRequest, ReplyWriter, Request};
use coterie_replication::Operation;
use smallvec::SmallVec;
use tokio::sync::oneshot;

use crate::batch::Batch;
use crate::call::offload_policy::OffloadPolicy;
use crate::context::Context;
use crate::delay::Delay;
use crate::forward::batching;
use crate::local::idempotency::records_id;
use crate::node::Node;
use crate::pipeline::attempt::{Outcome, attempt_offloaded, is_http};
use crate::pipeline::prefetch::Prepared;
use crate::pipeline::{FrontEnd, Next, read_ahead};
use crate::reply::limit::{self, Budget, Held};
use crate::reply::{Refusal, Replies, Reply, Status};
use crate::retry::{Retry, Thread, retry};
use crate::routing::distributed::{needs_other_partitions, takes_over};
use crate::session::follower_reads::FollowerReads;
use crate::session::{Origin, Session};
use crate::spec::Flags;
use crate::statistics::Pending;
use crate::telemetry::request_latency::{Phase, Timer};
use crate::{CommandError, CommandResult, Deferred, commit, distributed, table};

/// Maximum number of requests that share a batch and one wait for their commit.
const BATCH_REQUESTS: usize = 256;

const ON_CONNECTION: CommandError =
    CommandError::line("ERR This command needs a connection, and the caller has none");
const NOT_REACHED: CommandError =
    CommandError::line("TRYAGAIN An earlier request of this call was refused");

/// Requests that are executed one after the other, but not atomically.
pub struct Pipeline<'r> {
    requests: Cow<'r, [OwnedRequest]>,
    caller: Caller<'r>,
    turn: Option<oneshot::Sender<()>>,
    held: Option<Held>,
    reply_bytes_max: Option<usize>,
    is_timed: bool,
}

/// What kind of caller the requests come from.
enum Caller<'r> {
    /// One that keeps its session, or the executor itself for a part of a request.
    Session,
    /// One without a connection, which brings its settings each time. Its requests may have ids.
    Stateless(&'r [Option<RequestId>]),
    /// A file that is replayed with these settings, at this time in Unix milliseconds.
    Replay(&'r Arc<Config>, u64),
}

impl<'r> Pipeline<'r> {
    /// Takes the requests of a caller without a connection. A borrowed one is copied if it has to be offloaded.
    pub fn new(requests: impl Into<Cow<'r, [OwnedRequest]>>) -> Self {
        Pipeline {
            requests: requests.into(),
            caller: Caller::Stateless(&[]),
            turn: None,
            held: None,
            reply_bytes_max: None,
            is_timed: false,
        }
    }

    /// Gives the requests ids, by which each takes effect once however often it is sent.
    pub fn with_ids(self, ids: &'r [Option<RequestId>]) -> Self {
        Pipeline {
            caller: Caller::Stateless(ids),
            ..self
        }
    }

    /// Has `turn` dropped once the caller's next pipeline may begin: when this one is executed, or waits for anything
    /// but a long command.
    pub fn in_turn(self, turn: oneshot::Sender<()>) -> Self {
        Pipeline {
            turn: Some(turn),
            ..self
        }
    }

    /// Has the replies counted while it waits, for a caller that runs many pipelines at a time.
    pub fn counted_in(self, held: Option<Held>) -> Self {
        Pipeline { held, ..self }
    }

    /// Gives the replies together a lower limit than the server's.
    pub fn limited_to(self, reply_bytes_max: Option<usize>) -> Self {
        Pipeline {
            reply_bytes_max,
            ..self
        }
    }

    /// Has the latency of the requests recorded, because they are those of a client on the network.
    pub fn timed(self) -> Self {
        Pipeline {
            is_timed: true,
            ..self
        }
    }

    /// Has the requests replayed on a node without clients. None blocks or is offloaded, and the caller makes them durable.
    pub fn replayed(self, config: &'r Arc<Config>, now_ms: u64) -> Self {
        Pipeline {
            caller: Caller::Replay(config, now_ms),
            ..self
        }
    }

    /// Returns whether another server has executed the requests already, so that no limit may refuse them.
    fn is_committed(&self, session: &Session) -> bool {
        session.origin.is_link || matches!(self.caller, Caller::Replay(..))
    }

    /// Returns what is left for further replies, since all are in memory together.
    fn budget(&self, config: &Config, out: &[u8]) -> Budget {
        let limit = limit::of_server(config).min(self.reply_bytes_max.unwrap_or(usize::MAX));
        Budget::new(limit.saturating_sub(out.len()))
    }
}

/// Executes a pipeline. If the future is dropped, requests may have taken effect, and the session must not be used again.
pub async fn execute(node: &Arc<Node>, session: &mut Session, pipeline: Pipeline<'_>) -> Replies {
    let mut replies = Replies::default();
    if let Some(rest) = begin(node, session, pipeline, &mut replies) {
        rest.await;
    }
    replies
}

/// Does as much of [`execute`] as needs no wait, overwriting `replies`. Returns the rest, which must be awaited before
/// they are read. That future is large, and building it would cost a short command much of its time.
#[must_use]
pub fn begin<'a>(
    node: &'a Arc<Node>,
    session: &'a mut Session,
    pipeline: Pipeline<'a>,
    replies: &'a mut Replies,
) -> Option<BoxFuture<'a, ()>> {
    // Forwarded requests are offloaded by their front end, which keeps their order.
    let offload_policy =
        match session.origin.forwarded || matches!(pipeline.caller, Caller::Replay(..)) {
            true => OffloadPolicy::Never,
            false => OffloadPolicy::offloading(),
        };
    let earlier = std::mem::replace(&mut session.offload_policy, offload_policy);
    session.outstanding.awaited_wakeups = 0;
    session.follower_reads = match pipeline.turn {
        // The caller's next pipeline would overtake a read that waits for a read index.
        Some(_) => FollowerReads::Forwarded,
        None => FollowerReads::Unasked,
    };
    if pipeline.is_timed {
        let timer = &mut session.outstanding.timer;
        *timer = Timer::default();
        timer.resume(node.ticks.raw());
        timer.count(pipeline.requests.len());
    }
    replies.bytes.clear();
    replies.ends.clear();
    let mut execution = Execution {
        session,
        pipeline,
        replies,
        committed: 0,
        first: None,
    };
    let outcome = execution.attempt_here(node);
    if execution.is_done() && commit::try_settle(node, &mut execution.session.outstanding) {
        execution.end(node, earlier);
        return None;
    }
    execution.first = Some(outcome);
    Some(Box::pin(async move {
        execution.finish(node).await;
        execution.end(node, earlier);
    }))
}

/// Executes one request, which may change the session (`SELECT`, `MULTI`).
pub async fn execute_one(node: &Arc<Node>, session: &mut Session, request: &OwnedRequest) -> Reply {
    let pipeline = Pipeline {
        caller: Caller::Session,
        ..Pipeline::new(std::slice::from_ref(request))
    };
    Reply::to(
        request.request(),
        execute(node, session, pipeline).await.into_bytes(),
    )
}

/// Executes a request as a distributed transaction, if its leader's `reply` says that it needs other partitions.
#[inline]
pub(crate) fn take_over(
    node: &Arc<Node>,
    origin: &Origin,
    request: Request<'_>,
    operation: Option<&Operation>,
    reply: &[u8],
) -> Option<Deferred> {
    (needs_other_partitions(reply) && takes_over(node, origin, request))
        .then(|| distributed::execute(node, origin, request, operation.cloned()))
}

/// The progress of a pipeline.
struct Execution<'s, 'r> {
    session: &'s mut Session,
    pipeline: Pipeline<'r>,
    replies: &'s mut Replies,
    /// Number of replies that are final.
    committed: usize,
    /// The outcome of the attempt that [`begin`] has made, until the retry loop takes it.
    first: Option<Outcome>,
}

impl Retry for Execution<'_, '_> {
    type Done = Option<Box<Pending>>;

    async fn attempt(&mut self, node: &Arc<Node>, thread: &Thread) -> Result<Self::Done, Delay> {
        let outcome = match (self.first.take(), thread) {
            (Some(outcome), _) => outcome,
            (None, Thread::Current) => self.attempt_here(node),
            (None, Thread::Offloaded(needs)) => {
                Box::pin(self.offload_next(node, needs.clone())).await
            }
        };
        batching::send_all(node, &mut self.session.outstanding);
        outcome.into_result()
    }

    async fn wait(&mut self, node: &Arc<Node>, mut delay: Delay) -> ControlFlow<Self::Done> {
        let later = self.pipeline.requests[self.next() + 1..]
            .iter()
            .map(OwnedRequest::request);
        read_ahead::add_requests(node, &mut delay, self.session.origin.database, later);
        if !delay.is_for_long_command() {
            self.pipeline.turn = None;
        }
        self.commit(node).await;
        let phase = delay.phase();
        let paused_at = matches!(delay, Delay::Pause(_)).then(tokio::time::Instant::now);
        delay.over(node).await;
        // A retry that a pause has held still needs its time for the commit.
        if let Some((deadline, paused_at)) = self.session.origin.deadline.as_mut().zip(paused_at) {
            *deadline += paused_at.elapsed();
        }
        self.session.outstanding.timer.lap(node, phase);
        ControlFlow::Continue(())
    }
}

impl Execution<'_, '_> {
    /// Returns the index of the next request.
    fn next(&self) -> usize {
        self.replies.ends.len()
    }

    fn is_done(&self) -> bool {
        self.next() == self.pipeline.requests.len()
    }

    /// Restores the session's offload policy, and hands the replies over to the caller.
    fn end(&mut self, node: &Node, offload_policy: OffloadPolicy) {
        self.session.offload_policy = offload_policy;
        self.session.outstanding.timer.stop(node);
        self.session.outstanding.memory.release();
    }

    /// Lends out the front end of the loop, the session and the output.
    fn split(&mut self) -> (Cursor<'_>, &mut Session, &mut Vec<u8>) {
        let cursor = Cursor {
            pipeline: &self.pipeline,
            ends: &mut self.replies.ends,
        };
        (cursor, self.session, &mut self.replies.bytes)
    }

    fn budget(&self, config: &Config) -> Budget {
        self.pipeline.budget(config, &self.replies.bytes)
    }

    /// Goes on after the first attempt until all replies are final.
    async fn finish(&mut self, node: &Arc<Node>) {
        while self.first.is_some() || !self.is_done() {
            let deferred = retry(node, &mut *self, Thread::Current).await;
            if deferred.is_some() || self.is_done() {
                self.pipeline.turn = None;
                self.session.outstanding.loads.unpin();
            }
            self.commit(node).await;
            if let Some(pending) = deferred {
                self.complete(node, pending).await;
            }
        }
    }

    /// Makes an attempt on this thread, in a new batch.
    fn attempt_here(&mut self, node: &Arc<Node>) -> Outcome {
        let Caller::Replay(config, now_ms) = self.pipeline.caller else {
            return Batch::with(node, |batch| self.attempt_batch(node, batch));
        };
        // Its counters are dropped, since no client has sent it.
        let mut batch = Batch::begin(node);
        (batch.config, batch.moment.now_ms) = (config.clone(), now_ms);
        self.attempt_batch(node, &mut batch)
    }

    /// Executes requests until one has to wait.
    fn attempt_batch(&mut self, node: &Arc<Node>, batch: &mut Batch) -> Outcome {
        let is_committed = self.pipeline.is_committed(self.session);
        let _overdraft = is_committed.then(Overdraft::allow);
        let (mut cursor, session, out) = self.split();
        let rest = cursor.pipeline.requests[cursor.ends.len()..].iter();
        let mut requests = rest.take(BATCH_REQUESTS).map(OwnedRequest::request);
        Context::new(node, session, out, batch).prefetch_and_run(&mut requests, &mut cursor)
    }

    async fn offload_next(&mut self, node: &Arc<Node>, needs: Option<Needs>) -> Outcome {
        let (index, limit) = (self.next(), self.budget(&node.config.load()).room());
        let request = match &mut self.pipeline.requests {
            Cow::Owned(requests) => &mut requests[index],
            Cow::Borrowed(requests) => &mut requests[index].clone(),
        };
        let lent = (&mut *self.session, &mut self.replies.bytes);
        let outcome = match attempt_offloaded(node, lent, (request, limit), needs).await {
            Ok(outcome) => outcome,
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            // The runtime shuts down, and drops this task next.
            Err(_) => std::future::pending().await,
        };
        if let Outcome::Replied = outcome {
            self.end_reply();
        }
        outcome
    }

    /// Ends a reply that has come from outside the loop.
    fn end_reply(&mut self) {
        let (mut cursor, session, out) = self.split();
        cursor.end(session, out);
    }

    fn count_replies(&mut self, node: &Node) {
        (self.session.outstanding.memory).track(node.engine.working_memory(), &self.replies.bytes);
        if let Some(held) = &mut self.pipeline.held {
            held.set(self.replies.bytes.len());
        }
    }

    /// Waits until the replies so far are final.
    async fn commit(&mut self, node: &Arc<Node>) {
        self.count_replies(node);
        self.session.outstanding.timer.lap(node, Phase::Execution);
        let mut outstanding = self.session.outstanding.take();
        if !outstanding.is_empty() && !matches!(self.pipeline.caller, Caller::Replay(..)) {
            let (origin, written) = (&self.session.origin, self.replies.bytes.len());
            let edits = commit::corrections(&mut outstanding, node, origin, written).await;
            self.session.outstanding.timer = outstanding.timer;
            drop(outstanding);
            self.replies.correct(self.committed, edits);
            self.count_replies(node);
        }
        self.committed = self.next();
    }

    /// Waits for the deferred reply to the next request.
    async fn complete(&mut self, node: &Node, mut pending: Box<Pending>) {
        // Nobody could end the wait of a replayed command.
        if !(pending.waits_for_data() && matches!(self.pipeline.caller, Caller::Replay(..))) {
            let (phase, request) = (
                pending.phase(),
                self.pipeline.requests[self.next()].request(),
            );
            let only_reads =
                table::find(request).is_ok_and(|it| it.spec.flags.contains(Flags::READONLY));
            pending.resume(self.session).await;
            let mut reply = pending.wait(node).await;
            self.session.outstanding.timer.lap_or_skip(node, phase);
            if only_reads {
                reply = self.budget(&node.config.load()).admit(reply);
            }
            self.replies.bytes.extend_from_slice(&reply);
        }
        self.end_reply();
        self.committed = self.next();
    }
}

/// The position of the loop in a pipeline.
struct Cursor<'e> {
    pipeline: &'e Pipeline<'e>,
    ends: &'e mut SmallVec<usize, 2>,
}

impl Cursor<'_> {
    fn next_id(&self) -> Option<RequestId> {
        match self.pipeline.caller {
            Caller::Stateless(ids) => *ids.get(self.ends.len())?,
            _ => None,
        }
    }

    /// Checks the next request of a caller without a connection, and gives the session its id.
    fn prepare(&self, request: Request<'_>, cx: &mut Context<'_>) -> CommandResult {
        let (Caller::Stateless(_), id) = (&self.pipeline.caller, self.next_id()) else {
            return Ok(());
        };
        if u32::from(cx.session.origin.database.0) >= cx.node.engine.store().databases() {
            return Err(CommandError::DatabaseOutOfRange);
        }
        if is_about_connection(request) {
            return Err(ON_CONNECTION);
        }
        if id.is_some() && (cx.batch.routes.is_none() || !records_id(request)) {
            return Err(CommandError::line(NO_ID));
        }
        cx.session.request.operation = id.map(Operation::of_client);
        Ok(())
    }
}

impl FrontEnd for Cursor<'_> {
    fn begin(&mut self, mut cx: Context<'_>, request: Request<'_>, _: Prepared) -> Next {
        if self.ends.len() == self.pipeline.requests.len() {
            return Next::Stop;
        }
        let room = self.pipeline.budget(&cx.batch.config, cx.out).room();
        cx.batch.reply_limit = match self.pipeline.is_committed(cx.session) {
            true => limit::OF_REPLAYS,
            false => cx.batch.reply_limit.min(room),
        };
        let Err(error) = self.prepare(request, &mut cx) else {
            return Next::Execute;
        };
        ReplyWriter::new(cx.out, cx.session.origin.resp).error(error.to_line());
        self.end(cx.session, cx.out);
        Next::Skip
    }

    fn end(&mut self, session: &mut Session, out: &mut Vec<u8>) {
        let reply = &out[self.ends.last().copied().unwrap_or(0)..];
        let is_resent = self.next_id().is_some()
            && Reply::to(self.pipeline.requests[self.ends.len()].request(), reply).status
                == Status::Refused(Refusal::BadId);
        self.ends.push(out.len());
        // The client sends it again, and the later ones must not overtake it.
        while is_resent && self.ends.len() < self.pipeline.requests.len() {
            ReplyWriter::new(out, session.origin.resp).error(NOT_REACHED.to_line());
            self.ends.push(out.len());
        }
    }
}

/// Returns whether a request changes the state of a connection, or ends it. Callers without a connection send their
/// settings with each call instead.
pub fn is_about_connection(request: Request<'_>) -> bool {
    let command = table::by_name(request.name());
    is_http(request) || command.is_some_and(|it| it.spec.flags.contains(Flags::ABOUT_CONNECTION))
}
