//! Adds a partition to a running transaction, for a script that uses a key which it has not declared.

use coterie_protocol::Version;

use super::Transaction;
use super::group::group_of;
use super::record::Undo;
use crate::Moment;

impl Transaction<'_> {
    /// Locks the partition of a key too, on a single node or in a group. Returns `false` if the transaction must start over instead.
    ///
    /// It never waits, since the partitions that it holds may come later in the lock order.
    pub fn try_extend(&mut self, key: &[u8]) -> bool {
        let id = self.engine.store.partition_of(key);
        let Err(index) = self.index_of(id) else {
            return self.covers(key);
        };
        if self.is_narrow || self.is_confined() {
            return false;
        }
        let Some(mut guard) = self.engine.store.try_lock(id) else {
            return false;
        };
        let Moment {
            now_ms, database, ..
        } = self.moment;
        let is_alike = match self.group() {
            Some(term) => {
                group_of(&guard) == Some(term) && !guard.eventual_databases().contains(database)
            }
            None => !guard.is_linearizable_replica() && guard.eventual_databases().is_empty(),
        };
        // All partitions must see one time, and none goes back.
        if !is_alike || self.engine.time_in(&mut guard, now_ms) > now_ms {
            return false;
        }
        if self.version != Version::ZERO {
            let version = match guard.is_linearizable_replica() {
                true => guard.next_version(now_ms),
                // Recovery would take an effect that is not newer than its partition for part of a checkpoint.
                false if guard.clock().next(now_ms) > self.next => return false,
                false => self.version,
            };
            if self.undo.is_some() {
                guard.begin_journal();
            }
            guard.set_change_time(self.engine.timing(version, now_ms).time_ms);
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
