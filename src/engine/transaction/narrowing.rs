//! Lets a long transaction lock only its keys, and others use the rest of its partitions.
//!
//! The long one takes place when it begins, but its record comes after theirs, which have later versions. They share no
//! key, and no checkpoint can begin in between, so the order of these records does not matter to a recovery.

use coterie_protocol::PartitionId;

use super::Transaction;
use crate::engine::Engine;
use crate::store::PartitionGuard;

/// Largest number of keys to which locks are narrowed. Moving more would take about as long as the command itself.
const KEYS_MAX: usize = 1024;

/// Locks in ascending order of their partitions, of which some are the rest beside a long transaction.
pub(crate) struct Beside<'a>(pub(super) Vec<PartitionGuard<'a>>);

impl Transaction<'_> {
    /// Narrows the locks to these keys where that is possible, before any change. No other key may be used afterwards.
    pub(crate) fn narrow(&mut self, keys: &[&[u8]]) {
        debug_assert!(!self.has_changes());
        if keys.len() > KEYS_MAX {
            return;
        }
        self.is_narrow = true;
        let store = &self.engine.store;
        let partitions: Vec<_> = keys.iter().map(|key| store.partition_of(key)).collect();
        for guard in &mut self.guards {
            let own = (keys.iter().zip(&partitions)).filter(|(_, id)| **id == guard.id());
            let own: Vec<_> = own.map(|(key, _)| *key).collect();
            store.narrow(guard, &own);
        }
    }
}

impl Engine {
    /// Locks the partitions of some keys; of those that long transactions hold, only the rest. Returns `None` if one of these
    /// has not narrowed its lock, or has one of the keys.
    pub(crate) fn lock_beside(&self, keys: &[&[u8]], held: &[PartitionId]) -> Option<Beside<'_>> {
        let keys = keys.iter().map(|key| (self.store.partition_of(key), *key));
        let mut keys: Vec<_> = keys.collect();
        keys.sort_by_cached_key(|(id, _)| (held.contains(id), *id));
        let mut guards = Vec::new();
        for own in keys.chunk_by(|one, next| one.0 == next.0) {
            let id = own[0].0;
            let guard = match held.contains(&id) {
                true => self.store.lock_rest(id)?,
                false => self.store.lock(id),
            };
            if own.iter().any(|(_, key)| guard.lacks(key)) {
                return None;
            }
            guards.push(guard);
        }
        guards.sort_by_key(|guard| guard.id());
        Some(Beside(guards))
    }
}
