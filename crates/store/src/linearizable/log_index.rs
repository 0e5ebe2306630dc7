//! A sparse index from the positions of a partition to offsets in this node's write-ahead log.
//!
//! A position names an offset in the log of its term's leader, so another node needs this index to find the changes after it.

use coterie_consensus::{Position, State, Term};
use coterie_disk::wal::LogOffset;
use coterie_protocol::{Epoch, Version};

use crate::{ConsistencyMode, PartitionGuard};

/// Number of latest anchors that are all kept. A failover starts from one of these.
const RECENT: usize = 32;
/// Of older anchors, one is kept for each term and for this many bytes of the log.
pub const ANCHOR_SPACING_BYTES: u32 = 16 << 20;
/// Number of former indexes that are kept.
const FORMER_MAX: usize = 16;
/// Flags of an encoded anchor.
const FORMER: u8 = 2;
const EVENTUAL: u8 = 4;
const FIRST_OF_FORMER: u8 = 8;

/// A point from which a partition's history can be read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Anchor {
    pub position: Position,
    /// The changes after the position are the records with higher versions than this…
    pub version: Version,
    /// … that end after this offset.
    pub offset: LogOffset,
    /// Whether the replica was rewound to the position. A reader that reaches it skips the abandoned records.
    pub is_rewind: bool,
}

/// Anchors in the order of their positions and offsets.
#[derive(Default)]
pub struct LogIndex {
    anchors: Vec<Anchor>,
    /// Whether a resynchronization has begun that does not continue the history.
    is_interrupted: bool,
    /// The indexes up to each move away or full resynchronization, oldest first. Each may end in abandoned changes.
    former: Vec<LogIndex>,
    /// The index of the eventually consistent databases, in which their latest version stands for a position.
    eventual: Option<Box<LogIndex>>,
}

impl LogIndex {
    /// Adds the replica's current position.
    pub fn add(&mut self, new: Anchor) {
        if new.position.term == Term::ZERO {
            self.retire();
        }
        self.is_interrupted &= !new.is_rewind;
        let is_superseded = |old: &mut Anchor| {
            old.position > new.position
                || old.position == new.position && (new.is_rewind || !old.is_rewind)
        };
        while self.anchors.pop_if(is_superseded).is_some() {}
        self.anchors.push(new);
        let older = self.anchors.len().saturating_sub(RECENT);
        let stripe = |anchor: &Anchor| anchor.offset.to_u64() / u64::from(ANCHOR_SPACING_BYTES);
        if let [.., before, last] = &self.anchors[..older]
            && !last.is_rewind
            && before.position.term == last.position.term
            && stripe(before) == stripe(last)
        {
            self.anchors.remove(older - 1);
        }
    }

    /// Notes a new state of the replica. After a full resynchronization, earlier anchors may lead to abandoned changes.
    #[cold]
    pub(crate) fn state_changed(&mut self, state: State) {
        if std::mem::replace(
            &mut self.is_interrupted,
            matches!(state, State::SnapshotTransfer(_)),
        ) {
            self.retire();
            self.anchors.clear();
        }
    }

    /// Notes that the present resynchronization no longer continues the history, even if it began with a rewind.
    pub fn interrupt(&mut self) {
        self.is_interrupted = true;
    }

    /// Retires the anchors so far: readers of changes still find them, but no resynchronization starts from one.
    pub fn retire(&mut self) {
        if self
            .anchors
            .last()
            .is_some_and(|it| it.position.term > Term::ZERO)
        {
            if self.former.len() >= FORMER_MAX {
                self.former.remove(0);
            }
            self.former.push(LogIndex {
                anchors: std::mem::take(&mut self.anchors),
                ..LogIndex::default()
            });
        }
    }

    /// Drops the anchors of a part of the log that was removed.
    pub fn remove_before(&mut self, oldest: LogOffset) {
        let removed = self.anchors.partition_point(|it| it.offset < oldest);
        self.anchors.drain(..removed);
        self.former
            .iter_mut()
            .chain(self.eventual.as_deref_mut())
            .for_each(|it| it.remove_before(oldest));
        self.former.retain(|it| !it.anchors.is_empty());
    }

    /// Returns the present or former index whose history reaches a term, preferably from a position on. Up to a committed
    /// position of that term, all its changes are committed (C3). Without a term, it is the present one.
    pub fn leading_to(&self, term: Option<Term>, from: Position) -> Option<&LogIndex> {
        let Some(term) = term else {
            return Some(self);
        };
        let all = std::iter::once(self).chain(self.former.iter().rev());
        all.filter(|index| index.anchors.iter().any(|it| it.position.term == term))
            .min_by_key(|index| index.anchors[0].position.max(from))
    }

    /// Returns the first position of a term from which all changes are after an offset.
    pub fn earliest(&self, offset: LogOffset) -> Option<Position> {
        let is_it = |it: &&Anchor| it.offset >= offset && it.position.term > Term::ZERO;
        Some(self.anchors.iter().find(is_it)?.position)
    }

    /// Appends whether it is interrupted `u8`, then the anchors: term, end, version and offset as little-endian `u64`s, and
    /// flags `u8` (1 for a rewind, 8 for the first of a former index, 2 for its others, 4 in that of eventually consistent
    /// changes).
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.push(self.is_interrupted.into());
        let former = self
            .former
            .iter()
            .flat_map(|it| it.anchors.iter().enumerate())
            .map(|(at, it)| (it, if at == 0 { FIRST_OF_FORMER } else { FORMER }));
        let eventual = self
            .eventual
            .iter()
            .flat_map(|it| &it.anchors)
            .map(|it| (it, EVENTUAL));
        for (anchor, flags) in self
            .anchors
            .iter()
            .map(|it| (it, 0))
            .chain(former)
            .chain(eventual)
        {
            let (term, end) = anchor.position.to_bits();
            let numbers = [term, end, anchor.version.to_bits(), anchor.offset.to_u64()];
            out.extend_from_slice(numbers.map(u64::to_le_bytes).as_flattened());
            out.push(flags | u8::from(anchor.is_rewind));
        }
    }

    pub fn decode(bytes: &[u8]) -> Option<LogIndex> {
        let (&is_interrupted, anchors) = bytes.split_first()?;
        let mut index = LogIndex {
            is_interrupted: is_interrupted != 0,
            ..LogIndex::default()
        };
        for anchor in anchors.chunks(33) {
            let (&[term, end, version, offset], &[flags]) = anchor.as_chunks::<8>() else {
                return None;
            };
            let [term, end, version, offset] = [term, end, version, offset].map(u64::from_le_bytes);
            if flags & !1 == FIRST_OF_FORMER {
                index.former.push(LogIndex::default());
            }
            let anchors = match flags & !1 {
                FIRST_OF_FORMER | FORMER => &mut index.former.last_mut()?.anchors,
                EVENTUAL => &mut index.eventual.get_or_insert_default().anchors,
                _ => &mut index.anchors,
            };
            anchors.push(Anchor {
                position: Position::from_bits((term, end)),
                version: Version::from_bits(version),
                offset: LogOffset::from_u64(offset),
                is_rewind: flags & 1 != 0,
            });
        }
        Some(index)
    }

    /// Returns the last anchor at or before a position, and the rewinds after it, the latest first.
    pub fn find(&self, position: Position) -> Option<(Anchor, Vec<Anchor>)> {
        let count = self.anchors.partition_point(|it| it.position <= position);
        let (before, after) = self.anchors.split_at(count);
        let rewinds = after.iter().rev().filter(|it| it.is_rewind);
        Some((*before.last()?, rewinds.copied().collect()))
    }
}

fn position_of(version: Version) -> Position {
    Position::from_bits((0, version.to_bits()))
}

impl PartitionGuard<'_> {
    /// Notes the latest version of the eventually consistent databases when the log ends at an offset.
    pub fn index_eventual(&mut self, offset: LogOffset) {
        let eventual = self
            .subpartitions
            .has_second()
            .then(|| self.subpartitions.get(ConsistencyMode::Eventual));
        // A replica that is moving here has yet to learn which deletions it will never see.
        if eventual
            .is_some_and(|it| it.joined() > Epoch::default() && it.gc_watermark() == Version::ZERO)
            || !self.is_whole()
        {
            return;
        }
        let version = eventual.map_or(Version::ZERO, |it| it.version());
        if let Some(index) = self.log_index() {
            index.eventual.get_or_insert_default().add(Anchor {
                position: position_of(version),
                version,
                offset,
                is_rewind: false,
            });
        }
    }

    /// Returns an offset after which the log has all eventually consistent changes with higher versions than this one.
    pub fn eventual_changes_after(&mut self, version: Version) -> Option<LogOffset> {
        let (anchor, _) = self
            .log_index()?
            .eventual
            .as_ref()?
            .find(position_of(version))?;
        Some(anchor.offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(end: u32) -> Position {
        Position::new(Term::ZERO, LogOffset::new(0, end))
    }

    fn anchor(end: u32, megabytes: u32, is_rewind: bool) -> Anchor {
        Anchor {
            position: at(end),
            version: Version::ZERO,
            offset: LogOffset::new(1, megabytes << 20),
            is_rewind,
        }
    }

    #[test]
    fn old_anchors_are_sparse_and_recent_ones_dense() {
        let mut index = LogIndex::default();
        (0..1000).for_each(|number| index.add(anchor(number, number, number == 500)));
        assert!(index.anchors.len() < 100);
        let rewinds = vec![anchor(500, 500, true)];
        assert_eq!(index.find(at(47)), Some((anchor(32, 32, false), rewinds)));
        assert_eq!(index.find(at(981)), Some((anchor(981, 981, false), vec![])));
        index.remove_before(LogOffset::new(1, 40 << 20));
        assert_eq!(index.find(at(47)), None);
    }

    #[test]
    fn the_history_before_several_resynchronizations_stays_apart_and_can_be_found() {
        let of = |term: u32, end| Anchor {
            position: Position::from_bits((term.into(), end)),
            ..anchor(0, term, false)
        };
        let (mut index, mut encoded) = (LogIndex::default(), Vec::new());
        for term in 1..4 {
            index.add(of(term, 8));
            index.add(of(term, 16));
            index.state_changed(State::SnapshotTransfer(Term::ZERO));
            index.state_changed(State::InSync);
        }
        index.encode(&mut encoded);
        let mut index = LogIndex::decode(&encoded).unwrap();
        for term in 1..4 {
            let found = index.leading_to(Some(of(term, 8).position.term), Position::ZERO);
            assert_eq!(found.unwrap().anchors, [of(term, 8), of(term, 16)]);
        }
        index.remove_before(of(3, 8).offset);
        assert_eq!(index.former.len(), 1);
    }

    #[test]
    fn history_outlasts_a_rewind_but_not_a_full_resynchronization() {
        let mut index = LogIndex::default();
        (1..4).for_each(|number| index.add(anchor(10 * number, number, false)));
        index.state_changed(State::SnapshotTransfer(Term::ZERO));
        index.add(anchor(15, 4, true));
        index.state_changed(State::InSync);
        assert_eq!(index.anchors, [anchor(10, 1, false), anchor(15, 4, true)]);
        index.state_changed(State::SnapshotTransfer(Term::ZERO));
        index.state_changed(State::InSync);
        assert_eq!(index.find(at(40)), None);
    }
}
