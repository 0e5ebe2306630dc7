//! Finds a position in the history of one partition, and follows that history through the log without a gap (C5).

use std::collections::BTreeMap;

use coterie_consensus::{Position, Term};
use coterie_disk::wal::{LogOffset, Record};
use coterie_protocol::{PartitionId, Version};
use coterie_store::linearizable::log_index::Anchor;

use super::standalone::{Boundary, is_standalone};
use super::{ChangeRange, ChangeSection, Missing, Retention};
use crate::Engine;
use crate::linearizable::history::Cursor;
use crate::records::payloads::LoggedChange;
use crate::records::sections::{self, Section};
use crate::records::{
    CHANGED_OVER, EFFECTS, FORGET, JOINED, MODES, Payload, REPLAYED, REPLICA_STATE, REWOUND, START,
};

/// The state of reading one partition.
pub(super) struct Track {
    /// The changes that are still wanted.
    pub range: ChangeRange,
    /// The offset after which they are.
    pub from: LogOffset,
    /// The last boundary before the next records, while those are a standalone server's.
    standalone: Option<Boundary>,
    /// The reader of the history in a cluster.
    cursor: Option<Cursor>,
    /// The answer for changes from before the retained history.
    too_old: Missing,
    since: LogOffset,
    last_kind: u8,
    /// Whether the replica is out of sync, so that it may get its parts of transactions later than other partitions.
    pub is_out_of_sync: bool,
    /// A lower bound of the changes in a resynchronization that the reader has yet to reach. Other partitions may have their
    /// parts of the transactions from there on earlier in the log.
    pub first_missed: Option<Position>,
}

impl Track {
    /// Locks the partition.
    pub fn open(
        engine: &Engine,
        retention: &Retention,
        range: ChangeRange,
    ) -> Result<Track, Missing> {
        let ChangeRange { after, until, .. } = range;
        let mut guard = engine.store.lock(range.partition);
        let (oldest, end) = (engine.log.oldest(), engine.log.appended());
        let found = retention.terms.find(after, end).filter(|(_, offset)| {
            retention.history == engine.history_id() && offset.segment() >= oldest.segment()
        });
        let was_here = found.is_some();
        let (start, from) = found.unwrap_or_default();
        let mut track = Track {
            range,
            from,
            standalone: is_standalone(after.term).then_some(start),
            cursor: None,
            too_old: Missing::Lost,
            since: retention.since,
            last_kind: 0,
            is_out_of_sync: false,
            first_missed: None,
        };
        // The last anchor of a quiet partition may have been removed with its segment.
        guard.index_position(end);
        let Some((current, index)) = guard
            .replica()
            .map(|it| it.position())
            .zip(guard.log_index())
        else {
            return (was_here && until.is_none())
                .then_some(track)
                .ok_or(Missing::Lost);
        };
        if until.is_none() && after > current {
            return Err(Missing::Ahead);
        }
        index.remove_before(oldest);
        let wanted = match track.standalone {
            Some(_) => Position::new(Term::ZERO, LogOffset::MAX),
            None => after,
        };
        let index = index
            .leading_to(until.map(|it| it.term), wanted)
            .ok_or(Missing::Lost)?;
        let earliest = index
            .earliest(retention.since)
            .filter(|it| after < *it && until.is_none_or(|until| *it < until));
        track.too_old = earliest.map_or(Missing::Lost, Missing::Before);
        let (anchor, rewinds) = index.find(wanted).ok_or(track.too_old)?;
        let wanted = match track.standalone {
            Some(_) if was_here && from < anchor.offset => anchor.position,
            Some(_) => return Err(track.too_old),
            None => {
                (track.from, track.is_out_of_sync) = (anchor.offset, anchor.is_rewind);
                after
            }
        };
        track.cursor = Some(Cursor::new(wanted, anchor, rewinds));
        Ok(track)
    }

    /// Steps to the start of a standalone server's term or segment, if that is ahead.
    pub fn pass(&mut self, boundary: Boundary) -> Option<ChangeSection> {
        *self.standalone.as_mut()? = boundary;
        let position = boundary.position_of(boundary.offset);
        (position > self.range.after)
            .then(|| step(&mut self.range, LoggedChange::untimed(position, &[]), false))
    }

    /// Appends the wanted changes of a record. After an error, those are void.
    pub fn read(
        &mut self,
        record: &Section<'_>,
        out: &mut Vec<ChangeSection>,
    ) -> Result<(), Missing> {
        self.is_out_of_sync = is_out_of_sync_after(record).unwrap_or(self.is_out_of_sync);
        if record.end <= self.from {
            return Ok(());
        }
        self.first_missed = None;
        if let Some(boundary) = self.standalone {
            return self
                .read_standalone(boundary, record, out)
                .ok_or(Missing::Lost);
        }
        let (cursor, count) = (self.cursor.as_mut().ok_or(Missing::Lost)?, out.len());
        let switch = switch_of(record, self.last_kind, cursor.position());
        let mut visit =
            |change: LoggedChange<'_>| out.push(step(&mut self.range, change, switch.is_some()));
        match switch {
            Some(change) => cursor.advance(record, change, &mut visit),
            // That empties only the eventually consistent databases.
            None if record.kind == FORGET
                && matches!(record.decoded(), Ok(Payload::MovingHere(_))) => {}
            None => cursor.read(record, &mut visit).ok_or(Missing::Lost)?,
        }
        self.last_kind = record.kind;
        match out.len() > count {
            true if !cursor.is_exact() => Err(Missing::Lost),
            true if record.end <= self.since => Err(self.too_old),
            _ => Ok(()),
        }
    }

    fn read_standalone(
        &mut self,
        boundary: Boundary,
        record: &Section<'_>,
        out: &mut Vec<ChangeSection>,
    ) -> Option<()> {
        if record.kind == EFFECTS {
            let change = LoggedChange {
                position: boundary.position_of(record.end),
                version: record.version,
                database: record.database,
                effects: record.payload,
            };
            out.push(step(&mut self.range, change, false));
            return Some(());
        }
        // The server becomes a cluster, whose first term goes on from here.
        let Ok(Payload::Replica(replica)) = record.decoded() else {
            return None;
        };
        let position = replica.position();
        let anchor = Anchor {
            position,
            version: Version::ZERO,
            offset: record.end,
            is_rewind: false,
        };
        let cursor = self
            .cursor
            .get_or_insert(Cursor::new(position, anchor, Vec::new()));
        self.standalone = None;
        (cursor.position() == position).then_some(())
    }
}

impl Engine {
    /// Looks ahead for the tracks that begin with a resynchronization after the reader's start. Blocks.
    pub(super) fn find_missed(&self, tracks: &mut BTreeMap<PartitionId, Track>, start: LogOffset) {
        let mut ahead = BTreeMap::new();
        for (&partition, track) in tracks.iter_mut().filter(|it| it.1.from > start) {
            if std::mem::take(&mut track.is_out_of_sync) && track.range.after.term.is_grouped() {
                // Unless the log tells otherwise, any later change may be missing.
                track.first_missed = Some(track.range.after);
                ahead.insert(partition, track);
            }
        }
        // Partitions are resynchronized together, so one pass usually serves all.
        while let Some((from, first)) = ahead.iter().map(|(id, it)| (it.from, *id)).min() {
            let visit = |record: &Record<'_>| {
                for section in sections::of(record).flatten() {
                    if matches!(section.kind, REPLAYED | REPLICA_STATE)
                        && (ahead.get(&section.partition)).is_some_and(|it| it.from < section.end)
                        && let Some(track) = ahead.remove(&section.partition)
                    {
                        match section.decoded() {
                            Ok(Payload::Replayed(it)) => track.first_missed = Some(it.position),
                            Ok(Payload::Replica(it)) if it.is_in_sync() => {
                                track.first_missed = None
                            }
                            _ => {}
                        }
                    }
                }
                ahead.contains_key(&first)
            };
            // The reader meets the same error, and reports it.
            let _ =
                (self.log.tail(from)).and_then(|mut it| it.read_up_to(self.log.appended(), visit));
            if ahead.contains_key(&first) {
                // This pass has seen all that later ones would.
                return;
            }
        }
    }

    /// Returns the last position of each partition of a cluster up to a bound, as far as this node has its history. Blocks.
    pub fn positions_before(
        &self,
        partitions: &[PartitionId],
        bound: Position,
    ) -> Vec<Option<Position>> {
        let (retention, mut found, mut tracks) = (
            self.retention.lock().clone(),
            BTreeMap::new(),
            BTreeMap::new(),
        );
        for &partition in partitions
            .iter()
            .filter(|id| id.0 < self.store.layout().count())
        {
            let open = |until| {
                Track::open(
                    self,
                    &retention,
                    ChangeRange {
                        partition,
                        after: bound,
                        until,
                    },
                )
            };
            let current = self.replica_of(partition).position();
            if current.term > Term::ZERO && current <= bound {
                found.insert(partition, current);
            } else if let Ok(track) = open(Some(bound)).or_else(|_| open(None))
                && let Some(cursor) = &track.cursor
            {
                found.insert(partition, cursor.base());
                tracks.insert(partition, track);
            }
        }
        let from = tracks.values().map(|it| it.from).min();
        let visit = |record: &Record<'_>| {
            for section in sections::of(record).flatten() {
                if let Some(track) = tracks.get_mut(&section.partition) {
                    let goes_on =
                        track.read(&section, &mut Vec::new()).is_ok() && track.range.after == bound;
                    found.extend(
                        track
                            .cursor
                            .as_ref()
                            .map(|it| (section.partition, it.base())),
                    );
                    if !goes_on {
                        tracks.remove(&section.partition);
                    }
                }
            }
            !tracks.is_empty()
        };
        let read = |from| self.log.tail(from)?.read_up_to(self.log.appended(), visit);
        if let Some(Err(_)) = from.map(read) {
            found.retain(|id, _| !tracks.contains_key(id));
        }
        partitions.iter().map(|id| found.get(id).copied()).collect()
    }
}

/// Returns `None` if the record does not tell. An interrupted resynchronization leaves the replica out of sync.
fn is_out_of_sync_after(record: &Section<'_>) -> Option<bool> {
    match record.kind {
        REPLAYED | REWOUND => Some(true),
        START => Some(false),
        REPLICA_STATE | JOINED => match record.decoded().ok()? {
            Payload::Replica(replica) | Payload::Joined(replica, _) => Some(!replica.is_in_sync()),
            _ => None,
        },
        _ => None,
    }
}

/// Returns the step of a record that switches the consistency mode. A follower logs the modes, and then its position.
fn switch_of(record: &Section<'_>, last_kind: u8, at: Position) -> Option<LoggedChange<'static>> {
    let position = match (last_kind, record.kind) {
        (_, CHANGED_OVER) => Position::new(at.term, record.end),
        (MODES, REPLICA_STATE) => match record.decoded() {
            Ok(Payload::Replica(replica)) if replica.is_in_sync() => replica.position(),
            _ => return None,
        },
        _ => return None,
    };
    (position.term == at.term && position > at).then_some(LoggedChange {
        version: record.version,
        ..LoggedChange::untimed(position, &[])
    })
}

fn step(range: &mut ChangeRange, change: LoggedChange<'_>, is_switch: bool) -> ChangeSection {
    ChangeSection {
        partition: range.partition,
        previous: std::mem::replace(&mut range.after, change.position),
        position: change.position,
        version: change.version,
        database: change.database,
        effects: change.effects.to_vec(),
        is_switch,
    }
}
