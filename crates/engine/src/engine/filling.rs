//! Fills a copy of an ordered partition from its leader's, piece by piece (R7).

use std::sync::Arc;

use coterie_protocol::{DatabaseId, PartitionId, Version};

use super::checkpoint::{begin_plain, encode_entry, entries_of, restore_plain};
use super::deferred::{Deferred, OnDamage};
use super::long_commands::Needs;
use super::ordered::numbers;
use super::records::FILLED;
use super::recovery::Problem;
use super::{Engine, TakesLong};
use crate::order::{Outdated, Position, Term};
use crate::store::effect::Effect;
use crate::store::module::Derived;
use crate::store::{AccessClock, Entry, Partition, PartitionGuard};
use crate::wal::LogOffset;

/// Size of the part of a copy that is sent at a time, in bytes.
pub(super) const SLICE_BYTES: usize = 64 * 1024;
/// Size of a value or a piece from which it takes long to encode or restore, in bytes.
pub const LONG_PIECE_BYTES: usize = 1 << 20;

/// Part of a copy, as its leader sends it.
pub struct Piece {
    /// Database of the keys.
    pub database: DatabaseId,
    /// The first position that it covers.
    pub from: u64,
    /// The first position after it; `None` for the end of the database.
    pub to: Option<u64>,
    /// The keys, as in a checkpoint.
    pub block: Vec<u8>,
    /// End of the log when it was read: everything up to there comes before the piece.
    pub at: LogOffset,
    /// The last change of the partition by then.
    pub position: Position,
    /// Its version.
    pub version: Version,
    /// With the last part: effects that tell the time, and which requests were executed lately.
    pub operations: Option<Vec<u8>>,
}

impl Engine {
    /// Returns the next part of a partition that this node leads in a term, to fill another copy. `None` if it leads it no
    /// more, or a value on disk is unreadable. While a large value is encoded, requests go on beside it.
    pub fn next_piece(
        &self,
        partition: PartitionId,
        term: Term,
        from: (DatabaseId, u64),
    ) -> Option<Piece> {
        let (mut piece, mut deferred) = self.next_unread_piece(partition, term, from)?;
        while !deferred.is_empty() {
            deferred
                .encode_next(self, OnDamage::Fail, &mut piece.block)
                .ok()?;
        }
        Some(piece)
    }

    /// The same, but leaves the deferred keys to the caller.
    fn next_unread_piece(
        &self,
        partition: PartitionId,
        term: Term,
        from: (DatabaseId, u64),
    ) -> Option<(Piece, Deferred)> {
        let mut guard = self.store.lock(partition);
        let (mut piece, mut deferred, large) = self.begin_piece(&guard, term, from)?;
        if !large.is_empty() {
            self.add_large(&mut guard, &large, &mut piece, &mut deferred);
        }
        Some((piece, deferred))
    }

    /// The same as work for another thread, which counts as a long command from now on.
    pub fn next_long_piece(
        self: &Arc<Self>,
        partition: PartitionId,
        term: Term,
        from: (DatabaseId, u64),
    ) -> impl FnOnce() -> Option<(Piece, Deferred)> + use<> {
        let running = self.long_commands.begin(Needs::Some(vec![partition]));
        let engine = self.clone();
        move || {
            running.enter();
            engine.next_unread_piece(partition, term, from)
        }
    }

    /// The same, unless that would hold up the thread.
    pub fn next_short_piece(
        &self,
        partition: PartitionId,
        term: Term,
        from: (DatabaseId, u64),
    ) -> Result<Option<(Piece, Deferred)>, TakesLong> {
        if self.long_commands.holds(partition) {
            return Err(TakesLong);
        }
        match self.begin_piece(&self.store.lock(partition), term, from) {
            Some((_, _, large)) if !large.is_empty() => Err(TakesLong),
            begun => Ok(begun.map(|(piece, deferred, _)| (piece, deferred))),
        }
    }

    /// Adds large values to a piece, as a long command that locks only their keys.
    pub(super) fn add_large<'e>(
        &'e self,
        guard: &mut PartitionGuard<'e>,
        large: &[Vec<u8>],
        piece: &mut Piece,
        deferred: &mut Deferred,
    ) {
        let keys: Vec<&[u8]> = large.iter().map(Vec::as_slice).collect();
        self.store.narrow(guard, &keys, false);
        self.long_commands.locked();
        for key in keys {
            let entry = guard
                .find(piece.database, key, 0)
                .expect("a locked key stays");
            deferred.add_or_put(guard, entry, &mut piece.block);
        }
    }

    /// Returns the next piece without its deferred and its large values, and the keys of the latter.
    fn begin_piece(
        &self,
        guard: &PartitionGuard<'_>,
        term: Term,
        (database, from): (DatabaseId, u64),
    ) -> Option<(Piece, Deferred, Vec<Vec<u8>>)> {
        let copy = guard
            .copy()
            .filter(|copy| copy.leads() && copy.promised() == term)?;
        let (mut block, mut large) = (Vec::new(), Vec::new());
        begin_plain(database, &mut block);
        let mut deferred = Deferred::new(database, Derived::Included);
        let to = guard.scan_entries(database, from, |entry| {
            if is_large(entry) {
                large.push(entry.key().to_vec());
            } else {
                deferred.add_or_put(guard, entry, &mut block);
            }
            block.len() > SLICE_BYTES || !large.is_empty() || deferred.is_full()
        });
        let is_last = to.is_none() && u32::from(database.0) + 1 >= self.store.databases();
        let operations = is_last.then(|| self.last_effects(guard));
        let piece = Piece {
            version: guard.version(),
            operations,
            database,
            from,
            to,
            block,
            at: self.log.appended(),
            position: copy.position(),
        };
        Some((piece, deferred, large))
    }

    /// Returns the effects that end a resynchronization, at the partition's version.
    pub(super) fn last_effects(&self, partition: &Partition) -> Vec<u8> {
        let mut effects = Vec::new();
        self.timing(partition.version(), partition.time())
            .encode(&mut effects);
        partition.encode_requests(&mut effects);
        effects
    }

    /// Begins to fill a copy for the leader of a term.
    ///
    /// # Errors
    /// Another term was promised.
    pub fn begin_filling(&self, partition: PartitionId, term: Term) -> Result<(), Outdated> {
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
    pub(super) fn begin_resync(&self, partition: PartitionId, term: Term) -> Result<(), Outdated> {
        if term.is_grouped() && self.copy_of(partition).fill(term).is_ok() {
            self.note_prior_votes(term);
            self.mark_behind(term);
        }
        let mut guard = self.store.lock(partition);
        guard.change_copy(|copy| copy.fill(term))?;
        self.log_copy(&mut guard);
        Ok(())
    }

    /// Puts part of the copy of a term's leader in the place of what is here. Returns `None` if that one does not fill the
    /// copy any more.
    pub fn take_piece(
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
        if !guard.copy().is_some_and(|copy| copy.is_filled_in(term)) {
            return Ok(None);
        }
        // A piece without a range may continue a list that has been spilled meanwhile.
        let is_long = block.len() > LONG_PIECE_BYTES
            || from == to && (guard.may_have_stubs() || continues_module(block));
        let held = is_long.then(|| self.hold_for_long(&guard));
        let access = self.access_at(guard.time());
        crate::seams::plant!(FilledWithoutPieces, return Ok(Some(self.log.appended())));
        replace_part(&mut guard, &payload, &access)?;
        let own = self.log_ordered(&mut guard, FILLED, &payload);
        drop(held);
        self.free(guard);
        Ok(Some(own))
    }

    /// Ends the filling of a copy, which has everything up to this position. Returns whether it is in step now.
    pub fn end_filling(&self, partition: PartitionId, position: Position) -> bool {
        if position.term.is_grouped() && self.copy_of(partition).is_filled_in(position.term) {
            self.mark_behind(position.term);
        }
        let mut guard = self.store.lock(partition);
        let is_filled = guard.change_copy(|copy| copy.filled(position));
        self.log_copy(&mut guard);
        if guard.cold_totals().damaged > 0 {
            self.tiering().ask_for_repair();
        }
        let databases: Vec<DatabaseId> = guard.databases().collect();
        drop(guard);
        // Clients that remember keys don't know which of them are others now.
        let mut cleared = Vec::new();
        Effect::Clear.encode(&mut cleared);
        for database in databases {
            self.tell_merged(database, &cleared);
        }
        is_filled
    }
}

/// Returns whether an entry takes long to add to a piece. Even a deferred stream encodes its pending entries under the lock.
pub(super) fn is_large(entry: &Entry) -> bool {
    !entry.is_stub() && entry.allocated_bytes() > LONG_PIECE_BYTES
}

/// Returns whether a block has a further part of a module value. A short one may complete a large graph, which takes long.
pub fn continues_module(block: &[u8]) -> bool {
    entries_of(block)
        .iter()
        .any(|it| matches!(it.first_effect(), Some(Effect::ModuleEdit { .. })))
}

/// Applies the payload of a [`FILLED`] record.
pub(super) fn replace_part(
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
