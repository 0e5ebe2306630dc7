//! Executes a command on this node: its locks, its handler, its log record, and the conditions of its reply.

use std::borrow::Cow;
use std::hint::cold_path;
use std::time::Duration;

use coterie_protocol::{PartitionId, ReplyWriter, Request};

use super::beside::{self, Named};
use super::blocking::{self, Patience};
use super::call::{Call, Control, Deferred};
use super::error::{CommandError, CommandResult};
use super::execute::Batch;
use super::leading::await_commit;
use super::once::Once;
use super::record::show_script;
use super::reply_limit;
use super::routing::{Levels, may_execute, not_led};
use super::spec::{CommandSpec, Flags, Handler, Locks, ScriptHandler};
use super::unit::{Opening, Reach, Unit};
use crate::cluster::replication::ReadKey;
use crate::commands::session::Session;
use crate::engine::{Moment, Scope};
use crate::node::Node;
use crate::node::blocked::Waiting;
use crate::node::outstanding::Outstanding;
use crate::wal::LogOffset;

/// Executes a command with its handler. Returns its reply if that is deferred.
#[inline(always)]
pub(super) fn run(
    opening: Opening<'_>,
    spec: &'static CommandSpec,
    request: Request<'_>,
    out: &mut Vec<u8>,
) -> Result<Option<Deferred>, CommandError> {
    let Handler::Data(handler) = spec.handler else {
        return run_other(opening, spec, request, out);
    };
    let data = Data {
        spec,
        request,
        handler,
        here: opening.here,
        patience: Patience::Allowed,
    };
    let (node, session) = (opening.node, opening.session);
    Ok(match run_data(node, session, &data, out, opening.batch)? {
        Ran::Parked(waiting, timeout) => {
            cold_path();
            Some(blocking::park_here(node.clone(), waiting, timeout))
        }
        Ran::Replied | Ran::Nothing => None,
    })
}

#[inline(never)]
fn run_other(
    opening: Opening<'_>,
    spec: &'static CommandSpec,
    request: Request<'_>,
    out: &mut Vec<u8>,
) -> Result<Option<Deferred>, CommandError> {
    match spec.handler {
        Handler::Unit(handler) => return handler(opening, request, out),
        Handler::Script(handler) => return run_script(opening, spec, handler, request, out),
        _ => {}
    }
    let Opening {
        node,
        session,
        batch,
        unsent_bytes,
        ..
    } = opening;
    let is_control = matches!(spec.handler, Handler::Control(_));
    if !is_control || !spec.flags.contains(Flags::FAST) {
        // Statistics that the command reports or resets must include the commands before it.
        batch.tally.flush(&node.statistics);
    }
    let start = out.len();
    let mut reply = ReplyWriter::with_limit(out, session.origin.resp, batch.reply_limit);
    let mut control = Control {
        request,
        session,
        node,
        reply: &mut reply,
        transaction: None,
        unsent_bytes,
        now_ms: batch.moment.now_ms,
    };
    control.check_place(spec)?;
    let handled = match spec.handler {
        Handler::Control(handler) => handler(&mut control).map(|()| None),
        Handler::Deferred(handler) => handler(&mut control).map(Some),
        Handler::Agreed(handler) => handler(&mut control),
        Handler::Data(_) | Handler::Unit(_) | Handler::Script(_) | Handler::Container => {
            Err(CommandError::Arity(spec.name.into()))
        }
    };
    if control.reply.has_overflowed() {
        reply_limit::replace(out, start);
        reply_limit::enforce(node, &session.origin.client);
    }
    handled
}

/// Executes a script in a unit of its own. If it needs more than its declared keys, executes it again with everything
/// locked.
fn run_script(
    mut opening: Opening<'_>,
    spec: &'static CommandSpec,
    handler: ScriptHandler,
    request: Request<'_>,
    out: &mut Vec<u8>,
) -> Result<Option<Deferred>, CommandError> {
    show_script(opening.node, opening.session, spec, request);
    let start = out.len();
    let began = opening.batch.ticks;
    let mut reach = Reach {
        keys: spec.keys.of(request).collect(),
        is_open: true,
        ..Reach::default()
    };
    loop {
        let mut payload = std::mem::take(&mut opening.session.payload);
        let done = Unit::begin(opening.reborrow(), &reach, &mut payload).and_then(|mut unit| {
            if !unit.was_executed(out)? {
                handler(&mut unit, request, out)?;
                unit.replies().charge(out, start);
            }
            let later = unit.commit(&out[start..]);
            debug_assert!(later.is_empty());
            Ok(())
        });
        opening.session.payload = payload;
        // The script's time includes that of all its commands, even if they are undone.
        opening.batch.ticks = began;
        match done {
            Err(CommandError::NotLocked) if !reach.everything && opening.batch.routes.is_none() => {
                out.truncate(start);
                reach.everything = true;
            }
            done => return done.map(|()| None),
        }
    }
}

/// A data command to execute on this node.
pub(super) struct Data<'r> {
    /// The command.
    pub spec: &'static CommandSpec,
    /// Its arguments.
    pub request: Request<'r>,
    /// Its handler.
    pub handler: fn(&mut Call<'_, '_>) -> CommandResult,
    /// In a cluster, its partition and the quorums that it must reach.
    pub here: Option<&'r (PartitionId, Levels)>,
    /// Whether it may block for data, or already has.
    pub patience: Patience<'r>,
}

/// Result of executing a data command.
pub(super) enum Ran {
    /// The reply is written.
    Replied,
    /// There was no data. The command waits for some now, at most for this long.
    Parked(Waiting, Option<Duration>),
    /// There was still no data for a command that has waited.
    Nothing,
}

/// Executes a data command, and notes what its reply has to wait for.
#[inline(always)]
pub(super) fn run_data(
    node: &Node,
    session: &mut Session,
    data: &Data<'_>,
    out: &mut Vec<u8>,
    batch: &mut Batch,
) -> Result<Ran, CommandError> {
    match run_locked(node, session, data, out, batch)? {
        Unlocked::Done(ran) => Ok(ran),
        Unlocked::Logged { end, synced } => {
            let (outstanding, record) = (&mut session.outstanding, (Some(end), None));
            await_record(node, outstanding, data.here, synced, record, batch);
            Ok(Ran::Replied)
        }
    }
}

/// Returns the batch's moment, as the commands of a session see it.
#[inline(always)]
pub(super) fn moment_of(session: &Session, batch: &Batch) -> Moment {
    let mut moment = batch.moment;
    moment.touch = !session.origin.no_touch;
    moment.client = session.origin.client.id;
    moment.database = session.origin.database;
    moment
}

/// State of a data command once its locks are released.
enum Unlocked {
    Done(Ran),
    /// The reply is written, and has yet to be held back until the log has reached `end`.
    Logged {
        end: LogOffset,
        synced: bool,
    },
}

/// Executes a data command under its locks. The transaction is never moved: that would cost as much as a lookup.
#[inline(always)]
fn run_locked(
    node: &Node,
    session: &mut Session,
    data: &Data<'_>,
    out: &mut Vec<u8>,
    batch: &mut Batch,
) -> Result<Unlocked, CommandError> {
    let Data { spec, request, .. } = *data;
    let mut keys;
    let levels = data.here.map(|(_, levels)| levels);
    let once = levels
        .filter(|_| session.request.operation.is_some())
        .and_then(|levels| Once::of(session, levels, spec.keys.of(request)));
    let scope = match (spec.locks, batch.partition.take()) {
        (Locks::Keys, Some(partition)) => Scope::Partition(partition),
        // In a cluster, keys whose names depend on data are in the partition of the others.
        (Locks::Asked(asks), _) if data.here.is_some() && asks(request) => {
            keys = spec.keys.of(request);
            Scope::Keys(&mut keys)
        }
        (locks, _) if locks.covers_everything(request) => Scope::All,
        (locks, _) => {
            keys = spec.keys.of(request);
            match locks {
                Locks::Keys | Locks::Asked(_) if keys.len() == 1 => {
                    Scope::Key(keys.next().unwrap_or_default())
                }
                _ => Scope::Keys(&mut keys),
            }
        }
    };
    let database = session.origin.database;
    let start = out.len();
    let moment = moment_of(session, batch);
    let named = || Named {
        keys: (!spec.locks.covers_everything(request)).then(|| spec.keys.of(request).collect()),
        writes: !spec.flags.contains(Flags::READONLY)
            || spec.flags.contains(Flags::MAY_REPLICATE)
            || once.is_some(),
        narrows: true,
    };
    let (way, payload) = ((&mut *batch, &session.haste), &mut session.payload);
    let mut transaction = match beside::is_usual(way.0, way.1) {
        true => node.engine.begin_inline(scope, moment, payload),
        false => beside::begin(node, way, (scope, named), moment, payload)?,
    };
    if !may_execute(
        &transaction,
        data.here,
        !spec.flags.contains(Flags::READONLY),
    ) {
        return Err(not_led(&session.origin));
    }
    if spec.flags.contains(Flags::READONLY) {
        transaction.count_lookups();
    }
    if let Some(once) = &once
        && let Some(reply) = once.reply(&transaction)?
    {
        cold_path();
        out.extend_from_slice(&reply);
        return Ok(Unlocked::Logged {
            end: node.engine.log().appended(),
            synced: node.is_synced(&batch.config, database),
        });
    }
    let mut call = Call {
        request,
        transaction: &mut transaction,
        reply: &mut ReplyWriter::with_limit(out, session.origin.resp, batch.reply_limit),
        database,
        patience: data.patience,
        haste: &session.haste,
        node,
    };
    let handled = call.handle(spec, data.handler);
    if call.reply.has_overflowed() && handled.is_ok() {
        reply_limit::replace(out, start);
        reply_limit::enforce(node, &session.origin.client);
    }
    if let Err(CommandError::TakesLong) = handled {
        return Err(CommandError::TakesLong);
    }
    if let Err(CommandError::Blocked(wait)) = &handled
        && spec.flags.contains(Flags::BLOCKING)
    {
        cold_path();
        // A consumer of a stream is registered before it waits.
        transaction.commit_in_place();
        return Ok(Unlocked::Done(match data.patience {
            Patience::Used(..) => Ran::Nothing,
            // Registered while the keys are locked, so that no change is missed.
            Patience::Allowed => {
                let interest = wait.interest(request, session.origin.clone());
                let waiting = node.blocked.add(interest).until(wait.anew_at());
                Ran::Parked(waiting, wait.timeout())
            }
        }));
    }
    if let Some((partition, quorum)) = data.here.and_then(|(id, levels)| Some((id, levels.read?))) {
        cold_path();
        batch.seen.clear();
        let seen = spec.keys.of(request).map(|key| ReadKey {
            partition: *partition,
            database,
            key: key.to_vec(),
            digest: transaction.digest(database, key),
            quorum,
        });
        batch.seen.extend(seen);
    }
    let outstanding = &mut session.outstanding;
    // A change of several databases is as durable as the strictest of them requires.
    let is_wide = spec.locks.is_all() || !transaction.changes_only(database);
    let synced = if is_wide {
        node.has_synced(&batch.config)
    } else {
        node.is_synced(&batch.config, database)
    };
    if !transaction.has_changes() {
        let seen = transaction.last_change();
        await_record(node, outstanding, data.here, synced, (None, seen), batch);
    }
    if let Some(tracked) = &session.tracking
        && spec.flags.contains(Flags::READONLY)
    {
        transaction.tell_now();
        tracked.remember(spec.keys.of(request));
    }
    if let Some(once) = &once {
        match &handled {
            Ok(()) => once.note(&mut transaction, database, &out[start..]),
            // It is executed again soon.
            Err(CommandError::NoRoom(..)) => {}
            Err(_) => once.note(&mut transaction, database, &[]),
        }
    }
    handled?;
    if transaction.counts_lookups() {
        batch.tally.looked_up(transaction.lookups());
    }
    if levels.is_some() {
        outstanding.record_bytes += transaction.changed_bytes();
    }
    // The command's own record comes after everything that it has read.
    let Some(end) = transaction.commit_in_place() else {
        return Ok(Unlocked::Done(Ran::Replied));
    };
    batch.tally.changes += 1;
    session.last_write = Some(end);
    Ok(Unlocked::Logged { end, synced })
}

/// Makes a reply wait for the record of its transaction. Without a record, the reply waits for the data that was read:
/// that may be another connection's write that is not on the disk yet, or not on enough replicas. If it were lost,
/// every reply based on it would be wrong, even an error or a reply that nothing had to be done.
#[inline(always)]
pub(super) fn await_record(
    node: &Node,
    outstanding: &mut Outstanding,
    here: Option<&(PartitionId, Levels)>,
    synced: bool,
    (record, seen): (Option<LogOffset>, Option<LogOffset>),
    batch: &mut Batch,
) {
    if let Some(here) = here {
        await_replicas(node, outstanding, here, synced, (record, seen), batch);
    } else if let Some(end) = record.or_else(|| synced.then(|| node.engine.log().appended())) {
        outstanding.barrier.add_local(end, synced);
    }
}

#[inline(never)]
fn await_replicas(
    node: &Node,
    outstanding: &mut Outstanding,
    (partition, levels): &(PartitionId, Levels),
    synced: bool,
    (record, seen): (Option<LogOffset>, Option<LogOffset>),
    batch: &mut Batch,
) {
    if levels.term.is_some()
        && let Some(replication) = node.replication()
    {
        let leaders = &replication.ordered.leaders;
        if record.is_some()
            || synced
            || seen.is_some_and(|end| !leaders.was_committed(*partition, end))
        {
            let routes = batch.routes.as_ref().map_or_else(
                || Cow::Owned(replication.routes()),
                |(routes, _)| Cow::Borrowed(routes),
            );
            await_commit(
                (replication, &routes),
                outstanding,
                (*partition, levels),
                synced,
                (record, seen),
            );
        }
        // The request came before the batch began, and no other node had led by then (R8).
        let is_leased = |term| leaders.has_lease(*partition, term, batch.began_ns);
        batch.unsure = levels
            .term
            .filter(|term| record.is_none() && !is_leased(*term));
        return;
    }
    let barrier = &mut outstanding.barrier;
    let offset = || record.unwrap_or_else(|| node.engine.log().appended());
    for quorum in &levels.write {
        barrier.add(quorum.synced(synced), offset());
    }
    if synced && levels.write.is_empty() {
        barrier.add_local(offset(), true);
    }
}
