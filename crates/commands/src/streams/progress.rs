//! Progress of consumer groups: how many of all entries ever added a group has read, where that can be determined.
//!
//! Entries are numbered in the order in which they were added. The numbers are not stored: they follow from the number
//! of entries ever added and the present length, provided that nothing was deleted in between.

use std::cell::OnceCell;

use coterie_store::{GroupState, StreamId, StreamMark, StreamView};

/// Facts about the present and the deleted entries of a stream.
pub struct Progress<'a> {
    stream: StreamView<'a>,
    /// It takes a search, which a group that knows its count does without.
    mark: OnceCell<StreamMark>,
    max_deleted: StreamId,
    length: u64,
    first: StreamId,
    /// Whether to count like Redis 7.0, which overlooks entries that were removed before a group read them.
    is_7_0: bool,
}

impl<'a> Progress<'a> {
    /// Collects the facts of a stream.
    pub fn of(stream: StreamView<'a>, is_7_0: bool) -> Self {
        Progress {
            stream,
            mark: OnceCell::new(),
            max_deleted: stream.max_deleted_id(),
            length: stream.len() as u64,
            first: stream.id_at(0).unwrap_or_default(),
            is_7_0,
        }
    }

    fn mark(&self) -> StreamMark {
        *self.mark.get_or_init(|| self.stream.mark())
    }

    /// Whether the entry with this id or a later one may have been deleted.
    fn has_gaps_from(&self, id: StreamId) -> bool {
        let deleted = self.max_deleted;
        let is_before_all = deleted == StreamId::MIN || deleted < self.first;
        self.length > 0 && !is_before_all && id <= deleted
    }

    /// Returns the number of the entry with this id, if it can be determined.
    fn number_of(&self, id: StreamId) -> Option<u64> {
        let StreamMark {
            last_id,
            entries_added: added,
            max_deleted_id: deleted,
        } = self.mark();
        if added == 0 {
            return Some(0);
        }
        if self.length == 0 && id <= last_id || id == last_id {
            return Some(added);
        }
        if id > last_id {
            return None;
        }
        let is_whole = deleted == StreamId::MIN || deleted < self.first;
        match id.cmp(&self.first) {
            std::cmp::Ordering::Less if is_whole => Some(added.wrapping_sub(self.length)),
            std::cmp::Ordering::Equal if is_whole => Some(added.wrapping_sub(self.length) + 1),
            _ => None,
        }
    }

    /// Advances a group to an entry that is delivered to it for the first time.
    pub fn advance(&self, state: &mut GroupState, id: StreamId) {
        let is_next = match self.is_7_0 {
            true => !self.has_gaps_from(id),
            false => {
                state.last_delivered >= self.first && !self.has_gaps_from(state.last_delivered)
            }
        };
        match state.entries_read {
            Some(read) if is_next => state.entries_read = Some(read.wrapping_add(1)),
            _ if self.mark().entries_added > 0 => state.entries_read = self.number_of(id),
            _ => {}
        }
        state.last_delivered = id;
    }

    /// Returns how many entries a group has not read yet, if that can be determined.
    pub fn lag(&self, state: GroupState) -> Option<i64> {
        let added = self.mark().entries_added;
        if added == 0 {
            return Some(0);
        }
        let is_before_all = state.last_delivered.max(self.max_deleted) < self.first;
        if !self.is_7_0 && (self.length == 0 || is_before_all) {
            return Some(self.length as i64);
        }
        let read = match state.entries_read {
            Some(read) if !self.has_gaps_from(state.last_delivered) => read,
            _ => self.number_of(state.last_delivered)?,
        };
        Some(added.wrapping_sub(read) as i64)
    }
}
