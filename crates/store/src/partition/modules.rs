//! Applies changes to the module values of a partition.

use coterie_protocol::{DatabaseId, Incarnation, Version};

use crate::effect::{Effect, Kind, StringEncoding};
use crate::value::module::partial::{Part, Partial};
use crate::value::module::{ValueType, decode, edit};
use crate::value::stub::damaged;
use crate::{AccessClock, Entry, Partition, Parts};

impl Partition {
    /// Like [`Partition::find`], but without a search for a module value that [`Partition::get`] has just returned.
    #[inline]
    pub fn find_again(&self, database: DatabaseId, key: &[u8], now_ms: u64) -> Option<&Entry> {
        let last = self.keyspace(database)?.just_found(key);
        last.filter(|it| it.own_module().is_some() && !it.is_expired(now_ms))
            .or_else(|| self.find(database, key, now_ms))
    }

    /// Returns whether an effect is a part that its key does not wait for. Recovery replays the records of a resynchronization
    /// whatever the versions say, so over a checkpoint that may have the part, and later edits too.
    pub(crate) fn is_stale_part(&self, database: DatabaseId, effect: &Effect<'_>) -> bool {
        let Effect::ModuleEdit {
            tag: Partial::TAG,
            key,
            edit,
        } = *effect
        else {
            return false;
        };
        let value = self.find(database, key, 0).and_then(Entry::own_module);
        Part::decode(edit).is_ok_and(|part| !value.is_some_and(|it| part.continues(&**it)))
    }

    /// Applies an [`Effect::ModulePut`] or an [`Effect::ModuleEdit`].
    pub(crate) fn apply_module(
        &mut self,
        database: DatabaseId,
        effect: &Effect<'_>,
        (version, access): (Version, &AccessClock),
    ) {
        let mut is_notable = true;
        let outcome = match *effect {
            Effect::ModulePut {
                tag,
                key,
                value,
                expire_at,
            } => {
                let empty = Parts {
                    key,
                    value: &[],
                    encoding: StringEncoding::Raw,
                    expire_at,
                    version,
                    incarnation: Incarnation::default(),
                    access: access.initial(),
                };
                self.put(database, &empty, access);
                decode(tag, value)
                    .map(|value| self.update(database, key, version, |it| it.set_module(value)))
            }
            Effect::ModuleEdit {
                tag,
                key,
                edit: bytes,
            } => {
                self.require(database, key, Kind::String);
                let mut outcome = Ok(());
                let is_indexed = tag
                    .data_type()
                    .is_some_and(|it| it.may_change_indexes(bytes));
                // A replay may find the key missing, or of another type.
                self.update_marking(is_indexed, (database, key), version, |entry| {
                    if let Some(value) = entry.module_mut().filter(|it| it.data_type().tag() == tag)
                    {
                        outcome = edit(value, bytes)
                            .map_err(|_| Box::new(damaged(ValueType::Module(tag))));
                        is_notable =
                            outcome.is_ok() && crate::partition::maintenance::is_notable(&**value);
                    }
                });
                outcome
            }
            _ => return debug_assert!(false, "not a module effect"),
        };
        if let (Err(stub), Some(key)) = (outcome, effect.key()) {
            self.replace_by_stub(database, key, *stub);
        } else if is_notable && let Some(key) = effect.key() {
            self.note_module(database, key);
        }
    }
}
