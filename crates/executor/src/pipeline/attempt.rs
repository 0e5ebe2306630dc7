//! The stages of an attempt at a request: admission, routing, execution here or on another node, statistics. None waits.

use std::borrow::Cow;
use std::ops::ControlFlow::{self, Break, Continue};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use coterie_base::working_memory::Overdraft;
use coterie_engine::transaction::long_commands::Needs;
use coterie_protocol::{OwnedRequest, Request};
use tokio::task::JoinError;

use super::handlers;
use super::multi::{as_one_request, enqueue};
use crate::admission::{Source, admit, permissions};
use crate::batch::Batch;
use crate::clients::outstanding::Order;
use crate::conditions::{hold_publication, hold_reply, hold_unlogged};
use crate::context::{Context, Found};
use crate::delay::Delay;
use crate::forward::{self, batching};
use crate::local::transaction::Opening;
use crate::node::Node;
use crate::offload::{self, run_offloaded};
use crate::pipeline::prefetch::{Prepared, locate};
use crate::pipeline::{FrontEnd, flush};
use crate::reply::{write_error, write_failure};
use crate::retry::delay_after;
use crate::routing::router::{Here, LocalRoute, Way};
use crate::routing::{self, Routed, follower, route};
use crate::session::{Session, multi, track_read};
use crate::spec::{Flags, Handler, Parts};
use crate::statistics::{self, Pending};
use crate::table::{self, Command};
use crate::{CommandError, Deferred, blocking, distributed, local, scatter, working_memory};

/// Result of an attempt.
pub enum Outcome {
    /// The reply is written, or its position is noted if the request was forwarded. It must not be sent before the commit.
    Replied,
    /// The future returns the reply, which must be sent in the order of requests. Boxed, since every batch moves its outcome.
    Deferred(Box<Pending>),
    /// Nothing was done. The request must be executed again after this delay.
    Later(Delay),
}

impl Outcome {
    /// Returns the reply if it is deferred, or the delay before the next attempt.
    pub fn into_result(self) -> Result<Option<Box<Pending>>, Delay> {
        match self {
            Outcome::Replied => Ok(None),
            Outcome::Deferred(pending) => Ok(Some(pending)),
            Outcome::Later(delay) => Err(delay),
        }
    }
}

/// Tries to execute a request as a pipeline of one, appending its reply to `out`.
pub fn attempt(
    node: &Arc<Node>,
    session: &mut Session,
    request: Request<'_>,
    out: &mut Vec<u8>,
    batch: &mut Batch,
) -> Outcome {
    let prepared = locate(node.engine.store(), request);
    attempt_prepared(node, session, (request, prepared), out, batch)
}

/// The same with what is known of the request already.
pub(crate) fn attempt_prepared(
    node: &Arc<Node>,
    session: &mut Session,
    prepared: (Request<'_>, Prepared),
    out: &mut Vec<u8>,
    batch: &mut Batch,
) -> Outcome {
    struct Alone;
    impl FrontEnd for Alone {}
    let context = Context::new(node, session, out, batch);
    context.run::<dyn FrontEnd>(&[prepared], &mut Alone).1
}

impl Context<'_> {
    /// Continues if a request is admitted. A refusal is logged, counted and answered here.
    #[inline(always)]
    pub(crate) fn admit(&mut self, call: Found<'_>, source: Source) -> ControlFlow<Outcome> {
        self.session.last_command = call.0.spec.name;
        match admit(self.node, self.session, call, self.batch, source) {
            Ok(None) => Continue(()),
            Ok(Some(delay)) => Break(Outcome::Later(delay)),
            Err(error) => Break(self.reborrow().reject(Some(call.0), &error)),
        }
    }

    /// Routes a request that was admitted, and queues, forwards or delays it. Continues with its route if this node is to
    /// execute it now.
    #[inline(never)]
    pub(crate) fn dispatch(
        &mut self,
        call @ (command, request): Found<'_>,
    ) -> ControlFlow<Outcome, Option<LocalRoute>> {
        let (node, session, spec) = (self.node, &mut *self.session, command.spec);
        if multi::is_queued(session, spec) {
            return Break(self.enqueue(call));
        }
        if matches!(spec.parts, Parts::Cleared { .. })
            && let Some(reply) = flush::with_metadata(node, session, spec, request)
        {
            return Break(match session.outstanding.orders_commands() {
                true => Outcome::Later(Delay::EarlierReplies),
                false => Outcome::Deferred(self.defer(call, reply)),
            });
        }
        if multi::is_exec(spec)
            && request.len() == 1
            && let Some(transaction) = as_one_request(node, session, self.batch)
        {
            return Break(self.execute_as_one_request(call, transaction.request()));
        }
        if !session.outstanding.batches.is_empty()
            && batching::add_next(node, session, (spec, request), self.batch, self.out.len())
        {
            self.finish_forwarded(call);
            return Break(Outcome::Replied);
        }
        let routed = route(node, session, spec, request, self.batch);
        // A command without a route may send requests of its own.
        session.writes_elsewhere |= self.batch.routes.is_some()
            && matches!(routed, Ok(Routed::Elsewhere(..) | Routed::Here(None)))
            && multi::flags(session, spec).may_write();
        Break(match routed {
            Ok(Routed::Here(here)) => return Continue(here),
            Ok(Routed::Elsewhere(way, order)) => self.execute_elsewhere(call, way, order),
            Ok(Routed::Later(delay)) => Outcome::Later(delay),
            Err(error) => self.reject(Some(command), &error),
        })
    }

    /// Executes an `EXEC` as the request that has all its commands, so that it shares messages and commits with other requests.
    #[inline(never)]
    fn execute_as_one_request(&mut self, exec: Found<'_>, transaction: Request<'_>) -> Outcome {
        let transaction = (
            table::find(transaction).expect("a cluster has this command"),
            transaction,
        );
        let (queue, began) = (self.session.queue.take(), self.batch.ticks);
        let forwarded = self.session.outstanding.forwarded();
        let outcome = match self.dispatch(transaction) {
            Continue(here) => self.execute_here(transaction, here.as_ref(), None),
            Break(outcome) => outcome,
        };
        if let Outcome::Later(_) = outcome {
            self.session.queue = queue;
            return outcome;
        }
        self.session.end_transaction();
        if self.session.outstanding.forwarded() > forwarded {
            for queued in queue.iter().flat_map(|it| &it.commands) {
                self.finish_forwarded((queued.command, queued.request()));
            }
        }
        self.batch.ticks = began;
        self.finish_forwarded(exec);
        outcome
    }

    /// Executes a request on this node under locks of its own, or goes on from its `failure` under a shared lock.
    #[inline(never)]
    pub(crate) fn execute_here(
        &mut self,
        call @ (command, request): Found<'_>,
        here: Here<'_>,
        failure: Option<CommandError>,
    ) -> Outcome {
        let (node, spec, start) = (self.node, command.spec, self.out.len());
        if failure.is_none()
            && let Some(delay) = offload::delay(node, self.session, spec, request, self.batch)
        {
            return Outcome::Later(delay);
        }
        let last_turn = here.map(|_| node.blocked.turns.last());
        let opening = Opening {
            node,
            session: self.session,
            batch: self.batch,
            here,
            unsent_bytes: start,
        };
        let result = match failure {
            None => handlers::run(opening, spec, request, self.out),
            Some(CommandError::NotLocked) => {
                local::run_with_links(opening, spec, request, self.out)
            }
            Some(error) => Err(error),
        };
        if !matches!(result, Ok(None)) {
            self.out.truncate(start);
        }
        if let Some(held) = self.batch.held.take().filter(|held| held.is_in_the_way()) {
            debug_assert!(matches!(result, Err(CommandError::TakesLong)));
            return Outcome::Later(held.wait(self.session));
        }
        match result {
            Ok(None) => {}
            Ok(Some(reply)) => {
                let pending = self.defer(call, reply);
                return Outcome::Deferred(pending.executed_here(node, request, self.batch));
            }
            Err(error) => match self.recover(call, here, &error) {
                Some(outcome) => return outcome,
                None => write_failure(node, command, self.session.origin.resp, &error, self.out),
            },
        }
        if spec.flags.contains(Flags::ADMIN) {
            self.batch.refresh_settings(node);
        }
        if here.is_none() && spec.flags.contains(Flags::PUBSUB | Flags::MAY_REPLICATE) {
            hold_publication(self.session, request, start..self.out.len());
        }
        self.finish(call, here, start, false);
        self.end_command(start);
        let writes = spec.flags.is_write() && !spec.flags.contains(Flags::TWO_PHASE);
        self.serve_blocked(last_turn.filter(|_| writes));
        Outcome::Replied
    }

    /// Returns how a request goes on that has failed here; `None` if the error is its reply.
    #[cold]
    fn recover(
        &mut self,
        call: Found<'_>,
        here: Here<'_>,
        error: &CommandError,
    ) -> Option<Outcome> {
        let ((command, request), freshness) = (call, here.and_then(|it| it.levels.follower));
        if error.lacks_memory() {
            self.out.shrink_to_fit();
            (self.session.outstanding.memory).track(self.node.engine.working_memory(), self.out);
        }
        if matches!((error, freshness), (CommandError::NotLocked, None))
            && routing::distributed::takes_over(self.node, &self.session.origin, request)
        {
            return Some(self.execute_distributed(call));
        }
        // The leader also takes what is long, or damaged here.
        if let Some(freshness) = freshness
            && (matches!(error, CommandError::NotLed | CommandError::NotLocked)
                || freshness == follower::Freshness::Linearizable && !error.lacks_resources())
        {
            follower::decline(self.session, freshness);
            return Some(Outcome::Later(Delay::EarlierReplies));
        }
        delay_after(error, self.node, self.session, (command.spec, request)).map(Outcome::Later)
    }

    /// Holds back the reply from `start` on until its commit, and counts the command. `is_unlogged` means that the record of
    /// its write group has yet to be appended.
    #[inline(always)]
    pub(crate) fn finish(
        &mut self,
        call: Found<'_>,
        here: Here<'_>,
        start: usize,
        is_unlogged: bool,
    ) {
        let ((command, request), reply) = (call, start..self.out.len());
        let (session, batch) = (&mut *self.session, &mut *self.batch);
        match here {
            Some(here) if is_unlogged => hold_unlogged(session, here, request, reply),
            _ => hold_reply(session, batch, here, (command.spec, request), reply),
        }
        statistics::finish(
            self.node,
            session,
            command,
            request,
            batch,
            &self.out[start..],
        );
    }

    #[inline]
    fn finish_forwarded(&mut self, (command, request): Found<'_>) {
        statistics::finish_forwarded(self.node, self.session, command, request, self.batch);
    }

    /// Ends a command, and drops its reply from `start` on if the client does not want it.
    #[inline]
    fn end_command(&mut self, start: usize) {
        if self.session.end_command() {
            self.out.truncate(start);
            self.session.outstanding.withhold_from(start);
        }
    }

    /// Serves the blocked clients that a command has woken. On a single node, its client then waits for those that need
    /// cold values. A write in a cluster waits for the turns since `last_turn`.
    #[inline(always)]
    pub(crate) fn serve_blocked(&mut self, mut last_turn: Option<u64>) {
        if self.node.engine.waited_keys().has_work() {
            if self.batch.routes.is_none() {
                last_turn = Some(self.node.blocked.turns.last());
            }
            blocking::serve(self.node);
        }
        if let Some(last_turn) = last_turn {
            blocking::await_woken(self.node, self.session, last_turn);
        }
    }

    /// Queues a command for `EXEC`.
    #[inline(never)]
    fn enqueue(&mut self, (command, request): Found<'_>) -> Outcome {
        let (node, session, start) = (self.node, &mut *self.session, self.out.len());
        if let Err(error) = enqueue(node, session, command, request, self.out, self.batch) {
            if error.lacks_memory()
                && let Some(delay) = working_memory::delay(node, session, request)
            {
                return Outcome::Later(delay);
            }
            return self.reject(Some(command), &error);
        }
        self.batch.ticks = node.ticks.raw();
        self.end_command(start);
        Outcome::Replied
    }

    /// Forwards a request, or splits it if its keys have several leaders. A forwarded one joins its leader's batch if possible.
    /// It leaves nothing in the output: the commit stage inserts its reply there.
    #[inline(never)]
    fn execute_elsewhere(&mut self, call: Found<'_>, way: Way, order: Order) -> Outcome {
        let (node, session, (command, request)) = (self.node, &mut *self.session, call);
        let (spec, at) = (command.spec, self.out.len());
        track_read(session.tracking.as_deref(), spec, request);
        let Way::Forward(partition, peer) = way else {
            if !spec.locks.is_all() && spec.parts == Parts::Refused
                || routing::distributed::takes(node, &session.origin, spec)
            {
                return self.execute_distributed(call);
            }
            return match scatter::parts(node, session, spec, request) {
                Ok(reply) => Outcome::Deferred(self.defer(call, reply)),
                Err(error) => self.reject(Some(command), &error),
            };
        };
        // With several leaders, it would run for some keys and not for others. A retry may have run already.
        if matches!(spec.handler, Handler::Script(_))
            && !order.is_sequential
            && !session.origin.forwarded
            && session.origin.tries == 0
            && session.request.operation.is_none()
            && forward::scripts::is_unknown(node, request)
        {
            return self.reject(Some(command), &forward::scripts::NO_SCRIPT);
        }
        if order.is_batched
            && let (Some(replication), Some((routes, _))) = (node.replication(), &self.batch.routes)
        {
            let (cluster, target) = ((&**node, &**replication, &**routes), (partition, peer));
            if let Err(delay) = batching::add(cluster, session, (spec, request), target, at) {
                return Outcome::Later(delay);
            }
            statistics::show_script(node, session, spec, request);
        } else if forward::is_backlogged(node, session, spec, (partition, &peer)) {
            // Sent later, it would come after the next request.
            return Outcome::Later(Delay::Leader);
        } else if spec.flags.contains(Flags::BLOCKING) {
            let reply = blocking::park_elsewhere(node, session, request, peer, self.batch.epoch());
            return Outcome::Deferred(self.defer(call, reply));
        } else {
            // Once it is sent, the lines of its commands may arrive.
            statistics::show_script(node, session, spec, request);
            let target = (partition, peer, self.batch.epoch());
            let forward = forward::begin(node, session, (spec, request), target, at);
            session.outstanding.forwards.push(forward);
        }
        self.finish_forwarded(call);
        Outcome::Replied
    }

    /// Executes a request as a distributed transaction.
    #[inline(never)]
    fn execute_distributed(&mut self, call @ (_, request): Found<'_>) -> Outcome {
        let operation = self.session.request.operation.clone();
        let reply = distributed::execute(self.node, &self.session.origin, request, operation);
        Outcome::Deferred(self.defer(call, reply))
    }

    #[inline(never)]
    fn defer(&mut self, (command, request): Found<'_>, reply: Deferred) -> Box<Pending> {
        // A command with a second step ends after that.
        let withheld = self.batch.second_step.is_none() && self.session.end_command();
        let node = self.node;
        self.session.writes_elsewhere |= command.spec.flags.may_write();
        let began = std::mem::replace(&mut self.batch.ticks, node.ticks.raw());
        Pending::new(node, reply, command, request, self.session, began, withheld).into()
    }

    /// Looks a command up. Replies if it is unknown, or has a wrong number of arguments.
    #[cold]
    pub(crate) fn find(&mut self, request: Request<'_>) -> ControlFlow<Outcome, &'static Command> {
        let error = match table::find(request) {
            Ok(command) => return Continue(command),
            Err(error) => permissions::wrong(self.session, request, error),
        };
        self.session.last_command = match error {
            CommandError::Arity(Cow::Borrowed(name)) => name,
            _ => "NULL",
        };
        if is_http(request) {
            tracing::debug!(
                address = self.session.origin.client.address,
                "disconnected a client that sent HTTP instead of RESP"
            );
            self.session.close_after_reply = true;
            return Break(Outcome::Replied);
        }
        Break(self.reject(table::by_name(self.session.last_command.as_bytes()), &error))
    }

    /// Replies with an error to a request that is not executed.
    #[cold]
    pub fn reject(&mut self, command: Option<&Command>, error: &CommandError) -> Outcome {
        if let Some(command) = command {
            let counters = self.node.statistics.command(command.index);
            counters.rejected.fetch_add(1, Relaxed);
        }
        let (start, resp) = (self.out.len(), self.session.origin.resp);
        let aborted = multi::refused(self.session, command.map(|command| command.spec), error);
        write_error(self.node, resp, aborted.as_ref().unwrap_or(error), self.out);
        self.end_command(start);
        Outcome::Replied
    }
}

/// Returns whether a web browser has sent the request, possibly on behalf of a hostile page: `POST / HTTP/1.1`, `Host:
/// …`.
pub(crate) fn is_http(request: Request<'_>) -> bool {
    let name = request.name();
    name.eq_ignore_ascii_case(b"post") || name.eq_ignore_ascii_case(b"host:")
}

/// Makes an attempt on another thread, with a reply of at most `reply_limit` bytes.
///
/// # Errors
/// As for [`run_offloaded`]. The request is gone then, too.
pub async fn attempt_offloaded(
    node: &Arc<Node>,
    lent: (&mut Session, &mut Vec<u8>),
    (request, reply_limit): (&mut OwnedRequest, usize),
    needs: Option<Needs>,
) -> Result<Outcome, JoinError> {
    let owned = std::mem::take(request);
    let work = move |node: &Arc<Node>, session: &mut Session, out: &mut Vec<u8>| {
        let _overdraft = session.origin.is_link.then(Overdraft::allow);
        let outcome = Batch::with(node, |batch| {
            batch.reply_limit = match session.origin.is_link {
                true => crate::reply::limit::OF_REPLAYS,
                false => batch.reply_limit.min(reply_limit),
            };
            attempt(node, session, owned.request(), out, batch)
        });
        (outcome, owned)
    };
    let (outcome, owned) = run_offloaded(node, lent, (needs, Bytes::new()), work).await?;
    *request = owned;
    Ok(outcome)
}
