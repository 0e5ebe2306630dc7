//! Gives a key a whole value, with a record that is as small as its readers allow.

use coterie_base::test_hooks::Limit;
use coterie_executor::call::bytes_max;
use coterie_executor::working_memory::{WorkingSet, reserve};
use coterie_executor::{Call, CommandError, CommandResult};
use coterie_protocol::DatabaseId;
use coterie_store::effect::{Effect, EncodedValue};
use coterie_store::{Entry, Kind, Score, element_effect};
use hashbrown::HashSet;

/// Number of effects that are applied as they are, which is faster for a packed collection.
const PLAIN_EFFECTS_MAX: Limit = Limit::new(128).in_unit_tests(4);
/// A difference is logged if at most one of this many members changes. Each takes an effect, and an entry for the rollback.
const MEMBERS_PER_CHANGE: usize = 8;

/// An element with its value and expiry.
type Element<'e> = (&'e [u8], &'e [u8], Option<u64>);

/// Applies the effects that give a key a value, if there are any.
pub fn write<'e>(
    call: &mut Call<'_, '_>,
    key: &[u8],
    mut effects: impl Iterator<Item = Effect<'e>>,
) -> CommandResult {
    let first = Vec::from_iter(effects.by_ref().take(PLAIN_EFFECTS_MAX.get() + 1));
    if first.len() <= PLAIN_EFFECTS_MAX.get() {
        return apply(call, &first);
    }
    let mut encoder = call.transaction.value_encoder(key);
    first
        .into_iter()
        .chain(effects)
        .try_for_each(|it| encoder.push(&it))?;
    write_encoded(call, call.database, &encoder.finish()?, 0)
}

fn apply(call: &mut Call<'_, '_>, effects: &[Effect<'_>]) -> CommandResult {
    if !effects.is_empty() {
        call.reserve(effects, 0)?;
        call.transaction.apply_all(call.database, effects);
    }
    Ok(())
}

/// Applies encoded effects, after it has made room in the log for them and `more` bytes.
pub fn write_encoded(
    call: &mut Call<'_, '_>,
    database: DatabaseId,
    value: &EncodedValue,
    more: usize,
) -> CommandResult {
    let _effects = reserve(call.node, value.count() * size_of::<Effect<'_>>())?;
    make_room(call, value, more)?;
    call.transaction.apply_each(database, value.effects());
    Ok(())
}

/// Makes room in the log and the record for encoded effects and `more` bytes.
pub fn make_room(call: &mut Call<'_, '_>, value: &EncodedValue, more: usize) -> CommandResult {
    call.reserve_bytes(value.effects().map(|it| bytes_max(&it)).sum::<usize>() + more)?;
    // The markers and the ID of the request must not make a long record move.
    call.transaction
        .expect_bytes(value.bytes() + value.bytes() / 64 + more);
    Ok(())
}

/// Replaces the value of a key with distinct elements, or deletes it if there are none. Returns whether it existed.
pub fn store<'e>(
    call: &mut Call<'_, '_>,
    (key, kind): (&'e [u8], Kind),
    count: usize,
    elements: impl Iterator<Item = Element<'e>> + Clone,
) -> Result<bool, CommandError> {
    let is_there = call.transaction.is_there(call.database, key);
    let set = |element| element_effect(kind, key, element);
    let mut memory = WorkingSet::new(call.node);
    if let Some(old) = editable(call, (key, kind), count)
        && let Some(difference) = Difference::of(call, &mut memory, old, count, elements.clone())
    {
        // The first effect also counts as a change for `WATCH` if the members are the same.
        let mut effects = vec![Effect::ExpireAt { key, at: None }];
        for element in &difference.removed {
            effects.push(Effect::ElementDelete { kind, key, element });
        }
        difference
            .changed
            .iter()
            .for_each(|it| effects.push(set(*it)));
        apply(call, &effects)?;
    } else {
        drop(memory);
        let deletion = (is_there || call.transaction.is_eventually_consistent())
            .then_some(Effect::Delete { key });
        write(call, key, deletion.into_iter().chain(elements.map(set)))?;
    }
    Ok(is_there)
}

/// Returns the key's set or sorted set if clients could not tell an edit of it from a new value with this many members.
fn editable<'c>(
    call: &'c Call<'_, '_>,
    (key, kind): (&[u8], Kind),
    count: usize,
) -> Option<&'c Entry> {
    let transaction = &*call.transaction;
    // Other replicas may have further members, and a step has only the outline of another partition's key.
    if transaction.is_eventually_consistent() || !transaction.covers(key) {
        return None;
    }
    let config = call.node.config.load();
    // Up to this size, `OBJECT ENCODING` depends on the members that the key has had.
    let compact_max = match kind {
        Kind::Set => config
            .set_max_intset_entries
            .max(config.set_max_listpack_entries),
        Kind::SortedSet => config.zset_max_listpack_entries,
        _ => return None,
    };
    let old = transaction.find(call.database, key)?;
    let is_plain = old.kind() == kind && old.is_in_memory() && old.next_lapse().is_none();
    (count as u64 > compact_max && is_plain).then_some(old)
}

/// The changes that turn a set or sorted set into another.
struct Difference<'e> {
    changed: Vec<Element<'e>>,
    removed: Vec<Vec<u8>>,
}

impl<'e> Difference<'e> {
    /// Memory of a change, with its effect and its entry for the rollback.
    const CHANGE_BYTES: usize = 512;

    /// Returns `None` if they are many, or there is no memory to find them.
    fn of(
        call: &Call<'_, '_>,
        memory: &mut WorkingSet<'_>,
        old: &Entry,
        count: usize,
        new: impl Iterator<Item = Element<'e>> + Clone,
    ) -> Option<Self> {
        let (most, mut changed, mut removals) =
            (count / MEMBERS_PER_CHANGE, Vec::new(), old.element_count());
        for (member, value, at) in new.clone() {
            let is_same = match old.sorted_set() {
                Some(set) => set.score(member).map(|it| Score::encode(it) == value),
                None => old.set()?.contains(member).then_some(at.is_none()),
            };
            removals -= usize::from(is_same.is_some());
            if is_same != Some(true) {
                (changed.len() < most).then(|| changed.push((member, value, at)))?;
            }
        }
        let changes = Some(changed.len() + removals).filter(|it| *it <= most)?;
        memory.grow(changes * Self::CHANGE_BYTES).ok()?;
        let (mut removed, mut fits) = (Vec::new(), true);
        if removals > 0 {
            let _table = reserve(call.node, 5 * count * size_of::<&[u8]>() / 2).ok()?;
            let mut members = HashSet::with_capacity(count);
            members.extend(new.map(|it| it.0));
            old.for_each_element(|member, _, _| {
                if fits && !members.contains(member) {
                    fits = memory.grow(2 * member.len()).is_ok();
                    removed.push(member.to_vec());
                }
            });
        }
        fits.then_some(Difference { changed, removed })
    }
}
