//! Boundaries of the nodes in which Redis would store a stream.
//!
//! Redis stores entries in listpacks of limited size, called nodes, and approximate trimming (`~`) removes only whole
//! nodes. Entries are stored differently here: this module computes from their sizes where such nodes would end.

use std::cell::RefCell;

use coterie_config::Config;
use coterie_rdb::{listpack_bytes, listpack_bytes_of_number as bytes_of};
use coterie_store::{Fields, StreamId, encode_fields};

use super::whole::Whole;

/// Maximum size of a node in bytes, whatever the settings say.
const BYTES_MAX: u64 = 1 << 30;
/// Size of a listpack without elements, in bytes.
const HEADER_BYTES: u64 = 7;

/// Number of first nodes that each thread caches.
const SEEN: usize = 64;

thread_local! {
    /// Cache of the sizes of first nodes. Without it, a client that trims the stream with each entry it adds would
    /// cause the whole first node to be read each time, only to find that the node must stay for now.
    static FIRST_NODES: RefCell<[Option<Seen>; SEEN]> = const { RefCell::new([None; SEEN]) };
}

/// Maximum size of a node.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    entries: u64,
    bytes: u64,
}

impl Limits {
    /// Returns the configured limits.
    pub fn of(config: &Config) -> Self {
        let or = |limit: u64, unlimited| if limit == 0 { unlimited } else { limit };
        Limits {
            entries: or(config.stream_node_max_entries, u64::MAX),
            bytes: or(config.stream_node_max_bytes, BYTES_MAX).min(BYTES_MAX),
        }
    }
}

/// How much of a stream's first node was read, and the values that identify that node in the cache. If it is mistaken
/// for another, trimming starts too early or too late, which approximate trimming permits.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Seen {
    limits: Limits,
    first: StreamId,
    /// Address of the first entry in memory.
    place: usize,
    /// Length of its fields and values.
    first_bytes: usize,
    deleted: u64,
    /// Index and id of the last entry. As long as both agree, nothing was deleted.
    last: (usize, StreamId),
    entries: u64,
    bytes: u64,
}

impl Seen {
    fn slot(place: usize) -> usize {
        (place / 16).wrapping_mul(0x9E37_79B9) / 1024 % SEEN
    }

    fn name(self) -> (Limits, StreamId, usize, usize) {
        (self.limits, self.first, self.place, self.first_bytes)
    }

    /// Returns what is known of the first node of a stream, which begins with its first remaining entry.
    pub fn recall(
        limits: Limits,
        (first, fields): &(StreamId, Fields<'_>),
        of: &Whole<'_>,
    ) -> Self {
        let last = of.len().saturating_sub(1);
        let mut unread = Seen {
            limits,
            first: *first,
            place: fields.address(),
            first_bytes: fields.clone().map(<[u8]>::len).sum(),
            deleted: 0,
            last: (last, of.id(last).unwrap_or_default()),
            entries: 0,
            bytes: 0,
        };
        let known = FIRST_NODES.with_borrow(|seen| seen[Seen::slot(unread.place)]);
        if let Some(known) = known.filter(|known| known.name() == unread.name())
            && of.loaded_id(known.last.0) == Some(known.last.1)
        {
            let last = unread.last;
            return Seen { last, ..known };
        }
        // If all nodes were full by number of entries, the remainder was removed from this node.
        unread.deleted = of.deleted() % limits.entries;
        unread
    }

    /// Returns the number of entries that the node is known to have.
    pub fn len(self) -> usize {
        self.entries as usize
    }

    /// Caches these sizes, so that the next [`Seen::recall`] of this stream finds them.
    pub fn remember(self) {
        FIRST_NODES.with_borrow_mut(|nodes| nodes[Self::slot(self.place)] = Some(self));
    }
}

/// A node to which entries are being added.
pub struct Node {
    limits: Limits,
    first: StreamId,
    /// Field names of the first entry, as effects have them. Entries with the same names do not repeat them.
    names: Vec<u8>,
    entries: u64,
    /// Number of entries that were deleted from the start of this node.
    deleted: u64,
    /// Size in bytes of everything before the entries (`head_bytes`) and of the whole node (`bytes`).
    head_bytes: u64,
    bytes: u64,
}

impl Node {
    /// Creates a node that begins with this entry.
    pub fn new(limits: Limits, (first, fields): (StreamId, Fields<'_>)) -> Self {
        let mut names = Vec::new();
        encode_fields(fields.clone().step_by(2), &mut names);
        let name_bytes: u64 = Fields::encoded(&names).map(listpack_bytes).sum();
        // Number of entries, number of deleted ones, number of fields, the field names, and a final 0.
        let head_bytes = HEADER_BYTES + 4 * bytes_of(0) + name_bytes;
        let mut node = Node {
            limits,
            first,
            names,
            entries: 0,
            deleted: 0,
            head_bytes,
            bytes: head_bytes,
        };
        node.put(first, &fields);
        node
    }

    /// Returns the first node of a stream, with its first entry and those that it is known to have.
    pub fn first(known: Seen, entry: (StreamId, Fields<'_>)) -> Self {
        let mut node = Node {
            deleted: known.deleted,
            ..Node::new(known.limits, entry)
        };
        if known.entries > 0 {
            (node.entries, node.bytes) = (known.entries, known.bytes);
        }
        node
    }

    /// Returns what is known of a first node by now, for [`Seen::remember`].
    pub fn seen(&self, before: Seen) -> Seen {
        Seen {
            entries: self.entries,
            bytes: self.bytes,
            ..before
        }
    }

    /// Returns the number of entries.
    pub fn len(&self) -> usize {
        self.entries as usize
    }

    /// Adds the next entry. Returns false if it does not fit and therefore begins another node.
    pub fn add(&mut self, id: StreamId, fields: &Fields<'_>) -> bool {
        let texts = fields.clone().map(|text| text.len() as u64).sum();
        let is_full = self.entries >= self.limits.entries
            || self.bytes + texts >= self.limits.bytes
            || self.entries + self.deleted == self.limits.entries && self.fills_by_number(texts);
        if !is_full {
            self.put(id, fields);
        }
        !is_full
    }

    /// Whether nodes with entries like these reach the entry limit before the byte limit; the last entry has `texts`
    /// bytes of fields and values. Otherwise the number of entries deleted from this node is unknown: most likely 0,
    /// since trimming removes whole nodes.
    fn fills_by_number(&self, texts: u64) -> bool {
        let average = (self.bytes - self.head_bytes) / self.entries;
        let others = (self.limits.entries - 1).saturating_mul(average);
        others.saturating_add(self.head_bytes + texts) < self.limits.bytes
    }

    fn put(&mut self, id: StreamId, fields: &Fields<'_>) {
        let count = self.entries as i64;
        self.bytes += self.entry_bytes(id, fields) + bytes_of(count + 1) - bytes_of(count);
        self.entries += 1;
    }

    /// Returns the size of an entry in bytes: flags, difference between its id and the first one, fields and values,
    /// and the number of these elements.
    fn entry_bytes(&self, id: StreamId, fields: &Fields<'_>) -> u64 {
        let texts = fields.clone();
        let names = texts.clone().step_by(2);
        let count = texts.clone().count() as i64;
        let are_same = names.eq(Fields::encoded(&self.names));
        let (texts, count) = if are_same {
            let values = texts.skip(1).step_by(2);
            (values.map(listpack_bytes).sum(), bytes_of(count / 2 + 3))
        } else {
            let texts: u64 = texts.map(listpack_bytes).sum();
            (texts + bytes_of(count / 2), bytes_of(count + 4))
        };
        let ms = id.ms.wrapping_sub(self.first.ms) as i64;
        let sequence = id.sequence.wrapping_sub(self.first.sequence) as i64;
        bytes_of(0) + bytes_of(ms) + bytes_of(sequence) + texts + count
    }
}
