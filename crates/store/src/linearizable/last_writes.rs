//! Tracks where the last write of each key ends in a leader's log, so that a read need not wait for those of other keys.
//!
//! A slot knows only the last of its keys, and a change whose keys are unknown counts for all. So an offset may be too late, but never too early.

use coterie_consensus::Position;
use coterie_disk::wal::LogOffset;
use coterie_protocol::DatabaseId;
use xxhash_rust::xxh3::xxh3_64;

use crate::effect::Effects;

/// Slots of all partitions together: many times the writes of one round trip.
const SLOTS: usize = (2 << 20) / size_of::<Slot>();

#[derive(Clone, Copy, Default)]
struct Slot {
    /// The hash of the key that was written last, and the end of that write.
    hash: u64,
    end: LogOffset,
    /// The end of the last write of any other key.
    others: LogOffset,
}

/// The last writes of one partition.
pub(crate) struct LastWrites {
    slots: Box<[Slot]>,
    /// The end of the last change that counts for all keys.
    floor: LogOffset,
    /// The last change that was noted.
    position: Position,
}

impl LastWrites {
    pub fn new(partitions: usize) -> Self {
        LastWrites {
            slots: vec![Slot::default(); SLOTS.div_ceil(partitions)].into(),
            floor: LogOffset::ZERO,
            position: Position::ZERO,
        }
    }

    /// Returns the position of the last change that was noted.
    pub fn position(&self) -> Position {
        self.position
    }

    fn index(&self, hash: u64) -> usize {
        hash as usize % self.slots.len()
    }

    /// Notes the change that follows a position.
    pub fn note(&mut self, before: Position, end: LogOffset, effects: &[u8]) {
        if before.term != self.position.term {
            self.slots.fill(Slot::default());
        }
        if before != self.position {
            self.floor = before.end;
        }
        self.position = Position::new(before.term, end);
        coterie_base::test_hooks::inject_bug!(ReadsUncommitted, return);
        for effect in Effects::new(DatabaseId::DEFAULT, effects) {
            let Some(key) = effect.ok().and_then(|(_, effect)| effect.key()) else {
                self.floor = end;
                continue;
            };
            let hash = xxh3_64(key);
            let slot = &mut self.slots[self.index(hash)];
            if slot.hash != hash {
                slot.others = slot.others.max(slot.end);
            }
            (slot.hash, slot.end) = (hash, end);
        }
    }

    /// Returns an offset after which a key has not changed in any database, given the partition's position.
    pub fn of(&self, key: &[u8], position: Position) -> LogOffset {
        match position == self.position {
            true => {
                let hash = xxh3_64(key);
                let slot = self.slots[self.index(hash)];
                let is_last = slot.hash == hash;
                self.floor.max(if is_last { slot.end } else { slot.others })
            }
            false => position.end,
        }
    }
}

#[cfg(test)]
mod tests {
    use coterie_consensus::Term;

    use super::*;
    use crate::effect::Effect;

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

    #[test]
    fn a_write_does_not_count_for_the_other_keys_of_its_slot() {
        let at = |end| Position::new(Term::ZERO, LogOffset::from_u64(end));
        let mut writes = LastWrites::new(SLOTS);
        for (before, key, expected) in [(1, b"a", [2, 1, 1]), (2, b"b", [2, 3, 2])] {
            let (mut effects, after) = (Vec::new(), at(before + 1));
            Effect::Delete { key }.encode(&mut effects);
            writes.note(at(before), after.end, &effects);
            let ends = [b"a", b"b", b"c"].map(|key| writes.of(key, after).to_u64());
            assert_eq!(ends, expected);
        }
    }
}
