//! Checks, applies and logs the changes of a partition's leader on another replica.

use std::borrow::Cow;
use std::range::Range;

use coterie_consensus::{Position, ReplicaState, Term};
use coterie_disk::wal::{LogOffset, RecordHeader};
use coterie_protocol::{DatabaseId, Incarnation, PartitionId, Version};
use coterie_store::effect::{
    Effect, Effects, MalformedEffect, Timing, encode_database, encode_incarnation, is_expiry,
};
use coterie_store::linearizable::region::is_mark;
use coterie_store::{ConsistencyMode, Partition, PartitionGuard};

use crate::linearizable::moved::Moved;
use crate::records::FOLLOWED;
use crate::{Engine, LONG_CHUNK_BYTES};

/// Returns whether a replica that is receiving a snapshot already has the keys at a place.
pub type IsThere<'a> = &'a dyn Fn((DatabaseId, u64)) -> bool;

/// The end of a change's record in the own log; `None` if the replica is out of sync, or has the change already.
pub(crate) type Logged = Result<Option<LogOffset>, MalformedEffect>;

/// A change of a leader, without its effects.
#[derive(Clone, Copy)]
pub struct Change {
    pub from: Incarnation,
    /// Where its record ends in the leader's log.
    pub end: LogOffset,
    /// Up to where all replicas have that log.
    pub everywhere: LogOffset,
    pub version: Version,
    pub partition: PartitionId,
    /// Database of its first effect.
    pub database: DatabaseId,
}

impl Change {
    /// Returns the header of its record here, where it has this version.
    pub(crate) fn header(&self, version: Version) -> RecordHeader {
        RecordHeader {
            version,
            partition: self.partition,
            database: self.database,
            kind: FOLLOWED,
        }
    }

    /// Appends what that record has before the effects.
    pub(crate) fn encode_origin(&self, version: Version, out: &mut Vec<u8>) {
        // Readers of the history need the leader's time, which tells the keys that the change found expired.
        if version.millis() != self.version.millis() || self.from == Incarnation::default() {
            encode_incarnation(Incarnation::default(), out);
            out.extend_from_slice(&self.version.to_bits().to_le_bytes());
        }
        encode_incarnation(self.from, out);
        out.extend_from_slice(&self.end.to_u64().to_le_bytes());
    }
}

/// Result of a check of effects.
#[derive(Clone, Copy, Default)]
pub(crate) struct Checked {
    /// The database of their first key, and where that lies in their encoding.
    pub first_key: Option<(DatabaseId, Range<usize>)>,
    /// Their number. Each takes a version.
    pub effects: u64,
    /// The sum of their [`Effect::steps`].
    pub steps: u64,
    /// Whether any are marked as moved from another key.
    pub has_moves: bool,
    /// Number of further versions between them.
    pub skipped: u64,
    /// Whether they are logged expiries, which take none.
    pub is_expiry: bool,
    /// Whether any may take long, though it is short.
    pub may_take_long: bool,
}

impl Engine {
    /// Returns up to where this node has a leader's log. Crash recovery restores [`Engine::received`] only from changes, so
    /// in a term without writes, only the positions tell that the start has arrived.
    pub fn followed_up_to(&self, leader: Incarnation) -> LogOffset {
        let received = self.received(ConsistencyMode::Linearizable, leader);
        // After a crash between two of its sections, the start of a group has to come again.
        if self.is_partial() {
            return received;
        }
        let replicas = self.store.ids().map(|id| self.replica_of(id));
        replicas
            .filter(|replica| replica.is_in_sync() && replica.voted_term().leader() == leader)
            .map(|replica| replica.position().end)
            .fold(received, Ord::max)
    }

    /// Applies and logs a change of the leader, whose record ends there in its log. Returns the end of the record in the own log;
    /// `None` if the replica is out of sync, or has the change already. If the replica is receiving a snapshot,
    /// `snapshot_transfer` has the term of that, and says which keys have arrived. All replicas have the leader's log up to
    /// `everywhere`.
    pub fn follow(
        &self,
        from: Incarnation,
        (end, everywhere): (LogOffset, LogOffset),
        (version, partition, database): (Version, PartitionId, DatabaseId),
        effects: &[u8],
        snapshot_transfer: Option<(Term, IsThere<'_>)>,
    ) -> Result<Option<LogOffset>, MalformedEffect> {
        self.check_effects(partition, database, effects)?;
        let change = Change {
            from,
            end,
            everywhere,
            version,
            partition,
            database,
        };
        Ok(self.follow_checked(
            self.store.lock(partition),
            change,
            effects,
            snapshot_transfer,
        ))
    }

    pub(crate) fn follow_checked(
        &self,
        mut guard: PartitionGuard<'_>,
        change: Change,
        effects: &[u8],
        snapshot_transfer: Option<(Term, IsThere<'_>)>,
    ) -> Option<LogOffset> {
        let database = change.database;
        let (version, effects) = match snapshot_transfer {
            None => (
                self.apply_next(&mut guard, &change, effects)?,
                Cow::Borrowed(effects),
            ),
            Some((term, is_there)) => {
                guard
                    .replica()
                    .filter(|replica| replica.is_receiving_snapshot_in(term))?;
                let pinned = self.pin_for(&guard, database, effects);
                let is_long = effects.len() > LONG_CHUNK_BYTES || pinned.is_none();
                let _held = is_long.then(|| self.hold_for_long(&guard));
                let effects = those_of(&guard, database, effects, is_there);
                let version = self.apply_effects(&mut guard, (change.version, database), &effects);
                (version, Cow::Owned(effects))
            }
        };
        let own = self.log_followed(&change, version, &effects);
        self.waited_keys.changed(database, &effects);
        self.free(guard);
        self.notify_remote_changes([(database, &effects[..])]);
        Some(own)
    }

    /// Applies a change if it is the next one of an in-sync replica. Returns the version that it has here.
    pub(crate) fn apply_next(
        &self,
        guard: &mut PartitionGuard<'_>,
        change: &Change,
        effects: &[u8],
    ) -> Option<Version> {
        let before = take(guard, change)?;
        Some(self.apply_taken(guard, before, change, effects, &mut Moved::default()))
    }

    /// Applies a change that a replica has accepted at a position.
    pub(crate) fn apply_taken<'r>(
        &self,
        guard: &mut Partition,
        before: Position,
        change: &Change,
        effects: &'r [u8],
        moved: &mut Moved<'r>,
    ) -> Version {
        guard.note_overwritten(
            change.database,
            effects,
            Timing::of(effects).time_or(change.version),
        );
        let version = self.apply_selected(
            guard,
            (change.version, change.database),
            effects,
            |_| true,
            Some(moved),
        );
        // With the leader's version, which may tell its time.
        let kept = (change.end, change.version, change.database);
        guard.keep_change(before, kept, effects, change.everywhere);
        version
    }

    /// Appends a change with the version that it has here.
    pub(crate) fn log_followed(
        &self,
        change: &Change,
        version: Version,
        effects: &[u8],
    ) -> LogOffset {
        let mut origin = Vec::with_capacity(16);
        change.encode_origin(version, &mut origin);
        self.log
            .append_parts(change.header(version), [&origin, effects])
    }

    /// Checks effects of another node, so that a malformed record changes nothing.
    pub(crate) fn check_effects(
        &self,
        partition: PartitionId,
        database: DatabaseId,
        effects: &[u8],
    ) -> Result<Checked, MalformedEffect> {
        let (mut checked, mut last_key) = (Checked::default(), None);
        let mut reader = Effects::new(database, effects).of(ConsistencyMode::Linearizable);
        while let Some(effect) = reader.next() {
            let (database, effect) = effect?;
            if let Some(key) = effect.key()
                && last_key.replace(key) != Some(key)
            {
                if self.store.partition_of(key) != partition {
                    return Err(MalformedEffect { at: 0 });
                }
                let place = || Some((database, effects.subslice_range(key)?));
                checked.first_key = checked.first_key.or_else(place);
            }
            checked.effects += 1;
            checked.steps += effect.steps() as u64;
            checked.has_moves |= reader.moved_from().is_some();
            checked.may_take_long |= effect.may_take_long();
        }
        checked.skipped = reader.take_skipped();
        checked.is_expiry = is_expiry(effects);
        Ok(checked)
    }

    /// Applies effects of another node that were checked. Returns the version that they have here.
    pub(crate) fn apply_effects(
        &self,
        guard: &mut Partition,
        first: (Version, DatabaseId),
        effects: &[u8],
    ) -> Version {
        self.apply_selected(guard, first, effects, |_| true, None)
    }

    /// The same for only some of the effects. Only an in-sync replica may use its own entries for `moved` values.
    #[inline]
    pub(crate) fn apply_selected<'r>(
        &self,
        guard: &mut Partition,
        (version, database): (Version, DatabaseId),
        effects: &'r [u8],
        is_selected: impl Fn(&Effect<'_>) -> bool,
        mut moved: Option<&mut Moved<'r>>,
    ) -> Version {
        let timing = Timing::of(effects);
        let own = version.max(guard.next_version(0));
        guard.begin_change(own, version, timing);
        if is_expiry(effects) {
            return guard.follow_expiries(version, database, effects);
        }
        let access = self.access_at(timing.time_or(version));
        let version = guard.adopt(version);
        let mut next = version;
        let mut effects = Effects::new(database, effects);
        while let Some(Ok((database, effect))) = effects.next() {
            next = Version(next.0.saturating_add(effects.take_skipped()));
            if is_selected(&effect) {
                guard.apply(database, &effect, next, &access);
            }
            if let Effect::Delete { key } = effect
                && let Some((from, moved)) = effects.moved_from().zip(moved.as_mut())
                && let Some(entry) = moved.take(guard, from)
            {
                next = effects
                    .by_ref()
                    .take(from.effects)
                    .fold(next, |it, _| it.successor());
                guard.put_moved((database, key), entry, next);
            }
            next = next.successor();
        }
        version
    }
}

/// Advances a replica to a change if that is its next one. Returns its position before.
pub(crate) fn take(guard: &mut Partition, change: &Change) -> Option<Position> {
    let before = guard.replica().map(ReplicaState::position);
    let is_next = guard.change_replica(|replica| replica.take(change.from, change.end));
    before.filter(|_| is_next)
}

/// Returns those of a record's effects that concern keys which a snapshot transfer has already delivered.
fn those_of(
    partition: &Partition,
    database: DatabaseId,
    effects: &[u8],
    is_there: &dyn Fn((DatabaseId, u64)) -> bool,
) -> Vec<u8> {
    if is_expiry(effects) {
        return effects.to_vec();
    }
    let (mut kept, mut last) = (Vec::new(), database);
    Timing::of(effects).encode(&mut kept);
    for (database, effect) in Effects::new(database, effects).flatten() {
        if let Some(key) = effect.key()
            && !is_there(partition.place_of(database, key))
            && !is_mark(&effect)
        {
            continue;
        }
        if database != last {
            encode_database(database, &mut kept);
            last = database;
        }
        effect.encode(&mut kept);
    }
    kept
}
