//! What a partition's leader does with the messages of distributed transactions.

use std::sync::atomic::Ordering::Relaxed;

use coterie_base::working_memory::Overdraft;
use coterie_cluster::transport::endpoint::encode;
use coterie_protocol::OwnedRequest;
use serde::Serialize;

use super::message::{
    ABORTED, Handle, Invocation, MALFORMED, Message, NO_TOKEN, Snapshot, Step, Stepped,
};
use super::tentative::{Tentative, invoke, keys_of, load_for_replay};
use crate::executor::working_memory::reserve;
use crate::executor::{Call, CommandError, CommandResult, reply_limit, table};
use crate::store::effect::Effect;
use crate::store::intents::{Changes, Intent, Intents, KeySet, Phase};

const LOST: CommandError = CommandError::line(ABORTED);

/// Handles a message.
pub fn handle(call: &mut Call<'_, '_>) -> CommandResult {
    call.haste.allow_bytes(call.request.arg(1).len())?;
    match postcard::from_bytes(call.request.arg(1)).map_err(|_| MALFORMED)? {
        Message::IsRunning(id) => {
            let is_running = call.node.distributed.is_running(id);
            answer(call, &is_running)
        }
        _ if call.request.len() != 3 => Err(MALFORMED),
        Message::Read(invocation) => read(call, &invocation),
        Message::Step(message) => {
            let stepped = step(call, message, Waits::IfSafe)?;
            answer_step(call, stepped)
        }
        Message::OnlyStep { step, home } => only_step(call, step, home),
        Message::Release(handle) => release(call, handle),
        Message::Prepare { handle, home } => prepare(call, handle, home).map(|()| call.reply.ok()),
        Message::Decide {
            handle,
            participants,
            reply,
        } => decide(call, handle, participants).map(|()| call.reply.raw(&reply)),
        Message::Resolve(id) => resolve(call, id),
        Message::Finish { id, commits } => finish(call, id, commits),
    }
}

fn answer(call: &mut Call<'_, '_>, value: &impl Serialize) -> CommandResult {
    call.reply.bulk(&encode(value));
    Ok(())
}

fn intents<'a>(call: &'a mut Call<'_, '_>) -> Result<&'a mut Intents, CommandError> {
    call.transaction.intents().ok_or(LOST)
}

/// Returns an intent if nothing has happened to it or its keys that its coordinator does not know (X2).
fn active<'a>(call: &'a mut Call<'_, '_>, handle: Handle) -> Result<&'a mut Intent, CommandError> {
    let now_ms = call.transaction.now_ms();
    let intent = intents(call)?.all.get_mut(&handle.id).ok_or(LOST)?;
    crate::seams::plant!(IgnoresExpiredLock, return Ok(intent));
    match intent.phase {
        Phase::Active { token, valid_until } if token == handle.token && now_ms <= valid_until => {
            Ok(intent)
        }
        _ => Err(LOST),
    }
}

fn is_paused(call: &Call<'_, '_>, changes: &Changes) -> bool {
    !changes.is_empty() && call.node.pause.holds(true, call.node.now_ms()).is_some()
}

/// Returns an active intent that can be logged now. A pause or a seal aborts it.
fn to_log(call: &mut Call<'_, '_>, handle: Handle) -> Result<Intent, CommandError> {
    let intent = active(call, handle)?.clone();
    if is_paused(call, &intent.changes)
        || call.transaction.is_sealed() && !intent.changes.is_empty()
    {
        intents(call)?.abort_if_active(handle.id);
        return Err(LOST);
    }
    make_room(call, &intent)?;
    Ok(intent)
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
    let limit = reply_limit::of_clients(&call.node.config.load());
    let reply = invoke(call, invocation, request.request(), limit)?.reply;

    let transaction = &mut *call.transaction;
    let fingerprints = keys()
        .map(|key| transaction.fingerprint(database, key))
        .collect();
    let partition = transaction.partitions().next().ok_or(MALFORMED)?;
    let (term, latest) = (
        partition.copy().ok_or(LOST)?.promised(),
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

/// Whether a step waits for keys that are locked.
#[derive(Clone, Copy, PartialEq)]
enum Waits {
    /// Unless that could close a cycle.
    IfSafe,
    /// Its transaction may be prepared elsewhere, where others wait for it.
    Never,
}

fn answer_step(call: &mut Call<'_, '_>, stepped: Stepped) -> CommandResult {
    let fencing_token = intents(call)?.fencing_token();
    answer(call, &(stepped, fencing_token))
}

fn only_step(call: &mut Call<'_, '_>, message: Step, home: Option<Vec<u8>>) -> CommandResult {
    let id = message.owner.id;
    let stepped = step(call, message, Waits::Never)?;
    if let Stepped::Done {
        token,
        has_changes: true,
        ..
    } = stepped
        && let Some(home) = home
        && let Err(error) = prepare(call, Handle { id, token }, home)
    {
        // The message may be delayed and handled again.
        intents(call)?.abort_if_active(id);
        return Err(error);
    }
    answer_step(call, stepped)
}

/// Changes the intent only at its end, since the message may be delayed and handled again.
fn step(call: &mut Call<'_, '_>, step: Step, waits: Waits) -> Result<Stepped, CommandError> {
    let (id, keys) = (step.owner.id, keys_of(call.transaction, &step.actions)?);
    let earlier = match step.token {
        NO_TOKEN if intents(call)?.all.contains_key(&id) => return Err(LOST),
        NO_TOKEN => Changes::new(),
        token => check_out(active(call, Handle { id, token })?, &keys),
    };
    if let Some(key) = await_locks(call, (&step, waits), &keys)? {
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
    call.node.distributed.has_intents[partition.index()].store(true, Relaxed);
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
    let next = crate::seams::random_range(1..u64::MAX);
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
    let (has_changes, node) = (!intent.changes.is_empty(), call.node);
    intents(call)?.reserve(id, node.engine.working_memory(), staged_bytes);
    Ok(Stepped::Done {
        token: next,
        has_changes,
        added_bytes,
        outputs: done.outputs,
    })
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
fn append(intent: &mut Intent, changes: Changes) -> usize {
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
    (step, waits): (&Step, Waits),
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
        let is_older = other.is_active() && other.owner.birth < step.owner.birth;
        waits == Waits::Never || !step.may_wait && is_older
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
    crate::seams::plant!(SkipsReadValidation, {
        call.reply.ok();
        return Ok(());
    });
    held.map(|()| call.reply.ok())
}

/// Asks for the time and the log space to store or apply an intent.
fn make_room(call: &mut Call<'_, '_>, intent: &Intent) -> CommandResult {
    let changes = intent
        .changes
        .iter()
        .flat_map(|(key, all)| all.values().map(|it| (key.len(), it.effects.len())));
    let locks = intent.locks.named.iter().map(|key| (key.len(), 0));
    let events = intent
        .events
        .iter()
        .map(|it| (it.key.len(), it.fields.0.len()));
    let sizes = changes.chain(locks).chain(events);
    let bytes: usize = sizes
        .map(|(key, value)| Effect::encoded_bytes_max(key, value))
        .sum();
    call.haste.allow_bytes(bytes)?;
    let staged = intent.changes.values().flat_map(|it| it.values());
    call.haste
        .allow_elements(staged.map(|it| it.steps()).sum())?;
    // Its steps have found room, and it may be decided by now.
    let _overdraft = Overdraft::allow();
    call.reserve_bytes(bytes + Effect::encoded_bytes_max(call.request.bytes_max(), 0))
}

/// Loads the values that an intent changes.
fn load(call: &mut Call<'_, '_>, intent: &Intent) -> CommandResult {
    for (key, databases) in &intent.changes {
        for (&database, staged) in databases {
            // A decided transaction ends even if a value is damaged.
            if let Err(error) = load_for_replay(call, database, key, staged)
                && error.restarts()
            {
                return Err(error);
            }
        }
    }
    Ok(())
}

fn log(call: &mut Call<'_, '_>, intent: &Intent, state: &[u8]) {
    call.transaction
        .note_operation(intent.database, &intent.effect(state));
}

fn prepare(call: &mut Call<'_, '_>, handle: Handle, home: Vec<u8>) -> CommandResult {
    let mut intent = to_log(call, handle)?;
    intent.phase = Phase::Prepared { home };
    call.transaction.postpone_expiries(&mut intent);
    log(call, &intent, &intent.encode());
    Ok(())
}

/// Logs the home's changes together with the decision (X4).
fn decide(call: &mut Call<'_, '_>, handle: Handle, participants: Vec<Vec<u8>>) -> CommandResult {
    crate::seams::plant!(
        DecidesWithoutIntent,
        if active(call, handle).is_err() {
            return Ok(());
        }
    );
    let intent = to_log(call, handle)?;
    load(call, &intent)?;
    call.transaction
        .conclude(&intent, true)
        .map_err(|_| MALFORMED)?;
    intents(call)?.remove(handle.id);
    crate::seams::plant!(ForgetsDecisionEarly, return Ok(()));
    if !participants.is_empty() {
        let decision = Intent {
            phase: Phase::Committed { participants },
            locks: KeySet::default(),
            changes: Changes::new(),
            events: Vec::new(),
            ..intent
        };
        log(call, &decision, &decision.encode());
    }
    Ok(())
}

/// Without its active intent, a late `Decide` fails (X5).
fn resolve(call: &mut Call<'_, '_>, id: u64) -> CommandResult {
    let has_committed = intents(call).is_ok_and(|intents| {
        crate::seams::plant!(
            AbortsWithoutFence,
            return intents.all.get(&id).is_some_and(|it| !it.is_active())
        );
        intents.fence(id);
        intents.all.contains_key(&id)
    });
    answer(call, &has_committed)
}

fn finish(call: &mut Call<'_, '_>, id: u64, commits: bool) -> CommandResult {
    let logged = intents(call).ok().and_then(|intents| {
        intents.abort_if_active(id);
        intents.all.get(&id).cloned()
    });
    if let Some(intent) = logged {
        make_room(call, &intent)?;
        if commits {
            load(call, &intent)?;
        }
        call.transaction
            .conclude(&intent, commits)
            .map_err(|_| MALFORMED)?;
        call.transaction
            .note_operation(intent.database, &intent.end(commits));
    }
    call.reply.ok();
    Ok(())
}
