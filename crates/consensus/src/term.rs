//! Terms, and positions in the history of a partition.

use std::fmt;

use coterie_disk::wal::{ALIGNMENT, LogOffset};
use coterie_protocol::Incarnation;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Number of bits of the leader's incarnation.
const INCARNATION_BITS: u32 = 16;
/// Set in all terms from a cluster's first group on. Among these, the terms with an odd counter are grouped.
const SINCE_GROUPS: u64 = 1 << 62;
const GROUPED: u64 = SINCE_GROUPS | 1 << INCARNATION_BITS;

/// The time in which one node leads a partition: a counter, and the leader's incarnation in the low bits, so that no two nodes
/// lead in the same term. Later terms are larger.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Term(u64);

impl Term {
    /// Before the first leader.
    pub const ZERO: Term = Term(0);

    /// Returns the first term after this one that an incarnation can lead.
    #[must_use]
    pub const fn next(self, leader: Incarnation) -> Term {
        let next = Term((((self.0 >> INCARNATION_BITS) + 1) << INCARNATION_BITS) | leader.0 as u64);
        if next.is_grouped() {
            next.next(leader)
        } else {
            next
        }
    }

    /// Returns the first grouped term after this one that an incarnation can lead.
    #[must_use]
    pub const fn next_grouped(self, leader: Incarnation) -> Term {
        Term((((self.0 >> INCARNATION_BITS) + 1) << INCARNATION_BITS) | GROUPED | leader.0 as u64)
    }

    /// Returns whether the leader leads all partitions in this term, so that one record may change several.
    #[inline]
    pub const fn is_grouped(self) -> bool {
        self.0 & GROUPED == GROUPED
    }

    /// Returns the incarnation that leads in this term; `Incarnation(0)` before the first one.
    pub const fn leader(self) -> Incarnation {
        Incarnation(self.0 as u16)
    }

    /// Returns the counter, which every election raises.
    pub const fn counter(self) -> u64 {
        (self.0 & !SINCE_GROUPS) >> INCARNATION_BITS
    }

    /// Returns the term as a number, for storing and sending.
    pub const fn to_bits(self) -> u64 {
        self.0
    }

    /// Returns the term that was stored or sent as this number.
    pub const fn from_bits(bits: u64) -> Term {
        Term(bits)
    }
}

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.counter(), self.leader())
    }
}

impl fmt::Debug for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The last change of a replica: the term in which it was made, and where it ends in the log of that term's leader. Replicas at
/// the same position have the same history. Positions compare by term first, and a higher one is more up to date.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Position {
    /// The term.
    pub term: Term,
    /// End of the change's record in the leader's log.
    pub end: LogOffset,
}

/// Distance of a rolled-back replica's position from the end of its last record. A damaged replica's is 1.
const ROLLED_BACK_BY: u64 = 3;

impl Position {
    /// Before the first change.
    pub const ZERO: Position = Position {
        term: Term::ZERO,
        end: LogOffset::ZERO,
    };

    /// Returns the position of a record.
    pub const fn new(term: Term, end: LogOffset) -> Position {
        Position { term, end }
    }

    /// Returns the odd position that stands for this one in a replica that was rolled back; `None` if no record ends here.
    pub(super) fn rolled_back(self) -> Option<Position> {
        let end = self.intact().end.to_u64();
        let marked = end.checked_sub(ROLLED_BACK_BY)?;
        (self.term > Term::ZERO && end.is_multiple_of(ALIGNMENT as u64))
            .then(|| Position::new(self.term, LogOffset::from_u64(marked)))
    }

    /// Returns the position in the history: the same, unless it is that of a replica that was
    /// [rolled back](super::ReplicaState::set_rolled_back).
    pub fn intact(self) -> Position {
        let end = self.end.to_u64().saturating_add(ROLLED_BACK_BY);
        match self.term > Term::ZERO && end.is_multiple_of(ALIGNMENT as u64) {
            true => Position::new(self.term, LogOffset::from_u64(end)),
            false => self,
        }
    }

    /// Returns the term and the end as numbers, for storing and sending.
    pub const fn to_bits(self) -> (u64, u64) {
        (self.term.to_bits(), self.end.to_u64())
    }

    /// Returns the position that was stored or sent as these numbers.
    pub const fn from_bits((term, end): (u64, u64)) -> Position {
        Position::new(Term::from_bits(term), LogOffset::from_u64(end))
    }
}

impl Serialize for Position {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.to_bits().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Position {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        <(u64, u64)>::deserialize(deserializer).map(Position::from_bits)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_two_nodes_lead_in_the_same_term() {
        let first = Term::ZERO.next(Incarnation(9));
        let second = first.next(Incarnation(2));
        assert!(first > Term::ZERO && second > first);
        assert_eq!(
            (first.leader(), second.leader()),
            (Incarnation(9), Incarnation(2))
        );
        assert_ne!(first.next(Incarnation(3)), second);
        assert_eq!(second.to_string(), "2.2");
    }

    #[test]
    fn grouped_and_other_terms_follow_each_other_in_any_order() {
        let mut term = Term::ZERO;
        for is_grouped in [false, true, true, false, false, true] {
            let next = match is_grouped {
                true => term.next_grouped(Incarnation(1)),
                false => term.next(Incarnation(1)),
            };
            assert!(next > term && next.counter() <= term.counter() + 2);
            assert_eq!(
                (next.is_grouped(), next.leader()),
                (is_grouped, Incarnation(1))
            );
            term = next;
        }
    }
}
