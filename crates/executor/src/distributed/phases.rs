//! Logs the phases of an intent at its partition's leader: its vote, its outcome and its end.

use coterie_base::test_hooks::inject_bug;
use coterie_base::working_memory::Overdraft;
use coterie_cluster::transport::endpoint::encode;
use coterie_store::effect::Effect;
use coterie_store::linearizable::intents::phase::{Answer, Instruction, Phase, Transition};
use coterie_store::linearizable::intents::{Intent, absence};

use super::message::{ABORTED, Handle, MALFORMED, Unsent};
use super::participant::{LOST, active, answer, append, intents, is_paused};
use super::tentative::load_for_replay;
use crate::{Call, CommandError, CommandResult};

/// Votes for a transaction (X3). The request may be a repetition.
pub(super) fn prepare(
    call: &mut Call<'_, '_>,
    (handle, unsent): (Handle, Unsent),
    vote: Phase,
) -> CommandResult {
    if intents(call)?.logged_phase(handle.id).is_none() {
        let Some(mut intent) = to_log(call, handle, unsent)? else {
            log_absence(call, handle.id)?;
            call.reply.error(ABORTED);
            return Ok(());
        };
        call.transaction.postpone_expiries(&mut intent);
        log(call, intent, vote);
    }
    call.reply.ok();
    Ok(())
}

/// Logs the home's changes together with the decision (X4).
pub(super) fn decide(
    call: &mut Call<'_, '_>,
    (handle, unsent): (Handle, Unsent),
    participants: Vec<Vec<u8>>,
) -> CommandResult {
    inject_bug!(
        DecidesWithoutIntent,
        if active(call, handle).is_err() {
            return Ok(());
        }
    );
    let intent = to_log(call, handle, unsent)?.ok_or(LOST)?;
    conclude(call, &intent, true)?;
    inject_bug!(ForgetsDecisionEarly, return Ok(()));
    if !participants.is_empty() {
        log(call, intent, Phase::Decided { participants });
    }
    Ok(())
}

/// Tells the vote of this partition. Without its active intent, a late prepare or decision fails (X5).
pub(super) fn resolve(call: &mut Call<'_, '_>, id: u64) -> CommandResult {
    let Ok(table) = intents(call) else {
        return answer(call, &Answer::Absent);
    };
    let found = Answer::of(table.logged_phase(id));
    inject_bug!(AbortsWithoutFence, return answer(call, &found));
    table.abort_if_active(id);
    if found == Answer::Absent {
        log_absence(call, id)?;
    }
    answer(call, &found)
}

/// Takes a logged intent to its next phase, unless it is past that.
pub(super) fn obey(call: &mut Call<'_, '_>, id: u64, instruction: Instruction) -> CommandResult {
    let due = intents(call).ok().and_then(|table| {
        let transition = table.logged_phase(id)?.after(instruction)?;
        Some((table.all.get(&id)?.clone(), transition))
    });
    match due {
        None => {}
        Some((intent, Transition::Commit(phase))) => {
            make_room(call, &intent, encode(&phase).len().saturating_mul(2))?;
            conclude(call, &intent, true)?;
            inject_bug!(
                DropsEvidence,
                if matches!(phase, Phase::Applied { .. }) {
                    (call.transaction).note_operation(intent.database, &intent.end(true));
                    return Ok(());
                }
            );
            log(call, intent, phase);
        }
        Some((intent, Transition::End { commits })) => {
            make_room(call, &intent, 0)?;
            conclude(call, &intent, commits)?;
            (call.transaction).note_operation(intent.database, &intent.end(commits));
        }
    }
    Ok(())
}

/// Returns an active intent with all its changes; `None` if it is lost. A pause or a seal aborts it.
fn to_log(
    call: &mut Call<'_, '_>,
    handle: Handle,
    unsent: Unsent,
) -> Result<Option<Intent>, CommandError> {
    let Ok(mut intent) = active(call, handle).cloned() else {
        return Ok(None);
    };
    for (key, databases) in &unsent.changes {
        let is_sound = (databases.iter()).all(|(id, staged)| staged.decode(*id, key).is_ok());
        (is_sound && intent.locks.named.contains(key))
            .then_some(())
            .ok_or(MALFORMED)?;
    }
    append(&mut intent, unsent.changes);
    intent.events.extend(unsent.events);
    if is_paused(call, &intent.changes)
        || call.transaction.is_sealed() && !intent.changes.is_empty()
    {
        intents(call)?.abort_if_active(handle.id);
        return Ok(None);
    }
    make_room(call, &intent, 0)?;
    Ok(Some(intent))
}

/// Applies or drops the changes of an intent, and releases its locks. Nothing may fail afterwards.
fn conclude(call: &mut Call<'_, '_>, intent: &Intent, commits: bool) -> CommandResult {
    if commits {
        load(call, intent)?;
    }
    (call.transaction.conclude(intent, commits)).map_err(|_| MALFORMED)?;
    intents(call)?.remove(intent.owner.id);
    Ok(())
}

fn log(call: &mut Call<'_, '_>, mut intent: Intent, phase: Phase) {
    intent.enter(phase);
    (call.transaction).note_operation(intent.database, &intent.effect(&intent.encode()));
}

/// Has a majority sync that there is no vote. One that only an earlier leader has logged could else return with a power loss (X5).
fn log_absence(call: &mut Call<'_, '_>, id: u64) -> CommandResult {
    if call.transaction.has_database(call.database) {
        call.reserve_bytes(Effect::encoded_bytes_max(call.request.bytes_max(), 0))?;
        (call.transaction).note_operation(call.database, &absence(id, call.request.arg(2)));
    }
    Ok(())
}

/// Asks for the time and the log space to store or apply an intent, and for some bytes besides those of the request.
fn make_room(call: &mut Call<'_, '_>, intent: &Intent, more_bytes: usize) -> CommandResult {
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
    call.offload_policy.allow_bytes(bytes)?;
    let staged = intent.changes.values().flat_map(|it| it.values());
    call.offload_policy
        .allow_elements(staged.map(|it| it.steps()).sum())?;
    // Its steps have found room, and it may be decided by now.
    let _overdraft = Overdraft::allow();
    call.reserve_bytes(bytes + Effect::encoded_bytes_max(call.request.bytes_max(), more_bytes))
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
