//! Applies changes to a partition with a tap, which must see the state before each effect.

use coterie_protocol::{DatabaseId, Version};

use super::Partition;
use crate::effect::{Effect, Kind};
use crate::{AccessClock, Entry};

impl Partition {
    /// Propagates an effect that is about to be applied, after the removal of what it would find expired.
    #[cold]
    pub(crate) fn propagate_after_expiry(
        &mut self,
        database: DatabaseId,
        effect: &Effect<'_>,
        version: Version,
    ) {
        let Some(key) = effect.key() else { return };
        if effect.edited_kind().is_some_and(|it| it != Kind::String) {
            self.remove_expired(database, key, version);
        }
        self.preserve(database, key);
        self.require_for(database, effect);
        self.propagate(database, effect);
    }

    /// Does the work of [`Partition::set_elements`].
    #[cold]
    pub(crate) fn set_one_by_one(
        &mut self,
        (database, key, kind): (DatabaseId, &[u8], Kind),
        effects: &[Effect<'_>],
        (version, access): (Version, &AccessClock),
    ) -> usize {
        let count = |partition: &Partition| {
            let entry = partition.find(database, key, 0);
            (entry.filter(|entry| entry.kind() == kind && !entry.is_damaged()))
                .map_or(0, Entry::element_count)
        };
        self.preserve(database, key);
        self.require(database, key, kind);
        let before = count(self);
        for effect in effects {
            self.apply(database, effect, version, access);
        }
        count(self).saturating_sub(before)
    }
}
