//! Chooses how a value gets to another key, for `RENAME`, `MOVE` and `COPY`.

use coterie_base::test_hooks::Limit;
use coterie_base::working_memory::Reservation;
use coterie_executor::admission::resources::check_allocation;
use coterie_executor::working_memory::reserve;
use coterie_executor::{Call, CommandError, CommandResult};
use coterie_protocol::DatabaseId;
use coterie_store::effect::{Effect, EncodedValue};
use coterie_store::{Entry, Kind};

use crate::whole_values::{make_room, write_encoded};

/// Memory of a value up to which it is simply written again, so that the history of a key depends on no other.
const REWRITTEN_BYTES_MAX: Limit = Limit::new(4096).in_unit_tests(64);
/// Size of a module value, or of the cold part of any, above which a name is logged even at the cost of restarting walks.
const LOGGED_BYTES_MAX: u64 = 64 << 20;

type Name<'k> = (DatabaseId, &'k [u8]);

/// Moves the value and expiry of a key in the session's database to another key.
pub fn move_value(call: &mut Call<'_, '_>, from: &[u8], to: Name<'_>) -> CommandResult {
    let (entry, source) = (find(call, from)?, (call.database, from));
    let is_large = entry.allocated_bytes() + entry.cold_page_bytes() > REWRITTEN_BYTES_MAX.get();
    if is_large
        && !entry.is_stub()
        && !entry.is_partial()
        && call.transaction.can_move_by_name(from, to.1)
    {
        // Redis replicas get the whole value.
        if call.transaction.partitions().any(|it| it.is_tapped()) {
            call.offload_policy.allow_bytes(entry.allocated_bytes())?;
        }
        call.reserve_bytes(name_bytes(from, to))?;
        call.transaction.move_by_name(source, to);
        return Ok(());
    }
    call.offload_policy.allow_bytes(entry.allocated_bytes())?;
    // Only a move may do this, since two keys must not go on sharing their derived state.
    let is_huge = entry
        .module()
        .is_some_and(|it| it.encoded_bytes_max() as u64 > LOGGED_BYTES_MAX);
    if (is_huge && entry.is_large_module() || is_mostly_cold(call, entry))
        && can_copy(call, entry, to)
    {
        copy_by_name(call, from, to)?;
    } else if is_large && entry.is_in_memory() && call.transaction.can_move_by_value(to.1) {
        let _second_copy = match call.transaction.moves_everywhere(source) {
            true => None,
            false => reserve_second_copy(call, entry)?,
        };
        let value = encode(call, entry, to.1, None)?;
        make_room(call, &value, name_bytes(from, to))?;
        call.transaction.move_by_value(source, to, &value);
        return Ok(());
    } else {
        let _second_copy = reserve_second_copy(call, entry)?;
        copy_by_value(call, from, to)?;
    }
    call.transaction
        .apply(call.database, &Effect::Delete { key: from });
    Ok(())
}

/// Reserves a value that a replica builds before it deletes the source, unless both fit within `maxmemory`.
fn reserve_second_copy(
    call: &Call<'_, '_>,
    entry: &Entry,
) -> Result<Option<Reservation>, CommandError> {
    let (node, config, bytes) = (call.node, call.node.config.load(), entry.allocated_bytes());
    match node.eviction(&config).is_some() && node.has_memory_for(&config, bytes) {
        true => Ok(None),
        false => reserve(node, bytes),
    }
}

/// Gives another key the value and expiry of a key in the session's database.
pub fn copy_value(call: &mut Call<'_, '_>, from: &[u8], to: Name<'_>) -> CommandResult {
    let entry = find(call, from)?;
    call.offload_policy.allow_bytes(entry.allocated_bytes())?;
    let growth = match entry.module() {
        Some(value) => value.allocated_bytes(),
        None if entry.is_in_memory() => entry.allocated_bytes(),
        // The loader limits it.
        None => 0,
    };
    check_allocation(call.node, call.transaction, growth)?;
    match is_mostly_cold(call, entry) && can_copy(call, entry, to) {
        true => copy_by_name(call, from, to),
        false => copy_by_value(call, from, to),
    }
}

fn find<'c>(call: &'c Call<'_, '_>, key: &[u8]) -> Result<&'c Entry, CommandError> {
    call.transaction
        .find(call.database, key)
        .ok_or(CommandError::NoSuchKey)
}

/// Returns the room in the log for deletions of both keys, and for an effect that names both.
fn name_bytes(from: &[u8], to: Name<'_>) -> usize {
    2 * Effect::encoded_bytes_max(from.len() + to.1.len(), 0)
}

fn is_mostly_cold(call: &Call<'_, '_>, entry: &Entry) -> bool {
    let limit = || (call.node.config.load().maxmemory / 32).clamp(2 << 20, LOGGED_BYTES_MAX);
    entry.has_cold_pages() && entry.cold_page_bytes() as u64 > limit()
}

fn can_copy(call: &Call<'_, '_>, entry: &Entry, to: Name<'_>) -> bool {
    !entry.is_partial() && call.transaction.can_copy(entry.key(), to.1)
}

fn copy_by_name(
    call: &mut Call<'_, '_>,
    from: &[u8],
    to @ (database, key): Name<'_>,
) -> CommandResult {
    let copy = Effect::Copy {
        key,
        within: call.database,
        from,
    };
    call.reserve_bytes(name_bytes(from, to))?;
    call.transaction
        .apply_all(database, &[Effect::Delete { key }, copy]);
    Ok(())
}

fn copy_by_value(
    call: &mut Call<'_, '_>,
    from: &[u8],
    to @ (database, key): Name<'_>,
) -> CommandResult {
    let entry = find(call, from)?;
    call.loader().load_whole(entry)?;
    let deletion = (entry.kind() != Kind::String).then_some(Effect::Delete { key });
    let value = encode(call, entry, key, deletion)?;
    let siblings = call.transaction.overwriting_bytes(call.database, from)
        + call.transaction.overwriting_bytes(database, key);
    write_encoded(call, database, &value, name_bytes(from, to) + siblings)
}

fn encode(
    call: &Call<'_, '_>,
    entry: &Entry,
    key: &[u8],
    first: Option<Effect<'_>>,
) -> Result<EncodedValue, CommandError> {
    let mut encoder = call.transaction.value_encoder(key);
    first.iter().try_for_each(|it| encoder.push(it))?;
    encoder.push_entry(entry)?;
    Ok(encoder.finish()?)
}
