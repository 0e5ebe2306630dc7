//! Reads the changes of partitions after given positions from this node's log, across terms and in one pass.
//!
//! Most records don't name their term, so reading starts at an anchor of the partition's index, and tracks the position
//! from there. A record that can't be expressed as a change *breaks* the history of its partition.

use std::collections::BTreeMap;

use coterie_consensus::{Position, ReplicaState, State};
use coterie_disk::wal::{LogOffset, TailError, TailReader};
use coterie_protocol::PartitionId;
use coterie_store::linearizable::log_index::{ANCHOR_SPACING_BYTES, Anchor};

use crate::Engine;
use crate::records::Payload;
use crate::records::payloads::{LoggedChange, decode_changes};
use crate::records::sections::{self, Section};

/// One call reads about this much of the log, so that its caller can do other work in between.
pub(crate) const SLICE_BYTES: u32 = 128 << 10;

/// How far the history of one partition has been read.
pub(crate) struct Cursor {
    /// Only changes after this position are visited.
    after: Position,
    /// The last position so far that is not beyond `after`.
    base: Position,
    position: Position,
    /// The first anchor, or the last rewind. Records before it are skipped.
    anchor: Anchor,
    /// The rewinds that are still ahead, the next one last.
    rewinds: Vec<Anchor>,
}

impl Cursor {
    pub fn new(after: Position, anchor: Anchor, rewinds: Vec<Anchor>) -> Self {
        Cursor {
            after,
            base: anchor.position,
            position: anchor.position,
            anchor,
            rewinds,
        }
    }

    pub fn position(&self) -> Position {
        self.position
    }

    pub fn base(&self) -> Position {
        self.base
    }

    /// Returns whether the history has passed through exactly the requested position.
    pub fn is_exact(&self) -> bool {
        self.base == self.after
    }

    fn skips(&self, record: &Section<'_>) -> bool {
        record.end <= self.anchor.offset || record.version <= self.anchor.version
    }

    /// Visits the changes of a record; `None` if it breaks the history.
    pub fn read(
        &mut self,
        record: &Section<'_>,
        visit: &mut impl FnMut(LoggedChange<'_>),
    ) -> Option<()> {
        if self.skips(record) {
            return Some(());
        }
        let term = self.position.term;
        let in_term = |end, effects| LoggedChange {
            position: Position::new(term, end),
            version: record.version,
            database: record.database,
            effects,
        };
        let change = match record.decoded().ok()? {
            Payload::Effects(effects) => in_term(record.end, effects),
            Payload::Followed(shipped, version) => LoggedChange {
                version: version.unwrap_or(record.version),
                ..in_term(shipped.end, shipped.effects)
            },
            Payload::Replayed(change) => change,
            Payload::Start(start) if start.after.intact() == self.position => {
                LoggedChange::untimed(Position::new(start.term, record.end), &[])
            }
            Payload::Replica(replica) => return self.read_state(record, replica, &[], visit),
            Payload::Joined(replica, past) => return self.read_state(record, replica, past, visit),
            // If snapshot chunks or a switch of modes do more than the changes explain, a `REPLICA_STATE` record shows it.
            Payload::SnapshotChunk(_)
            | Payload::Modes(_)
            | Payload::Coordinated(..)
            | Payload::Received(_) => return Some(()),
            _ => return None,
        };
        self.advance(record, change, visit);
        Some(())
    }

    /// The same for a record of the replica's state, which may have joined a term.
    fn read_state(
        &mut self,
        record: &Section<'_>,
        replica: ReplicaState,
        past: &[u8],
        visit: &mut impl FnMut(LoggedChange<'_>),
    ) -> Option<()> {
        let term = self.position.term;
        if replica.state() != State::InSync || replica.position().term <= term {
            let is_complete = replica.standing().snapshot_transfer.is_none();
            return (is_complete && replica.position().intact() == self.position).then_some(());
        }
        for past in decode_changes(past)? {
            let change = LoggedChange {
                position: Position::new(term, past.end),
                version: past.version,
                database: past.database,
                effects: &past.effects,
            };
            self.advance(record, change, visit);
        }
        self.advance(
            record,
            LoggedChange::untimed(replica.position(), &[]),
            visit,
        );
        Some(())
    }

    pub fn advance(
        &mut self,
        record: &Section<'_>,
        change: LoggedChange<'_>,
        visit: &mut impl FnMut(LoggedChange<'_>),
    ) {
        // A rewind may end within a record. The request table that ends a resynchronization is no change.
        if self.skips(record) || change.position <= self.position {
            return;
        }
        self.position = change.position;
        match change.position > self.after {
            true => visit(change),
            false => self.base = change.position,
        }
        if let Some(rewind) = self.rewinds.pop_if(|it| it.position == change.position) {
            self.anchor = rewind;
        }
    }
}

/// A reader of the histories of some partitions.
pub struct History {
    reader: TailReader,
    /// Partitions whose history is not kept, or is broken, have none.
    cursors: BTreeMap<PartitionId, Cursor>,
    skips_breaks: bool,
}

impl History {
    /// Has it skip the records that break a history, such as a change of a database's consistency. The visited changes
    /// are then fit to be read, but not to be replayed.
    pub(crate) fn skipping_breaks(mut self) -> Self {
        self.skips_breaks = true;
        self
    }

    /// Returns how far the log has been read.
    pub fn offset(&self) -> LogOffset {
        self.reader.position()
    }

    /// Returns the position that a partition has reached; `None` if its history can't be read.
    pub fn position(&self, partition: PartitionId) -> Option<Position> {
        self.cursors.get(&partition).map(|cursor| cursor.position)
    }

    /// Returns the position before the first visited change. It is the requested one if the history has that.
    pub fn base(&self, partition: PartitionId) -> Option<Position> {
        self.cursors.get(&partition).map(|cursor| cursor.base)
    }

    /// Visits the changes in the next slice of the log, at most up to a limit. Returns whether more may be left. Blocks.
    pub fn read(
        &mut self,
        limit: LogOffset,
        mut visit: impl FnMut(PartitionId, LoggedChange<'_>),
    ) -> bool {
        let (cursors, mut bytes) = (&mut self.cursors, 0);
        let read = self.reader.read_up_to(limit, |record| {
            for section in sections::of(record) {
                let Ok(section @ Section { partition, .. }) = section else {
                    cursors.clear();
                    break;
                };
                if let Some(cursor) = cursors.get_mut(&partition)
                    && cursor
                        .read(&section, &mut |it| visit(partition, it))
                        .is_none()
                    && !self.skips_breaks
                {
                    cursors.remove(&partition);
                }
            }
            bytes += record.end().position() - record.offset.position();
            bytes < SLICE_BYTES
        });
        if let Err(error) = read {
            tracing::warn!(%error, "can't read the write-ahead log for a partial resynchronization");
            cursors.clear();
        }
        bytes >= SLICE_BYTES && !cursors.is_empty()
    }

    /// Reads until each [base](History::base) is known, at most up to a limit. Blocks.
    pub fn find_bases(&mut self, limit: LogOffset) {
        while self.cursors.values().any(|it| it.position < it.after) && self.read(limit, |_, _| {})
        {
        }
    }
}

impl Engine {
    /// Returns a reader of the changes after a position in each of some partitions. Blocks.
    pub fn history(
        &self,
        wanted: impl Iterator<Item = (PartitionId, Position)>,
    ) -> Result<History, TailError> {
        let (mut cursors, mut from, oldest) =
            (BTreeMap::new(), self.log.appended(), self.log.oldest());
        for (partition, after) in wanted {
            let found = self
                .store
                .lock(partition)
                .log_index()
                .and_then(|it| it.find(after));
            if let Some((anchor, rewinds)) = found.filter(|(anchor, _)| anchor.offset >= oldest) {
                from = from.min(anchor.offset);
                cursors.insert(partition, Cursor::new(after, anchor, rewinds));
            }
        }
        let reader = self.log.tail(from)?;
        Ok(History {
            reader,
            cursors,
            skips_breaks: false,
        })
    }

    /// Adds an anchor for each of some partitions. Returns those that it had to skip because they are locked. Blocks.
    pub fn index_positions(&self, mut partitions: Vec<PartitionId>) -> Vec<PartitionId> {
        let oldest = self.log.oldest();
        partitions.retain(|id| {
            let Some(mut guard) = self.store.lock_briefly(*id) else {
                return true;
            };
            guard.index_position(self.log.appended());
            guard.index_eventual(self.log.appended());
            if let Some(index) = guard.log_index() {
                index.remove_before(oldest);
            }
            guard.is_read_only()
        });
        partitions
    }

    /// Returns by how many bytes the log should grow between two calls of [`Engine::index_positions`].
    pub fn index_interval_bytes(&self) -> u64 {
        index_interval_bytes(self.store.layout().count()).min(u64::from(self.segment_bytes) / 4)
    }
}

/// Returns the growth of the log beside which an anchor for each partition costs little.
pub(crate) fn index_interval_bytes(partitions: u16) -> u64 {
    4096 * u64::from(partitions.max(256))
}

/// Returns from where the log has to be kept for a replica that was about in sync when it ended at an offset. That
/// includes an anchor before it, and the lag behind another leader.
pub fn history_start(offset: LogOffset) -> LogOffset {
    let is_early = offset.position() < ANCHOR_SPACING_BYTES;
    LogOffset::new(offset.segment().saturating_sub(is_early.into()), 0)
}
