//! The load of each slot.

use std::sync::OnceLock;

use coterie_protocol::Slot;
use coterie_protocol::slot::SLOTS;

use super::{Load, Sum};

/// Sums for all slots. They take 384 KiB, from the first command that is counted.
#[derive(Default)]
pub struct SlotLoads(OnceLock<Box<[Sum]>>);

impl SlotLoads {
    /// Adds to the load of a slot.
    pub fn add(&self, slot: Slot, load: Load) {
        let new = || (0..SLOTS).map(|_| Sum::default()).collect();
        self.0.get_or_init(new)[usize::from(slot.number())].add(load);
    }

    /// Returns the load of the slot with this number.
    pub fn get(&self, slot: u16) -> Load {
        let sum = self.0.get().and_then(|sums| sums.get(usize::from(slot)));
        sum.map(Sum::get).unwrap_or_default()
    }

    /// Sets all loads to 0.
    pub fn reset(&self) {
        self.0.get().into_iter().flatten().for_each(Sum::reset);
    }
}
