//! Hashes: fields with values at one key.

mod expiry;
mod expiry_table;
mod many;
mod number;
mod random;
mod scan;
mod single;
mod table;
mod timed;

pub use expiry_table::COMMANDS as EXPIRY_COMMANDS;
pub use table::COMMANDS;

use coterie_executor::{Call, CommandError};
use coterie_store::effect::Effect;
use coterie_store::{HashView, Kind};
use smallvec::SmallVec;

use crate::value::hash_of;

/// Returns the hash at the call's key and counts the access (LRU or LFU).
fn hash<'t>(call: &'t mut Call<'_, '_>) -> Result<Option<HashView<'t>>, CommandError> {
    hash_of(call.transaction.get(call.database, call.request.arg(1)))
}

/// Sets fields of the hash at the call's key, which is created if missing, and sends `event`. Returns the number of
/// new fields; 0 in an eventually consistent database.
fn set_fields<'a>(
    call: &mut Call<'_, '_>,
    pairs: impl Iterator<Item = (&'a [u8], &'a [u8])> + Clone,
    event: &'static str,
) -> Result<usize, CommandError> {
    let key = call.request.arg(1);
    let kind = Kind::Hash;
    let sets = pairs.clone().map(|(element, value)| Effect::ElementSet {
        kind,
        key,
        element,
        value,
    });
    let effects: SmallVec<Effect<'_>, 1> = sets.collect();
    // The log repeats the key for each field, so more room may be needed than was reserved for the arguments.
    call.reserve(&effects, 0)?;
    let added = call.transaction.apply_counting(call.database, &effects);
    call.notify_fields(event, key, pairs.map(|it| it.0));
    Ok(added)
}
