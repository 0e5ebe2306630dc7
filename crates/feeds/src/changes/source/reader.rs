//! Turns this node's log and snapshots into a consumer's items. They may not be committed yet.

use std::sync::Arc;

use coterie_base::test_hooks::batch_limit;
use coterie_consensus::Position;
use coterie_disk::wal::LogOffset;
use coterie_engine::Engine;
use coterie_engine::changes::{ChangeRange, ChangeReader, ChangeRecord, ChangeSlice, Missing};
use coterie_protocol::PartitionId;
use coterie_store::PartitionGuard;
use coterie_store::effect::Timing;

use super::snapshot::Snapshots;
use crate::changes::eventual::EventualReader;
use crate::changes::filter::Filter;
use crate::changes::message::{Gap, Plan};
use crate::changes::{ChangesError, Item, Mark, Progress, Section};

/// Limits of one round.
const BATCH_BYTES: usize = 512 << 10;
const SLICES_MAX: usize = 128;
/// This much of the end of the log is in memory, and read faster than another thread would wake.
const QUICK_BYTES: u64 = 64 << 10;

/// The result of a round.
pub(super) enum Read {
    /// More can be read at once.
    Behind,
    /// The log is read as far as it went when the round began.
    CaughtUp,
    Ended(Gap),
}

pub(super) struct Reader {
    engine: Arc<Engine>,
    changes: ChangeReader,
    /// Opened when no snapshot is under way, and again after a change of the consistency mode.
    eventual: Option<EventualReader>,
    snapshots: Snapshots,
    pub filter: Filter,
    /// By partition, the latest position that the result of the last round depends on.
    pub unconfirmed: Vec<Position>,
    /// The log has been read up to here.
    pub offset: LogOffset,
    is_whole: bool,
    /// Whether it reads up to targets.
    is_backfill: bool,
    gap: Gap,
}

impl Reader {
    /// Begins with the resets that the plan calls for. Blocks.
    pub fn open(engine: Arc<Engine>, plan: Plan) -> Reader {
        let mut unconfirmed = vec![Position::ZERO; plan.cursor.partitions().into()];
        let (mut filter, mut ranges) = (Filter::new(plan.scope, plan.cursor), Vec::new());
        for partition in plan.partitions {
            let after = match filter.cursor.get(partition) {
                Some(progress) if filter.scope.named.contains_key(&partition) => {
                    let position = progress.position;
                    filter.item(&Item::Reset {
                        partition,
                        position,
                        mark: progress.mark,
                        keeps_keys: true,
                        requests: &[],
                    });
                    position
                }
                Some(progress) => progress.position,
                None => {
                    unconfirmed[partition.index()] = reset(&engine, &mut filter, partition);
                    unconfirmed[partition.index()]
                }
            };
            let until = plan
                .until
                .as_ref()
                .and_then(|it| it.get(&partition).copied());
            ranges.push(ChangeRange {
                partition,
                after,
                until,
            });
        }
        let is_backfill = plan.until.is_some();
        Reader {
            changes: engine.read_changes(&ranges),
            eventual: None,
            snapshots: if is_backfill {
                Snapshots::default()
            } else {
                Snapshots::of(&filter)
            },
            engine,
            filter,
            unconfirmed,
            offset: LogOffset::ZERO,
            is_whole: plan.is_whole,
            is_backfill,
            gap: Gap::default(),
        }
    }

    /// Returns the memory of the buffers that can be large.
    pub fn held_bytes(&self) -> usize {
        self.changes.held_bytes() + self.snapshots.held_bytes()
    }

    pub fn is_copying(&self) -> bool {
        !self.snapshots.is_done()
    }

    /// Returns whether a round up to an offset needs neither a lock nor the disk.
    pub(crate) fn is_quick(&self, end: LogOffset) -> bool {
        !self.is_copying()
            && !self.filter.cursor.has_marks()
            && end.to_u64().saturating_sub(self.offset.to_u64()) <= QUICK_BYTES
    }

    /// Reads a batch, up to an offset or to the last chunk that it takes. Blocks.
    pub fn read(&mut self, end: LogOffset) -> Result<Read, ChangesError> {
        self.snapshots.take_chunks(&self.engine, &self.filter);
        for _ in 0..SLICES_MAX {
            let chunk_offset = self.snapshots.next_offset();
            let limit = chunk_offset.unwrap_or(end);
            let slice = self.changes.read(limit);
            let goes_on = self.add(&slice);
            if !goes_on || self.is_backfill && !slice.has_more {
                return Ok(Read::Ended(std::mem::take(&mut self.gap)));
            }
            if !slice.has_more {
                self.offset = self.offset.max(limit);
                if chunk_offset.is_none() {
                    return Ok(self.read_eventual());
                }
                if !self.snapshots.add_part(&self.engine, &mut self.filter)? {
                    return Ok(Read::Ended(std::mem::take(&mut self.gap)));
                }
            }
            if self.filter.bytes() >= batch_limit(BATCH_BYTES) {
                break;
            }
        }
        Ok(Read::Behind)
    }

    /// Brings the eventually consistent databases as far as the others.
    fn read_eventual(&mut self) -> Read {
        if !self.filter.cursor.has_marks() {
            return Read::CaughtUp;
        }
        if self.is_copying() {
            return Read::Behind;
        }
        let eventual = self.eventual.get_or_insert_with(|| {
            let marks = self.filter.cursor.iter().map(|(id, it)| (id, it.mark));
            EventualReader::open(&self.engine, &Vec::from_iter(marks))
        });
        let slice = eventual.read(&self.engine, &self.filter.scope, self.offset);
        for it in slice.states {
            self.filter
                .eventual(self.engine.store(), it.partition, it.mark, &it.effects);
        }
        match slice.lost {
            lost if !lost.is_empty() => Read::Ended(Gap {
                lost,
                ..Gap::default()
            }),
            _ if slice.has_more => Read::Behind,
            _ => Read::CaughtUp,
        }
    }

    /// Gives a mark to the partitions whose consistency mode a record changes. Returns whether reading can go on.
    fn note_switches(&mut self, record: &ChangeRecord) -> bool {
        for section in record.sections.iter().filter(|it| it.is_switch) {
            let progress = self.filter.cursor.get(section.partition);
            let Some(progress) = progress.filter(|it| it.snapshot.is_none()) else {
                self.gap.swapped = self.filter.swapped();
                return false;
            };
            // The mark comes first, so that no cursor is past the record without it.
            let mark = progress.mark.after_switch(&self.engine, record.end);
            self.filter
                .eventual(self.engine.store(), section.partition, mark, &[]);
            self.eventual = None;
        }
        true
    }

    /// Adds the records of a slice. Returns whether reading can go on.
    fn add(&mut self, slice: &ChangeSlice) -> bool {
        for &(partition, missing) in &slice.missing {
            match missing {
                Missing::Before(first) => self.leave_to_others(partition, first),
                Missing::Ahead | Missing::Lost => self.gap.lost.push(partition),
            }
        }
        // In the sharded layout, each replica can fill in the partitions that it has.
        if !slice.missing.is_empty() && (self.is_whole || !self.is_backfill) {
            return false;
        }
        if !self.is_whole && self.leave_grouped(slice) {
            return false;
        }
        for record in &slice.records {
            if !self.note_switches(record) {
                return false;
            }
            let sections = record.sections.iter().map(|it| {
                self.unconfirmed[it.partition.index()] = it.position;
                Section {
                    partition: it.partition,
                    previous: it.previous,
                    position: it.position,
                    version: it.version,
                    database: it.database,
                    effects: &it.effects[..],
                }
            });
            if self
                .filter
                .transaction(self.engine.store(), sections)
                .is_err()
            {
                self.gap.swapped = self.filter.swapped();
                return false;
            }
            self.offset = self.offset.max(record.end);
        }
        true
    }

    fn leave_to_others(&mut self, partition: PartitionId, until: Position) {
        self.gap.elsewhere.insert(partition, until);
        self.unconfirmed[partition.index()] = until;
    }

    /// Leaves the changes of a former group to a source with all partitions, which keeps its records whole. Returns whether
    /// the slice has any.
    fn leave_grouped(&mut self, slice: &ChangeSlice) -> bool {
        let last_of = |slice: &ChangeSlice| {
            let sections = slice.records.iter().flat_map(|it| it.sections.iter());
            let grouped = sections.filter(|it| {
                it.position.term.is_grouped() && !Timing::split(&it.effects).1.is_empty()
            });
            grouped.map(|it| (it.position, it.partition)).max()
        };
        let Some(mut last) = last_of(slice) else {
            return false;
        };
        let (end, mut has_more) = (self.engine.log().appended(), slice.has_more);
        while has_more {
            let slice = self.changes.read(end);
            let found = last_of(&slice);
            last = found.map_or(last, |it| it.max(last));
            has_more = slice.has_more && (found.is_some() || slice.records.is_empty());
        }
        self.leave_to_others(last.1, last.0);
        true
    }
}

/// Returns the progress of a consumer that has a partition's present state.
pub(super) fn present(engine: &Engine, guard: &mut PartitionGuard<'_>) -> Progress {
    Progress {
        position: engine.change_position(guard),
        snapshot: None,
        mark: Mark::now(engine, guard),
    }
}

/// Begins a snapshot at the present position, and returns that.
fn reset(engine: &Engine, filter: &mut Filter, partition: PartitionId) -> Position {
    let (mut guard, mut requests) = (engine.store().lock(partition), Vec::new());
    let Progress { position, mark, .. } = present(engine, &mut guard);
    if filter.scope.is_replica {
        guard.encode_requests(&mut requests);
    }
    drop(guard);
    filter.item(&Item::Reset {
        partition,
        position,
        mark,
        keeps_keys: false,
        requests: &requests,
    });
    position
}
