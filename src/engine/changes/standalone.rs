//! Positions on a standalone server, which are offsets in its log, and the sections of its records.

use std::collections::BTreeMap;

use coterie_protocol::{DatabaseId, PartitionId, Partitions, Slot};

use crate::order::{Position, Term};
use crate::seams::random_range;
use crate::store::effect::{Effects, MalformedEffect, encode_database};
use crate::wal::{LogOffset, Record};

/// Terms grow by a random step below this, so that a start from an older copy of the directory rarely repeats one.
const STEP_LIMIT: u64 = 64;

/// Returns whether a term is that of a standalone server. Those are all below the first term of a cluster.
pub(super) fn is_standalone(term: Term) -> bool {
    (1..=u64::from(u16::MAX)).contains(&term.to_bits())
}

/// The starts of a standalone server's terms, in order. Each run has its own, since it may reuse lost offsets (C2).
#[derive(Clone, Default)]
pub(super) struct Terms(pub Vec<Position>);

impl Terms {
    pub fn last(&self) -> Term {
        self.0.last().map_or(Term::ZERO, |start| start.term)
    }

    /// Begins a term at the end of the log, and forgets those that ended before an offset.
    pub fn begin(&mut self, end: LogOffset, oldest: LogOffset) {
        let step = random_range(1..STEP_LIMIT);
        let mut term = Term::from_bits(self.last().to_bits().saturating_add(step));
        if !is_standalone(term) {
            self.0.clear();
            term = Term::from_bits(step);
        }
        self.0.push(Position::new(term, end));
        let ended = self.0[1..].partition_point(|next| next.end < oldest);
        self.0.drain(..ended);
    }

    /// Returns whether a position is in a log with this end.
    pub fn contains(&self, position: Position, end: LogOffset) -> bool {
        let (before, after) = self
            .0
            .split_at(self.0.partition_point(|it| *it <= position));
        before.last().is_some_and(|it| it.term == position.term)
            && position.end <= after.first().map_or(end, |next| next.end)
    }

    /// Returns the last start of a term or segment before the end of a record. All partitions step to it, so that the
    /// position of a quiet one does not fall out of the log.
    pub fn boundary(&self, end: LogOffset) -> Option<Position> {
        let start = self.0.iter().rfind(|it| it.end < end)?;
        Some(Position::new(
            start.term,
            start.end.max(LogOffset::new(end.segment(), 0)),
        ))
    }
}

/// Returns the effects of a record by partition, each starting in the record's database.
pub(super) fn split(
    record: &Record<'_>,
    layout: Partitions,
) -> Result<impl Iterator<Item = (PartitionId, Vec<u8>)> + use<>, MalformedEffect> {
    let mut shares = BTreeMap::<u16, (DatabaseId, Vec<u8>)>::new();
    for effect in Effects::new(record.database, record.payload) {
        let (database, effect) = effect?;
        let own = effect.key().map(|key| layout.partition_of(Slot::of(key)).0);
        for id in own.map_or(0..layout.count(), |own| own..own + 1) {
            let (last, effects) = shares.entry(id).or_insert((record.database, Vec::new()));
            if std::mem::replace(last, database) != database {
                encode_database(database, effects);
            }
            effect.encode(effects);
        }
    }
    Ok(shares
        .into_iter()
        .map(|(id, (_, effects))| (PartitionId(id), effects)))
}
