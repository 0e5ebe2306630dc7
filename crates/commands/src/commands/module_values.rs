//! Registers the types of module values, and gives their commands access to keys.

use crate::executor::{Call, CommandError, CommandResult};
use crate::store::Entry;
use crate::store::effect::Effect;
use crate::store::module::{Change, Tag, Value};

/// Makes the types of this build known to the store, which must precede the reading of any data.
pub fn register_types() {
    #[cfg(feature = "json")]
    crate::store::module::register(&coterie_json::JsonType);
}

/// Returns the entry's value; an error if it holds another type.
pub fn value_of<T: Value>(entry: Option<&Entry>) -> Result<Option<&T>, CommandError> {
    match entry.map(|entry| entry.module()?.downcast()) {
        Some(None) => Err(CommandError::WrongType),
        found => Ok(found.flatten()),
    }
}

/// Changes keys of one type, all or none. Each key has one [`Change::Put`], which keeps its expiry, or some edits.
pub fn change(call: &mut Call<'_, '_>, tag: Tag, keys: &[(&[u8], &[Change<'_>])]) -> CommandResult {
    call.allow_modules()?;
    let mut all = Vec::with_capacity(keys.len());
    let mut bytes = 0;
    for &(key, changes) in keys.iter().filter(|it| !it.1.is_empty()) {
        let old = call.transaction.find(call.database, key);
        let expire_at = old.and_then(Entry::expire_at);
        let effects = Vec::from_iter(changes.iter().map(|change| match *change {
            Change::Put(value) => Effect::ModulePut {
                tag,
                key,
                value,
                expire_at,
            },
            Change::Edit(edit) => Effect::ModuleEdit { tag, key, edit },
        }));
        bytes += call.bytes_in_log(&effects);
        all.push(effects);
    }
    call.reserve_bytes(bytes)?;
    for effects in &all {
        call.transaction.apply_all(call.database, effects);
    }
    Ok(())
}
