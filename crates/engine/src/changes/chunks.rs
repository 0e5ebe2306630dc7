//! Copies keys as plain effects, a few at a time, for the snapshots of the change feed.

use coterie_base::test_hooks::batch_limit;
use coterie_consensus::Position;
use coterie_disk::wal::LogOffset;
use coterie_protocol::{DatabaseId, PartitionId, Version};
use coterie_store::effect::{Effect, Effects};
use coterie_store::partition::pinned::UnreadableKey;
use coterie_store::value::module::Derived;
use coterie_store::{Entry, Partition, PartitionGuard};

use crate::checkpoint::{begin_plain, into_effects};
use crate::linearizable::deferred::{Deferred, OnDamage};
use crate::linearizable::snapshot_transfer::SLICE_BYTES;
use crate::{Engine, SnapshotChunk};

/// A chunk is handed out in parts of about this size.
const PART_BYTES: usize = 256 << 10;

/// Keys of one database, as they were at one point of the log. Cold and large values are read only as they are needed.
pub struct Chunk {
    snapshot: SnapshotChunk,
    deferred: Deferred,
    effects: Vec<u8>,
    /// Number of bytes of `effects` that were handed out.
    taken: usize,
}

impl Engine {
    /// Returns the keys that `choose` adds while the partition is locked. Blocks.
    pub fn chunk(
        &self,
        partition: PartitionId,
        database: DatabaseId,
        choose: &mut dyn FnMut(&mut PartitionGuard<'_>, &mut Chunk),
    ) -> Chunk {
        let mut guard = self.store.lock_for(partition, database);
        let mut chunk = Chunk {
            snapshot: SnapshotChunk {
                database,
                from: 0,
                to: None,
                block: Vec::new(),
                at: self.log.appended(),
                position: Position::ZERO,
                version: guard.version(),
                operations: None,
            },
            deferred: Deferred::new(self, database, Derived::Omitted),
            effects: Vec::new(),
            taken: 0,
        };
        begin_plain(database, &mut chunk.snapshot.block);
        choose(&mut guard, &mut chunk);
        guard.show(guard.mode_of(database));
        chunk
            .deferred
            .unlock(self, guard, &mut chunk.snapshot.block);
        chunk
    }
}

impl Chunk {
    /// Returns the end of the log when it was taken.
    pub fn offset(&self) -> LogOffset {
        self.snapshot.at
    }

    pub fn version(&self) -> Version {
        self.snapshot.version
    }

    pub fn database(&self) -> DatabaseId {
        self.snapshot.database
    }

    pub fn add(&mut self, partition: &Partition, entry: &Entry) {
        self.deferred
            .add_or_put(partition, entry, &mut self.snapshot.block);
    }

    /// Gives each string that is added later one effect, since a watcher expects its value in one event.
    pub fn keep_strings_whole(&mut self) {
        self.deferred.splits_strings = false;
    }

    /// Adds the deletion of a key, which comes before all values.
    pub fn delete(&mut self, key: &[u8]) {
        Effect::Delete { key }.encode(&mut self.effects);
    }

    /// Returns the size of the effects that it holds in memory.
    pub fn bytes(&self) -> usize {
        self.snapshot.block.len() + self.effects.len()
    }

    pub fn is_full(&self) -> bool {
        self.bytes() > batch_limit(SLICE_BYTES) || self.deferred.is_full()
    }

    /// Returns its next effects, and whether they are the last. Blocks.
    pub fn next_part(
        &mut self,
        engine: &Engine,
        on_damage: OnDamage,
    ) -> Result<(&[u8], bool), UnreadableKey> {
        if self.taken == self.effects.len() {
            self.effects.clear();
            self.taken = 0;
        }
        if self.taken == 0 {
            let mut block = std::mem::take(&mut self.snapshot.block);
            self.deferred.encode_next(engine, on_damage, &mut block)?;
            let deletions = std::mem::replace(&mut self.effects, into_effects(block));
            self.effects.splice(..0, deletions);
        }
        let (start, mut end) = (self.taken, self.effects.len());
        if end - start > 2 * PART_BYTES {
            let mut effects = Effects::new(self.snapshot.database, &self.effects[start..]);
            while effects.consumed() < PART_BYTES && effects.next().is_some() {}
            end = start + effects.consumed();
        }
        self.taken = end;
        let is_last = end == self.effects.len() && self.deferred.is_empty();
        Ok((&self.effects[start..end], is_last))
    }
}
