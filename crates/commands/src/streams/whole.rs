//! A stream as it will be once `XADD` has added its entry.

use std::ops::Range;

use coterie_executor::CommandResult;
use coterie_executor::cold::pages::Loader;
use coterie_store::{Fields, Paged, StreamId, StreamMark, StreamView};

/// A stream to be trimmed: its entries, followed by the one that `XADD` is about to add.
pub struct Whole<'a> {
    /// The existing entries.
    pub stream: Option<StreamView<'a>>,
    /// The entry about to be added, with its encoded fields.
    pub added: Option<(StreamId, &'a [u8])>,
    pub loader: Loader<'a>,
}

impl Whole<'_> {
    /// Returns the mark of the stream, which includes the added entry. Takes a search.
    pub fn mark(&self) -> StreamMark {
        let mut mark = self.stream.map_or(StreamMark::default(), StreamView::mark);
        if let Some((id, _)) = self.added {
            mark.last_id = id;
            mark.entries_added = mark.entries_added.wrapping_add(1);
        }
        mark
    }

    /// Returns the number of entries that were removed from the stream. Takes a search.
    pub fn deleted(&self) -> u64 {
        self.mark().entries_added.saturating_sub(self.len() as u64)
    }

    pub fn len(&self) -> usize {
        self.stream.map_or(0, StreamView::len) + usize::from(self.added.is_some())
    }

    pub fn added(&self) -> Option<(StreamId, Fields<'_>)> {
        self.added.map(|(id, fields)| (id, Fields::encoded(fields)))
    }

    pub fn entry(&self, index: usize) -> Option<(StreamId, Fields<'_>)> {
        let there = self.stream.and_then(|stream| stream.entry(index));
        there.or_else(|| self.added())
    }

    pub fn id(&self, index: usize) -> Option<StreamId> {
        let there = self.stream.and_then(|stream| stream.id_at(index));
        there.or(self.added.map(|(id, _)| id))
    }

    /// The same, but `None` if that needs a read from disk.
    pub(crate) fn loaded_id(&self, index: usize) -> Option<StreamId> {
        let blocks = self.stream.and_then(Paged::cold_blocks);
        blocks
            .is_none_or(|it| it.cold_at(index..index + 1).all(|it| it.is_loaded()))
            .then(|| self.id(index))?
    }

    /// Loads the mark, and the entries at these indices.
    pub fn load(&self, indices: Range<usize>) -> CommandResult {
        self.stream.map_or(Ok(()), |stream| {
            self.loader.load(stream.cold_for_mark())?;
            self.loader.load_at(stream, indices)
        })
    }
}
