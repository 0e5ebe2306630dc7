//! The pages behind the view of a list or stream, for commands that load what they need.

use std::ops::{Bound, Range};

use super::elements::Elements;
use super::{Collection, Form, ListView, StreamId, StreamView};
use crate::value::blocks::{Blocks, ColdPage};

/// The elements of one page, as a collection of their own.
pub struct Part(Collection);

impl Part {
    pub fn of(blocks: Blocks) -> Self {
        Part(Collection::of(
            blocks.kind(),
            Elements::Blocks(Box::new(blocks)),
            0,
        ))
    }
}

/// A view of a list or stream.
pub trait Paged<'a>: Copy {
    type View<'p>;

    /// The blocks, if any of them are on disk.
    fn cold_blocks(self) -> Option<&'a Blocks>;

    fn whole(self) -> Self::View<'a>;

    fn part(part: &Part) -> Self::View<'_>;
}

impl<'a> Paged<'a> for ListView<'a> {
    type View<'p> = ListView<'p>;

    #[inline]
    fn cold_blocks(self) -> Option<&'a Blocks> {
        self.0.object()?.blocks().filter(|it| it.has_cold())
    }

    fn whole(self) -> Self {
        self
    }

    fn part(part: &Part) -> ListView<'_> {
        ListView(Form::Object(&part.0))
    }
}

impl<'a> Paged<'a> for StreamView<'a> {
    type View<'p> = StreamView<'p>;

    #[inline]
    fn cold_blocks(self) -> Option<&'a Blocks> {
        self.0.blocks().filter(|it| it.has_cold())
    }

    fn whole(self) -> Self {
        self
    }

    fn part(part: &Part) -> StreamView<'_> {
        StreamView(&part.0)
    }
}

impl ListView<'_> {
    /// Indices of the elements from one position to another, if any page is cold. A search by index would read many.
    pub(crate) fn cold_indices(self, first: &[u8], last: &[u8]) -> Option<Range<usize>> {
        self.cold_blocks()?;
        let [first, last] = [first, last].map(super::elements::order_of);
        Some(self.0.object()?.indices(super::Bounds::Names(first, last)))
    }
}

impl<'a> StreamView<'a> {
    /// The cold page that [`StreamView::fields`] reads.
    #[inline]
    pub fn cold_with(self, id: StreamId) -> Option<&'a ColdPage> {
        self.cold_blocks()?.cold_with(id.name())
    }

    /// The cold pages that [`StreamView::indices`] reads.
    pub fn cold_across(
        self,
        min: Bound<StreamId>,
        max: Bound<StreamId>,
    ) -> impl Iterator<Item = &'a ColdPage> {
        let cuts = [(min, false), (max, true)].map(|bound| match bound {
            (Bound::Unbounded, _) => None,
            (Bound::Included(id), false) | (Bound::Excluded(id), true) => Some(id),
            (Bound::Included(id) | Bound::Excluded(id), _) => id.next(),
        });
        cuts.into_iter()
            .filter_map(move |id| self.cold_blocks()?.cold_across(id?.name()))
    }

    /// The cold page that [`StreamView::mark`] reads.
    pub fn cold_for_mark(self) -> Option<&'a ColdPage> {
        self.cold_at_mark().filter(|it| !it.is_lost())
    }

    /// The cold page with entries from both before and after the mark was written.
    #[inline]
    pub(super) fn cold_at_mark(self) -> Option<&'a ColdPage> {
        self.cold_blocks()?
            .cold_across(self.written_mark().last_id.next()?.name())
    }
}
