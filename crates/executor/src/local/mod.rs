//! Executes a command on this node: its locks, its handler, its log record, and the conditions of its reply.

pub(crate) mod handler;
pub(crate) mod idempotency;
pub(crate) mod key_locks;
pub(crate) mod step;
pub mod transaction;

use std::cell::OnceCell;
use std::hint::cold_path;
use std::time::Duration;

use coterie_engine::{Moment, Scope, Transaction};
use coterie_protocol::{DatabaseId, PartitionId, Request};
use coterie_replication::{Quorum, ReadKey};
use coterie_store::Kind;
use coterie_store::effect::Effect;

use crate::batch::Batch;
use crate::batch::held::Named;
use crate::call::wait::{Patience, Wait};
use crate::clients::blocked::Waiting;
use crate::context::Context;
use crate::node::Node;
use crate::offload::narrowing;
use crate::routing::router::{LocalRoute, may_lock_any};
use crate::session::{Origin, Session, track_read};
use crate::spec::routing_keys::NO_KEY;
use crate::spec::{Awaited, CommandSpec, Flags, Handler, Locks, Parts, ScriptHandler};
use crate::statistics::show_script;
use crate::{Call, CommandError, CommandResult, Deferred, OffloadPolicy, waiting};
use handler::call_control;
use idempotency::Once;
use step::{Step, is_reply};
use transaction::{ClientTransaction, Opening, Reach};

/// Executes a data command that has turned out to need linked keys. It locks them as a script locks undeclared keys.
#[cold]
pub(crate) fn run_with_links(
    opening: Opening<'_>,
    spec: &'static CommandSpec,
    request: Request<'_>,
    out: &mut Vec<u8>,
) -> Result<Option<Deferred>, CommandError> {
    let leads = opening
        .here
        .is_some_and(|it| it.levels.term.is_some() && it.levels.follower.is_none());
    if opening.batch.routes.is_some() && !leads {
        return Err(CommandError::NotLocked);
    }
    track_read(opening.session.tracking.as_deref(), spec, request);
    run_script(
        opening,
        spec,
        |transaction, request, out| transaction.run_alone(request, out),
        request,
        out,
    )
}

#[inline(never)]
pub(crate) fn run_other(
    mut opening: Opening<'_>,
    spec: &'static CommandSpec,
    request: Request<'_>,
    out: &mut Vec<u8>,
) -> Result<Option<Deferred>, CommandError> {
    track_read(opening.session.tracking.as_deref(), spec, request);
    match spec.handler {
        Handler::Transaction(handler) => handler(opening, request, out),
        Handler::Script(handler) => {
            if !std::mem::replace(&mut opening.session.request.is_shown, true) {
                show_script(opening.node, opening.session, spec, request);
            }
            run_script(opening, spec, handler, request, out)
        }
        _ => {
            let output = (out, opening.batch.reply_limit);
            let (deferred, written) =
                call_control(opening.reborrow(), (spec, request), None, output)?;
            written.enforce(opening.node, &opening.session.origin);
            Ok(deferred)
        }
    }
}

/// Executes a script in a transaction of its own. If it can't lock an undeclared key on the way, it runs again with that key
/// locked, and then with everything.
fn run_script(
    mut opening: Opening<'_>,
    spec: &'static CommandSpec,
    handler: ScriptHandler,
    request: Request<'_>,
    out: &mut Vec<u8>,
) -> Result<Option<Deferred>, CommandError> {
    let start = out.len();
    let began = opening.batch.ticks;
    let added = OnceCell::new();
    let mut reach = Reach {
        keys: spec.keys.of(request).collect(),
        is_open: true,
        ..Reach::default()
    };
    if reach.keys.is_empty()
        && opening
            .here
            .is_some_and(|it| it.levels.term.is_some() || !it.levels.write.is_empty())
    {
        reach.keys.push(NO_KEY);
    }
    let database = opening.session.origin.database;
    let compared = opening
        .here
        .and_then(|it| Some((it.partition, it.levels.read?)));
    loop {
        let mut payload = std::mem::take(&mut opening.session.payload);
        let (mut missed_key, mut seen) = (None, Vec::new());
        let done = ClientTransaction::begin(opening.reborrow(), &reach, &mut payload).and_then(
            |mut transaction| {
                if let Some((partition, quorum)) = compared {
                    seen = digests(
                        transaction.data(),
                        (spec, request),
                        (partition, database),
                        quorum,
                    );
                }
                if !transaction.was_executed(out)? {
                    transaction.preload(&mut std::iter::once((spec, request)))?;
                    handler(&mut transaction, request, out)
                        .inspect_err(|_| missed_key = transaction.missed_key.take())?;
                    transaction.replies().charge(out, start);
                    transaction.check_reply(&out[start..])?;
                }
                let later = transaction.commit(&out[start..]);
                debug_assert!(later.is_empty());
                Ok(())
            },
        );
        opening.session.payload = payload;
        // The script's time includes that of all its commands, even if they are undone.
        opening.batch.ticks = began;
        match done {
            Err(CommandError::NotLocked)
                if !reach.everything && may_lock_any(opening.batch, opening.here) =>
            {
                out.truncate(start);
                match missed_key.filter(|_| added.get().is_none()) {
                    Some(key) => reach.keys.push(added.get_or_init(|| key)),
                    None => reach.everything = true,
                }
            }
            done => {
                // Other errors don't depend on the data, or lead to another attempt.
                if matches!(done, Ok(()) | Err(CommandError::Bytes(_))) {
                    opening.batch.seen = seen;
                }
                return done.map(|()| None);
            }
        }
    }
}

/// A data command to execute on this node.
#[derive(Clone, Copy)]
pub(crate) struct Data<'r> {
    /// The command.
    pub spec: &'static CommandSpec,
    /// Its arguments.
    pub request: Request<'r>,
    /// Its handler.
    pub handler: fn(&mut Call<'_, '_>) -> CommandResult,
    /// In a cluster, its partition and the quorums that it must reach.
    pub here: Option<&'r LocalRoute>,
    /// Whether it may block for data, or already has.
    pub patience: Patience<'r>,
}

/// Result of executing a data command.
pub(crate) enum Ran {
    /// The reply is written.
    Replied,
    /// There was no data. The command waits for some now, at most for this long.
    Parked(Waiting, Option<Duration>),
    /// There was still no data for a command that has waited.
    Nothing,
}

/// Executes a data command, and notes what its reply has to wait for.
#[inline(always)]
pub(crate) fn run_data(cx: Context<'_>, data: Data<'_>) -> Result<Ran, CommandError> {
    let (node, config) = (cx.node, &cx.batch.config);
    let synced = awaited_by_phase(&data) == Some(Awaited::Sync)
        || node.is_synced(config, cx.session.origin.database)
        || data.spec.locks.is_all() && node.has_synced(config);
    let mut payload = std::mem::take(&mut cx.session.payload);
    let mut step = Step { cx, data, synced };
    let ran = lock_and_run(&mut step, &mut payload);
    step.cx.session.payload = payload;
    ran
}

/// Returns the batch's moment, as the commands of a session see it.
#[inline(always)]
pub(crate) fn moment_of(session: &Session, batch: &Batch) -> Moment {
    let mut moment = batch.moment;
    moment.touch = !session.origin.no_touch;
    moment.client = session.origin.client.id;
    moment.database = session.origin.database;
    moment
}

/// Executes a data command under locks of its own. The transaction is never moved: that would cost as much as a lookup.
#[inline(always)]
fn lock_and_run(step: &mut Step<'_>, payload: &mut Vec<u8>) -> Result<Ran, CommandError> {
    let (data @ Data { spec, request, .. }, moment) = (step.data, step.moment());
    let (node, session, batch) = (step.cx.node, &*step.cx.session, &mut *step.cx.batch);
    let has_id =
        session.request.operation.is_some() && data.here.is_some_and(|it| it.levels.term.is_some());
    let mut keys;
    let scope = match (spec.locks, batch.partition.take()) {
        (Locks::Keys, Some(partition)) => Scope::Partition(partition),
        // Without a group, keys whose names depend on data are in the partition of the others.
        (Locks::Asked(asks), _)
            if data.here.is_some() && asks(request) && !may_lock_any(batch, data.here) =>
        {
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
    let named = || Named {
        keys: (!spec.locks.covers_everything(request) && !spec.flags.contains(Flags::TWO_PHASE))
            .then(|| spec.keys.of(request).collect()),
        writes: !spec.flags.contains(Flags::READONLY)
            || spec.flags.contains(Flags::MAY_REPLICATE)
            || has_id,
        narrows: true,
        lets_others_write: !has_id,
    };
    let record = {
        let way = (batch, &session.offload_policy);
        let mut transaction = match narrowing::is_usual(way.0, way.1) {
            true => node.engine.begin_inline(scope, moment, payload),
            false => narrowing::begin(node, way, (scope, named), moment, payload)?,
        };
        if let OffloadPolicy::Offloaded(_) = session.offload_policy {
            reserve_arguments(&transaction, &session.offload_policy, &data)?;
        }
        step.check_leader(&mut transaction)?;
        match run_locked(step, &mut transaction)? {
            Ran::Replied => {}
            blocked => return Ok(blocked),
        }
        // A change of several databases is as durable as the strictest of them requires.
        step.synced |=
            !transaction.changes_only(moment.database) && node.has_synced(&step.cx.batch.config);
        step.commit(&mut transaction)
    };
    // The messages of a write still reach their clients before its reply.
    if awaited_by_phase(&data) != Some(Awaited::Nothing)
        || step.cx.session.outstanding.awaits_messages()
    {
        step.await_record(record);
    }
    Ok(Ran::Replied)
}

/// Reserves the effects of a long write's arguments, and their copy in its record, unless its value keeps the request's buffer.
#[cold]
fn reserve_arguments(
    transaction: &Transaction<'_>,
    offload_policy: &OffloadPolicy,
    data: &Data<'_>,
) -> CommandResult {
    let flags = data.spec.flags;
    if flags.contains(Flags::DENYOOM) && !flags.intersects(Flags::INTERNAL | Flags::TWO_PHASE) {
        let copied = data
            .request
            .iter()
            .filter(|it| offload_policy.shared(it).is_none());
        let bytes = copied
            .map(|it| Effect::encoded_bytes_max(0, it.len()))
            .sum();
        transaction.reserve_changes(bytes, || bytes)?;
    }
    Ok(())
}

#[inline(always)]
fn run_locked(step: &mut Step<'_>, transaction: &mut Transaction<'_>) -> Result<Ran, CommandError> {
    let (node, data @ Data { spec, request, .. }) = (step.cx.node, step.data);
    let handled = step.run(transaction, |cx, transaction| {
        // A sharded cluster executes `DBSIZE` and its like in parts, without a distributed transaction.
        if transaction.has_sections() && (!spec.locks.is_all() || spec.parts == Parts::Refused) {
            cx.batch.tally.spanning += 1;
        }
        if cx.session.reads_under_locks() {
            transaction.read_under_locks();
        }
    });
    let (origin, tracking) = (&step.cx.session.origin, &step.cx.session.tracking);
    if let Err(CommandError::Blocked(wait)) = &handled
        && spec.flags.contains(Flags::BLOCKING)
        && !wait.restarts()
        && wait.lock.is_none()
    {
        cold_path();
        if let Some(once) = resent(step.cx.session, &data) {
            // Its record fences the earlier copies, which would take an element for nobody, so it must be committed before
            // the client can time out. The answer names no place, so the client's node begins anew with another id.
            let answer = waiting::message::Answer::Parked(0, wait.timeout()).encode();
            once.note(transaction, origin.database, &answer);
            step.cx.out.extend_from_slice(&answer);
            return Ok(Ran::Replied);
        }
        if transaction.may_have_stubs() {
            // With the value on disk, nobody could tell whether this client has anything to read.
            spec.keys
                .of(request)
                .for_each(|key| _ = transaction.promote(origin.database, key));
        }
        // A consumer of a stream is registered before it waits.
        transaction.commit_in_place();
        let ran = block(node, origin, &data, wait);
        for key in spec.keys.of(request).filter(|_| wait.kind == Kind::Stream) {
            let entry = transaction.find(origin.database, key);
            waiting::expect_expiry(node, origin.database, key, entry);
        }
        return Ok(ran);
    }
    if tracking.is_some()
        && spec.flags.contains(Flags::READONLY)
        && handled.as_ref().err().is_none_or(is_reply)
    {
        transaction.send_notices();
        track_read(tracking.as_deref(), spec, request);
    }
    handled.map(|()| Ran::Replied)
}

/// Returns the identity of a request if an earlier copy of it may still arrive.
#[cold]
fn resent(session: &Session, data: &Data<'_>) -> Option<Once> {
    let keys = data.spec.keys.of(data.request);
    Once::of(session, &data.here?.levels, keys).filter(Once::is_resent)
}

/// Lets a command wait that has found no data. Its keys must still be locked, so that no change is missed.
#[cold]
fn block(node: &Node, origin: &Origin, data: &Data<'_>, wait: &Wait) -> Ran {
    match data.patience {
        Patience::Used(..) => Ran::Nothing,
        Patience::Allowed => {
            let interest = wait.interest(data.request, origin.clone());
            let waiting = node.blocked.add(interest).until(wait.anew_at());
            Ran::Parked(waiting, wait.timeout())
        }
    }
}

/// Returns the state of the keys that a command has read, to compare it with a quorum of replicas.
#[cold]
fn digests(
    transaction: &mut Transaction<'_>,
    (spec, request): (&CommandSpec, Request<'_>),
    (partition, database): (PartitionId, DatabaseId),
    quorum: Quorum,
) -> Vec<ReadKey> {
    let keys = spec.keys.of(request);
    keys.map(|key| ReadKey {
        partition,
        database,
        key: key.to_vec(),
        digest: transaction.digest(database, key),
        quorum,
    })
    .collect()
}

/// Returns what the reply to a logged phase of two-phase commit waits for, at any durability; `None` for other commands.
#[inline(always)]
fn awaited_by_phase(data: &Data<'_>) -> Option<Awaited> {
    let is_phase = data.spec.flags.contains(Flags::TWO_PHASE | Flags::WRITE);
    is_phase.then(|| (data.spec.awaits)(data.request))
}
