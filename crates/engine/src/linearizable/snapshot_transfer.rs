//! Snapshot transfer: replaces a replica of a linearizable partition with its leader's data, chunk by chunk (R7).

use std::sync::Arc;

use coterie_consensus::{Outdated, Position, Term};
use coterie_disk::wal::LogOffset;
use coterie_protocol::{DatabaseId, PartitionId, Version};
use coterie_store::effect::Effect;
use coterie_store::value::module::Derived;
use coterie_store::{AccessClock, Partition, PartitionGuard};

use crate::checkpoint::{begin_plain, encode_entry, entries_of, restore_plain};
use crate::linearizable::deferred::{Deferred, OnDamage};
use crate::records::payloads::numbers;
use crate::records::{Problem, SNAPSHOT_CHUNK};
use crate::transaction::long_commands::Needs;
use crate::{Engine, TakesLong};

/// Target size of a snapshot chunk, in bytes.
pub(crate) const SLICE_BYTES: usize = 64 * 1024;
/// Size of a value or a chunk from which it takes long to encode or restore, in bytes.
pub const LONG_CHUNK_BYTES: usize = 1 << 20;

/// A range of a partition's keys, as its leader sends it.
pub struct SnapshotChunk {
    /// Database of the keys.
    pub database: DatabaseId,
    /// The first position that it covers.
    pub from: u64,
    /// The first position after it; `None` for the end of the database.
    pub to: Option<u64>,
    /// The keys, as in a checkpoint.
    pub block: Vec<u8>,
    /// End of the log when it was read: everything up to there comes before the chunk.
    pub at: LogOffset,
    /// The last change of the partition by then.
    pub position: Position,
    /// Its version.
    pub version: Version,
    /// With the last chunk: effects that state the partition's time, and which requests were executed lately.
    pub operations: Option<Vec<u8>>,
}

impl Engine {
    /// Returns the next snapshot chunk of a partition that this node leads in a term. `None` if it leads it no
    /// more, or a value on disk is unreadable. While a large value is encoded, requests go on beside it.
    pub fn next_chunk(
        &self,
        partition: PartitionId,
        term: Term,
        from: (DatabaseId, u64),
    ) -> Option<SnapshotChunk> {
        let (mut chunk, mut deferred) = self.next_unread_chunk(partition, term, from)?;
        while !deferred.is_empty() {
            deferred
                .encode_next(self, OnDamage::Fail, &mut chunk.block)
                .ok()?;
        }
        Some(chunk)
    }

    /// The same, but leaves the deferred keys to the caller.
    fn next_unread_chunk(
        &self,
        partition: PartitionId,
        term: Term,
        from: (DatabaseId, u64),
    ) -> Option<(SnapshotChunk, Deferred)> {
        let mut guard = self.store.lock(partition);
        let (mut chunk, mut deferred) = self.begin_chunk(&guard, term, from)?;
        if deferred.has_locked() {
            deferred.add_locked(self, &mut guard, &mut chunk.block);
        }
        Some((chunk, deferred))
    }

    /// The same as work for another thread, which counts as a long command from now on.
    pub fn next_long_chunk(
        self: &Arc<Self>,
        partition: PartitionId,
        term: Term,
        from: (DatabaseId, u64),
    ) -> impl FnOnce() -> Option<(SnapshotChunk, Deferred)> + use<> {
        let running = self.long_commands.begin(Needs::Some(vec![partition]));
        let engine = self.clone();
        move || {
            running.enter();
            engine.next_unread_chunk(partition, term, from)
        }
    }

    /// The same, unless that would hold up the thread.
    pub fn next_short_chunk(
        &self,
        partition: PartitionId,
        term: Term,
        from: (DatabaseId, u64),
    ) -> Result<Option<(SnapshotChunk, Deferred)>, TakesLong> {
        if self.long_commands.holds(partition) {
            return Err(TakesLong);
        }
        match self.begin_chunk(&self.store.lock(partition), term, from) {
            Some((_, deferred)) if deferred.has_locked() => Err(TakesLong),
            begun => Ok(begun),
        }
    }

    /// Returns the next chunk without its deferred values.
    fn begin_chunk(
        &self,
        guard: &PartitionGuard<'_>,
        term: Term,
        (database, from): (DatabaseId, u64),
    ) -> Option<(SnapshotChunk, Deferred)> {
        let replica = guard
            .replica()
            .filter(|replica| replica.leads() && replica.voted_term() == term)?;
        let mut block = Vec::new();
        begin_plain(database, &mut block);
        let mut deferred = Deferred::new(self, database, Derived::Included);
        let to = guard.scan_entries(database, from, |entry| {
            deferred.add_or_put(guard, entry, &mut block);
            block.len() > SLICE_BYTES || deferred.is_full()
        });
        let is_last = to.is_none() && u32::from(database.0) + 1 >= self.store.databases();
        let operations = is_last.then(|| self.last_effects(guard));
        let chunk = SnapshotChunk {
            version: guard.version(),
            operations,
            database,
            from,
            to,
            block,
            at: self.log.appended(),
            position: replica.position(),
        };
        Some((chunk, deferred))
    }

    /// Returns the effects that end a resynchronization, at the partition's version.
    pub(crate) fn last_effects(&self, partition: &Partition) -> Vec<u8> {
        let mut effects = Vec::new();
        self.timing(partition.version(), partition.time())
            .encode(&mut effects);
        partition.encode_requests(&mut effects);
        effects
    }

    /// Begins to receive a snapshot from the leader of a term.
    ///
    /// # Errors
    /// The replica has voted in a later term, or is in sync in this one.
    pub fn begin_snapshot_transfer(
        &self,
        partition: PartitionId,
        term: Term,
    ) -> Result<(), Outdated> {
        self.begin_resync(partition, term)?;
        self.store.departed().note_discarded(partition);
        Ok(())
    }

    /// Returns a block that deletes the keys which an interrupted partial resynchronization has left wrong, if there are any.
    /// Their versions are those of the leader, so they could pass for intact values later.
    pub fn deletions_of_diverged(&self, partition: PartitionId) -> Option<Vec<u8>> {
        let guard = self.store.lock(partition);
        let keys = &guard.progress().filter(|it| !it.keys.is_empty())?.keys;
        let mut block = Vec::new();
        begin_plain(DatabaseId::DEFAULT, &mut block);
        encode_entry((Version::ZERO, 0), &mut block, |block| {
            block.append(&mut keys.deletions())
        });
        Some(block)
    }

    /// Begins a full or partial resynchronization.
    pub(crate) fn begin_resync(&self, partition: PartitionId, term: Term) -> Result<(), Outdated> {
        if term.is_grouped()
            && self
                .replica_of(partition)
                .begin_snapshot_transfer(term)
                .is_ok()
        {
            self.note_prior_votes(term);
            self.mark_behind(term);
        }
        let mut guard = self.store.lock(partition);
        guard.change_replica(|replica| replica.begin_snapshot_transfer(term))?;
        self.log_replica(&mut guard);
        Ok(())
    }

    /// Replaces a range of keys with a snapshot chunk from the leader of a term. Returns `None` if the replica no longer receives
    /// that leader's snapshot.
    pub fn take_chunk(
        &self,
        partition: PartitionId,
        term: Term,
        (from, to): (u64, u64),
        block: &[u8],
    ) -> Result<Option<LogOffset>, Problem> {
        let mut payload = Vec::with_capacity(block.len() + 16);
        payload.extend_from_slice(&from.to_le_bytes());
        payload.extend_from_slice(&to.to_le_bytes());
        payload.extend_from_slice(block);
        let mut guard = self.store.lock(partition);
        if !guard
            .replica()
            .is_some_and(|replica| replica.is_receiving_snapshot_in(term))
        {
            return Ok(None);
        }
        let has_part = has_part(block);
        // A chunk without a range may continue a list that has been spilled meanwhile.
        let is_long = block.len() > LONG_CHUNK_BYTES
            || has_part
            || from == to && (guard.may_have_stubs() || continues_module(block));
        let held = is_long.then(|| self.hold_for_long(&guard));
        let access = self.access_at(guard.time());
        coterie_base::test_hooks::inject_bug!(
            SnapshotWithoutChunks,
            return Ok(Some(self.log.appended()))
        );
        replace_part(&mut guard, &payload, &access)?;
        let own = self.log_linearizable(&mut guard, SNAPSHOT_CHUNK, &payload);
        drop(held);
        // The next parts wait until the value that they replace is freed, since there may be no room for both.
        let replaced = has_part.then(|| guard.take_garbage());
        self.free(guard);
        drop(replaced);
        Ok(Some(own))
    }

    /// Ends a snapshot transfer, after which the replica has everything up to this position. Returns whether it is in sync now.
    pub fn end_snapshot_transfer(&self, partition: PartitionId, position: Position) -> bool {
        if position.term.is_grouped()
            && self
                .replica_of(partition)
                .is_receiving_snapshot_in(position.term)
        {
            self.mark_behind(position.term);
        }
        let mut guard = self.store.lock(partition);
        let is_in_sync = guard.change_replica(|replica| replica.end_snapshot_transfer(position));
        self.log_replica(&mut guard);
        if guard.cold_totals().damaged > 0 {
            self.tiering().ask_for_repair();
        }
        let databases: Vec<DatabaseId> = guard.databases().collect();
        drop(guard);
        // Clients that remember keys don't know which of them are others now.
        let mut cleared = Vec::new();
        Effect::Clear.encode(&mut cleared);
        for database in databases {
            self.notify_remote_changes([(database, &cleared[..])]);
        }
        is_in_sync
    }
}

/// Returns whether a block has a part of a large value that others follow. The first may take long to make room for them.
pub fn has_part(block: &[u8]) -> bool {
    let mut unversioned = entries_of(block)
        .into_iter()
        .filter(|it| it.version == Version::ZERO);
    unversioned.any(|it| !matches!(it.first_effect(), Some(Effect::Delete { .. })))
}

/// Returns whether a block has a further part of a module value. A short one may complete a large graph, which takes long.
pub fn continues_module(block: &[u8]) -> bool {
    entries_of(block)
        .iter()
        .any(|it| matches!(it.first_effect(), Some(Effect::ModuleEdit { .. })))
}

/// Applies the payload of a [`SNAPSHOT_CHUNK`] record.
pub(crate) fn replace_part(
    partition: &mut Partition,
    payload: &[u8],
    access: &AccessClock,
) -> Result<(), Problem> {
    let [from, to] = numbers(payload).ok_or(Problem::Block)?;
    let block = &payload[16..];
    let database = block.get(1..3).and_then(|bytes| bytes.try_into().ok());
    let database = DatabaseId(u16::from_le_bytes(database.ok_or(Problem::Block)?));
    partition.clear_range(database, from, (to < u64::MAX).then_some(to));
    restore_plain(partition, block, access)?;
    Ok(())
}
