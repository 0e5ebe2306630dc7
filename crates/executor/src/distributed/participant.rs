//! What a partition's leader does with the messages of distributed transactions, as long as they log nothing.

use coterie_base::events::EventClasses;
use coterie_cluster::transport::endpoint::encode;
use coterie_protocol::OwnedRequest;
use coterie_store::linearizable::intents::phase::Instruction;
use coterie_store::linearizable::intents::{Changes, Intent, Intents, KeySet, Phase};
use serde::Serialize;

use super::message::{
    ABORTED, Handle, Invocation, MALFORMED, Message, NO_TOKEN, Snapshot, Step, Stepped, Unsent,
};
use super::phases;
use super::tentative::{Tentative, invoke, keys_of};
use crate::reply::limit;
use crate::working_memory::reserve;
use crate::{Call, CommandError, CommandResult, table};

pub(super) const LOST: CommandError = CommandError::line(ABORTED);

/// Handles a message.
pub fn handle(call: &mut Call<'_, '_>) -> CommandResult {
    call.offload_policy.allow_bytes(call.request.arg(1).len())?;
    let (message, rest) = postcard::take_from_bytes(call.request.arg(1)).map_err(|_| MALFORMED)?;
    let unsent = || match rest {
        [] => Ok(Unsent::default()),
        _ => postcard::from_bytes(rest).map_err(|_| MALFORMED),
    };
    match message {
        Message::IsRunning(id) => {
            let is_running = call.node.distributed.is_running(id);
            answer(call, &is_running)
        }
        _ if call.request.len() != 3 => Err(MALFORMED),
        Message::Read(invocation) => read(call, &invocation),
        Message::Step(message) => {
            let stepped = step(call, message)?;
            answer(call, &stepped)
        }
        Message::EarlyPrepare => Err(LOST),
        Message::Release(handle) => release(call, handle),
        Message::Prepare { handle, home } => {
            phases::prepare(call, (handle, unsent()?), Phase::Prepared { home })
        }
        Message::PrepareHome {
            handle,
            participants,
        } => {
            let vote = Phase::HomePrepared { participants };
            phases::prepare(call, (handle, unsent()?), vote)
        }
        Message::Commit(handle) => {
            phases::decide(call, (handle, unsent()?), Vec::new()).map(|()| call.reply.ok())
        }
        Message::Decide {
            handle,
            participants,
            reply,
        } => {
            phases::decide(call, (handle, unsent()?), participants).map(|()| call.reply.raw(&reply))
        }
        Message::Resolve(id) => phases::resolve(call, id),
        Message::Apply(id) => phases::obey(call, id, Instruction::Apply).map(|()| call.reply.ok()),
        Message::Conclude { id, commits } => {
            phases::obey(call, id, Instruction::Conclude { commits })?;
            let has_committed = intents(call).is_ok_and(|it| it.logged_phase(id).is_some());
            answer(call, &has_committed)
        }
        Message::Finish { id, commits } => {
            drop(intents(call).map(|it| it.abort_if_active(id)));
            phases::obey(call, id, Instruction::Finish { commits }).map(|()| call.reply.ok())
        }
    }
}

pub(super) fn answer(call: &mut Call<'_, '_>, value: &impl Serialize) -> CommandResult {
    call.reply.bulk(&encode(value));
    Ok(())
}

pub(super) fn intents<'a>(call: &'a mut Call<'_, '_>) -> Result<&'a mut Intents, CommandError> {
    call.transaction.intents().ok_or(LOST)
}

/// Returns an intent if nothing has happened to it or its keys that its coordinator does not know (X2).
pub(super) fn active<'a>(
    call: &'a mut Call<'_, '_>,
    handle: Handle,
) -> Result<&'a mut Intent, CommandError> {
    let now_ms = call.transaction.now_ms();
    let intent = intents(call)?.all.get_mut(&handle.id).ok_or(LOST)?;
    coterie_base::test_hooks::inject_bug!(IgnoresExpiredLock, return Ok(intent));
    match intent.phase {
        Phase::Active { token, valid_until } if token == handle.token && now_ms <= valid_until => {
            Ok(intent)
        }
        _ => Err(LOST),
    }
}

pub(super) fn is_paused(call: &Call<'_, '_>, changes: &Changes) -> bool {
    !changes.is_empty() && call.node.pause.holds(true, call.node.now_ms()).is_some()
}

fn read(call: &mut Call<'_, '_>, invocation: &Invocation) -> CommandResult {
    let (request, database) = (OwnedRequest::new(&invocation.words), invocation.database);
    let spec = table::find(request.request())?.spec;
    let keys = || spec.keys.of(request.request());
    if spec.flags.may_write() || !keys().all(|key| call.transaction.covers(key)) {
        return Err(MALFORMED);
    }
    intents(call)?;
    call.transaction.check_keys(&mut keys())?;
    let limit = limit::of_clients(&call.node.config.load());
    let reply = invoke(call, invocation, request.request(), limit)?.reply;

    let transaction = &mut *call.transaction;
    let fingerprints = keys()
        .map(|key| transaction.fingerprint(database, key))
        .collect();
    let partition = transaction.partitions().next().ok_or(MALFORMED)?;
    let (term, latest) = (
        partition.replica().ok_or(LOST)?.voted_term(),
        partition.version(),
    );
    // A missing key may have been deleted by the latest change.
    let versions = keys().map(|key| {
        transaction
            .find(database, key)
            .map_or(latest, |it| it.version())
    });
    let snapshot = Snapshot {
        reply,
        progress: (term.to_bits(), latest.0),
        changed_at: versions.max().unwrap_or(latest).0,
        fingerprints,
    };
    answer(call, &snapshot)
}

/// Changes the intent only at its end, since the message may be delayed and handled again.
fn step(call: &mut Call<'_, '_>, step: Step) -> Result<Stepped, CommandError> {
    let (id, keys) = (step.owner.id, keys_of(call.transaction, &step.actions)?);
    let earlier = match step.token {
        NO_TOKEN if intents(call)?.all.contains_key(&id) => return Err(LOST),
        NO_TOKEN => Changes::new(),
        token => check_out(active(call, Handle { id, token })?, &keys),
    };
    if let Some(key) = await_locks(call, &step, &keys)? {
        return Ok(Stepped::Conflict(key));
    }
    let entries = keys
        .named
        .iter()
        .flat_map(|key| call.transaction.find_everywhere(key));
    let first_expiry = entries.filter_map(|(_, entry)| entry.expire_at()).min();
    let done = Tentative::execute(call, earlier, step.actions)?;
    if is_paused(call, &done.changes) {
        return Ok(Stepped::Paused);
    }

    let staged_bytes = match step.is_dry_run {
        true => intents(call)?.reserved_bytes(id),
        false => check_staging(call, id, &done.changes)?,
    };
    let (database, anchor) = (call.database, call.request.arg(2));
    let partition = call.node.engine.store().partition_of(anchor);
    call.node
        .distributed
        .has_intents
        .set(partition.index(), true);
    call.node.engine.note_active_intent(partition);
    let is_held = holds_locks_until_prepared(call);
    let intent = intents(call)?.all.entry(id).or_insert_with(|| Intent {
        owner: step.owner,
        database,
        anchor: anchor.to_vec(),
        phase: Phase::Active {
            token: NO_TOKEN,
            valid_until: u64::MAX,
        },
        locks: KeySet::default(),
        changes: Changes::new(),
        events: Vec::new(),
        is_in_doubt: false,
    });
    let next = coterie_base::test_hooks::random_range(1..u64::MAX);
    if let Phase::Active { token, valid_until } = &mut intent.phase {
        (*token, *valid_until) = (next, first_expiry.unwrap_or(u64::MAX).min(*valid_until));
    }
    intent.locks.named.extend(keys.named);
    intent.locks.is_all |= keys.is_all;
    let mut added_bytes = 0;
    if !step.is_dry_run {
        added_bytes = append(intent, done.changes);
        intent.events.extend(done.events);
    }
    let (has_changes, node) = (must_commit(intent) || is_held, call.node);
    intents(call)?.reserve(id, node.engine.working_memory(), staged_bytes);
    Ok(Stepped::Done {
        token: next,
        has_changes,
        added_bytes,
        outputs: done.outputs,
    })
}

/// A write can leave its key as it was and still cause events, as `HSETEX` with a past time does. A release would drop those.
fn must_commit(intent: &Intent) -> bool {
    !intent.changes.is_empty() || (intent.events.iter()).any(|it| it.class != EventClasses::EXPIRED)
}

/// Returns whether a participant votes like one with changes in any case. The followers of a group read several keys together,
/// and must know of all locks before any is released (F7). On a standby, no transaction has changes that they could miss.
fn holds_locks_until_prepared(call: &Call<'_, '_>) -> bool {
    coterie_base::test_hooks::inject_bug!(ReadsPastLaterIntents, return false);
    call.transaction.group().is_some() && !call.node.region.is_read_only()
}

/// Returns the size of an intent with further changes, unless that exceeds the whole pool. A step has found room for its
/// own, and waiting would not help.
fn check_staging(
    call: &mut Call<'_, '_>,
    id: u64,
    changes: &Changes,
) -> Result<usize, CommandError> {
    let table = intents(call)?;
    let mut bytes = table.reserved_bytes(id);
    for (key, databases) in changes {
        let earlier = table.all.get(&id).and_then(|it| it.changes.get(key));
        for (database, later) in databases {
            let replaced = earlier
                .and_then(|it| it.get(database))
                .filter(|_| later.replaces);
            bytes = bytes.saturating_sub(replaced.map_or(0, |it| it.effects.len()));
            bytes += later.effects.len();
        }
    }
    if bytes > call.node.engine.working_memory().limit() {
        reserve(call.node, bytes).map_err(|error| CommandError::Bytes(error.to_line().to_vec()))?;
    }
    Ok(bytes)
}

/// Adds the changes of a step to an intent. Returns by how many bytes that has grown.
pub(super) fn append(intent: &mut Intent, changes: Changes) -> usize {
    let mut bytes = 0;
    for (key, databases) in changes {
        let earlier = intent.changes.entry(key).or_default();
        for (database, staged) in databases {
            bytes += earlier.entry(database).or_default().append(staged);
        }
    }
    bytes
}

/// Returns what earlier steps have staged for some keys.
fn check_out(intent: &mut Intent, keys: &KeySet) -> Changes {
    let names: Vec<_> = match keys.is_all {
        true => intent.changes.keys().cloned().collect(),
        false => keys.named.iter().cloned().collect(),
    };
    let found = names.into_iter().filter_map(|key| {
        let databases = intent.changes.get_mut(&key)?.iter_mut();
        Some((
            key,
            databases.map(|(id, it)| (*id, it.check_out())).collect(),
        ))
    });
    found.collect()
}

/// Delays a step whose keys are locked. Returns such a key instead if waiting could close a cycle (X1).
fn await_locks(
    call: &mut Call<'_, '_>,
    step: &Step,
    keys: &KeySet,
) -> Result<Option<Vec<u8>>, CommandError> {
    let shared = |other: &Intent| match keys.is_all {
        _ if other.owner.id == step.owner.id => None,
        true => other.locks.named.first().cloned(),
        false => keys
            .named
            .iter()
            .find(|key| other.locks.contains(key))
            .cloned(),
    };
    let prevails = |other: &&Intent| {
        let is_older = other.is_active() && other.owner.creation < step.owner.creation;
        !step.may_wait && is_older
    };
    let conflict = intents(call)?
        .all
        .values()
        .filter(prevails)
        .find_map(shared);
    if conflict.is_none() {
        call.transaction
            .queue_behind(0, |other| shared(other).is_some())?;
    }
    Ok(conflict)
}

fn release(call: &mut Call<'_, '_>, handle: Handle) -> CommandResult {
    let held = active(call, handle).map(drop);
    intents(call)?.abort_if_active(handle.id);
    coterie_base::test_hooks::inject_bug!(SkipsReadValidation, {
        call.reply.ok();
        return Ok(());
    });
    held.map(|()| call.reply.ok())
}
