//! One attempt at a request: admission, routing, execution here or on another node, statistics. It never waits.

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use coterie_protocol::{PartitionId, Request};

use super::admission::{Source, admit, permissions};
use super::batch::Batch;
use super::commit::conditions::hold_reply;
use super::delay::Delay;
use super::forward::{self, batching, scatter};
use super::local;
use super::local::transaction::Opening;
use super::prefetch::Prepared;
use super::reply::{write_error, write_failure};
use super::retry::delay_after;
use super::routing::router::{Levels, Way};
use super::routing::{Routed, follower, route};
use super::session::{Session, multi, track_read};
use super::spec::{Flags, Handler, Parts};
use super::statistics::{self, Pending};
use super::table::{self, Command};
use super::{CommandError, Deferred, blocking, catalog, distributed, offload};
use crate::node::Node;
use crate::node::outstanding::Order;

/// Result of an attempt.
pub enum Outcome {
    /// The reply is written, or has its place if the request was forwarded. It may be sent after the commit.
    Replied,
    /// The future returns the reply, which must be sent in the order of requests.
    Deferred(Pending),
    /// Nothing was done. The request must be executed again after this delay.
    Later(Delay),
}

impl Outcome {
    /// Returns the reply if it is deferred, or the delay before the next attempt.
    pub fn into_result(self) -> Result<Option<Pending>, Delay> {
        match self {
            Outcome::Replied => Ok(None),
            Outcome::Deferred(pending) => Ok(Some(pending)),
            Outcome::Later(delay) => Err(delay),
        }
    }
}

/// Tries to execute a request, appending its reply to `out`.
pub fn attempt(
    node: &Arc<Node>,
    session: &mut Session,
    request: Request<'_>,
    out: &mut Vec<u8>,
    batch: &mut Batch,
) -> Outcome {
    attempt_prepared(node, session, (request, Prepared::default()), out, batch)
}

/// The same with what is known of the request already.
pub fn attempt_prepared(
    node: &Arc<Node>,
    session: &mut Session,
    (request, prepared): (Request<'_>, Prepared),
    out: &mut Vec<u8>,
    batch: &mut Batch,
) -> Outcome {
    batch.partition = prepared.partition;
    let command = match prepared.command.map_or_else(|| table::find(request), Ok) {
        Ok(command) => command,
        Err(error) => {
            let error = permissions::wrong(session, request, error);
            return refuse(node, session, request, &error, out);
        }
    };
    let (spec, call) = (command.spec, (command, request));
    session.last_command = spec.name;
    match admit(node, session, call, batch, Source::Request) {
        Ok(None) => {}
        Ok(Some(delay)) => return Outcome::Later(delay),
        Err(error) => return reject(node, session, Some(command), &error, out),
    }
    if multi::is_queued(session, spec) {
        return enqueue(node, session, command, request, out, batch);
    }
    session.writes_elsewhere |= batch.routes.is_some() && multi::flags(session, spec).may_write();
    if matches!(spec.parts, Parts::Cleared { .. })
        && let Some(reply) = catalog::flush(node, session, spec, request)
    {
        return match session.outstanding.orders_commands() {
            true => Outcome::Later(Delay::EarlierReplies),
            false => Outcome::Deferred(defer(node, session, command, request, batch, reply)),
        };
    }
    if multi::is_exec(spec)
        && let Some(unit) = multi::as_unit(node, session, batch)
    {
        return execute_as_unit(node, session, call, unit.request(), out, batch);
    }
    if !session.outstanding.batches.is_empty()
        && batching::add_next_read(node, session, (spec, request), batch, out.len())
    {
        statistics::finish_forwarded(node, session, command, request, batch);
        return Outcome::Replied;
    }
    execute(node, session, call, out, batch)
}

/// Routes and executes a request that was admitted.
#[inline(always)]
fn execute(
    node: &Arc<Node>,
    session: &mut Session,
    call @ (command, request): (&'static Command, Request<'_>),
    out: &mut Vec<u8>,
    batch: &mut Batch,
) -> Outcome {
    match route(node, session, command.spec, request, batch) {
        Ok(Routed::Here(here)) => execute_here(node, session, call, here.as_ref(), out, batch),
        Ok(Routed::Elsewhere(way, order)) => {
            execute_elsewhere(node, session, call, (way, order), out, batch)
        }
        Ok(Routed::Later(delay)) => Outcome::Later(delay),
        Err(error) => reject(node, session, Some(command), &error, out),
    }
}

/// Executes an `EXEC` as the request that has all its commands, so that it shares messages and commits with other requests.
#[inline(never)]
fn execute_as_unit(
    node: &Arc<Node>,
    session: &mut Session,
    (exec, request): (&'static Command, Request<'_>),
    unit: Request<'_>,
    out: &mut Vec<u8>,
    batch: &mut Batch,
) -> Outcome {
    let command = table::find(unit).expect("a cluster has this command");
    let (queue, began) = (session.queue.take(), batch.ticks);
    let forwarded = session.outstanding.forwarded();
    let outcome = execute(node, session, (command, unit), out, batch);
    if let Outcome::Later(_) = outcome {
        session.queue = queue;
        return outcome;
    }
    if session.outstanding.forwarded() > forwarded {
        for queued in queue.iter().flat_map(|it| &it.commands) {
            statistics::finish_forwarded(node, session, queued.command, queued.request(), batch);
        }
    }
    batch.ticks = began;
    statistics::finish_forwarded(node, session, exec, request, batch);
    outcome
}

/// Executes a request on this node.
#[inline(always)]
fn execute_here(
    node: &Arc<Node>,
    session: &mut Session,
    (command, request): (&'static Command, Request<'_>),
    here: Option<&(PartitionId, Levels)>,
    out: &mut Vec<u8>,
    batch: &mut Batch,
) -> Outcome {
    let (spec, start) = (command.spec, out.len());
    if let Some(delay) = offload::delay(node, session, spec, request, batch) {
        return Outcome::Later(delay);
    }
    let last_turn = here.map(|_| node.blocked.turns.last());
    let opening = Opening {
        node,
        session,
        batch,
        here,
        unsent_bytes: start,
    };
    let result = local::run(opening, spec, request, out);
    if let Some(held) = batch.held.take().filter(|held| held.is_in_the_way()) {
        debug_assert!(matches!(result, Err(CommandError::TakesLong)));
        out.truncate(start);
        return Outcome::Later(held.wait(session));
    }
    match result {
        Ok(None) => {}
        Ok(Some(reply)) => {
            out.truncate(start);
            let pending = defer(node, session, command, request, batch, reply);
            return Outcome::Deferred(pending.executed_here(node, request, batch));
        }
        Err(CommandError::NotLocked)
            if here.is_none_or(|it| it.1.follower.is_none())
                && distributed::takes_over(node, &session.origin, request) =>
        {
            out.truncate(start);
            return execute_distributed(node, session, (command, request), batch);
        }
        Err(error) => {
            out.truncate(start);
            // The leader also takes what is long, or damaged here.
            if let Some(freshness) = here.and_then(|(_, levels)| levels.follower)
                && (matches!(error, CommandError::NotLed | CommandError::NotLocked)
                    || freshness == follower::Freshness::Linearizable && !error.is_miss())
            {
                follower::decline(session, freshness);
                return Outcome::Later(Delay::EarlierReplies);
            }
            if let Some(delay) = delay_after(&error, node, session, (spec, request)) {
                return Outcome::Later(delay);
            }
            write_failure(node, command, session.origin.resp, &error, out);
        }
    }
    hold_reply(session, batch, here, (spec, request), start..out.len());
    if spec.flags.contains(Flags::ADMIN) {
        batch.refresh_settings(node);
    }
    statistics::finish(node, session, command, request, batch, out.len() - start);
    if session.end_command() {
        out.truncate(start);
        session.outstanding.withhold_from(start);
    }
    if node.engine.waited_keys().has_work() {
        blocking::serve_after(node, session, batch);
    }
    if let Some(last_turn) = last_turn
        && spec.flags.is_write()
        && !spec.flags.contains(Flags::TWO_PHASE)
    {
        blocking::await_woken(node, session, last_turn);
    }
    Outcome::Replied
}

/// Queues a command for `EXEC`.
#[inline(never)]
fn enqueue(
    node: &Node,
    session: &mut Session,
    command: &'static Command,
    request: Request<'_>,
    out: &mut Vec<u8>,
    batch: &mut Batch,
) -> Outcome {
    let start = out.len();
    if let Err(error) = multi::enqueue(node, session, command, request, out, batch) {
        return reject(node, session, Some(command), &error, out);
    }
    batch.ticks = node.ticks.raw();
    if session.end_command() {
        out.truncate(start);
    }
    Outcome::Replied
}

/// Executes a request on another node, or in parts.
#[inline(never)]
fn execute_elsewhere(
    node: &Arc<Node>,
    session: &mut Session,
    (command, request): (&'static Command, Request<'_>),
    (way, order): (Way, Order),
    out: &mut Vec<u8>,
    batch: &mut Batch,
) -> Outcome {
    let (spec, at) = (command.spec, out.len());
    track_read(session.tracking.as_deref(), spec, request);
    let Way::Forward(partition, peer) = way else {
        if !spec.locks.is_all() && spec.parts == Parts::Refused
            || distributed::takes(node, &session.origin, spec)
        {
            return execute_distributed(node, session, (command, request), batch);
        }
        return match scatter::parts(node, session, spec, request) {
            Ok(reply) => Outcome::Deferred(defer(node, session, command, request, batch, reply)),
            Err(error) => reject(node, session, Some(command), &error, out),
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
        return reject(
            node,
            session,
            Some(command),
            &forward::scripts::NO_SCRIPT,
            out,
        );
    }
    if order.is_batched
        && let (Some(replication), Some((routes, _))) = (node.replication(), &batch.routes)
    {
        let cluster = (&**node, &**replication, &**routes);
        if let Err(delay) = batching::add(cluster, session, (spec, request), (partition, peer), at)
        {
            return Outcome::Later(delay);
        }
        statistics::show_script(node, session, spec, request);
    } else if forward::is_backlogged(node, session, spec, (partition, &peer)) {
        // Sent later, it would come after the next request.
        return Outcome::Later(Delay::Leader);
    } else if spec.flags.contains(Flags::BLOCKING) {
        let reply = blocking::park_elsewhere(node, session, request, peer, batch.epoch());
        return Outcome::Deferred(defer(node, session, command, request, batch, reply));
    } else {
        // Once it is sent, the lines of its commands may arrive.
        statistics::show_script(node, session, spec, request);
        let target = (partition, peer, batch.epoch());
        let forward = forward::begin(node, session, (spec, request), target, at);
        session.outstanding.forwards.push(forward);
    }
    statistics::finish_forwarded(node, session, command, request, batch);
    Outcome::Replied
}

/// Executes a request as a distributed transaction.
#[inline(never)]
fn execute_distributed(
    node: &Arc<Node>,
    session: &mut Session,
    (command, request): (&'static Command, Request<'_>),
    batch: &mut Batch,
) -> Outcome {
    let reply = distributed::execute(
        node,
        &session.origin,
        request,
        session.request.operation.clone(),
    );
    Outcome::Deferred(defer(node, session, command, request, batch, reply))
}

#[inline(never)]
fn defer(
    node: &Node,
    session: &mut Session,
    command: &'static Command,
    request: Request<'_>,
    batch: &mut Batch,
    reply: Deferred,
) -> Pending {
    let withheld = session.end_command();
    let began = batch.ticks;
    batch.ticks = node.ticks.raw();
    Pending::new(node, reply, command, request, session, began, withheld)
}

/// Replies to a request with an unknown command or a wrong number of arguments.
#[cold]
fn refuse(
    node: &Node,
    session: &mut Session,
    request: Request<'_>,
    error: &CommandError,
    out: &mut Vec<u8>,
) -> Outcome {
    session.last_command = match error {
        CommandError::Arity(Cow::Borrowed(name)) => name,
        _ => "NULL",
    };
    if is_http(request) {
        tracing::debug!(
            address = session.origin.client.address,
            "disconnected a client that sent HTTP instead of RESP"
        );
        session.close_after_reply = true;
        return Outcome::Replied;
    }
    let named = table::by_name(session.last_command.as_bytes());
    reject(node, session, named, error, out)
}

/// Returns whether a web browser has sent the request, possibly on behalf of a hostile page: `POST / HTTP/1.1`, `Host:
/// …`.
pub(crate) fn is_http(request: Request<'_>) -> bool {
    let name = request.name();
    name.eq_ignore_ascii_case(b"post") || name.eq_ignore_ascii_case(b"host:")
}

/// Replies with an error to a request that is not executed.
#[cold]
fn reject(
    node: &Node,
    session: &mut Session,
    command: Option<&Command>,
    error: &CommandError,
    out: &mut Vec<u8>,
) -> Outcome {
    if let Some(command) = command {
        node.statistics
            .command(command.index)
            .rejected
            .fetch_add(1, Relaxed);
    }
    let start = out.len();
    let aborted = multi::refused(session, command.map(|command| command.spec), error);
    write_error(
        node,
        session.origin.resp,
        aborted.as_ref().unwrap_or(error),
        out,
    );
    if session.end_command() {
        out.truncate(start);
    }
    Outcome::Replied
}
