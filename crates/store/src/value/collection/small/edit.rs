//! Changes of a packed collection, in place.

use std::cmp::Ordering;
use std::ops::Range;

use coterie_protocol::text::parse_i64;

use super::record::{self, Buffer, RECORD_BYTES_MAX, Record, Shape, integer_of, width_of};
use super::records::tag_of;
use super::{
    COPIED_BYTES_MAX, ELEMENT_BYTES_MAX, EXPIRES, HAS_TEXT, HEADER_BYTES, LEN_AT, Small, WIDE, fits,
};
use crate::effect::Kind;
use crate::value::blocks::name_of;
use crate::value::collection::{Bounds, Collection, Extent, Score};
use crate::value::entry::Entry;

/// An entry has 16 bits for the length, and a change may add a record, its size and tag, and a time.
const BYTES_MAX: usize = u16::MAX as usize - RECORD_BYTES_MAX - 3 - size_of::<u64>();

/// An entry whose collection is packed.
pub struct SmallMut<'a>(pub &'a mut Entry);

/// Compares a member of a sorted set with a score and member.
fn order(record: Record<'_>, (score, member): (f64, &[u8])) -> Ordering {
    let by_score = record
        .score()
        .partial_cmp(&score)
        .unwrap_or(Ordering::Equal);
    by_score.then_with(|| (*record.name()).cmp(member))
}

impl SmallMut<'_> {
    /// The collection to read.
    #[inline]
    pub fn view(&self) -> Small<'_> {
        Small(self.0.inline())
    }

    /// Copies a collection into this empty one. Returns whether it is within the limits.
    pub fn fill(&mut self, collection: &Collection) -> bool {
        if let Some(blocks) = collection.blocks() {
            let first = blocks.views().next();
            return first.is_some_and(|first| first.len() == blocks.len() && self.set_list(first));
        }
        if !fits(collection.kind(), collection.extent()) {
            return false;
        }
        self.set_extent(collection.extent());
        collection
            .iter_until()
            .all(|(name, value, at)| self.set(name, value, at))
    }

    /// Sets an element; a field may expire. Returns `false`, and changes nothing, if that would exceed the limits.
    pub fn set(&mut self, name: &[u8], value: &[u8], at: Option<u64>) -> bool {
        let small = self.view();
        let (kind, mut extent) = (small.kind(), small.extent());
        let is_valid = match kind {
            Kind::List => return self.set_in_list(name, value),
            Kind::Set => value.is_empty() && at.is_none(),
            Kind::SortedSet => Score::encode(Score::decode(value)) == value,
            _ => name.len() <= ELEMENT_BYTES_MAX,
        };
        if is_valid
            && small.shape() == Shape::Integers
            && let Some(number) = parse_i64(name)
        {
            return self.add_integer(number, name.len());
        }
        let old = small.records().named(name);
        let kept_bytes = small.0.len() - old.map_or(0, |(_, old)| old.bytes.len());
        let old_range = old.and_then(|(_, old)| small.byte_range_of(old));
        let old = old.map(|(index, old)| (index, old.expire_at()));
        extent.note(kind, name, value);
        extent.peak_len = extent
            .peak_len
            .max(small.len() as u32 + u32::from(old.is_none()));
        let has_room = match extent.has_long() {
            true => kept_bytes + name.len() + value.len() <= COPIED_BYTES_MAX,
            false => small.0.len() <= BYTES_MAX,
        };
        if !is_valid || !fits(kind, extent) || !has_room {
            return false;
        }
        if small.shape() == Shape::Integers {
            self.spell_integers();
        }
        self.set_extent(extent);
        let mut new = Buffer::new();
        record::encode(self.view().shape(), (name, value, at), &mut new);
        match old_range {
            // Its index, size and tag stay.
            Some(range) if kind == Kind::Hash && range.len() == new.len() => {
                self.0.splice_packed(range, &new);
            }
            _ => {
                let place = self.make_place(old.map(|(index, _)| index), name, value);
                self.replace(place, &new, &[tag_of(name)]);
            }
        }
        self.note_expiry(old.and_then(|(_, at)| at), at);
        true
    }

    /// Returns the indices that an element replaces. Removes a member whose new score belongs elsewhere.
    fn make_place(&mut self, old: Option<usize>, name: &[u8], value: &[u8]) -> Range<usize> {
        let small = self.view();
        let new = match small.kind() {
            Kind::SortedSet => small
                .records()
                .partition_point(|other| order(other, (Score::decode(value), name)).is_lt()),
            _ => old.unwrap_or(small.len()),
        };
        let Some(old) = old else {
            return new..new;
        };
        let new = new - usize::from(old < new);
        if new == old {
            return old..old + 1;
        }
        self.replace(old..old + 1, &[], &[]);
        new..new
    }

    fn add_integer(&mut self, number: i64, digits: usize) -> bool {
        let small = self.view();
        let (records, mut extent) = (small.records(), small.extent());
        let Err(index) = records.search(number) else {
            return true;
        };
        extent.peak_len = extent.peak_len.max(small.len() as u32 + 1);
        extent.longest_bytes = extent.longest_bytes.max(digits as u32);
        if !fits(Kind::Set, extent) {
            return false;
        }
        let width = records.width.max(width_of(number));
        if width > records.width {
            let widened = |old: Record<'_>| {
                integer_of(old.bytes)
                    .to_be_bytes()
                    .into_iter()
                    .skip(8 - width)
            };
            let (all, end): (Vec<u8>, _) = (records.flat_map(widened).collect(), small.end());
            self.0.splice_packed(HEADER_BYTES..end, &all);
        }
        self.set_extent(extent);
        self.replace(index..index, &number.to_be_bytes()[8 - width..], &[0]);
        true
    }

    /// Turns a set of integers into one of texts.
    fn spell_integers(&mut self) {
        let members: Vec<_> = self
            .view()
            .records()
            .map(|record| record.name().to_vec())
            .collect();
        self.replace(0..members.len(), &[], &[]);
        self.0.packed_mut()[0] |= HAS_TEXT;
        for (index, member) in members.iter().enumerate() {
            self.replace(index..index, member, &[tag_of(member)]);
        }
    }

    /// Replaces the records at some indices with one that has a tag, or with none.
    fn replace(&mut self, indices: Range<usize>, record: &[u8], tag: &[u8]) {
        let [low, high] = (record.len() as u16).to_le_bytes();
        if high > 0 && !self.view().is_wide() {
            self.widen();
        }
        let small = self.view();
        let (records, len, end) = (small.records(), small.len(), small.end());
        let bytes = HEADER_BYTES + records.offset(indices.start)
            ..HEADER_BYTES + records.offset(indices.end);
        if small.shape() != Shape::Integers {
            let column = |start: usize| start + indices.start..start + indices.end;
            self.0.splice_packed(column(end - len), tag);
            self.0
                .splice_packed(column(end - 2 * len), &[low][..tag.len()]);
            if self.view().is_wide() {
                self.0
                    .splice_packed(column(end - 3 * len), &[high][..tag.len()]);
            }
        }
        self.0.splice_packed(bytes, record);
        let len = (len + tag.len() - indices.len()) as u16;
        self.0.packed_mut()[LEN_AT..HEADER_BYTES].copy_from_slice(&len.to_le_bytes());
    }

    /// Adds the high bytes of the sizes.
    fn widen(&mut self) {
        let len = self.view().len();
        let at = self.view().end() - 2 * len;
        self.0.splice_packed(at..at, &vec![0; len]);
        self.0.packed_mut()[0] |= WIDE;
    }

    pub(super) fn set_extent(&mut self, extent: Extent) {
        let bytes = self.0.packed_mut();
        let header = extent.header(bytes[0]);
        bytes[..LEN_AT].copy_from_slice(&header);
    }

    /// Updates the time of the first expiry after that of a field has changed.
    fn note_expiry(&mut self, before: Option<u64>, after: Option<u64>) {
        if before == after {
            return;
        }
        let small = self.view();
        let first = match small.next_lapse() {
            first if first.is_some() && first == before => {
                small.records().filter_map(Record::expire_at).min()
            }
            first => first.into_iter().chain(after).min(),
        };
        let (place, time) = (small.end()..small.0.len(), first.map(u64::to_ne_bytes));
        self.0.splice_packed(place, time.as_slice().as_flattened());
        let flags = &mut self.0.packed_mut()[0];
        *flags = *flags & !EXPIRES | first.map_or(0, |_| EXPIRES);
    }

    /// Removes an element, if it exists.
    pub fn remove(&mut self, name: &[u8]) {
        let small = self.view();
        if let Some(name) = name_of(small.kind(), name) {
            self.edit_element(name, None);
        } else if let Some((index, old)) = small.records().named(name) {
            let at = old.expire_at();
            self.replace(index..index + 1, &[], &[]);
            self.note_expiry(at, None);
        }
    }

    /// Like [`SmallMut::remove`], unless that might leave no element. Returns whether there were several.
    #[inline]
    pub(crate) fn remove_one_of_several(&mut self, name: &[u8]) -> bool {
        let are_several = self.view().len() > 1;
        if are_several {
            self.remove(name);
        }
        are_several
    }

    /// Removes up to `max` expired fields. Returns the number of them.
    pub fn lapse(&mut self, now_ms: u64, max: usize) -> usize {
        let records = self.view().records().enumerate();
        let due = records.filter(|(_, record)| record.expire_at().is_some_and(|at| at < now_ms));
        let due: Vec<usize> = due.map(|(index, _)| index).take(max).collect();
        for run in due.chunk_by(|one, next| one + 1 == *next).rev() {
            self.replace(run[0]..run[0] + run.len(), &[], &[]);
        }
        self.note_expiry(self.view().next_lapse(), None);
        due.len()
    }

    /// Removes the elements within bounds.
    pub(crate) fn remove_range(&mut self, bounds: Bounds<'_>) {
        let small = self.view();
        match (bounds, small.block()) {
            (Bounds::Names(first, last), Some(_)) if first <= last => {
                self.edit_list(first, last, None);
            }
            (Bounds::Members(first, last), _) if small.kind() == Kind::SortedSet => {
                let start = small
                    .records()
                    .partition_point(|other| order(other, first).is_lt());
                let end = small
                    .records()
                    .partition_point(|other| order(other, last).is_le());
                self.replace(start..end.max(start), &[], &[]);
            }
            _ => {}
        }
    }
}
