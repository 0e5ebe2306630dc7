//! The feed of eventually consistent databases: the log tells which keys have changed, and the store their values (C10).
//!
//! No event reports a delivered write that is lost with its only replica, or the sibling that wins when a database becomes
//! linearizable. A replica that resumes from the GC watermark can miss that retention was off, and then omits that time's expiries.
//! One that was started from an older copy of its disk can omit deletions whose tombstones were collected meanwhile.

use std::collections::BTreeMap;

use coterie_disk::wal::{LogOffset, Record, TailReader};
use coterie_engine::changes::ends_history;
use coterie_engine::linearizable::history::history_start;
use coterie_engine::{COORDINATED, Engine, MANY, Modes, RECEIVED, effects_of};
use coterie_protocol::{DatabaseId, PartitionId, Stamp, Version};
use coterie_store::effect::{Effect, Stamped, encode_database, encode_expiry, is_expiry};
use coterie_store::partition::pinned::PinnedQueue;
use coterie_store::{ConsistencyMode, Entry, Kind, PartitionGuard};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::Scope;

/// One call reads about this many bytes of the log, and of values.
const SLICE_BYTES: usize = 128 << 10;
/// Keys that a flush may leave in a partition. More are sent as a snapshot.
const SURVIVORS_MAX: usize = 4096;

/// The progress in a partition's eventually consistent databases. The default stands for a partition that has none.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Mark {
    /// All changes up to this version were delivered. Any replica can resume from it.
    watermark: Version,
    /// The run of the node that served them, which resumes from this offset of its log instead.
    run: u64,
    offset: u64,
}

impl Mark {
    /// Returns the mark of a locked partition's present state.
    pub fn now(engine: &Engine, guard: &mut PartitionGuard<'_>) -> Mark {
        if guard.eventual_databases().is_empty() {
            return Mark::default();
        }
        let shown = guard.mode();
        guard.show(ConsistencyMode::Eventual);
        let watermark = guard.gc_watermark();
        guard.show(shown);
        Mark::at(engine, watermark, engine.log().appended())
    }

    /// Returns the mark after a switch of consistency modes, whose record ends at an offset of the own log.
    pub(crate) fn after_switch(self, engine: &Engine, end: LogOffset) -> Mark {
        // Writes of a replica that has switched sooner may precede the record.
        match self == Mark::default() {
            true => Mark::at(
                engine,
                Version::ZERO,
                history_start(end).max(engine.log().oldest()),
            ),
            false => self,
        }
    }

    fn at(engine: &Engine, watermark: Version, offset: LogOffset) -> Mark {
        Mark {
            watermark,
            run: run_of(engine),
            offset: offset.to_u64(),
        }
    }

    fn offset(self) -> LogOffset {
        LogOffset::from_u64(self.offset)
    }

    pub fn to_bits(self) -> [u64; 3] {
        [self.watermark.to_bits(), self.run, self.offset]
    }

    pub fn from_bits([watermark, run, offset]: [u64; 3]) -> Mark {
        Mark {
            watermark: Version::from_bits(watermark),
            run,
            offset,
        }
    }
}

/// Identifies the offsets of a log, which a restart may reuse.
fn run_of(engine: &Engine) -> u64 {
    let log = engine.log();
    xxh3_64_with_seed(&log.id().to_le_bytes(), log.started_at().to_u64())
}

/// The whole value of a key, its absence, a flush, or only a later mark.
#[derive(Debug)]
pub(crate) struct State {
    pub partition: PartitionId,
    pub mark: Mark,
    /// They start in database 0.
    pub effects: Vec<u8>,
}

#[derive(Default, Debug)]
pub(crate) struct EventualSlice {
    pub states: Vec<State>,
    /// The partitions that need a reset.
    pub lost: Vec<PartitionId>,
    pub has_more: bool,
}

/// A changed key, or without one a flushed database.
type Name = (PartitionId, DatabaseId, Option<Box<[u8]>>);

fn is_wanted(scope: &Scope, (_, database, key): &Name) -> bool {
    scope.has_database(*database) && key.as_ref().is_none_or(|key| scope.keys.contains(key))
}

/// A reader of some partitions, of which this node must be a replica.
#[derive(Default)]
pub(crate) struct EventualReader {
    log: Option<TailReader>,
    marks: BTreeMap<PartitionId, Mark>,
    /// With whether the last change was an expiry. The log is read on only when all are delivered.
    changed: BTreeMap<Name, bool>,
    /// Marks that hold once the log is read up to an offset.
    coming: (LogOffset, Vec<(PartitionId, Mark)>),
    slice: EventualSlice,
}

impl EventualReader {
    /// Blocks.
    pub fn open(engine: &Engine, marks: &[(PartitionId, Mark)]) -> EventualReader {
        let (mut reader, log) = (EventualReader::default(), engine.log());
        let is_kept = |offset: &LogOffset| offset.segment() >= log.oldest().segment();
        for &(partition, mark) in marks.iter().filter(|it| it.1 != Mark::default()) {
            let own = Some(mark.offset()).filter(|it| mark.run == run_of(engine) && is_kept(it));
            let indexed = || {
                engine
                    .store()
                    .lock(partition)
                    .eventual_changes_after(mark.watermark)
            };
            match own.or_else(indexed).unwrap_or(LogOffset::new(1, 0)) {
                from if is_kept(&from) => {
                    _ = reader
                        .marks
                        .insert(partition, Mark::at(engine, mark.watermark, from))
                }
                _ => reader.slice.lost.push(partition),
            }
        }
        let from = reader.marks.values().map(|it| it.offset()).min();
        reader.log = from.and_then(|from| log.tail(from).ok());
        reader
    }

    /// Returns the states of the next keys that have changed in the log up to a limit. Blocks.
    pub fn read(&mut self, engine: &Engine, scope: &Scope, limit: LogOffset) -> EventualSlice {
        let has_more = !self.changed.is_empty() || self.scan(engine, limit);
        let offset = self
            .log
            .as_ref()
            .map_or(LogOffset::ZERO, TailReader::position);
        let mut bytes = 0;
        while bytes < SLICE_BYTES
            && let Some((name, has_expired)) = self.changed.pop_first()
        {
            let partition = name.0;
            let state = match is_wanted(scope, &name) {
                true => self.state_of(engine, name, has_expired),
                false => Some(Vec::new()),
            };
            let Some(effects) = state else {
                self.lose(partition);
                continue;
            };
            bytes += size_of::<State>() + effects.len();
            if let Some(mark) = self.marks.get_mut(&partition) {
                if self
                    .changed
                    .keys()
                    .next()
                    .is_none_or(|next| next.0 != partition)
                {
                    mark.offset = offset.to_u64();
                }
                self.slice.states.push(State {
                    partition,
                    mark: *mark,
                    effects,
                });
            }
        }
        if self.changed.is_empty() {
            self.refresh(engine, offset);
        }
        EventualSlice {
            has_more: has_more || !self.changed.is_empty(),
            ..std::mem::take(&mut self.slice)
        }
    }

    /// Collects the names in the next slice of the log. Returns whether more may be left.
    fn scan(&mut self, engine: &Engine, limit: LogOffset) -> bool {
        let (mut log, mut bytes) = (self.log.take().filter(|_| !self.marks.is_empty()), 0);
        let visit = |record: &Record<'_>| {
            self.collect(engine, record);
            bytes += size_of::<Record<'_>>() + record.payload.len();
            bytes < SLICE_BYTES
        };
        match log.as_mut().map(|log| log.read_up_to(limit, visit)) {
            Some(Ok(_)) => self.log = log,
            _ => self.lose_before(LogOffset::MAX),
        }
        bytes >= SLICE_BYTES
    }

    fn collect(&mut self, engine: &Engine, record: &Record<'_>) {
        let (store, end) = (engine.store(), record.end());
        if ends_history(record) {
            return self.lose_before(end);
        }
        let watermark_of = |id| {
            Some(
                self.marks
                    .get(&id)
                    .filter(|it| it.offset() < end)?
                    .watermark,
            )
        };
        // A replica that has moved here lacks the deletions whose tombstones were collected before.
        if Modes::are_copied_by(record)
            && watermark_of(record.partition).is_some_and(|it| {
                !store
                    .lock_eventual(record.partition)
                    .sees_deletions_after(it)
            })
        {
            return self.lose(record.partition);
        }
        let (COORDINATED | RECEIVED, Some((incarnation, effects))) =
            (record.kind, effects_of(record.kind, record.payload))
        else {
            return;
        };
        let has_expired = is_expiry(effects);
        for (database, effect, stamp) in Stamped::new(
            record.database,
            Stamp::new(record.version, incarnation),
            effects,
        )
        .flatten()
        {
            let only = Some(record.partition).filter(|id| *id != MANY);
            let only = only.or_else(|| Some(store.partition_of(effect.key()?)));
            for id in only
                .map_or(0..store.layout().count(), |id| id.0..id.0 + 1)
                .map(PartitionId)
            {
                if watermark_of(id)
                    .is_some_and(|watermark| has_expired || stamp.version > watermark)
                {
                    self.changed
                        .insert((id, database, effect.key().map(Box::from)), has_expired);
                }
            }
        }
    }

    /// Returns the effects that bring a consumer up to date; `None` if only a snapshot can.
    fn state_of(
        &mut self,
        engine: &Engine,
        (partition, database, key): Name,
        has_expired: bool,
    ) -> Option<Vec<u8>> {
        // Once the database is linearizable, its values are ahead of the changes that the consumer has yet to get.
        let guard = Some(engine.store().lock_for(partition, database))
            .filter(|it| it.mode() == ConsistencyMode::Eventual)?;
        let (entry, mut effects) = (
            key.as_ref().and_then(|key| guard.find(database, key, 0)),
            Vec::new(),
        );
        if has_expired && entry.is_none() {
            encode_expiry(guard.version(), &mut effects);
        }
        encode_database(database, &mut effects);
        let Some(key) = &key else {
            if let Some(keyspace) = guard.keyspace(database) {
                let survivors = (keyspace.len() <= SURVIVORS_MAX).then(|| keyspace.iter())?;
                self.changed.extend(
                    survivors.map(|it| ((partition, database, Some(it.key().into())), false)),
                );
            }
            Effect::Clear.encode(&mut effects);
            return Some(effects);
        };
        if entry.map(Entry::kind) != Some(Kind::String) {
            Effect::Delete { key }.encode(&mut effects);
        }
        let mut cold = PinnedQueue::default();
        match entry {
            Some(entry) if entry.is_stub() => cold.push(guard.pin(database, entry)),
            Some(entry) => entry.encode(&mut effects),
            None => {}
        }
        drop(guard);
        if let Some((_, entry)) = cold.read(engine.store()).ok()? {
            entry.encode(&mut effects);
        }
        Some(effects)
    }

    /// Advances the marks of quiet partitions too, once everything up to an offset is delivered.
    fn refresh(&mut self, engine: &Engine, offset: LogOffset) {
        if self.coming.1.is_empty() {
            let now = |id: &PartitionId| {
                Some((*id, Mark::now(engine, &mut engine.store().try_lock(*id)?)))
            };
            let marks = self.marks.keys().filter_map(now).collect();
            self.coming = (engine.log().appended(), marks);
        }
        if offset < self.coming.0 {
            return;
        }
        for (partition, now) in std::mem::take(&mut self.coming.1) {
            let Some(&last) = self.marks.get(&partition) else {
                continue;
            };
            let mark = if now == Mark::default() {
                self.marks.remove(&partition);
                now
            } else if now.watermark > last.watermark || offset.segment() > last.offset().segment() {
                let mark = Mark::at(engine, now.watermark.max(last.watermark), offset);
                self.marks.insert(partition, mark);
                mark
            } else {
                continue;
            };
            self.slice.states.push(State {
                partition,
                mark,
                effects: Vec::new(),
            });
        }
    }

    fn lose_before(&mut self, end: LogOffset) {
        let behind = self.marks.iter().filter(|(_, mark)| mark.offset() < end);
        for partition in Vec::from_iter(behind.map(|(id, _)| *id)) {
            self.lose(partition);
        }
    }

    fn lose(&mut self, partition: PartitionId) {
        self.changed.retain(|name, _| name.0 != partition);
        self.slice
            .lost
            .extend(self.marks.remove(&partition).map(|_| partition));
    }
}

#[cfg(test)]
mod tests;
