//! Merges changes of HyperLogLog sketches.

use coterie_protocol::DatabaseId;

use crate::Partition;
use crate::effect::Effect;
use crate::value::state::next_base;

impl Partition {
    /// Returns the effect that stores this sketch, made from the current value of a key.
    pub fn next_sketch<'k>(
        &self,
        database: DatabaseId,
        key: &'k [u8],
        value: &'k [u8],
    ) -> Effect<'k> {
        let base = next_base(self.known(database, key), self.context(database));
        Effect::Sketch { key, base, value }
    }
}
