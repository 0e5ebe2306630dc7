//! The latest changes of a linearizable partition. The next leader brings them to replicas that lack them, which then need no
//! snapshot transfer.

use std::collections::VecDeque;

use coterie_consensus::Position;
use coterie_disk::wal::LogOffset;
use coterie_protocol::{DatabaseId, Version};

/// Maximum size of the changes that are kept of a partition, in bytes.
const BYTES_MAX: usize = 64 * 1024;
/// Memory that each queue keeps while it is empty, in bytes.
const SPARE_BYTES: usize = 4096;
/// Memory of a change besides its effects, in bytes.
const CHANGE_BYTES: usize = size_of::<Kept>();

/// A change that a replica may lack.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PastChange {
    /// Where its record ends in its leader's log.
    pub end: LogOffset,
    /// Its version.
    pub version: Version,
    /// Database of the first effect.
    pub database: DatabaseId,
    /// Its encoded effects.
    pub effects: Vec<u8>,
}

struct Kept {
    end: LogOffset,
    version: Version,
    database: DatabaseId,
    bytes: usize,
}

/// See the module. All are of one term, and each follows the one before.
#[derive(Default)]
pub(crate) struct Past {
    /// Position before the first of them, and after the last one.
    from: Position,
    to: Position,
    changes: VecDeque<Kept>,
    effects: VecDeque<u8>,
}

impl Past {
    /// Adds a change that came after this position.
    pub fn push(
        &mut self,
        before: Position,
        (end, version, database): (LogOffset, Version, DatabaseId),
        effects: &[u8],
    ) {
        let after = Position::new(before.term, end);
        let size = effects.len() + CHANGE_BYTES;
        let is_large = size > BYTES_MAX;
        if self.to != before || is_large {
            self.changes.clear();
            self.effects.clear();
            self.from = if is_large { after } else { before };
        }
        self.to = after;
        if is_large {
            return;
        }
        while self.bytes() + size > BYTES_MAX {
            self.forget_first();
        }
        self.effects.extend(effects);
        self.changes.push_back(Kept {
            end,
            version,
            database,
            bytes: effects.len(),
        });
    }

    /// Forgets the changes that end at an offset or before.
    pub(crate) fn forget_until(&mut self, offset: LogOffset) {
        if self.to.end <= offset {
            // The usual case reads nothing of them: they have left the processor's caches.
            self.from = self.to;
            self.changes.clear();
        }
        while self
            .changes
            .front()
            .is_some_and(|first| first.end <= offset)
        {
            self.forget_first();
        }
        if self.changes.is_empty() {
            // Starts again at the front, which is in the processor's cache.
            self.changes.clear();
            self.effects.clear();
            self.changes.shrink_to(SPARE_BYTES / CHANGE_BYTES);
            self.effects.shrink_to(SPARE_BYTES);
        }
    }

    fn forget_first(&mut self) {
        if let Some(first) = self.changes.pop_front() {
            self.effects.drain(..first.bytes);
            self.from.end = first.end;
        }
    }

    fn bytes(&self) -> usize {
        self.effects.len() + self.changes.len() * CHANGE_BYTES
    }

    /// Returns the position before the first change.
    pub fn start(&self) -> Position {
        self.from
    }

    /// Returns what came between two positions; nothing if that is not known.
    pub fn between(&self, from: Position, to: Position) -> Vec<PastChange> {
        let start = match self
            .changes
            .iter()
            .position(|change| change.end == from.end)
        {
            Some(index) => index + 1,
            None if from == self.from => 0,
            None => return Vec::new(),
        };
        if to != self.to || from.term != to.term {
            return Vec::new();
        }
        let before = self.changes.range(..start).map(|change| change.bytes);
        let mut at: usize = before.sum();
        let changes = self.changes.range(start..).map(|change| {
            let effects = self.effects.range(at..at + change.bytes);
            at += change.bytes;
            PastChange {
                end: change.end,
                version: change.version,
                database: change.database,
                effects: effects.copied().collect(),
            }
        });
        changes.collect()
    }
}

#[cfg(test)]
mod tests {
    use coterie_consensus::Term;
    use coterie_protocol::Incarnation;

    use super::*;

    fn at(term: u64, end: u64) -> Position {
        Position::new(Term::from_bits(term), LogOffset::from_u64(end))
    }

    fn push(past: &mut Past, before: Position, end: u64, effects: &[u8]) {
        let change = (
            LogOffset::from_u64(end),
            Version::from_bits(end),
            DatabaseId(0),
        );
        past.push(before, change, effects);
    }

    fn ends(changes: &[PastChange]) -> Vec<u64> {
        changes.iter().map(|change| change.end.to_u64()).collect()
    }

    #[test]
    fn changes_that_all_replicas_have_are_forgotten() {
        let mut past = Past::default();
        push(&mut past, at(1, 10), 20, b"a");
        push(&mut past, at(1, 20), 30, b"b");
        past.forget_until(LogOffset::from_u64(25));
        assert_eq!(past.between(at(1, 20), at(1, 30))[0].effects, b"b");
        assert!(past.between(at(1, 10), at(1, 30)).is_empty());
    }

    #[test]
    fn what_follows_a_known_position_is_told() {
        let term = Term::ZERO.next(Incarnation(1)).to_bits();
        let mut past = Past::default();
        push(&mut past, at(term, 10), 20, b"a");
        push(&mut past, at(term, 20), 30, b"bc");
        push(&mut past, at(term, 30), 40, b"");
        let last = at(term, 40);
        assert_eq!(ends(&past.between(at(term, 10), last)), [20, 30, 40]);
        let later = past.between(at(term, 20), last);
        assert_eq!(
            (ends(&later), &later[0].effects[..]),
            (vec![30, 40], &b"bc"[..])
        );
        for (from, to) in [
            (last, last),
            (at(term, 15), last),
            (at(0, 20), last),
            (at(term, 10), at(term, 30)),
        ] {
            assert!(past.between(from, to).is_empty(), "{from:?} {to:?}");
        }
        // Something else came in between.
        push(&mut past, at(term, 50), 60, b"d");
        assert!(past.between(at(term, 40), at(term, 60)).is_empty());
        assert_eq!(ends(&past.between(at(term, 50), at(term, 60))), [60]);
    }

    #[test]
    fn only_the_latest_are_kept() {
        let mut past = Past::default();
        for number in 0..1000 {
            push(&mut past, at(0, number), number + 1, &[7; 1000]);
            assert!(past.bytes() <= BYTES_MAX);
        }
        assert!(past.between(at(0, 0), at(0, 1000)).is_empty());
        assert_eq!(past.between(at(0, 990), at(0, 1000)).len(), 10);
        push(&mut past, at(0, 1000), 1001, &[7; 2 * BYTES_MAX]);
        assert!(past.between(at(0, 1000), at(0, 1001)).is_empty());
        assert!(past.effects.capacity() <= 2 * BYTES_MAX);
        push(&mut past, at(0, 1001), 1002, b"x");
        assert_eq!(ends(&past.between(at(0, 1001), at(0, 1002))), [1002]);
    }
}
