//! Puts the records of a group together again that a replica has logged partition by partition, when it caught up.

use std::collections::BTreeMap;

use coterie_consensus::{Position, Term};
use coterie_disk::wal::LogOffset;
use coterie_protocol::PartitionId;

use super::track::Track;
use super::{ChangeRecord, ChangeSection};

/// Memory for incomplete records, in bytes. Beyond it, another replica has to serve that part of the history.
const BYTES_MAX: usize = 32 << 20;

#[derive(Default)]
pub(super) struct Reorder {
    held: BTreeMap<Position, ChangeRecord>,
    bytes: usize,
    /// A partition below this term may still get its share of earlier records.
    term: Term,
    /// The highest position that was added.
    latest: Position,
    is_catching_up: bool,
    /// The lowest [`Track::first_missed`].
    first_missed: Option<Position>,
}

impl Reorder {
    pub fn of(tracks: &BTreeMap<PartitionId, Track>) -> Reorder {
        let mut reorder = Reorder::default();
        reorder.review(tracks);
        reorder
    }

    /// Returns whether the sections of an ordinary record are a whole transaction, and in order.
    pub(crate) fn lets_pass(&self, sections: &[ChangeSection]) -> bool {
        !self.is_catching_up && !sections.iter().any(|it| self.may_be_partial(it.position))
    }

    fn may_be_partial(&self, position: Position) -> bool {
        self.first_missed.is_some_and(|first| first <= position)
    }

    fn review(&mut self, tracks: &BTreeMap<PartitionId, Track>) {
        self.first_missed = tracks.values().filter_map(|it| it.first_missed).min();
        self.is_catching_up = self.may_be_partial(self.latest)
            || tracks.values().any(|track| {
                let term = track.range.after.term;
                term < self.term || term.is_grouped() && track.is_out_of_sync
            });
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the last position that it holds, if it holds too much.
    pub fn overflow(&self) -> Option<Position> {
        self.held
            .keys()
            .next_back()
            .copied()
            .filter(|_| self.bytes > BYTES_MAX)
    }

    pub fn add(&mut self, end: LogOffset, section: ChangeSection) {
        let (previous, term) = (section.previous.term, section.position.term);
        if term.is_grouped() {
            self.term = self.term.max(term);
        } else if previous.is_grouped() {
            self.term = self.term.max(Term::from_bits(previous.to_bits() + 1));
        }
        self.latest = self.latest.max(section.position);
        self.bytes += bytes_of(&section);
        let sections = Default::default();
        let record = self
            .held
            .entry(section.position)
            .or_insert(ChangeRecord { end, sections });
        record.sections.push(section);
    }

    /// Takes the records to which no partition can add any more, in order.
    pub fn release(&mut self, tracks: &BTreeMap<PartitionId, Track>) -> Vec<ChangeRecord> {
        self.review(tracks);
        let reached = tracks.values().map(|it| it.range.after).min();
        let mut records = Vec::new();
        while let Some(first) = self.held.first_entry()
            && (!self.is_catching_up || Some(*first.key()) <= reached)
        {
            let mut record = first.remove();
            self.bytes -= record.sections.iter().map(bytes_of).sum::<usize>();
            record.sections.sort_by_key(|it| it.partition);
            records.push(record);
        }
        records
    }
}

fn bytes_of(section: &ChangeSection) -> usize {
    size_of::<ChangeRecord>() + section.effects.len()
}
