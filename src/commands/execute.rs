//! Executes a request: checks it, routes it, runs it, and records it.

use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use coterie_protocol::{Epoch, OwnedRequest, PartitionId, ReplyWriter, Request, RespVersion};

use super::admission::{admit, check_resources};
use super::aside;
use super::beside::Held;
use super::blocking;
use super::call::Deferred;
use super::delay::Delay;
use super::dispatch::{Routed, route, subject_of};
use super::error::CommandError;
use super::prefetching::Prepared;
use super::record::{Pending, finish, finish_forwarded, show_script};
use super::reply_limit;
use super::routing::{Way, is_write};
use super::run::run;
use super::scripts;
use super::spanning;
use super::spec::{Flags, Handler};
use super::table::{self, Command};
use super::transactions;
use super::unit::Opening;
use crate::cluster::replication::{EpochGuard, ReadKey, Routes};
use crate::commands::session::Session;
use crate::config::Config;
use crate::engine::Moment;
use crate::node::Node;
use crate::node::long_commands::Running;
use crate::node::outstanding::{Forward, Read, Subject};
use crate::node::statistics::Tally;
use crate::order::Term;
use crate::store::Half;
use crate::wal::NoRoom;

/// Maximum number of times that a request is routed again because this node no longer leads.
pub(super) const REFUSALS_MAX: u16 = 400;

/// State that the commands of one batch share.
pub struct Batch {
    /// Time that the commands see.
    pub moment: Moment,
    /// Settings that the commands see.
    pub config: Arc<Config>,
    /// Reading of the node's tick counter at the end of the last command.
    pub ticks: u64,
    /// Counters of the commands, not yet added to the node's statistics.
    pub tally: Tally,
    /// Routes of the commands, and the guard that keeps their epoch from ending; `None` on a single node.
    pub routes: Option<(Arc<Routes>, Arc<EpochGuard>)>,
    /// Limit of each reply, in bytes.
    pub(super) reply_limit: usize,
    /// State of the keys that the last command has read, to compare it with other replicas.
    pub(super) seen: Vec<ReadKey>,
    /// The term in which this node has to make sure that it led when the last command read.
    pub(super) unsure: Option<Term>,
    /// In a cluster: when it began, by the clock of leases. All its requests were received before.
    pub(super) began_ns: u64,
    /// Partition of the current request's only key, if that is known.
    pub(super) partition: Option<PartitionId>,
    /// The long commands in the current request's partitions, beside which it is executed.
    pub(super) held: Option<Box<Held>>,
    /// Makes its only request known as a long command, if that went aside for another reason.
    pub(super) running: Option<Running>,
}

impl Batch {
    /// Begins a batch.
    pub fn begin(node: &Node) -> Self {
        let config = node.config.load_full();
        let replication = node.replication().filter(|it| it.is_clustered());
        Batch {
            moment: node.moment(&config),
            reply_limit: reply_limit::of_clients(&config),
            config,
            ticks: node.ticks.raw(),
            tally: Tally::default(),
            routes: replication.map(|it| it.enter()),
            began_ns: replication.map_or(u64::MAX, |_| crate::clock::now_ns()),
            seen: Vec::new(),
            unsure: None,
            partition: None,
            held: None,
            running: None,
        }
    }

    /// Returns the epoch of the batch's routes.
    pub(super) fn epoch(&self) -> Epoch {
        self.routes
            .as_ref()
            .map_or(Epoch::default(), |(routes, _)| routes.epoch)
    }

    /// Reloads the settings, because a command of the batch may have changed them.
    pub(super) fn refresh_settings(&mut self, node: &Node) {
        self.config = node.config.load_full();
        self.moment = node.moment(&self.config);
        self.reply_limit = reply_limit::of_clients(&self.config);
    }
}

/// Result of executing a request.
pub enum Outcome {
    /// The reply is written.
    Replied,
    /// The future returns the reply, which must be sent in the order of requests.
    Deferred(Pending),
    /// Nothing was done. The request must be executed again after this delay.
    Later(Delay),
}

/// Executes a request, appending its reply to `out`.
pub fn execute(
    node: &Arc<Node>,
    session: &mut Session,
    request: Request<'_>,
    out: &mut Vec<u8>,
    batch: &mut Batch,
) -> Outcome {
    execute_prepared(node, session, (request, Prepared::default()), out, batch)
}

/// The same with what is known of the request already.
pub fn execute_prepared(
    node: &Arc<Node>,
    session: &mut Session,
    (request, prepared): (Request<'_>, Prepared),
    out: &mut Vec<u8>,
    batch: &mut Batch,
) -> Outcome {
    let start = out.len();
    batch.partition = prepared.partition;
    let command = match prepared.command.map_or_else(|| table::find(request), Ok) {
        Ok(command) => command,
        Err(error) => {
            let error = super::acl::wrong(session, request, error);
            return refuse(node, session, request, &error, out);
        }
    };
    session.last_command = command.spec.name;
    if let Err(error) = admit(node, session, command, request) {
        return reject(node, session, Some(command), &error, out);
    }
    let spec = command.spec;
    let flags = transactions::flags(session, spec);
    let may_write = flags.intersects(Flags::WRITE | Flags::MAY_REPLICATE);
    // As in Redis, a pause does not hold up the acknowledgements of replicas: a stop waits for them.
    if let Some(until_ms) = node.pause.holds(may_write, batch.moment.now_ms)
        && (may_write || !session.handshake.as_ref().is_some_and(|it| it.is_replica()))
    {
        return Outcome::Later(Delay::Pause(until_ms));
    }
    if let Err(error) = check_resources(node, session, spec, request, batch) {
        if let CommandError::NoRoom(NoRoom::Preparing, bytes) = error {
            return Outcome::Later(Delay::Room(bytes));
        }
        return reject(node, session, Some(command), &error, out);
    }
    if transactions::is_queued(session, spec) {
        return enqueue(node, session, command, request, out, batch);
    }
    session.writes_elsewhere |= may_write && batch.routes.is_some();
    let routed = route(node, session, spec, request, batch);
    if !matches!(routed, Ok(Routed::Later(_))) {
        session.request.routed();
    }
    let here = match routed {
        Ok(Routed::Here(here)) => here,
        Ok(Routed::Elsewhere(way)) => {
            return execute_elsewhere(node, session, command, request, out, batch, way);
        }
        Ok(Routed::Later(delay)) => return Outcome::Later(delay),
        Err(error) => return reject(node, session, Some(command), &error, out),
    };
    if let Some(delay) = aside::delay(node, session, spec, request, batch) {
        return Outcome::Later(delay);
    }
    if let Some(tracked) = &session.tracking
        && spec.flags.contains(Flags::READONLY)
        && !matches!(spec.handler, Handler::Data(_))
    {
        tracked.remember(spec.keys.of(request));
    }
    let began = batch.ticks;
    let opening = Opening {
        node,
        session,
        batch,
        here: here.as_ref(),
        unsent_bytes: start,
    };
    let result = run(opening, spec, request, out);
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
        Err(CommandError::NoRoom(NoRoom::Preparing, bytes)) => {
            out.truncate(start);
            return Outcome::Later(Delay::Room(bytes));
        }
        Err(CommandError::TakesLong) => {
            out.truncate(start);
            return Outcome::Later(Delay::Aside(Some(aside::needs(
                node, session, spec, request,
            ))));
        }
        Err(CommandError::NotLed) if session.request.refusals < REFUSALS_MAX => {
            out.truncate(start);
            session.request.refusals += 1;
            return Outcome::Later(Delay::Leader);
        }
        Err(error) => {
            out.truncate(start);
            write_failure(node, command, session.origin.resp, &error, out);
        }
    }
    debug_assert!(batch.ticks == began || spec.flags.contains(Flags::ADMIN));
    let is_open =
        batch.unsure.is_some() || !batch.seen.is_empty() || !session.outstanding.barrier.is_empty();
    if let Some((partition, _)) = here
        && is_open
    {
        let subject = subject_of(spec, request, partition);
        note_outstanding(session, batch, subject, request, start..out.len());
    }
    if spec.flags.contains(Flags::ADMIN) {
        batch.refresh_settings(node);
    }
    finish(node, session, command, request, batch, out.len() - start);
    if session.end_command() {
        out.truncate(start);
        session.outstanding.withhold_from(start);
    }
    if node.engine.waited_keys().has_work() {
        blocking::serve(node);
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
    if let Err(error) = transactions::enqueue(node, session, command, request, out, batch) {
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
    command: &'static Command,
    request: Request<'_>,
    out: &mut Vec<u8>,
    batch: &mut Batch,
    way: Way,
) -> Outcome {
    if let Some(tracked) = &session.tracking
        && command.spec.flags.contains(Flags::READONLY)
    {
        tracked.remember(command.spec.keys.of(request));
    }
    if let Way::Forward(partition, peer) = &way
        && (peer.link().is_some_and(|link| !link.has_room())
            || session.request.operation.is_none()
                && is_write(command.spec.flags)
                && (node.replication()).is_some_and(|it| it.is_crowded(*partition)))
    {
        // Sent later, it would come after the next request.
        return Outcome::Later(Delay::Leader);
    }
    match way {
        Way::Forward(_, peer) if command.spec.flags.contains(Flags::BLOCKING) => {
            let reply = blocking::park_elsewhere(node, session, request, peer, batch.epoch());
            Outcome::Deferred(defer(node, session, command, request, batch, reply))
        }
        Way::Forward(partition, peer) => {
            let spec = command.spec;
            let database = session.origin.database;
            let half = node
                .replication()
                .map_or(Half::Ordered, |it| it.half_of(partition, database));
            let writes =
                spec.flags.contains(Flags::WRITE) || matches!(spec.handler, Handler::Script(_));
            let operation = match &session.request.operation {
                None if writes => node
                    .replication()
                    .and_then(|it| it.begin_operation(partition, database)),
                given => given.clone(),
            };
            // A client may have seen the effect of a write and changed the key since: the write must not take effect
            // again.
            let is_harmless = !is_write(spec.flags) || spec.is_plain(request);
            let repeatable = is_harmless && operation.is_none();
            let told = operation.as_ref();
            let sent_ms = node.now_ms();
            scripts::remember(node, request);
            let spelled_out = scripts::spelled_out(node, request);
            let sent = spelled_out.as_ref().map_or(request, OwnedRequest::request);
            node.announce(super::time_limit::request_bytes(sent));
            let leads = || {
                node.replication()
                    .is_some_and(|it| it.is_leader(partition, &peer))
            };
            session.request.is_relayed =
                half == Half::Ordered && !session.origin.forwarded && !leads();
            if let Some(operation) =
                told.filter(|it| session.request.is_relayed && it.is_of_client())
            {
                // The node in between may send it twice, and does not tell the leader.
                operation.give_up();
            }
            let epoch = batch.epoch();
            let answer = spanning::forward(&peer, session, epoch, sent_ms, &[], told, sent);
            let at = out.len();
            session.outstanding.forwards.push(Forward {
                at,
                withheld: false,
                subject: subject_of(spec, request, partition),
                half,
                writes: spec.flags.intersects(Flags::WRITE | Flags::MAY_REPLICATE),
                peer,
                sent_at: tokio::time::Instant::now(),
                sent_in: (node.replication()).map(|it| it.ordered.leaders.term(partition)),
                request: OwnedRequest::from(sent),
                repeatable,
                operation,
                answer,
            });
            if let Handler::Script(_) = spec.handler {
                show_script(node, session, spec, request);
            }
            finish_forwarded(node, session, command, request, batch);
            if session.end_command() {
                session.outstanding.withhold_from(at);
            }
            Outcome::Replied
        }
        Way::Parts | Way::Here(..) => match spanning::parts(node, session, command.spec, request) {
            Ok(reply) => Outcome::Deferred(defer(node, session, command, request, batch, reply)),
            Err(error) => reject(node, session, Some(command), &error, out),
        },
    }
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

/// Notes the conditions that the reply just written waits for.
pub(super) fn note_outstanding(
    session: &mut Session,
    batch: &mut Batch,
    subject: Subject,
    request: Request<'_>,
    reply: Range<usize>,
) {
    let term = batch.unsure.take();
    if term.is_some() && !session.outstanding.barrier.conditions().is_empty() {
        // It may have seen a change that is not committed yet.
        session.outstanding.writes.push(reply.clone());
    }
    if !batch.seen.is_empty() || term.is_some() {
        session.outstanding.reads.push(Read {
            reply,
            subject,
            request: OwnedRequest::from(request),
            keys: std::mem::take(&mut batch.seen),
            term,
            operation: session.request.operation.clone(),
        });
    } else if !session.outstanding.barrier.conditions().is_empty() {
        session.outstanding.writes.push(reply);
        session.outstanding.changed.push(subject);
    }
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
pub(super) fn is_http(request: Request<'_>) -> bool {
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
    let aborted = transactions::refused(session, command.map(|command| command.spec), error);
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

/// Appends the error of a command that was executed, and counts the call as failed.
#[cold]
pub(super) fn write_failure(
    node: &Node,
    command: &Command,
    resp: RespVersion,
    error: &CommandError,
    out: &mut Vec<u8>,
) {
    let counters = node.statistics.command(command.index);
    counters.failed.fetch_add(1, Relaxed);
    write_error(node, resp, error, out);
}

/// Appends an error reply, and counts the error.
#[cold]
pub(super) fn write_error(node: &Node, resp: RespVersion, error: &CommandError, out: &mut Vec<u8>) {
    let line = error.to_line();
    node.statistics.count_error(&String::from_utf8_lossy(&line));
    ReplyWriter::new(out, resp).error(line);
}

#[cfg(test)]
pub(super) mod tests {
    use coterie_protocol::{OwnedRequest, Partitions};

    use super::*;
    use crate::clock::Clock;
    use crate::config::Durability;
    use crate::engine::{Engine, EngineOptions};
    use crate::node::clients::Client;
    use crate::wal;

    fn run(node: &Arc<Node>, session: &mut Session, arguments: &[&str]) -> Vec<u8> {
        let request = OwnedRequest::new(arguments);
        let mut out = Vec::new();
        let mut batch = Batch::begin(node);
        execute(node, session, request.request(), &mut out, &mut batch);
        out
    }

    pub fn durable_node(directory: &std::path::Path) -> Arc<Node> {
        let mut config = Config::default();
        config.durability = Durability::Always;
        let mut log = wal::Options::new(directory);
        log.segment_bytes = wal::MIN_SEGMENT_BYTES;
        log.durability = wal::Durability::Always;
        let options = EngineOptions {
            directory: directory.to_owned(),
            databases: 1,
            partitions: Partitions::default(),
            seed: None,
            threads: 1,
            log,
        };
        let (engine, _) = Engine::open(options).unwrap();
        Node::new(
            engine,
            config,
            Clock::System,
            crate::commands::known_commands(),
        )
    }

    pub fn session(id: u64) -> Session {
        let client = Client::new(id, "a:1".into(), "b:2".into(), true, -1, 0);
        Session::new(client.into(), true)
    }

    /// A reader of data that is not durable yet waits for it like the writer.
    #[test]
    fn with_always_a_read_waits_for_the_writes_it_saw() {
        let directory = tempfile::tempdir().unwrap();
        let node = durable_node(directory.path());
        let (mut writer, mut reader) = (session(1), session(2));
        assert_eq!(run(&node, &mut writer, &["SET", "k", "v"]), b"+OK\r\n");
        assert_eq!(run(&node, &mut reader, &["GET", "k"]), b"$1\r\nv\r\n");
        let waits_for = |session: &Session| session.outstanding.barrier.local().synced;
        assert!(waits_for(&writer).is_some() && waits_for(&reader) >= waits_for(&writer));
        let mut loser = session(3);
        assert_eq!(run(&node, &mut loser, &["SETNX", "k", "w"]), b":0\r\n");
        assert!(waits_for(&loser) >= waits_for(&writer));
        node.engine.close().unwrap();
    }
}
