//! The data side of a partial resynchronization: finds the keys in which a replica has diverged, rewinds it, replays the
//! leader's history on it, and copies single keys (R17 to R19).

use std::collections::{BTreeMap, BTreeSet};

use coterie_protocol::{DatabaseId, PartitionId, Version};

use super::checkpoint::{begin_plain, encode_entry};
use super::deferred::Deferred;
use super::filling::{SLICE_BYTES, is_large, put_entry};
use super::history::LoggedChange;
use super::long_commands::Needs;
use super::records::{REPLAYED, REWOUND};
use super::{Engine, Piece};
use crate::order::{PartitionCopy, Position, State, Term};
use crate::store::effect::{Effect, Effects, MalformedEffect, Timing, encode_database};
use crate::store::region::is_mark;
use crate::wal::RecordHeader;

/// Memory for the names of diverged keys in all partitions together, in bytes.
pub const DIVERGED_BYTES_MAX: usize = 32 << 20;

/// Returns whether a replay applies an effect. The request table comes whole at the end instead.
pub(super) fn is_replayed(effect: &Effect<'_>) -> bool {
    !matches!(effect, Effect::Operation { .. }) || is_mark(effect)
}

/// Names of keys that have to be copied from the leader.
#[derive(Default)]
pub struct DivergedKeys(BTreeSet<(DatabaseId, Box<[u8]>)>);

impl DivergedKeys {
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds the keys of the effects that `counts` selects, and deducts their memory from a budget. Returns `None` if that is
    /// used up, or if such an effect concerns a whole database.
    pub fn add(
        &mut self,
        change: &LoggedChange<'_>,
        counts: impl Fn(&Effect<'_>) -> bool,
        budget: &mut usize,
    ) -> Option<()> {
        for effect in Effects::new(change.database, change.effects) {
            let (database, effect) = effect.ok()?;
            if is_replayed(&effect) && counts(&effect) {
                let name: (_, Box<[u8]>) = (database, effect.key()?.into());
                let bytes = 2 * size_of_val(&name) + name.1.len();
                if self.0.insert(name) {
                    *budget = budget.checked_sub(bytes)?;
                }
            }
        }
        Some(())
    }

    /// Returns effects that delete the keys, the first of them in database 0.
    pub fn deletions(&self) -> Vec<u8> {
        let (mut effects, mut last) = (Vec::new(), DatabaseId::DEFAULT);
        for (database, key) in &self.0 {
            if std::mem::replace(&mut last, *database) != *database {
                encode_database(*database, &mut effects);
            }
            Effect::Delete { key }.encode(&mut effects);
        }
        effects
    }

    pub fn into_names(self) -> impl Iterator<Item = (DatabaseId, Vec<u8>)> {
        self.0
            .into_iter()
            .map(|(database, key)| (database, key.into_vec()))
    }

    fn pop_in(&mut self, database: DatabaseId) -> Option<Box<[u8]>> {
        self.0.first().filter(|(first, _)| *first == database)?;
        self.0.pop_first().map(|(_, key)| key)
    }
}

/// How a replica differs from an earlier point of its history.
pub struct Divergence {
    /// Its current position.
    pub position: Position,
    /// The earlier point, which is the same if the replica is only behind.
    pub base: Position,
    /// Keys may have expired there up to this time, in Unix milliseconds.
    pub time_ms: u64,
    /// The keys that were changed after `base`.
    pub keys: DivergedKeys,
}

/// Returns the position from which the leader of a term can resynchronize a replica. The vote keeps it from changing.
fn resumable_position(copy: &PartitionCopy, term: Term) -> Option<Position> {
    let is_waiting = copy.promised() == term && copy.state() == State::Apart;
    let is_shared = copy.position().term > Term::ZERO && copy.standing().is_complete();
    // A group that fell out of sync within the term loses its positions when the resynchronization begins (G3).
    let is_kept = !term.is_grouped() || copy.position().term < term;
    (is_waiting && is_shared && is_kept).then(|| copy.position())
}

impl Engine {
    /// Returns how partitions differ from their last positions up to a limit, for the leader of a term. Leaves out those that
    /// need a full resynchronization. Blocks.
    pub fn divergences(
        &self,
        wanted: &BTreeMap<PartitionId, (Term, Position)>,
    ) -> BTreeMap<PartitionId, Divergence> {
        let current = wanted.iter().filter_map(|(&partition, &(term, limit))| {
            let guard = self.store.lock(partition);
            let position = resumable_position(guard.copy()?, term)?;
            let divergence = Divergence {
                position,
                base: position.min(limit),
                time_ms: guard.time(),
                keys: DivergedKeys::default(),
            };
            Some((partition, divergence))
        });
        let (mut ahead, mut all): (BTreeMap<_, _>, _) =
            current.partition(|(_, it)| it.base < it.position);
        let Ok(mut history) = self.history(ahead.iter().map(|(id, it)| (*id, it.base))) else {
            return all;
        };
        let (end, mut budget) = (self.log.appended(), DIVERGED_BYTES_MAX);
        let mut collect = |partition, change: LoggedChange<'_>| {
            crate::seams::plant!(KeepsDivergedKeys, return);
            // Setting the time back has removed keys without naming them.
            let is_set_back = Timing::of(change.effects).set_back_from_ms.is_some();
            if let Some(divergence) = ahead.get_mut(&partition)
                && (is_set_back
                    || divergence
                        .keys
                        .add(&change, |_| true, &mut budget)
                        .is_none())
            {
                ahead.remove(&partition);
            }
        };
        while history.read(end, &mut collect) {}
        all.extend(ahead.into_iter().filter_map(|(partition, divergence)| {
            let base = history.base(partition)?;
            let is_complete = history.position(partition) == Some(divergence.position);
            is_complete.then_some((partition, Divergence { base, ..divergence }))
        }));
        all
    }

    /// Logs that the time of a partition which this node leads has reached that of a replica, so that keys which have expired
    /// there can't come back (R19). Returns whether it has; it does not go beyond `limit_ms`. Blocks.
    pub fn reach_time_of(
        &self,
        partition: PartitionId,
        replica: &Divergence,
        limit_ms: u64,
    ) -> bool {
        let mut guard = self.store.lock(partition);
        let is_reached = guard.time() >= replica.time_ms;
        if is_reached && replica.base == replica.position {
            return true;
        }
        let before = guard.copy().map(PartitionCopy::position);
        if before.is_some() && (is_reached || replica.time_ms <= self.held(limit_ms)) {
            self.pass_time(&mut guard, replica.time_ms);
        }
        guard.copy().map(PartitionCopy::position) != before
    }

    /// Begins to resynchronize a replica for the leader of a term, if it is still at the position `from`: takes it back to the
    /// position of a change that deletes the diverged keys. Returns whether it did. Blocks.
    pub fn rewind(
        &self,
        partition: PartitionId,
        term: Term,
        from: Position,
        deletions: &LoggedChange<'_>,
    ) -> Result<bool, MalformedEffect> {
        let has_begun = resumable_position(&self.copy_of(partition), term) == Some(from)
            && self.begin_resync(partition, term).is_ok();
        if has_begun && deletions.position != from {
            self.store.departed().note_discarded(partition);
        }
        Ok(has_begun && self.apply_history(REWOUND, partition, term, deletions)?)
    }

    /// Applies the next change of the leader's history. Returns whether that leader still resynchronizes the replica. Blocks.
    pub fn replay(
        &self,
        partition: PartitionId,
        term: Term,
        change: &LoggedChange<'_>,
    ) -> Result<bool, MalformedEffect> {
        crate::seams::plant!(
            ReplaysOnlyCurrentTerm,
            if change.position.term < term {
                return self.apply_history(
                    REPLAYED,
                    partition,
                    term,
                    &LoggedChange::untimed(change.position, &[]),
                );
            }
        );
        self.apply_history(REPLAYED, partition, term, change)
    }

    fn apply_history(
        &self,
        kind: u8,
        partition: PartitionId,
        term: Term,
        change: &LoggedChange<'_>,
    ) -> Result<bool, MalformedEffect> {
        let (database, effects) = (change.database, change.effects);
        let checked = self.check_effects(partition, database, effects)?;
        let mut guard = self.store.lock(partition);
        if !guard.copy().is_some_and(|copy| copy.is_filled_in(term)) {
            return Ok(false);
        }
        let pinned = self.pin_for(&guard, database, effects);
        let is_long = effects.len() > SLICE_BYTES || checked.may_take_long || pinned.is_none();
        let held = is_long.then(|| self.hold_for_long(&guard));
        let version =
            self.apply_selected(&mut guard, (change.version, database), effects, is_replayed);
        let (term, end) = change.position.to_bits();
        let origin = [term, end, change.version.to_bits()].map(u64::to_le_bytes);
        let header = RecordHeader {
            version,
            partition,
            database,
            kind,
        };
        let end = self
            .log
            .append_parts(header, [origin.as_flattened(), effects]);
        if kind == REWOUND {
            guard.index_rewind(change.position, end);
        }
        self.waited_keys.changed(database, effects);
        drop(held);
        self.free(guard);
        Ok(true)
    }

    /// Takes some of the keys, and returns a piece that replaces them and covers no range. `None` if this node no longer leads
    /// in the term. Blocks.
    pub fn piece_of_keys(
        &self,
        partition: PartitionId,
        term: Term,
        keys: &mut DivergedKeys,
    ) -> Option<(Piece, Deferred)> {
        let mut guard = self.store.lock(partition);
        let copy = guard
            .copy()
            .filter(|copy| copy.leads() && copy.promised() == term)?;
        let database = keys.0.first().map_or(DatabaseId::DEFAULT, |name| name.0);
        let (mut block, mut large) = (Vec::new(), Vec::new());
        begin_plain(database, &mut block);
        let mut deferred = Deferred::new(database);
        while block.len() < SLICE_BYTES
            && !deferred.is_full()
            && large.is_empty()
            && let Some(key) = keys.pop_in(database)
        {
            encode_entry((Version::ZERO, 0), &mut block, |block| {
                Effect::Delete { key: &key }.encode(block)
            });
            match guard.find(database, &key, 0) {
                Some(entry) if is_large(entry) => large.push(key.into_vec()),
                Some(entry) if deferred.add(&guard, entry) => {}
                Some(entry) => put_entry(entry, &mut block),
                None => {}
            }
        }
        let mut piece = Piece {
            database,
            from: 0,
            to: Some(0),
            block,
            at: self.log.appended(),
            position: copy.position(),
            version: guard.version(),
            operations: keys.is_empty().then(|| self.last_effects(&guard)),
        };
        if !large.is_empty() {
            let running = self.long_commands.begin(Needs::Some(vec![partition]));
            running.enter();
            self.add_large(&mut guard, &large, &mut piece, &mut deferred);
            drop(guard);
        }
        Some((piece, deferred))
    }
}
