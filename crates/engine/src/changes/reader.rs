//! Reads whole transactions of some partitions from the retained log, in one pass.

use std::collections::BTreeMap;

use coterie_disk::wal::{LogOffset, Record, TailError, TailReader};
use coterie_protocol::{PartitionId, Partitions};
use coterie_store::effect::{Effect, Effects, MalformedEffect};

use super::reorder::Reorder;
use super::standalone::{Boundary, split};
use super::track::Track;
use super::{
    ChangeRange, ChangeRecord, ChangeSection, ChangeSlice, Missing, Retention, ends_history,
};
use crate::linearizable::history::SLICE_BYTES;
use crate::records::sections::{self, Section};
use crate::records::{COORDINATED, EFFECTS, FOLLOWED, RECEIVED};
use crate::{Engine, MANY};

/// A reader of the history. It keeps no segment from being removed.
pub struct ChangeReader {
    /// `None` once no partition is left.
    log: Option<TailReader>,
    decoder: Decoder,
}

/// Turns records of the log into changes.
struct Decoder {
    layout: Partitions,
    tracks: BTreeMap<PartitionId, Track>,
    retention: Retention,
    boundary: Option<Boundary>,
    reorder: Reorder,
    /// The changes of the current record.
    sections: Vec<ChangeSection>,
    slice: ChangeSlice,
    /// Size of the records that were read for the slice, and of its sections without their effects.
    bytes: usize,
}

impl Engine {
    /// Returns a reader of some partitions' changes. Blocks.
    pub fn read_changes(&self, wanted: &[ChangeRange]) -> ChangeReader {
        let retention = self.retention.lock().clone();
        let (layout, mut tracks, mut slice) =
            (self.store.layout(), BTreeMap::new(), ChangeSlice::default());
        for range in wanted {
            let track = match self.keeps_changes() && range.partition.0 < layout.count() {
                true => Track::open(self, &retention, *range),
                false => Err(Missing::Lost),
            };
            match track {
                Ok(track) => _ = tracks.insert(range.partition, track),
                Err(missing) => slice.missing.push((range.partition, missing)),
            }
        }
        let from = tracks.values().map(|it| it.from).min();
        if let Some(from) = from {
            self.find_missed(&mut tracks, from);
        }
        let reorder = Reorder::of(&tracks);
        let mut decoder = Decoder {
            layout,
            tracks,
            retention,
            boundary: None,
            reorder,
            sections: Vec::new(),
            slice,
            bytes: 0,
        };
        let log = from.and_then(|from| {
            self.log
                .tail(from)
                .map_err(|error| decoder.fail(&error))
                .ok()
        });
        ChangeReader { log, decoder }
    }
}

impl ChangeReader {
    /// Returns the memory that it keeps between two slices.
    pub fn held_bytes(&self) -> usize {
        self.log.as_ref().map_or(0, TailReader::held_bytes) + self.decoder.reorder.bytes()
    }

    /// Returns the changes in the next slice of the log, at most up to a limit. Blocks.
    pub fn read(&mut self, limit: LogOffset) -> ChangeSlice {
        let decoder = &mut self.decoder;
        let visit = |record: &Record<'_>| {
            if decoder.decode(record).is_err() {
                decoder.fail(&TailError::NoRecord(record.offset));
            }
            decoder.bytes < SLICE_BYTES as usize && !decoder.tracks.is_empty()
        };
        if let Some(log) = &mut self.log
            && let Err(error) = log.read_up_to(limit, visit)
        {
            decoder.fail(&error);
        }
        if decoder.tracks.is_empty() {
            self.log = None;
        }
        ChangeSlice {
            has_more: std::mem::take(&mut decoder.bytes) >= SLICE_BYTES as usize
                && self.log.is_some(),
            ..std::mem::take(&mut decoder.slice)
        }
    }
}

/// Refuses changes that name a key in place of its value. They were made just before their leader began to retain history.
fn check_values(sections: &[ChangeSection]) -> Result<(), Missing> {
    let mut effects = sections
        .iter()
        .flat_map(|it| Effects::new(it.database, &it.effects).map_while(Result::ok));
    match effects.any(|(_, effect)| {
        effect.copied_key().is_some() || matches!(effect, Effect::FieldExpireAt { .. })
    }) {
        true => Err(Missing::Lost),
        false => Ok(()),
    }
}

impl Decoder {
    fn decode(&mut self, record: &Record<'_>) -> Result<(), MalformedEffect> {
        let end = record.end();
        self.bytes += (end.position() - record.offset.position()) as usize;
        if ends_history(record) && end > self.retention.since {
            self.give_up(Missing::Lost);
        }
        self.pass_boundary(end);
        let (mut is_ordinary, mut transaction) = (true, 0);
        for section in sections::by_transaction(record) {
            let (index, section) = section?;
            if std::mem::replace(&mut transaction, index) != index {
                self.end_transaction(end, is_ordinary);
            }
            is_ordinary &= matches!(section.kind, EFFECTS | FOLLOWED | COORDINATED | RECEIVED);
            if (section.partition, section.kind) != (MANY, EFFECTS) {
                self.decode_section(&section);
                continue;
            }
            for (partition, effects) in split(record, self.layout)? {
                self.decode_section(&Section {
                    partition,
                    payload: &effects,
                    ..section
                });
            }
        }
        self.end_transaction(end, is_ordinary);
        Ok(())
    }

    /// Delivers the decoded sections, unless other partitions may still add to them.
    fn end_transaction(&mut self, end: LogOffset, is_ordinary: bool) {
        if is_ordinary && self.reorder.lets_pass(&self.sections) {
            let sections = self.sections.drain(..).collect();
            return self.deliver(ChangeRecord { end, sections });
        }
        self.sections
            .drain(..)
            .for_each(|it| self.reorder.add(end, it));
        for record in self.reorder.release(&self.tracks) {
            self.deliver(record);
        }
        if let Some(position) = self.reorder.overflow() {
            self.give_up(Missing::Before(position));
        }
    }

    fn pass_boundary(&mut self, end: LogOffset) {
        let boundary = self.retention.terms.boundary(end);
        if std::mem::replace(&mut self.boundary, boundary) != boundary
            && let Some(boundary) = boundary
        {
            for step in Vec::from_iter(self.tracks.values_mut().filter_map(|it| it.pass(boundary)))
            {
                self.deliver(ChangeRecord {
                    end: boundary.offset,
                    sections: [step].into(),
                });
            }
        }
    }

    fn decode_section(&mut self, section: &Section<'_>) {
        let count = self.sections.len();
        if let Some(track) = self.tracks.get_mut(&section.partition)
            && let Err(missing) = track
                .read(section, &mut self.sections)
                .and_then(|()| check_values(&self.sections[count..]))
        {
            self.sections.truncate(count);
            if track.range.until.is_some_and(|it| it.term.is_grouped()) {
                // The other partitions would go on with parts of transactions, which another replica may have whole.
                return self.give_up(missing);
            }
            self.tracks.remove(&section.partition);
            self.slice.missing.push((section.partition, missing));
        }
    }

    /// Adds the wanted sections of a record to the slice, and ends the ranges that it completes.
    fn deliver(&mut self, mut record: ChangeRecord) {
        let mut group_reached = None;
        record.sections.retain(|section| {
            let Some(track) = self.tracks.get(&section.partition) else {
                return false;
            };
            let Some(until) = track.range.until.filter(|it| *it <= section.position) else {
                return true;
            };
            self.tracks.remove(&section.partition);
            group_reached = Some(until).filter(|it| it.term.is_grouped());
            until == section.position
        });
        if group_reached.is_some() {
            self.tracks.retain(|_, it| it.range.until != group_reached);
        }
        if !record.sections.is_empty() {
            self.bytes += size_of_val(&record.sections[..]);
            self.slice.records.push(record);
        }
    }

    fn fail(&mut self, error: &TailError) {
        if !matches!(error, TailError::Removed { .. }) {
            tracing::warn!(%error, "can't read the write-ahead log for the change feed");
        }
        self.give_up(Missing::Lost);
    }

    fn give_up(&mut self, missing: Missing) {
        let partitions = std::mem::take(&mut self.tracks).into_keys();
        self.slice
            .missing
            .extend(partitions.map(|id| (id, missing)));
        self.reorder = Reorder::default();
    }
}
