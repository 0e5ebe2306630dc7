//! Positions on a standalone server, which stand for offsets in its log, and the sections of its records.

use std::collections::BTreeMap;

use coterie_base::test_hooks::random_range;
use coterie_consensus::{Position, Term};
use coterie_disk::wal::{LogOffset, Record};
use coterie_protocol::{DatabaseId, PartitionId, Partitions, Slot};
use coterie_store::effect::{Effects, MalformedEffect, encode_database};

/// The highest term of a standalone server, which is below the first one of a cluster.
const TERM_MAX: u64 = u16::MAX as u64;

/// Returns whether a term is that of a standalone server.
pub(super) fn is_standalone(term: Term) -> bool {
    (1..=TERM_MAX).contains(&term.to_bits())
}

/// The start of a standalone server's term, or of a segment within it.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Boundary {
    term: Term,
    /// A random number that the term's positions add to their offsets. A start from an older copy of the directory repeats
    /// terms and offsets, but not this.
    base: u64,
    pub offset: LogOffset,
}

impl Boundary {
    /// Returns the position of an offset in its term.
    pub(crate) fn position_of(self, offset: LogOffset) -> Position {
        Position::new(self.term, LogOffset::from_u64(self.base + offset.to_u64()))
    }

    pub fn to_bits(self) -> [u64; 2] {
        [self.base | self.term.to_bits(), self.offset.to_u64()]
    }

    pub fn from_bits([base_and_term, offset]: [u64; 2]) -> Boundary {
        Boundary {
            term: Term::from_bits(base_and_term & TERM_MAX),
            base: base_and_term & !TERM_MAX,
            offset: LogOffset::from_u64(offset),
        }
    }
}

/// The starts of a standalone server's terms, in order. Each run has its own, since it may reuse lost offsets (C2).
#[derive(Clone, Default)]
pub(super) struct Terms(pub Vec<Boundary>);

impl Terms {
    pub fn last(&self) -> Boundary {
        self.0.last().copied().unwrap_or_default()
    }

    /// Begins a term at the end of the log, and forgets those that ended before an offset.
    pub fn begin(&mut self, end: LogOffset, oldest: LogOffset) {
        if self.last().term.to_bits() == TERM_MAX {
            self.0.clear();
        }
        let start = Boundary {
            term: Term::from_bits(self.last().term.to_bits() + 1),
            base: random_range(0..u64::MAX / 2) & !TERM_MAX,
            offset: end,
        };
        self.0.push(start);
        let ended = self.0[1..].partition_point(|next| next.offset < oldest);
        self.0.drain(..ended);
    }

    /// Returns the start of a position's term and the position's offset, if it is in a log with this end.
    pub fn find(&self, position: Position, end: LogOffset) -> Option<(Boundary, LogOffset)> {
        let index = self.0.iter().rposition(|it| it.term == position.term)?;
        let start = self.0[index];
        let end = self.0.get(index + 1).map_or(end, |next| next.offset);
        let offset = LogOffset::from_u64(position.end.to_u64().checked_sub(start.base)?);
        (start.offset..=end)
            .contains(&offset)
            .then_some((start, offset))
    }

    /// Returns the last boundary before the end of a record. All partitions step to it, so that the position of a quiet one
    /// does not fall out of the log.
    pub fn boundary(&self, end: LogOffset) -> Option<Boundary> {
        let start = *self.0.iter().rfind(|it| it.offset < end)?;
        let offset = start.offset.max(LogOffset::new(end.segment(), 0));
        Some(Boundary { offset, ..start })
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
