//! Rebuilds a damaged key of a linearizable database from another replica (R20).
//!
//! Replicas with the same position have the same keys. So the key's value at any position of this replica's history, and the
//! changes in the own WAL since then, give its present value. Like spilling, the repair is no change, and is not logged.

use coterie_consensus::{Position, Term};
use coterie_protocol::{DatabaseId, Incarnation, PartitionId, Stamp};
use coterie_store::effect::{Stamped, Timing};
use coterie_store::value::module::Derived;
use coterie_store::{AccessClock, ConsistencyMode, Partition, PartitionGuard};

use crate::Engine;
use crate::checkpoint::restore_plain;
use crate::linearizable::deferred::Deferred;
use crate::linearizable::history::History;
use crate::records::payloads::LoggedChange;

/// Returns the position of a replica if that determines the keys of a database.
fn shared_position(guard: &PartitionGuard<'_>, database: DatabaseId) -> Option<Position> {
    let replica = guard.replica().filter(|it| it.standing().is_complete())?;
    let is_linearizable = guard.mode_of(database) == ConsistencyMode::Linearizable;
    (is_linearizable && replica.position().term > Term::ZERO).then(|| replica.position())
}

/// A key that is being rebuilt. Its methods block, and return `None` if the attempt has failed.
pub struct Repair {
    id: PartitionId,
    database: DatabaseId,
    key: Vec<u8>,
    scratch: Box<Partition>,
}

impl Engine {
    /// Returns this replica's position, and a snapshot that has a key unless it is absent. Blocks.
    pub fn snapshot_of_key(
        &self,
        database: DatabaseId,
        key: &[u8],
    ) -> Option<(Position, Deferred)> {
        let mut guard = self.store.lock(self.store.partition_of(key));
        // The position has to account for all that has expired.
        self.log_pending_time(&mut guard);
        if guard.is_led() && guard.is_time_untold() {
            return None;
        }
        let position = shared_position(&guard, database)?;
        let mut snapshot = Deferred::new(self, database, Derived::Included);
        if let Some(entry) = guard.find(database, key, 0)
            && !snapshot.add(&guard, entry)
        {
            snapshot.add_whole(&guard, entry);
        }
        // Every value of a linearizable database can be split, so none goes to this block.
        snapshot.unlock(self, guard, &mut Vec::new());
        Some((position, snapshot))
    }
}

impl Repair {
    pub fn begin(engine: &Engine, database: DatabaseId, key: Vec<u8>) -> Option<Self> {
        let id = engine.store.partition_of(&key);
        let guard = engine.store.lock(id);
        shared_position(&guard, database)?;
        Some(Repair {
            id,
            database,
            key,
            scratch: Box::new(guard.scratch()),
        })
    }

    /// Adds the next block of another replica's snapshot.
    pub fn add(mut self, engine: &Engine, block: &[u8]) -> Option<Self> {
        engine.block_for_memory();
        restore_plain(&mut self.scratch, block, &AccessClock::new(0, None)).ok()?;
        self.spill(engine)?;
        Some(self)
    }

    fn spill(&mut self, engine: &Engine) -> Option<()> {
        drop(self.scratch.take_garbage());
        engine
            .spill_scratch(&mut self.scratch, self.database, &self.key)
            .ok()
    }

    /// Replays the changes since the position of the snapshot, and replaces the key if it is still damaged.
    pub fn finish(mut self, engine: &Engine, from: Position) -> Option<()> {
        let mut guard = engine.store.lock(self.id);
        if shared_position(&guard, self.database)? != from {
            drop(guard);
            let mut history = engine.history(std::iter::once((self.id, from))).ok()?;
            while self.replay(engine, &mut history)? {
                self.spill(engine)?;
            }
            // Without the lock, the replay would never catch up with a busy partition.
            guard = engine.store.lock(self.id);
            while self.replay(engine, &mut history)? {}
            let reached = (history.base(self.id)?, history.position(self.id)?);
            if reached != (from, shared_position(&guard, self.database)?) {
                return None;
            }
        }
        guard.repair_from(self.database, &self.key, &mut self.scratch);
        Some(())
    }

    /// Replays a slice of the WAL. Returns whether more is left.
    fn replay(&mut self, engine: &Engine, history: &mut History) -> Option<bool> {
        let mut is_valid = true;
        let has_more = history.read(engine.log.appended(), |_, change| {
            is_valid &= self.apply(&change).is_some()
        });
        is_valid.then_some(has_more)
    }

    fn apply(&mut self, change: &LoggedChange<'_>) -> Option<()> {
        coterie_base::test_hooks::inject_bug!(RepairsWithoutReplay, return Some(()));
        let (access, version) = (AccessClock::new(0, None), change.version);
        self.scratch
            .begin_change(version, version, Timing::of(change.effects));
        let first = Stamp::new(version, Incarnation::default());
        for effect in Stamped::new(change.database, first, change.effects) {
            let (database, effect, Stamp { version, .. }) = effect.ok()?;
            if effect.needs_missing_key(database, |within, key| {
                within == self.database && key == self.key
            }) {
                return None;
            }
            if database == self.database && effect.key().is_none_or(|key| key == self.key) {
                self.scratch.apply(database, &effect, version, &access);
            }
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use coterie_store::effect::Effect;

    use super::*;

    #[test]
    fn only_a_copy_to_its_own_key_fails_a_repair() {
        let (id, database) = (PartitionId(0), DatabaseId::DEFAULT);
        let mut repair = Repair {
            id,
            database,
            key: b"own".to_vec(),
            scratch: Box::new(Partition::new(id, 0)),
        };
        for (from, to) in [("a", "b"), ("own", "b"), ("a", "own")] {
            let mut effects = Vec::new();
            let (key, within, from) = (to.as_bytes(), database, from.as_bytes());
            Effect::Copy { key, within, from }.encode(&mut effects);
            let change = LoggedChange::untimed(Position::from_bits((0, 0)), &effects);
            assert_eq!(repair.apply(&change).is_none(), to == "own");
        }
    }
}
