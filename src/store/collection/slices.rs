//! Methods of the views that lend slices, for programs that were written before integers were stored as such.

use std::ops::Range;

use super::{HashView, SetView, SortedSetView};
use crate::store::Text;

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
