//! Reads the seals of the locked partitions, and applies the effects of another region to them.

use coterie_protocol::DatabaseId;
use coterie_store::ConsistencyMode;
use coterie_store::effect::Effect;
use coterie_store::linearizable::region::{Access, RegionTable};

use super::Transaction;

impl Transaction<'_> {
    /// Returns whether any of the locked partitions refuses clients' writes.
    #[inline(always)]
    pub fn is_sealed(&self) -> bool {
        self.any_partition(|guard| guard.region().access() != Access::Open)
    }

    /// Returns whether any of them is a standby's incomplete copy.
    pub fn is_loading(&self) -> bool {
        self.guards
            .iter()
            .any(|guard| guard.region().access() == Access::Loading)
    }

    /// Returns the table of a key's partition.
    pub fn region(&self, key: &[u8]) -> &RegionTable {
        self.guards[self.guard(key)].region()
    }

    /// Turns to the linearizable databases before any change, although it was begun for an eventually consistent one.
    pub fn show_linearizable(&mut self) {
        debug_assert!(!self.has_changes());
        self.incarnation = None;
        let now_ms = self.moment.now_ms;
        for guard in &mut self.guards {
            guard.show(ConsistencyMode::Linearizable);
            self.moment.now_ms = self.moment.now_ms.max(self.engine.time_in(guard, now_ms));
        }
    }

    /// Stops saving old values, before changes that can't fail.
    pub fn forgo_rollback(&mut self) {
        debug_assert!(!self.has_changes());
        self.undo = None;
    }

    /// Prefetches the keys of some effects, which are all in one partition.
    pub fn prefetch(&self, database: DatabaseId, effects: &[Effect<'_>]) {
        if let [first, _, ..] = effects
            && let Some(key) = first.key()
        {
            self.guards[self.guard(key)]
                .prefetch_keys(database, effects.iter().filter_map(Effect::key));
        }
    }

    /// Swaps two databases in its only partition.
    pub fn swap_in_partition(&mut self, database: DatabaseId, with: DatabaseId) {
        debug_assert!(
            self.guards.len() == 1 && !self.is_eventually_consistent() && self.undo.is_none()
        );
        let effect = Effect::Swap { with };
        let version = self.record(database, &effect);
        // Redis replicas can only swap all partitions at once.
        self.guards[0].break_tap();
        self.guards[0].apply(database, &effect, version, &self.moment.access);
    }
}
