//! Streams: entries with IDs, and attributes: the mark, consumer groups, consumers and pending entries.

use std::ops::{Bound, Range};

use coterie_protocol::Version;

use super::Collection;
use super::groups::{Group, Groups};
use super::producers::{Idempotence, Producers};
use crate::containers::Sequence;
use crate::value::blocks::{Fields, Item, Items};
use crate::value::entry::Entry;

/// ID of a stream's entry.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct StreamId {
    /// Unix milliseconds, unless the client chose something else.
    pub ms: u64,
    /// Distinguishes the entries of one millisecond.
    pub sequence: u64,
}

impl StreamId {
    /// The lowest ID, which no entry has.
    pub const MIN: StreamId = StreamId::new(0, 0);
    /// The highest ID.
    pub const MAX: StreamId = StreamId::new(u64::MAX, u64::MAX);

    /// An ID of these two numbers.
    pub const fn new(ms: u64, sequence: u64) -> Self {
        StreamId { ms, sequence }
    }

    /// Name of the element in effects. The order of the bytes is that of the IDs.
    pub fn to_bytes(self) -> [u8; 16] {
        let mut bytes = [0; 16];
        bytes[..8].copy_from_slice(&self.ms.to_be_bytes());
        bytes[8..].copy_from_slice(&self.sequence.to_be_bytes());
        bytes
    }

    /// Decodes the name of an element; [`StreamId::MIN`] if it is not an ID.
    pub fn from_bytes(bytes: &[u8]) -> Self {
        let mut numbers = Numbers(bytes);
        match (numbers.take(), numbers.take()) {
            (Some(ms), Some(sequence)) => StreamId { ms, sequence },
            _ => StreamId::MIN,
        }
    }

    fn of_name(name: u128) -> Self {
        StreamId::new((name >> 64) as u64, name as u64)
    }

    pub(super) fn name(self) -> u128 {
        u128::from(self.ms) << 64 | u128::from(self.sequence)
    }

    /// The next higher ID; `None` after the highest.
    pub fn next(self) -> Option<Self> {
        match self.sequence.checked_add(1) {
            Some(sequence) => Some(StreamId { sequence, ..self }),
            None => Some(StreamId::new(self.ms.checked_add(1)?, 0)),
        }
    }

    /// The next lower ID; `None` before the lowest.
    pub fn previous(self) -> Option<Self> {
        match self.sequence.checked_sub(1) {
            Some(sequence) => Some(StreamId { sequence, ..self }),
            None => Some(StreamId::new(self.ms.checked_sub(1)?, u64::MAX)),
        }
    }
}

/// Reads big-endian numbers.
pub(super) struct Numbers<'a>(pub &'a [u8]);

impl Numbers<'_> {
    pub fn take(&mut self) -> Option<u64> {
        let (number, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(u64::from_be_bytes(*number))
    }

    fn take_id(&mut self) -> Option<StreamId> {
        Some(StreamId::new(self.take()?, self.take()?))
    }
}

/// Facts about a stream that its entries alone do not tell. Commands that delete or trim entries or set the
/// last ID must write it in the same change; those that only add entries need not.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct StreamMark {
    /// Highest ID that the stream has ever had.
    pub last_id: StreamId,
    /// Number of entries that were ever added.
    pub entries_added: u64,
    /// Highest ID that was deleted (`XDEL`).
    pub max_deleted_id: StreamId,
}

impl StreamMark {
    /// Encodes the value of [`Attribute::Mark`].
    pub fn encode(&self) -> Vec<u8> {
        let (last, deleted) = (self.last_id.to_bytes(), self.max_deleted_id.to_bytes());
        [&last[..], &self.entries_added.to_be_bytes(), &deleted].concat()
    }

    /// Decodes the value of its attribute.
    pub fn decode(value: &[u8]) -> Option<Self> {
        let mut numbers = Numbers(value);
        Some(StreamMark {
            last_id: numbers.take_id()?,
            entries_added: numbers.take()?,
            max_deleted_id: numbers.take_id()?,
        })
    }
}

/// Position of a consumer group in the stream.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct GroupState {
    /// Last entry that was delivered to a consumer.
    pub last_delivered: StreamId,
    /// Number of entries that the group has read; `None` if unknown.
    pub entries_read: Option<u64>,
}

impl GroupState {
    /// Encodes the value of [`Attribute::Group`].
    pub fn encode(&self) -> Vec<u8> {
        let read = self.entries_read.unwrap_or(u64::MAX);
        [&self.last_delivered.to_bytes()[..], &read.to_be_bytes()].concat()
    }

    /// Decodes the value of its attribute.
    pub fn decode(value: &[u8]) -> Option<Self> {
        let mut numbers = Numbers(value);
        Some(GroupState {
            last_delivered: numbers.take_id()?,
            entries_read: Some(numbers.take()?).filter(|read| *read != u64::MAX),
        })
    }
}

/// Times of a consumer's last activity, Unix milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ConsumerState {
    /// When the consumer last asked for entries.
    pub seen_ms: u64,
    /// When the consumer last received entries.
    pub active_ms: u64,
}

impl ConsumerState {
    /// Encodes the value of [`Attribute::Consumer`].
    pub fn encode(&self) -> Vec<u8> {
        [self.seen_ms.to_be_bytes(), self.active_ms.to_be_bytes()].concat()
    }

    /// Decodes the value of its attribute.
    pub fn decode(value: &[u8]) -> Option<Self> {
        let mut numbers = Numbers(value);
        Some(ConsumerState {
            seen_ms: numbers.take()?,
            active_ms: numbers.take()?,
        })
    }
}

/// An entry that was delivered to a consumer but not acknowledged.
///
/// It always has an owner. One that was released with `XNACK` belongs to [`NOBODY`](Self::NOBODY), and counts as delivered long
/// ago, so every claim takes it first. Those times are consecutive, which keeps released entries in the order of their release.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PendingState<'a> {
    /// Name of the consumer.
    pub consumer: &'a [u8],
    /// Time of the last delivery, Unix milliseconds. Clients see [`delivery_time`](Self::delivery_time).
    pub delivered_ms: u64,
    /// Number of deliveries.
    pub deliveries: u64,
}

impl<'a> PendingState<'a> {
    /// The owner of released entries.
    pub const NOBODY: &'static [u8] = b"";
    /// The times of released entries are below this one, which is in 1987.
    pub(crate) const RELEASED_BEFORE_MS: u64 = 1 << 39;

    /// Returns the state of a released entry that comes after those with a lower rank.
    pub fn released(rank: u64, deliveries: u64) -> Self {
        PendingState {
            consumer: Self::NOBODY,
            delivered_ms: rank.min(Self::RELEASED_BEFORE_MS - 1),
            deliveries,
        }
    }

    /// Returns whether it was given back with `XNACK`.
    pub fn is_released(&self) -> bool {
        self.consumer == Self::NOBODY && self.delivered_ms < Self::RELEASED_BEFORE_MS
    }

    /// Returns the time of the last delivery as Redis has it, which is 0 after a release.
    pub fn delivery_time(&self) -> u64 {
        if self.is_released() {
            0
        } else {
            self.delivered_ms
        }
    }

    /// Encodes the value of [`Attribute::Pending`].
    pub fn encode(&self) -> Vec<u8> {
        let numbers = [self.delivered_ms, self.deliveries].map(u64::to_be_bytes);
        [numbers.as_flattened(), self.consumer].concat()
    }

    /// Decodes the value of its attribute.
    pub fn decode(value: &'a [u8]) -> Option<Self> {
        let mut numbers = Numbers(value);
        Some(PendingState {
            delivered_ms: numbers.take()?,
            deliveries: numbers.take()?,
            consumer: numbers.0,
        })
    }
}

/// Name of an attribute: data of a stream other than its entries.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Attribute<'a> {
    /// Its value is a [`StreamMark`]. A stream with a mark exists even without entries.
    Mark,
    /// A consumer group; its value is a [`GroupState`].
    Group(&'a [u8]),
    /// A group's consumer; its value is a [`ConsumerState`].
    Consumer(&'a [u8], &'a [u8]),
    /// An entry that a group has not acknowledged; its value is a [`PendingState`].
    Pending(&'a [u8], StreamId),
}

/// The encoded [`Attribute::Mark`].
const MARK: &[u8] = &[0];

impl<'a> Attribute<'a> {
    /// Encodes the name for an effect: a tag, then the length of the group's name and the name, then the rest.
    pub fn encode(&self) -> Vec<u8> {
        let (tag, group, rest): (u8, &[u8], &[u8]) = match *self {
            Attribute::Mark => return MARK.to_vec(),
            Attribute::Group(group) => (1, group, &[]),
            Attribute::Consumer(group, consumer) => (2, group, consumer),
            Attribute::Pending(group, id) => (3, group, &id.to_bytes()),
        };
        let mut name = Vec::with_capacity(5 + group.len() + rest.len());
        name.push(tag);
        name.extend_from_slice(&(group.len() as u32).to_be_bytes());
        name.extend_from_slice(group);
        name.extend_from_slice(rest);
        name
    }

    /// Decodes the name of an attribute.
    pub fn decode(name: &'a [u8]) -> Option<Self> {
        let (&tag, rest) = name.split_first()?;
        if tag == 0 {
            return rest.is_empty().then_some(Attribute::Mark);
        }
        let (length, rest) = rest.split_first_chunk()?;
        let length = u32::from_be_bytes(*length) as usize;
        let (group, rest) = rest.split_at_checked(length)?;
        match tag {
            1 => rest.is_empty().then_some(Attribute::Group(group)),
            2 => Some(Attribute::Consumer(group, rest)),
            3 if rest.len() == 16 => {
                let id = StreamId::from_bytes(rest);
                Some(Attribute::Pending(group, id))
            }
            _ => None,
        }
    }
}

/// Encodes the fields and values of an entry: each with its length, a little-endian `u32`, in front.
pub fn encode_fields<'f>(fields: impl Iterator<Item = &'f [u8]>, out: &mut Vec<u8>) {
    for text in fields {
        out.extend_from_slice(&(text.len() as u32).to_le_bytes());
        out.extend_from_slice(text);
    }
}

/// Decodes the fields and values of an entry, which alternate.
pub fn decode_fields(encoded: &[u8]) -> impl Iterator<Item = &[u8]> + Clone {
    Fields::encoded(encoded)
}

fn of_item(item: Item<'_>) -> (StreamId, Fields<'_>) {
    (StreamId::of_name(item.name), item.fields())
}

fn of_entry(entry: &Entry) -> (StreamId, Fields<'_>) {
    (
        StreamId::from_bytes(entry.key()),
        Fields::encoded(entry.value()),
    )
}

impl Entry {
    /// Returns the version of the last change that aborts a `WATCH`. As in Redis, a poll by a stream's consumer does not.
    pub(crate) fn watched_version(&self) -> Version {
        let only_polled = match self.is_stub() {
            true => self.boxed_stub().and_then(|stub| stub.only_polled),
            false => self
                .stream()
                .and_then(StreamView::index)
                .map(|it| it.only_polled),
        };
        match only_polled {
            // A rollback may have taken the stream back to any earlier version.
            Some((first, last)) if (first..=last).contains(&self.version()) => first,
            _ => self.version(),
        }
    }

    /// Replaces its version and its [watched version](Self::watched_version).
    pub(crate) fn renumber(&mut self, new: impl Fn(Version) -> Version) {
        let (watched, version) = (self.watched_version(), self.version());
        if new(version) == version {
            return;
        }
        self.set_version(new(version));
        if watched != version
            && let Some(stream) = self.collection_mut()
        {
            stream.set_only_polled((new(watched), new(version)));
        }
    }

    /// Sets an attribute of a stream that is about to get a new version.
    pub(crate) fn set_stream_attribute(&mut self, name: &[u8], value: &[u8], next: Version) {
        let is_poll = matches!(Attribute::decode(name), Some(Attribute::Consumer(..)));
        // A stream has no version before the last of its parts.
        let watched = (is_poll && self.version() != Version::ZERO).then(|| self.watched_version());
        let Some(stream) = self.collection_mut() else {
            return;
        };
        stream.set_attribute(name, value);
        if let Some(watched) = watched {
            stream.set_only_polled((watched, next));
        }
    }
}

impl Collection {
    /// Sets the versions of a stream between which only consumers were seen.
    pub(crate) fn set_only_polled(&mut self, versions: (Version, Version)) {
        if let Some(groups) = &mut self.attributes_mut().groups {
            groups.only_polled = versions;
        }
    }
}

/// The entries of a stream, and its groups.
#[derive(Clone, Copy)]
pub struct StreamView<'a>(pub(crate) &'a Collection);

impl<'a> StreamView<'a> {
    fn sequence(self) -> Option<&'a Sequence<Entry>> {
        self.0.elements.sequence()
    }

    fn index(self) -> Option<&'a Groups> {
        self.0.attributes.as_ref()?.groups.as_deref()
    }

    /// Number of entries.
    pub fn len(self) -> usize {
        self.0.len()
    }

    /// Whether the stream has no entries; the key may exist nevertheless.
    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// The mark, updated with the entries that were added since it was written.
    pub fn mark(self) -> StreamMark {
        let mut mark = self.written_mark();
        let from = match self.cold_at_mark() {
            // This counts some entries twice, but without a mark not even a trim could remove the page.
            Some(page) if page.is_lost() => Bound::Included(StreamId::of_name(page.first())),
            _ => Bound::Excluded(mark.last_id),
        };
        let since = self.indices(from, Bound::Unbounded);
        mark.entries_added = mark.entries_added.saturating_add(since.len() as u64);
        mark.last_id = mark.last_id.max(self.top_id());
        mark
    }

    /// The highest ID that was deleted, which unlike the rest of the mark takes no search.
    pub fn max_deleted_id(self) -> StreamId {
        self.written_mark().max_deleted_id
    }

    pub(crate) fn written_mark(self) -> StreamMark {
        let attributes = self.0.attributes.as_ref();
        let value = attributes.and_then(|attributes| attributes.get(MARK));
        value.and_then(StreamMark::decode).unwrap_or_default()
    }

    /// ID of the entry at an index. Those at the ends need no cold page.
    #[inline]
    pub fn id_at(self, index: usize) -> Option<StreamId> {
        match self.0.blocks() {
            Some(blocks) => blocks.name_at(index).map(StreamId::of_name),
            None => self.entry(index).map(|(id, _)| id),
        }
    }

    /// ID of the last entry; [`StreamId::MIN`] if there is none.
    pub fn top_id(self) -> StreamId {
        self.id_at(self.len().saturating_sub(1)).unwrap_or_default()
    }

    /// Highest ID that the stream has ever had.
    pub fn last_id(self) -> StreamId {
        self.written_mark().last_id.max(self.top_id())
    }

    /// The fields of an entry.
    pub fn fields(self, id: StreamId) -> Option<Fields<'a>> {
        match self.0.blocks() {
            Some(blocks) => blocks.find(id.name()).map(Item::fields),
            None => self.0.get(&id.to_bytes()).map(Fields::encoded),
        }
    }

    /// The entry at an index.
    #[inline]
    pub fn entry(self, index: usize) -> Option<(StreamId, Fields<'a>)> {
        match self.0.blocks() {
            Some(blocks) => blocks.get(index).map(of_item),
            None => self.sequence()?.get(index).map(of_entry),
        }
    }

    /// The entry with the highest ID.
    pub fn last_entry(self) -> Option<(StreamId, Fields<'a>)> {
        self.entry(self.len().checked_sub(1)?)
    }

    /// The entries in a range of indices, double-ended.
    pub fn entries(
        self,
        indices: Range<usize>,
    ) -> impl DoubleEndedIterator<Item = (StreamId, Fields<'a>)> {
        let indices = indices.start..indices.end.min(self.len());
        let entries = self
            .sequence()
            .map(|sequence| sequence.range(indices.clone()));
        let items = Items::new(indices, move |index| self.0.blocks()?.block_at(index));
        items
            .map(of_item)
            .chain(entries.into_iter().flatten().map(of_entry))
    }

    /// Indices of the entries with IDs within these bounds.
    pub fn indices(self, min: Bound<StreamId>, max: Bound<StreamId>) -> Range<usize> {
        // Index of the first entry at or after an ID, and of the first entry after it.
        let at = |id: StreamId| match self.0.blocks() {
            Some(blocks) => blocks.count_below(id.name()),
            None => self.sequence().map_or(0, |all| all.first_at(id.name())),
        };
        let behind = |id: StreamId| id.next().map_or(self.len(), at);
        let start = match min {
            Bound::Unbounded => 0,
            Bound::Included(min) => at(min),
            Bound::Excluded(min) => behind(min),
        };
        let end = match max {
            Bound::Unbounded => self.len(),
            Bound::Included(max) => behind(max),
            Bound::Excluded(max) => at(max),
        };
        start..end.max(start)
    }

    /// The consumer groups, in order of their names.
    pub fn groups(self) -> impl Iterator<Item = (&'a [u8], &'a Group)> {
        self.index().into_iter().flat_map(Groups::iter)
    }

    /// The consumer group with a name.
    pub fn group(self, name: &[u8]) -> Option<&'a Group> {
        self.index()?.get(name)
    }

    /// How the stream recognises repeated adds; `None` if that was never asked of it.
    pub fn idempotence(self) -> Option<Idempotence> {
        Idempotence::decode(self.0.attributes.as_ref()?.get(Idempotence::NAME)?)
    }

    /// The receipts for what producers have added lately.
    pub fn producers(self) -> &'a Producers {
        self.index()
            .map_or(Producers::NONE, |index| &index.producers)
    }
}

coterie_base::defragment_fields!(StreamId);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_number_of_added_entries_does_not_wrap() {
        let mut stream = Collection::plain(crate::Kind::Stream, 1);
        let mark = StreamMark {
            entries_added: u64::MAX,
            ..StreamMark::default()
        };
        stream.set_attribute(MARK, &mark.encode());
        stream.set(&StreamId::MAX.to_bytes(), b"");
        assert_eq!(StreamView(&stream).mark().entries_added, u64::MAX);
    }

    #[test]
    fn names_and_values_are_read_as_written() {
        let id = StreamId::new(7, 9);
        for attribute in [
            Attribute::Mark,
            Attribute::Group(b""),
            Attribute::Group(b"group"),
            Attribute::Consumer(b"group", b"consumer"),
            Attribute::Pending(b"g", id),
        ] {
            assert_eq!(Attribute::decode(&attribute.encode()), Some(attribute));
        }
        let mark = StreamMark {
            last_id: id,
            entries_added: 3,
            max_deleted_id: StreamId::MIN,
        };
        assert_eq!(StreamMark::decode(&mark.encode()), Some(mark));
        for entries_read in [None, Some(0), Some(8)] {
            let last_delivered = id;
            let state = GroupState {
                last_delivered,
                entries_read,
            };
            assert_eq!(GroupState::decode(&state.encode()), Some(state));
        }
        let state = PendingState {
            consumer: b"someone",
            delivered_ms: 1,
            deliveries: 2,
        };
        assert_eq!(PendingState::decode(&state.encode()), Some(state));
        let mut encoded = Vec::new();
        encode_fields([&b"a"[..], b"", b"bc"].into_iter(), &mut encoded);
        assert!(decode_fields(&encoded).eq([&b"a"[..], b"", b"bc"]));
        assert_eq!(StreamId::new(1, u64::MAX).next(), Some(StreamId::new(2, 0)));
        assert_eq!(StreamId::MAX.next(), None);
        assert_eq!(
            StreamId::new(2, 0).previous(),
            StreamId::new(1, u64::MAX).into()
        );
    }
}
