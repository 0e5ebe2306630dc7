//! Methods of the views that lend slices, for programs that were written before integers were stored as such.

use std::ops::Range;

use crate::store::{HashView, ListView, Position, SetView, SortedSetView, Text};

impl<'a> HashView<'a> {
    /// Like [`Self::value`].
    #[deprecated = "keeps a copy of each distinct integer for good; use `value`"]
    pub fn get(self, field: &[u8]) -> Option<&'a [u8]> {
        self.value(field).map(Text::lent)
    }

    /// Like [`Self::pairs`].
    #[deprecated = "keeps a copy of each distinct integer for good; use `pairs`"]
    pub fn iter(self) -> impl Iterator<Item = (&'a [u8], &'a [u8])> {
        self.pairs()
            .map(|(field, value)| (field.lent(), value.lent()))
    }
}

impl<'a> SetView<'a> {
    /// Like [`Self::members`].
    #[deprecated = "keeps a copy of each distinct integer for good; use `members`"]
    pub fn iter(self) -> impl Iterator<Item = &'a [u8]> {
        self.members().map(Text::lent)
    }
}

impl<'a> SortedSetView<'a> {
    /// Like [`Self::member_at`].
    #[deprecated = "keeps a copy of each distinct integer for good; use `member_at`"]
    pub fn at(self, rank: usize) -> Option<(&'a [u8], f64)> {
        self.member_at(rank)
            .map(|(member, score)| (member.lent(), score))
    }

    /// Like [`Self::members_at`].
    #[deprecated = "keeps a copy of each distinct integer for good; use `members_at`"]
    pub fn range(self, ranks: Range<usize>) -> impl DoubleEndedIterator<Item = (&'a [u8], f64)> {
        self.members_at(ranks)
            .map(|(member, score)| (member.lent(), score))
    }

    /// Like [`Self::members`].
    #[deprecated = "keeps a copy of each distinct integer for good; use `members`"]
    pub fn iter(self) -> impl DoubleEndedIterator<Item = (&'a [u8], f64)> {
        self.members().map(|(member, score)| (member.lent(), score))
    }
}

impl<'a> ListView<'a> {
    /// Like [`Self::value_at`].
    #[deprecated = "keeps a copy of each distinct integer for good; use `value_at`"]
    pub fn get(self, index: usize) -> Option<&'a [u8]> {
        self.value_at(index).map(|(_, value)| value.lent())
    }

    /// Like [`Self::value_at`].
    #[deprecated = "keeps a copy of each distinct integer for good; use `value_at`"]
    pub fn at(self, index: usize) -> Option<(Position, &'a [u8])> {
        self.value_at(index)
            .map(|(position, value)| (position, value.lent()))
    }

    /// Like [`Self::values_at`].
    #[deprecated = "keeps a copy of each distinct integer for good; use `values_at`"]
    pub fn range(self, indices: Range<usize>) -> impl DoubleEndedIterator<Item = &'a [u8]> {
        self.values_at(indices).map(Text::lent)
    }

    /// Like [`Self::values_at`].
    #[deprecated = "keeps a copy of each distinct integer for good; use `values_at`"]
    pub fn elements(
        self,
        indices: Range<usize>,
    ) -> impl DoubleEndedIterator<Item = (Position, &'a [u8])> {
        self.stored(indices)
            .map(move |(position, value)| (position, self.text(value).lent()))
    }

    /// Like [`Self::values`].
    #[deprecated = "keeps a copy of each distinct integer for good; use `values`"]
    pub fn iter(self) -> impl DoubleEndedIterator<Item = &'a [u8]> {
        self.values().map(Text::lent)
    }
}
