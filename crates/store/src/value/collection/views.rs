//! Views through which commands read hashes, sets and sorted sets.

use std::ops::{Bound, Range};

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::Form;
use super::small::Record;
use crate::Text;
use crate::containers::{self, SortedSet};
use crate::value::entry::Entry;

/// Encoding of a score as the value of a sorted set's member: the bits of the `f64`, big-endian.
pub struct Score;

impl Score {
    /// Encodes a score, which must not be NaN.
    pub fn encode(score: f64) -> [u8; 8] {
        score.to_bits().to_be_bytes()
    }

    /// Decodes a score; 0 if the value is invalid.
    pub fn decode(value: &[u8]) -> f64 {
        let bits = value.try_into().map_or(0, u64::from_be_bytes);
        let score = f64::from_bits(bits);
        if score.is_nan() { 0.0 } else { score }
    }
}

/// The fields of a hash.
#[derive(Clone, Copy)]
pub struct HashView<'a>(pub(crate) Form<'a>);

/// The members of a set.
#[derive(Clone, Copy)]
pub struct SetView<'a>(pub(crate) Form<'a>);

/// The members of a sorted set, with their scores.
#[derive(Clone, Copy)]
pub struct SortedSetView<'a>(pub(crate) Form<'a>);

/// Methods that hashes, sets and sorted sets have in common.
macro_rules! common {
    () => {
        /// Number of elements.
        pub fn len(self) -> usize {
            self.0.len()
        }

        /// Whether the collection is empty, which is never the case for an existing key.
        pub fn is_empty(self) -> bool {
            self.0.len() == 0
        }

        /// Highest number of elements since the collection was created or loaded.
        pub fn peak_len(self) -> usize {
            self.0.extent().peak_len as usize
        }

        /// Length in bytes of the longest element since the collection was created or loaded; of a hash, of the
        /// longest field or value.
        pub fn longest_bytes(self) -> usize {
            self.0.extent().longest_bytes as usize
        }
    };
}

impl<'a> HashView<'a> {
    common!();

    /// The value of a field.
    #[inline]
    pub fn value(self, field: &[u8]) -> Option<Text<'a>> {
        self.0.get(field)
    }

    /// Time at which a field expires, Unix milliseconds; `None` if it does not expire or does not exist.
    pub fn expire_at(self, field: &[u8]) -> Option<u64> {
        match self.0 {
            Form::Small(small) => small
                .next_lapse()
                .and_then(|_| small.get(field)?.expire_at()),
            Form::Object(collection) => collection.expire_at(field),
        }
    }

    /// Whether any field has an expiry.
    pub fn has_expiring_fields(self) -> bool {
        match self.0 {
            Form::Small(small) => small.next_lapse().is_some(),
            Form::Object(collection) => collection.next_lapse().is_some(),
        }
    }

    /// Fields and their values, in no particular order.
    pub fn pairs(self) -> impl Iterator<Item = (Text<'a>, Text<'a>)> {
        self.0.iter()
    }

    /// Visits the next fields in any order, starting at a cursor (0 at first), until at
    /// least `count` and all at the last position were visited. Returns the next cursor; `None` at the end. A
    /// field that exists during a whole scan is visited exactly once.
    pub fn scan(self, cursor: u64, count: usize, visit: impl FnMut(&[u8], &[u8])) -> Option<u64> {
        self.0.scan(cursor, count, visit)
    }

    /// Visits up to `count` fields near a random one; at least one unless the hash is empty.
    pub fn sample(self, random: u64, count: usize, visit: impl FnMut(&[u8], &[u8])) {
        self.0.sample(random, count, visit);
    }
}

impl<'a> SetView<'a> {
    common!();

    /// Whether the set has this member.
    pub fn contains(self, member: &[u8]) -> bool {
        self.0.get(member).is_some()
    }

    /// See [`HashView::expire_at`].
    pub fn expire_at(self, member: &[u8]) -> Option<u64> {
        self.0.object()?.expire_at(member)
    }

    /// Whether any member has an expiry. Such a set is never packed.
    pub fn has_expiring_members(self) -> bool {
        self.0.object().is_some_and(|it| it.next_lapse().is_some())
    }

    /// Whether all members that the set has had since it was created or loaded are integers.
    pub fn is_of_integers(self) -> bool {
        !self.0.extent().has_text
    }

    /// The members, in no particular order.
    pub fn members(self) -> impl Iterator<Item = Text<'a>> {
        self.0.iter().map(|(member, _)| member)
    }

    /// See [`HashView::scan`].
    pub fn scan(self, cursor: u64, count: usize, mut visit: impl FnMut(&[u8])) -> Option<u64> {
        self.0.scan(cursor, count, |member, _| visit(member))
    }

    /// See [`HashView::sample`].
    pub fn sample(self, random: u64, count: usize, mut visit: impl FnMut(&[u8])) {
        self.0.sample(random, count, |member, _| visit(member));
    }
}

fn of_record(record: Record<'_>) -> (Text<'_>, f64) {
    (record.name(), record.score())
}

fn of_entry(entry: &Entry) -> (Text<'_>, f64) {
    (entry.key().into(), Score::decode(entry.value()))
}

impl<'a> SortedSetView<'a> {
    common!();

    fn sorted(self) -> Option<&'a SortedSet<Entry>> {
        self.0.object()?.elements.sorted()
    }

    /// The score of a member.
    pub fn score(self, member: &[u8]) -> Option<f64> {
        self.0.get(member).map(|value| Score::decode(&value))
    }

    /// Rank of a member, counting from 0, in order of score and then of bytes.
    pub fn rank(self, member: &[u8]) -> Option<usize> {
        if let Form::Small(small) = self.0 {
            return small.records().named(member).map(|(index, _)| index);
        }
        let sorted = self.sorted()?;
        sorted.rank(xxh3_64_with_seed(member, sorted.seed()), member)
    }

    /// The member at a rank, and its score.
    pub fn member_at(self, rank: usize) -> Option<(Text<'a>, f64)> {
        match self.0 {
            Form::Small(small) => small.records().at(rank).map(of_record),
            Form::Object(_) => self.sorted()?.nth(rank).map(of_entry),
        }
    }

    /// Members and scores in a range of ranks, double-ended.
    pub fn members_at(
        self,
        ranks: Range<usize>,
    ) -> impl DoubleEndedIterator<Item = (Text<'a>, f64)> {
        let small = self
            .0
            .small()
            .map(|small| small.records().within(ranks.clone()));
        let entries = self.sorted().map(|sorted| sorted.range(ranks));
        let entries = entries.into_iter().flatten();
        small
            .into_iter()
            .flatten()
            .map(of_record)
            .chain(entries.map(of_entry))
    }

    /// All members and scores, in order.
    pub fn members(self) -> impl DoubleEndedIterator<Item = (Text<'a>, f64)> {
        self.members_at(0..self.len())
    }

    /// Ranks of the members with scores within these bounds.
    pub fn ranks_by_score(self, min: Bound<f64>, max: Bound<f64>) -> Range<usize> {
        use containers::Bound::{AboveScore, FromScore};
        let start = match min {
            Bound::Unbounded => None,
            Bound::Included(min) => Some(FromScore(min)),
            Bound::Excluded(min) => Some(AboveScore(min)),
        };
        let end = match max {
            Bound::Unbounded => None,
            Bound::Included(max) => Some(AboveScore(max)),
            Bound::Excluded(max) => Some(FromScore(max)),
        };
        self.ranks(start, end)
    }

    /// Ranks of the members within these bounds. All scores of the sorted set must be the same.
    pub fn ranks_by_member(self, min: Bound<&[u8]>, max: Bound<&[u8]>) -> Range<usize> {
        use containers::Bound::{AboveMember, FromMember};
        let start = match min {
            Bound::Unbounded => None,
            Bound::Included(min) => Some(FromMember(min)),
            Bound::Excluded(min) => Some(AboveMember(min)),
        };
        let end = match max {
            Bound::Unbounded => None,
            Bound::Included(max) => Some(AboveMember(max)),
            Bound::Excluded(max) => Some(FromMember(max)),
        };
        self.ranks(start, end)
    }

    fn ranks(
        self,
        start: Option<containers::Bound<'_>>,
        end: Option<containers::Bound<'_>>,
    ) -> Range<usize> {
        let start = start.map_or(0, |bound| self.rank_at(bound));
        let end = end.map_or(self.len(), |bound| self.rank_at(bound));
        start..end.max(start)
    }

    fn rank_at(self, bound: containers::Bound<'_>) -> usize {
        use containers::Bound::{AboveMember, AboveScore, FromMember, FromScore};
        let Form::Small(small) = self.0 else {
            return self.sorted().map_or(0, |sorted| sorted.rank_at(bound));
        };
        small.records().partition_point(|record| match bound {
            FromScore(score) => record.score() < score,
            AboveScore(score) => record.score() <= score,
            FromMember(other) => *record.name() < *other,
            AboveMember(other) => *record.name() <= *other,
        })
    }

    /// See [`HashView::scan`].
    pub fn scan(self, cursor: u64, count: usize, mut visit: impl FnMut(&[u8], f64)) -> Option<u64> {
        self.0.scan(cursor, count, |member, value| {
            visit(member, Score::decode(value));
        })
    }

    /// See [`HashView::sample`].
    pub fn sample(self, random: u64, count: usize, mut visit: impl FnMut(&[u8], f64)) {
        self.0.sample(random, count, |member, value| {
            visit(member, Score::decode(value));
        });
    }
}
