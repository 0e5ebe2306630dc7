//! Turns the writes of a command into effects.

use std::collections::BTreeMap;

use coterie_executor::{Call, CommandError, CommandResult};
use coterie_store::Entry;
use coterie_store::effect::Effect;
use coterie_types::Change;
pub use coterie_types::command::Write;
use coterie_types::command::Writes;
use smallvec::SmallVec;

/// Makes the changes, and then publishes the events.
pub(crate) fn make(call: &mut Call<'_, '_>, writes: &Writes) -> CommandResult {
    let mut effects = effects_of(call, writes.iter())?;
    apply(call, &mut effects, writes.is_verbatim)?;
    if call.transaction.wants_notices() {
        for (key, write) in writes.iter() {
            if let Write::Notify(class, name) = write {
                call.notify(class, name, key);
            }
        }
    }
    Ok(())
}

/// Makes all changes or none.
pub fn change<'w>(
    call: &mut Call<'_, '_>,
    writes: impl Iterator<Item = (&'w [u8], Write<'w>)>,
) -> CommandResult {
    let mut effects = effects_of(call, writes)?;
    apply(call, &mut effects, false)
}

#[inline]
fn effects_of<'w>(
    call: &Call<'_, '_>,
    writes: impl Iterator<Item = (&'w [u8], Write<'w>)>,
) -> Result<SmallVec<Effect<'w>, 2>, CommandError> {
    let mut effects = SmallVec::new();
    for (key, write) in writes {
        if let Write::Change(tag, _) = write {
            call.allow_type(tag)?;
        }
        effects.push(match write {
            Write::Change(tag, Change::Edit(edit)) => Effect::ModuleEdit { tag, key, edit },
            Write::Change(tag, Change::Put(value)) => {
                let expire_at = call
                    .transaction
                    .find(call.database, key)
                    .and_then(Entry::expire_at);
                Effect::ModulePut {
                    tag,
                    key,
                    value,
                    expire_at,
                }
            }
            Write::Delete => Effect::Delete { key },
            Write::Notify(..) => continue,
        });
    }
    Ok(effects)
}

/// Keys keep their order, because a Redis replica applies its own compaction rules before it gets our results of them.
fn group_by_key(effects: &mut [Effect<'_>]) {
    let mut firsts = BTreeMap::new();
    for (place, effect) in effects.iter().enumerate() {
        firsts.entry(effect.key()).or_insert(place);
    }
    effects.sort_by_cached_key(|it| firsts[&it.key()]);
}

fn apply(call: &mut Call<'_, '_>, effects: &mut [Effect<'_>], is_verbatim: bool) -> CommandResult {
    if effects.is_empty() {
        return Ok(());
    }
    if effects.len() > 2 {
        group_by_key(effects);
    }
    let by_key = || effects.chunk_by(|a, b| a.key() == b.key());
    if call.transaction.is_eventually_consistent() {
        // In an eventually consistent database, the whole value is logged.
        let values =
            by_key().filter_map(|it| call.transaction.find(call.database, it[0].key()?)?.module());
        call.offload_policy
            .allow_bytes(values.map(|it| it.encoded_bytes_max()).sum())?;
    }
    call.reserve_bytes(by_key().map(|it| call.bytes_in_log(it)).sum())?;
    // A new value is sent whole, since the replica may have other defaults.
    let is_edit = |it: &Effect<'_>| matches!(it, Effect::ModuleEdit { .. });
    if is_verbatim && effects.iter().all(is_edit) && by_key().count() == 1 {
        call.transaction
            .apply_verbatim(call.database, effects, call.request);
        return Ok(());
    }
    for effects in by_key() {
        call.transaction.apply_another(call.database, effects);
    }
    Ok(())
}
