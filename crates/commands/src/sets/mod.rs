//! Sets: distinct members at one key.

mod algebra;
mod expiry;
mod expiry_table;
mod members;
mod random;
mod table;

pub(crate) use algebra::{HASHED_BYTES, take_small};
pub use expiry_table::COMMANDS as EXPIRY_COMMANDS;
pub use table::COMMANDS;

use coterie_executor::{Call, CommandError, CommandResult};
use coterie_store::effect::Effect;
use coterie_store::{Kind, SetView, element_effect};

use crate::value::set_of;

/// Returns the set at the call's key and counts the access (LRU or LFU).
fn set<'t>(call: &'t mut Call<'_, '_>) -> Result<Option<SetView<'t>>, CommandError> {
    set_of(call.transaction.get(call.database, call.request.arg(1)))
}

/// Returns the effect that adds a member, which then expires `at` some time or never.
#[inline]
fn added<'a>(key: &'a [u8], member: &'a [u8], at: Option<u64>) -> Effect<'a> {
    element_effect(Kind::Set, key, (member, b"", at))
}

/// Returns the effect that removes a member.
fn removed<'a>(key: &'a [u8], member: &'a [u8]) -> Effect<'a> {
    Effect::ElementDelete {
        kind: Kind::Set,
        key,
        element: member,
    }
}

/// Applies effects to one key, if there are any.
fn change(call: &mut Call<'_, '_>, effects: &[Effect<'_>]) -> CommandResult {
    if !effects.is_empty() {
        call.reserve(effects, 0)?;
        call.transaction.apply_all(call.database, effects);
    }
    Ok(())
}
