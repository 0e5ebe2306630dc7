//! Tracks where the last write of each key ends in a leader's log, so that a read need not wait for those of other keys.
//!
//! Keys share slots, and a change whose keys are unknown counts for all. So an offset may be too late, but never too early.

use coterie_protocol::DatabaseId;
use xxhash_rust::xxh3::xxh3_64;

use super::effect::Effects;
use crate::order::Position;
use crate::wal::LogOffset;

/// Slots of all partitions together: many times the writes of one round trip.
const SLOTS: usize = 1 << 18;

/// The last writes of one partition.
pub(crate) struct LastWrites {
    slots: Box<[LogOffset]>,
    /// The end of the last change that counts for all keys.
    floor: LogOffset,
    /// The last change that was noted.
    position: Position,
}

impl LastWrites {
    pub fn new(partitions: usize) -> Self {
        LastWrites {
            slots: vec![LogOffset::ZERO; SLOTS.div_ceil(partitions)].into(),
            floor: LogOffset::ZERO,
            position: Position::ZERO,
        }
    }

    fn slot(&self, key: &[u8]) -> usize {
        xxh3_64(key) as usize % self.slots.len()
    }

    /// Notes the change that follows a position.
    pub fn note(&mut self, before: Position, end: LogOffset, effects: &[u8]) {
        if before.term != self.position.term {
            self.slots.fill(LogOffset::ZERO);
        }
        if before != self.position {
            self.floor = before.end;
        }
        self.position = Position::new(before.term, end);
        crate::seams::plant!(ReadsUncommitted, return);
        for effect in Effects::new(DatabaseId::DEFAULT, effects) {
            match effect
                .ok()
                .and_then(|(_, effect)| effect.key())
                .map(|key| self.slot(key))
            {
                Some(slot) => self.slots[slot] = end,
                None => self.floor = end,
            }
        }
    }

    /// Returns an offset after which a key has not changed in any database, given the partition's position.
    pub fn of(&self, key: &[u8], position: Position) -> LogOffset {
        match position == self.position {
            true => self.slots[self.slot(key)].max(self.floor),
            false => position.end,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::order::Term;
    use crate::store::effect::Effect;

    #[test]
    fn a_flush_and_a_change_that_was_not_noted_count_for_all_keys() {
        let at = |end| Position::new(Term::ZERO, LogOffset::from_u64(end));
        let mut writes = LastWrites::new(256);
        for (before, effect, expected) in [
            (1, Effect::Delete { key: b"a" }, [2, 1]),
            (2, Effect::Delete { key: b"b" }, [2, 3]),
            (3, Effect::Clear, [4, 4]),
            (5, Effect::Delete { key: b"a" }, [6, 5]),
        ] {
            let (mut effects, after) = (Vec::new(), at(before + 1));
            effect.encode(&mut effects);
            writes.note(at(before), after.end, &effects);
            assert_eq!(
                [b"a", b"b"].map(|key| writes.of(key, after).to_u64()),
                expected
            );
        }
        assert_eq!(writes.of(b"b", at(7)), at(7).end);
    }
}
