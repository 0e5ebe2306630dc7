//! Tells which short effects take long to apply.

use coterie_protocol::DatabaseId;

use super::Partition;
use crate::Entry;
use crate::effect::{Effect, Kind};
use crate::value::collection::Bounds;

/// This many members are removed, or bytes padded, in a few milliseconds at most.
const MEMBERS_MAX: usize = 16 * 1024;
const PADDING_MAX: u64 = 1 << 20;
/// No member of a large sorted set takes less memory.
const MEMBER_BYTES_MIN: usize = 32;

impl Effect<'_> {
    /// Returns whether [`Partition::takes_long`] may be true of it.
    #[inline]
    pub fn may_take_long(&self) -> bool {
        match *self {
            // Lists and streams lose whole blocks.
            Effect::RangeDelete { kind, .. } => kind == Kind::SortedSet,
            Effect::PutPadded { offset, .. } | Effect::Splice { offset, .. } => {
                offset > PADDING_MAX
            }
            // A stream may have many pending entries.
            _ => self.copied_key().is_some(),
        }
    }
}

impl Partition {
    /// Returns whether an effect removes very many members one by one, pads a string by very many bytes, or goes through another key.
    pub fn takes_long(&self, database: DatabaseId, effect: &Effect<'_>) -> bool {
        let Some(key) = effect.key().filter(|_| effect.may_take_long()) else {
            return false;
        };
        let entry = self.find(database, key, 0);
        match *effect {
            Effect::Splice { offset, .. } => {
                let string = entry.filter(|entry| entry.kind() == Kind::String);
                offset > PADDING_MAX + string.map_or(0, |entry| entry.value_bytes() as u64)
            }
            Effect::RangeDelete { .. } if entry.is_some_and(Entry::is_cold) => {
                entry.map_or(0, Entry::value_bytes) > MEMBERS_MAX * MEMBER_BYTES_MIN
            }
            Effect::RangeDelete { .. } => (entry.and_then(Entry::collection))
                .zip(Bounds::of(effect))
                .is_some_and(|(set, bounds)| set.indices(bounds).len() > MEMBERS_MAX),
            Effect::Rename { within, from, .. } => {
                self.is_walked() || self.is_tapped() || self.find_stub(within, from).is_some()
            }
            _ => true,
        }
    }
}
