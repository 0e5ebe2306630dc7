//! Records executed commands: counters, latency histograms, slow log, latency monitor, `MONITOR`, audit log.

pub mod audit;
pub(crate) mod load;
mod redaction;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};

use coterie_base::working_memory::SMALL_BYTES;
use coterie_config::Config;
use coterie_protocol::internal::sender::Sender;
use coterie_protocol::{OwnedRequest, Request, frame};

use crate::Deferred;
use crate::batch::Batch;
use crate::call::SecondStep;
use crate::call::size::record_bytes;
use crate::clients::{Charge, Client};
use crate::messaging::monitor;
use crate::node::Node;
use crate::reply::{error_line, limit};
use crate::session::multi::is_transaction_request;
use crate::session::{Origin, Session};
use crate::spec::{Categories, CommandSpec, Flags, Handler};
use crate::table::{self, Command};
use crate::telemetry::latency;
use crate::telemetry::request_latency::Phase;
use crate::telemetry::slowlog::{PackedArguments, shorten};
use audit::{Audited, Caller};
pub use redaction::redacted;

/// Address that `MONITOR` shows for commands called by scripts.
const SCRIPT: &str = "lua";

/// Records a command that this node has just executed.
#[inline(always)]
pub fn finish(
    node: &Node,
    session: &Session,
    command: &Command,
    request: Request<'_>,
    batch: &mut Batch,
    reply: &[u8],
) {
    let (nanoseconds, call) = (lap(node, batch), (command.spec, request));
    let reply_bytes = reply.len();
    if load::is_load_counted(node, &batch.config) {
        load::count_load((node, &batch.config), call, nanoseconds, reply_bytes);
    }
    check_slow(node, session, call, batch, nanoseconds);
    if session.outstanding.is_part {
        return;
    }
    keep(node, session, command, batch, nanoseconds);
    let server = (node, &*batch.config);
    load::note_sizes(server, &session.origin, call, Some(reply_bytes));
    if let Some(audited) = Audited::of(node, session, call, Caller::Client) {
        audited.ends_with(reply);
    }
    show_to_monitors(node, session, Caller::Client, command.spec, request);
}

/// Records a command of a transaction that this node has just executed.
#[inline]
pub(crate) fn finish_in_transaction(
    node: &Node,
    session: &Session,
    command: &Command,
    request: Request<'_>,
    batch: &mut Batch,
    reply: &[u8],
) {
    finish(node, session, command, request, batch, reply);
    if session.origin.internal && !session.outstanding.is_part {
        let (server, call) = ((node, &*batch.config), (command.spec, request));
        load::note_sizes_in_transaction(server, &session.origin, call, reply.len());
    }
}

/// Records a command of a distributed transaction, which only its coordinator knows.
pub(crate) fn finish_distributed(
    node: &Node,
    session: &Session,
    command: &Command,
    request: Request<'_>,
    batch: &mut Batch,
) {
    let began = batch.ticks;
    finish_forwarded(node, session, command, request, batch);
    let nanoseconds = node.ticks.delta_as_nanos(began, batch.ticks);
    let call = (command.spec, request);
    check_slow(node, session, call, batch, nanoseconds);
    if session.origin.internal {
        load::note_large_request((node, &batch.config), &session.origin.client, call);
    }
}

/// Records a command that was just sent to another node, which counts its load and knows whether it is slow.
pub fn finish_forwarded(
    node: &Node,
    session: &Session,
    command: &Command,
    request: Request<'_>,
    batch: &mut Batch,
) {
    let nanoseconds = lap(node, batch);
    if session.outstanding.is_part {
        return;
    }
    keep(node, session, command, batch, nanoseconds);
    let call = (command.spec, request);
    load::note_sizes((node, &batch.config), &session.origin, call, None);
    drop(Audited::of(node, session, call, Caller::Client));
    show_to_monitors(node, session, Caller::Client, command.spec, request);
}

/// Counts the error with which another node has answered a forwarded request, or those within a transaction.
pub(crate) fn count_forwarded_errors(
    node: &Node,
    origin: &Origin,
    request: Request<'_>,
    reply: &[u8],
) {
    // Parts and retries count as the client's request, once that has its reply.
    if origin.internal || origin.tries > 0 {
        return;
    }
    let Some(line) = error_line(reply) else {
        if is_transaction_request(request) {
            count_errors_within(node, reply);
        }
        return;
    };
    node.statistics.count_error_bytes(line);
    if let Ok(command) = table::find(request) {
        node.statistics
            .command(command.index)
            .failed
            .fetch_add(1, Relaxed);
    }
}

/// Counts the errors among the replies to a transaction's commands.
pub fn count_errors_within(node: &Node, reply: &[u8]) {
    let replies = frame::elements(reply).into_iter().flatten();
    (replies.filter_map(error_line)).for_each(|line| node.statistics.count_error_bytes(line));
}

/// Records a command that a script has called. Its load counts as that of the script.
pub(crate) fn finish_in_script(
    node: &Node,
    session: &Session,
    command: &Command,
    request: Request<'_>,
    batch: &mut Batch,
    reply: &[u8],
) {
    let nanoseconds = lap(node, batch);
    keep(node, session, command, batch, nanoseconds);
    check_slow(node, session, (command.spec, request), batch, nanoseconds);
    if let Some(audited) = Audited::of(node, session, (command.spec, request), Caller::Script) {
        audited.ends_with(reply);
    }
    show_to_monitors(node, session, Caller::Script, command.spec, request);
    if is_monitored(command.spec) {
        node.monitors.remote.show(&session.origin, || {
            let arguments = redacted(command.spec, request);
            monitor::line(
                node.now_micros(),
                session.origin.database,
                SCRIPT,
                arguments,
            )
        });
    }
}

/// Returns the duration of the command that has just ended, in nanoseconds.
#[inline(always)]
fn lap(node: &Node, batch: &mut Batch) -> u64 {
    let now = node.ticks.raw();
    let began = std::mem::replace(&mut batch.ticks, now);
    node.ticks.delta_as_nanos(began, now)
}

#[inline(always)]
fn keep(node: &Node, session: &Session, command: &Command, batch: &mut Batch, nanoseconds: u64) {
    if command.spec.flags.contains(Flags::INTERNAL) {
        batch.tally.internal += 1;
    } else if session.origin.forwarded {
        batch.tally.for_others += 1;
    }
    batch
        .tally
        .call(&node.statistics, command.index, nanoseconds);
    if batch.config.latency_tracking {
        batch.tally.took(&node.statistics, nanoseconds);
    }
}

/// Enters a command in the slow log and the latency monitor if it has taken long.
#[inline(always)]
fn check_slow(
    node: &Node,
    session: &Session,
    (spec, request): (&CommandSpec, Request<'_>),
    batch: &Batch,
    nanoseconds: u64,
) {
    if is_slow(&batch.config, spec, nanoseconds / 1000) {
        let now_ms = batch.moment.now_ms;
        let entry = || {
            let client =
                (!session.is_timed_as_a_whole()).then(|| session.origin.real_client(now_ms))?;
            Some((client, shorten(redacted(spec, request))))
        };
        note_slow(node, spec, nanoseconds / 1000, now_ms, entry);
    }
}

/// Returns whether a command belongs in the slow log or the latency monitor.
#[inline]
fn is_slow(config: &Config, spec: &CommandSpec, microseconds: u64) -> bool {
    is_for_slow_log(config, spec, microseconds) || is_spike(config, microseconds)
}

#[inline]
fn is_for_slow_log(config: &Config, spec: &CommandSpec, microseconds: u64) -> bool {
    let limit = config.slowlog_log_slower_than;
    limit >= 0 && microseconds >= limit as u64 && !spec.flags.contains(Flags::SKIP_SLOWLOG)
}

#[inline]
fn is_spike(config: &Config, microseconds: u64) -> bool {
    let limit_ms = config.latency_monitor_threshold;
    limit_ms > 0 && microseconds / 1000 >= limit_ms
}

/// `entry` returns the client and the arguments, unless the command is in a slow log by other means.
#[cold]
fn note_slow(
    node: &Node,
    spec: &CommandSpec,
    microseconds: u64,
    now_ms: u64,
    entry: impl FnOnce() -> Option<(Arc<Client>, Vec<Vec<u8>>)>,
) {
    let config = node.config.load();
    if is_for_slow_log(&config, spec, microseconds)
        && let Some((client, arguments)) = entry()
    {
        node.statistics.slow_commands.add(microseconds);
        let max = config.slowlog_max_len as usize;
        node.slow_log
            .push(arguments, microseconds, now_ms, &client, max);
    }
    if is_spike(&config, microseconds) {
        let event = if spec.flags.contains(Flags::FAST) {
            latency::FAST_COMMAND
        } else {
            latency::COMMAND
        };
        node.latency.note(event, now_ms, microseconds / 1000);
    }
}

#[inline]
fn is_monitored(spec: &CommandSpec) -> bool {
    !spec.flags.intersects(Flags::SKIP_MONITOR | Flags::ADMIN)
}

/// Shows a command to monitoring clients, after its execution as in Redis.
#[inline]
fn show_to_monitors(
    node: &Node,
    session: &Session,
    caller: Caller,
    spec: &CommandSpec,
    request: Request<'_>,
) {
    if node.monitors.any() && is_monitored(spec) {
        show(node, session, caller, spec, request);
    }
}

/// Shows a script to monitoring clients, before the commands that it calls. Does nothing for other commands.
#[inline]
pub fn show_script(node: &Node, session: &Session, spec: &CommandSpec, request: Request<'_>) {
    if matches!(spec.handler, Handler::Script(_))
        && node.monitors.any()
        && !session.outstanding.is_part
    {
        show(node, session, Caller::Client, spec, request);
    }
}

#[cold]
fn show(node: &Node, session: &Session, caller: Caller, spec: &CommandSpec, request: Request<'_>) {
    let client = (caller == Caller::Client).then(|| session.origin.real_client(node.now_ms()));
    let address = client.as_ref().map_or(SCRIPT, |it| &it.address);
    let arguments = redacted(spec, request);
    node.monitors.show(
        node.now_micros(),
        session.origin.database,
        address,
        arguments,
    );
}

/// A command whose reply is deferred.
pub struct Pending {
    reply: Deferred,
    second_step: Option<SecondStep>,
    command: &'static Command,
    arguments: PackedArguments,
    client: Arc<Client>,
    sender: Option<Sender>,
    began: u64,
    /// Execution time until the command began to wait for data, in nanoseconds: the waiting does not count. `None` for
    /// commands that never wait for data.
    worked: Option<u64>,
    withheld: bool,
    /// Whether the command is counted as a part of another request.
    is_part: bool,
    is_for_other_node: bool,
    /// See [`Pending::phase`].
    phase: Option<Phase>,
    /// Whether it enters this node's slow log if it is slow.
    is_timed: bool,
    /// Whether a large reply enters `COMMANDLOG`.
    is_logged: bool,
    /// The request, if the load of its keys is to be counted.
    counted: Option<Box<OwnedRequest>>,
    audited: Option<Box<Audited>>,
    /// The copies of a large request and its keys, while it waits for data.
    _memory: Option<Box<Charge>>,
}

impl Pending {
    /// `withheld` means that the client does not want the reply.
    pub fn new(
        node: &Node,
        reply: Deferred,
        command: &'static Command,
        request: Request<'_>,
        session: &Session,
        began: u64,
        withheld: bool,
    ) -> Self {
        let is_part = session.outstanding.is_part;
        if !is_part {
            show_to_monitors(node, session, Caller::Client, command.spec, request);
            let call = (command.spec, request);
            load::note_sizes((node, &node.config.load()), &session.origin, call, None);
        }
        let waits = command.spec.flags.contains(Flags::BLOCKING);
        let is_asked_for = waits || command.spec.categories.contains(Categories::CONNECTION);
        let worked = waits.then(|| node.ticks.delta_as_nanos(began, node.ticks.raw()));
        let kept = if waits { record_bytes(request) } else { 0 };
        Pending {
            reply,
            second_step: None,
            command,
            arguments: PackedArguments::of(redacted(command.spec, request)),
            client: session.origin.client.clone(),
            sender: session.origin.sender.clone(),
            began,
            worked,
            withheld,
            is_part,
            is_for_other_node: session.origin.forwarded,
            phase: (!is_asked_for).then_some(Phase::Forwarding),
            is_timed: !session.is_timed_as_a_whole(),
            is_logged: load::is_logged(&session.origin, command.spec),
            counted: None,
            audited: Audited::of(node, session, (command.spec, request), Caller::Client),
            _memory: (kept > SMALL_BYTES)
                .then(|| Box::new(Charge::for_state(&session.origin.client, kept))),
        }
    }

    /// Notes that this node executes the command, and so counts its load.
    pub(crate) fn executed_here(
        mut self: Box<Self>,
        node: &Node,
        request: Request<'_>,
        batch: &mut Batch,
    ) -> Box<Self> {
        self.second_step = batch.second_step.take();
        if load::is_load_counted(node, &batch.config) {
            self.counted = Some(Box::new(request.into()));
        }
        self.phase = self.phase.and(Some(Phase::Execution));
        self
    }

    /// Returns the phase that the wait for the reply belongs to; `None` if the client has asked for it, as with `BLPOP`
    /// and `WAIT`.
    pub fn phase(&self) -> Option<Phase> {
        self.phase
    }

    /// Returns whether the command waits for data. It must not be served if its client disconnects meanwhile.
    pub fn waits_for_data(&self) -> bool {
        self.worked.is_some()
    }

    /// Becomes ready when [`Pending::wait`] would return at once.
    pub fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let polled = self.reply.as_mut().poll(context);
        polled.map(|reply| self.reply = Box::pin(std::future::ready(reply)))
    }

    /// Returns whether the command needs [`Pending::resume`].
    pub fn needs_session(&self) -> bool {
        self.second_step.is_some()
    }

    /// Waits until the command needs its session again, if it does, and goes on with it. This precedes [`Pending::wait`].
    pub async fn resume(&mut self, session: &mut Session) {
        if let Some(step) = self.second_step.take() {
            self.reply = step(session, self.reply.as_mut().await);
            self.withheld = session.end_command();
        }
    }

    /// Waits for the encoded reply, and records the command. Returns nothing if the reply is withheld.
    pub async fn wait(mut self, node: &Node) -> Vec<u8> {
        // The future ends here, before its command is recorded.
        let reply = std::mem::replace(&mut self.reply, Box::pin(std::future::pending())).await;
        let config = node.config.load_full();
        if reply == limit::TOO_LARGE {
            limit::enforce(node, &self.client);
        }
        if let Some(request) = &self.counted {
            let call = (self.command.spec, request.request());
            load::count_load((node, &config), call, self.worked.unwrap_or(0), reply.len());
        }
        let since_begin = || node.ticks.delta_as_nanos(self.began, node.ticks.raw());
        let nanoseconds = self.worked.unwrap_or_else(since_begin);
        if !self.is_part {
            self.record(node, &config, &reply, nanoseconds);
        }
        if is_slow(&config, self.command.spec, nanoseconds / 1000) {
            let now_ms = node.now_ms();
            let client = || self.client.or_sender(self.sender.as_ref(), now_ms);
            let entry = || self.is_timed.then(|| (client(), self.arguments.unpack()));
            note_slow(node, self.command.spec, nanoseconds / 1000, now_ms, entry);
        }
        if let Some(audited) = self.audited {
            audited.ends_with(&reply);
        }
        if self.withheld { Vec::new() } else { reply }
    }

    fn record(&self, node: &Node, config: &Config, reply: &[u8], nanoseconds: u64) {
        let spec = self.command.spec;
        let counters = node.statistics.command(self.command.index);
        counters.calls.fetch_add(1, Relaxed);
        counters.nanoseconds.fetch_add(nanoseconds, Relaxed);
        if !spec.flags.contains(Flags::INTERNAL) {
            node.statistics.commands_processed.fetch_add(1, Relaxed);
            (node.statistics.commands_for_others).fetch_add(self.is_for_other_node.into(), Relaxed);
        }
        if let Some(line) = error_line(reply) {
            counters.failed.fetch_add(1, Relaxed);
            node.statistics.count_error(&String::from_utf8_lossy(line));
        }
        if config.latency_tracking {
            counters.durations.record(nanoseconds);
        }
        if self.is_logged && load::is_large_reply(config, reply.len()) {
            load::note_large_reply(node, &self.client, self.arguments.unpack(), reply.len());
        }
    }
}
