//! Executes the messages for a standby's partitions, under their locks.

use coterie_base::test_hooks::inject_bug;
use coterie_base::working_memory::Overdraft;
use coterie_cluster::transport::endpoint::encode;
use coterie_executor::{Call, CommandError, CommandResult};
use coterie_protocol::DatabaseId;
use coterie_store::ConsistencyMode;
use coterie_store::effect::{Effect, Effects};
use coterie_store::linearizable::intents::Intent;
use coterie_store::linearizable::intents::phase::{Evidence, Phase};
use coterie_store::linearizable::region::{Access, Mark, Name, Token};
use serde::Serialize;

use super::fencing::needs_copy;
use super::leaders::eventual;
use super::message::{Message, Part, Reset, Round, SUPERSEDED, View};
use super::writing::{MALFORMED, Writing, check_memory, load};

/// Handles a message.
pub fn handle(call: &mut Call<'_, '_>) -> CommandResult {
    let (message, key) = (call.request.arg(1), call.request.arg(2));
    call.offload_policy.allow_bytes(message.len())?;
    let _overdraft = Overdraft::allow();
    let mark = call.transaction.region(key).mark();
    match postcard::from_bytes(message).map_err(|_| MALFORMED)? {
        Message::Read => return view(call, key, Vec::new()),
        Message::Merge(token, effects) => {
            // A replica may not have seen the claim yet.
            require(mark.token <= token)?;
            merge(call, key, &effects.0)?;
        }
        _ if call.transaction.is_eventually_consistent() => return Err(MALFORMED),
        Message::Claim {
            epoch,
            claim,
            start,
        } => {
            store_mark(call, key, &claimed(mark, epoch, claim, start)?);
            let staged = call.transaction.region(key).get(Name::Staged).to_vec();
            return view(call, key, staged);
        }
        Message::Stage(token, parts) => {
            require(mark.token == token)?;
            store(call, key, Name::Staged, &parts.0);
        }
        Message::Apply(round, parts) => return apply(call, round, &parts),
        Message::Resolve { epoch, committed } => {
            require(mark.token.epoch == epoch)?;
            resolve(call, key, &committed)?;
        }
        Message::Open { epoch } => {
            require(mark.token.epoch == epoch)?;
            open(call, key, &mark)?;
        }
    }
    answer(call, &())
}

fn require(is_current: bool) -> CommandResult {
    is_current
        .then_some(())
        .ok_or(CommandError::line(SUPERSEDED))
}

fn answer(call: &mut Call<'_, '_>, value: &impl Serialize) -> CommandResult {
    call.reply.bulk(&encode(value));
    Ok(())
}

fn store(call: &mut Call<'_, '_>, key: &[u8], name: Name, value: &[u8]) {
    if !value.is_empty() || !call.transaction.region(key).get(name).is_empty() {
        call.transaction
            .note_operation(DatabaseId::DEFAULT, &name.effect(key, value));
    }
}

fn store_mark(call: &mut Call<'_, '_>, key: &[u8], mark: &Mark) {
    store(call, key, Name::Mark, &encode(mark));
}

/// Returns the primary's intents.
fn intents(call: &Call<'_, '_>, key: &[u8]) -> Result<Vec<Intent>, CommandError> {
    let all = call.transaction.region(key).intents();
    all.map(|(_, state)| Intent::decode(state).ok_or(MALFORMED))
        .collect()
}

/// Reserves room in the log for the request, and for dropping all intents and databases.
fn reserve_to_drop(call: &mut Call<'_, '_>, key: &[u8]) -> CommandResult {
    let count =
        call.transaction.region(key).intents().count() + call.transaction.databases() as usize;
    let each = Effect::encoded_bytes_max(key.len(), 0);
    call.reserve_bytes(count * each + 2 * call.request.bytes_max())
}

fn drop_intents(call: &mut Call<'_, '_>, key: &[u8]) {
    let ids = Vec::from_iter(call.transaction.region(key).intents().map(|(id, _)| id));
    for id in ids {
        store(call, key, Name::Intent(id), &[]);
    }
}

fn view(call: &mut Call<'_, '_>, key: &[u8], staged: Vec<u8>) -> CommandResult {
    let view = View {
        mark: call.transaction.region(key).mark(),
        intents: intents(call, key)?
            .into_iter()
            .map(|intent| (intent.owner.id, intent.phase))
            .collect(),
        is_prepared: call.transaction.intents().is_some_and(|it| {
            it.logged()
                .any(|it| !matches!(it.phase, Phase::Decided { .. }))
        }),
        staged,
    };
    answer(call, &view)
}

/// Returns the mark after a claim (S9).
fn claimed(
    mut mark: Mark,
    epoch: u64,
    claim: Option<u64>,
    start: Option<(u64, Vec<u8>)>,
) -> Result<Mark, CommandError> {
    let next = match mark.token.epoch == epoch {
        true => mark.token.claim.saturating_add(1),
        false => 1,
    };
    let token = Token {
        epoch,
        claim: claim.unwrap_or(next),
    };
    require(mark.token <= token && token != Token::last(epoch))?;
    let was_open = mark.access == Access::Open;
    (mark.token, mark.access) = (token, mark.access.max(Access::Sealed));
    if let (None, Some((history, mut position))) = (mark.history, start) {
        // A switchover has sealed all partitions, so this one has been lost since.
        if was_open && !needs_copy(&position) {
            position.clear();
        }
        if needs_copy(&position) {
            mark.access = Access::Loading;
        }
        (mark.history, mark.position) = (Some(history), position);
    }
    Ok(mark)
}

fn apply(call: &mut Call<'_, '_>, round: Round, parts: &[Part<'_>]) -> CommandResult {
    let (mut marks, mut writings) = (Vec::new(), Vec::new());
    for (index, part) in parts.iter().enumerate() {
        let key = call.request.get(2 + index).ok_or(MALFORMED)?;
        if call.node.engine.store().partition_of(key) != part.partition
            || part.reset.is_some() && parts.len() > 1
        {
            return Err(MALFORMED);
        }
        let mark = call.transaction.region(key).mark();
        if round.is_forced && mark.sequence > part.sequence {
            // Another node has completed this staged part.
            return answer(call, &true);
        }
        require(mark.token == round.token && mark.sequence == part.sequence)?;
        if part.reset.is_some() {
            reserve_to_drop(call, key)?;
        }
        marks.push((key, mark));
        writings.push(Writing::check(call, part.partition, &part.effects.0)?);
    }
    if !round.is_forced && parts.iter().all(|it| it.reset.is_none()) {
        check_memory(call, &writings)?;
    }
    load(call, &writings)?;
    // Nothing may fail from here on, since a mark can't be rolled back.
    call.transaction.forgo_rollback();
    let mut all_suit = true;
    for ((part, (key, mark)), writing) in parts.iter().zip(marks).zip(&writings) {
        let suits =
            writing.suits(call) && (part.reset != Some(Reset::DropKeys) || can_drop_keys(call));
        // It comes first, since a replica that is being resynchronized may not know of the seal.
        store_mark(call, key, &advanced(mark, round, part, suits));
        if !round.is_staged {
            store(call, key, Name::Staged, &[]);
        }
        if let Some(reset) = part.reset {
            begin_copy(call, key, reset);
        }
        match suits {
            true => writing.apply(call),
            false => all_suit = false,
        }
    }
    answer(call, &all_suit)
}

/// Returns the mark after a part. Unless that `is_applied`, the partition has no position any more.
fn advanced(mark: Mark, round: Round, part: &Part<'_>, is_applied: bool) -> Mark {
    inject_bug!(
        KeepsPosition,
        if mark.access == Access::Sealed {
            return Mark {
                sequence: mark.sequence + 1,
                ..mark
            };
        }
    );
    Mark {
        access: match part.completes {
            _ if part.reset.is_some() || !is_applied => Access::Loading,
            true => Access::Sealed,
            false => mark.access,
        },
        token: mark.token,
        sequence: mark.sequence + 1,
        history: Some(part.history),
        position: if is_applied {
            part.position.clone()
        } else {
            Vec::new()
        },
        until_ms: mark.until_ms.max(round.until_ms),
    }
}

/// The runner flushes the databases whose policy is eventually consistent. It misses one that has yet to become linearizable.
fn can_drop_keys(call: &Call<'_, '_>) -> bool {
    let flushed = eventual(call.node);
    call.transaction.partitions().all(|it| {
        it.eventual_databases()
            .iter()
            .all(|id| flushed.contains(id))
    })
}

fn begin_copy(call: &mut Call<'_, '_>, key: &[u8], reset: Reset) {
    let partition = call.transaction.partitions().next();
    if let Some(partition) = partition.filter(|_| reset == Reset::DropKeys) {
        let has_keys = |id: &DatabaseId| partition.keyspace(*id).is_some_and(|it| !it.is_empty());
        let used = Vec::from_iter(partition.databases().filter(has_keys));
        for database in used {
            call.transaction.clear(database);
        }
    }
    drop_intents(call, key);
}

/// Needs no rollback, because it is idempotent and its position is stored only afterwards.
fn merge(call: &mut Call<'_, '_>, key: &[u8], effects: &[u8]) -> CommandResult {
    let (mut bytes, mut last_key) = (2 * call.request.bytes_max(), None);
    for effect in Effects::new(call.database, effects).of(ConsistencyMode::Eventual) {
        match effect.map_err(|_| MALFORMED)? {
            (database, _) if database != call.database => return Err(MALFORMED),
            (_, Effect::Operation { .. }) => return Err(MALFORMED),
            (database, effect) => {
                if let Some(key) = effect
                    .key()
                    .filter(|key| last_key.replace(*key) != Some(*key))
                    && call.transaction.covers(key)
                {
                    bytes += Effect::encoded_bytes_max(
                        key.len(),
                        call.transaction.overwriting_bytes(database, key),
                    );
                }
            }
        }
    }
    let writing = Writing::check(call, call.node.engine.store().partition_of(key), effects)?;
    check_memory(call, std::slice::from_ref(&writing))?;
    call.reserve_bytes(bytes)?;
    writing.apply(call);
    Ok(())
}

/// Keeps a decision for each commit, which a repetition needs for the other partitions.
fn resolve(call: &mut Call<'_, '_>, key: &[u8], committed: &[u64]) -> CommandResult {
    // The values may be cold.
    call.offload_policy.allow_files()?;
    let sizes = call
        .transaction
        .region(key)
        .intents()
        .map(|(_, it)| Effect::encoded_bytes_max(2 * it.len(), 0));
    let bytes = sizes.sum();
    call.reserve_bytes(bytes)?;
    let mut prepared = intents(call, key)?;
    prepared.retain(|it| it.phase.evidence() != Evidence::Commit);
    for mut intent in prepared {
        if !intent
            .changes
            .keys()
            .all(|key| call.transaction.covers(key))
        {
            return Err(MALFORMED);
        }
        let (id, participants) = (intent.owner.id, Vec::new());
        let commits = committed.contains(&id);
        (call.transaction.conclude(&intent, commits)).map_err(|_| MALFORMED)?;
        intent.enter(Phase::Decided { participants });
        let state = commits.then(|| intent.encode());
        store(call, key, Name::Intent(id), &state.unwrap_or_default());
    }
    Ok(())
}

fn open(call: &mut Call<'_, '_>, key: &[u8], mark: &Mark) -> CommandResult {
    reserve_to_drop(call, key)?;
    drop_intents(call, key);
    store(call, key, Name::Staged, &[]);
    let opened = Mark {
        token: Token::last(mark.token.epoch),
        sequence: mark.sequence,
        ..Mark::default()
    };
    store_mark(call, key, &opened);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_claim_neither_takes_a_partition_back_nor_seals_it_again() {
        let start = Some((7, encode(&crate::changes::Progress::default())));
        let lost = claimed(Mark::default(), 3, None, start.clone()).unwrap();
        assert!(lost.access == Access::Loading && lost.position.is_empty());

        let sealed = claimed(Mark::default(), 2, None, None).unwrap();
        let first = claimed(sealed, 3, None, start).unwrap();
        let second = claimed(first.clone(), 3, None, Some((8, Vec::new()))).unwrap();
        assert!(second.token > first.token);
        assert_eq!((second.access, second.history), (Access::Sealed, Some(7)));
        assert!(claimed(second.clone(), 3, Some(first.token.claim), None).is_err());
        assert!(claimed(second, 2, None, None).is_err());

        let opened = Mark {
            token: Token::last(3),
            ..Mark::default()
        };
        assert!(claimed(opened.clone(), 3, None, None).is_err());
        assert!(claimed(opened.clone(), 3, Some(9), None).is_err());
        let again = claimed(opened, 4, None, Some((0, Vec::new()))).unwrap();
        assert_eq!(again.access, Access::Loading);
    }
}
