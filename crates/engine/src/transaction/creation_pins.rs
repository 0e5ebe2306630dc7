//! Bounds the memory that `WATCH` takes for absent keys. A leader does not learn when a watch ends.

use std::sync::atomic::Ordering::Relaxed;

use crate::Engine;

/// A pin outlasts at least this many later ones, in whichever partitions they are.
const PINS_KEPT: usize = 100_000;

impl Engine {
    pub(crate) fn note_creation_pin(&self) {
        self.new_creation_pins.fetch_add(1, Relaxed);
    }

    /// Drops the older pins once there are enough new ones. To be called now and then.
    pub fn age_creation_pins(&self) {
        if self.new_creation_pins.load(Relaxed) >= PINS_KEPT {
            let partitions = self.store.ids().filter_map(|id| self.lock_available(id));
            partitions.for_each(|mut it| it.age_creation_pins());
            self.new_creation_pins.store(0, Relaxed);
        }
    }
}
