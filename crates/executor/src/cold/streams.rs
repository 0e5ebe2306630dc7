//! Lookups in a stream that first load the cold pages that they need.

use std::ops::{Bound, Range};

use coterie_store::{Fields, Paged, StreamId, StreamMark, StreamView};

use crate::cold::pages::Loader;
use crate::{CommandError, CommandResult};

impl Loader<'_> {
    /// See [`StreamView::indices`].
    #[inline]
    pub fn indices(
        self,
        stream: StreamView<'_>,
        min: Bound<StreamId>,
        max: Bound<StreamId>,
    ) -> Result<Range<usize>, CommandError> {
        if stream.cold_blocks().is_some() {
            self.load(stream.cold_across(min, max))?;
        }
        Ok(stream.indices(min, max))
    }

    /// Returns the indices of the first `count` entries after an id.
    #[inline]
    pub fn indices_after(
        self,
        stream: StreamView<'_>,
        id: StreamId,
        count: usize,
    ) -> Result<Range<usize>, CommandError> {
        let all = self.indices(stream, Bound::Excluded(id), Bound::Unbounded)?;
        Ok(all.start..all.start + all.len().min(count))
    }

    /// See [`StreamView::fields`].
    #[inline]
    pub fn fields(
        self,
        stream: StreamView<'_>,
        id: StreamId,
    ) -> Result<Option<Fields<'_>>, CommandError> {
        self.load_another(stream.cold_with(id))?;
        Ok(stream.fields(id))
    }

    /// See [`StreamView::mark`].
    #[inline]
    pub fn mark(self, stream: StreamView<'_>) -> Result<StreamMark, CommandError> {
        self.load(stream.cold_for_mark())?;
        Ok(stream.mark())
    }

    /// Loads the entries with these ids together.
    #[inline]
    pub fn load_ids(
        self,
        stream: StreamView<'_>,
        ids: impl Iterator<Item = StreamId>,
    ) -> CommandResult {
        stream.cold_blocks().map_or(Ok(()), |_| {
            self.load(ids.filter_map(|id| stream.cold_with(id)))
        })
    }
}
