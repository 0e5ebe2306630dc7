//! Adds a partition to a running transaction, for a script that uses a key which it has not declared.

use coterie_protocol::Version;

use super::Transaction;
use super::group::group_of;
use super::record::Undo;
use crate::engine::Moment;

impl Transaction<'_> {
    /// Locks the partition of a key too, on a single node or in a group. Returns `false` if the transaction must start over instead.
    ///
    /// It never waits, since the partitions that it holds may come later in the lock order.
    pub fn try_extend(&mut self, key: &[u8]) -> bool {
        let id = self.engine.store.partition_of(key);
        let Err(index) = self.guards.binary_search_by_key(&id, |guard| guard.id()) else {
            return self.covers(key);
        };
        if self.is_narrow || self.is_confined() {
            return false;
        }
        let Some(mut guard) = self.engine.store.try_lock(id) else {
            return false;
        };
        if let Some(term) = self.group() {
            let Moment {
                now_ms, database, ..
            } = self.moment;
            // All partitions must see one time, and none goes back.
            if group_of(&guard) != Some(term)
                || guard.merged().contains(database)
                || guard.next_version(now_ms).millis() > now_ms
            {
                return false;
            }
        } else if guard.is_ordered() || !guard.merged().is_empty() {
            return false;
        } else if self.version != Version::ZERO {
            guard.set_time(self.moment.now_ms);
            // Recovery would take an effect that is not newer than its partition for part of a checkpoint.
            if guard.clock().next(self.moment.now_ms) > self.next {
                return false;
            }
        }
        self.guards.insert(index, guard);
        for undo in self.undo.iter_mut().flatten() {
            if let Undo::Key { guard, .. } | Undo::Clear { guard, .. } = undo {
                *guard += usize::from(*guard >= index);
            }
        }
        true
    }
}
