//! Reads the fields of a hash in the order of their names.
//!
//! A large hash can have an index for that. It is derived from the fields and never logged, so dropping it is always
//! correct. Without one, a read goes through all fields.

#[cfg(test)]
mod tests;

use coterie_base::allocator::size_class;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::elements::Elements;
use super::{Collection, Form, HashView};
use crate::containers::prefetch::{Burst, ENTRY_LINES};
use crate::containers::table::Table;
use crate::containers::{CountedTree, Keyed};
use crate::{Entry, Hashed, PREFETCH_KEYS, Text};

/// Number of fields up to which sorting for each read is cheap. No packed hash has more.
const UNINDEXED_MAX: usize = 512;
/// Memory for each field while the index is built, in bytes: 16 to sort it, and its share of the tree.
const BUILDING_BYTES: usize = 25;

/// A half-open range of names, and the direction in which it is read.
#[derive(Clone, Default, Debug)]
pub struct FieldRange {
    pub start: Vec<u8>,
    pub end: Option<Vec<u8>>,
    pub is_reversed: bool,
}

impl FieldRange {
    fn is_before_end(&self, name: &[u8]) -> bool {
        self.end.as_deref().is_none_or(|end| name < end)
    }

    fn contains(&self, name: &[u8]) -> bool {
        name >= self.start.as_slice() && self.is_before_end(name)
    }
}

/// A field of a hash.
#[derive(Clone, Copy)]
pub struct Field<'a> {
    pub name: Text<'a>,
    pub value: Text<'a>,
    /// In Unix milliseconds.
    pub expire_at: Option<u64>,
}

impl<'a> Field<'a> {
    fn of(entry: &'a Entry) -> Self {
        Field {
            name: entry.key().into(),
            value: entry.value().into(),
            expire_at: entry.expire_at(),
        }
    }
}

/// The hash of a field's name. Unlike a pointer, it stays valid when the table moves or replaces the entry.
#[derive(Clone, Copy, PartialEq)]
struct Handle(u64);

impl Keyed for Handle {
    type Key = Handle;

    fn key(&self) -> Handle {
        *self
    }
}

impl Handle {
    fn of(table: &Table<Entry>, name: &[u8]) -> Self {
        Handle(xxh3_64_with_seed(name, table.seed()))
    }

    fn entry(self, table: &Table<Entry>) -> Option<&Entry> {
        table.find(self.0, |entry| entry.hash_with(table.seed()) == self.0)
    }

    fn is_before(self, table: &Table<Entry>, name: &[u8]) -> bool {
        self.entry(table).is_some_and(|entry| entry.key() < name)
    }
}

/// The handles of all fields, in the order of the names. A hash in which two names share a handle has no index.
pub(super) struct OrderIndex(CountedTree<Handle>);

impl OrderIndex {
    fn build(table: &Table<Entry>) -> Option<Self> {
        let first = table.iter().next()?.key();
        let mut shared = first.len();
        for entry in table.iter() {
            if !std::ptr::eq(Handle::of(table, entry.key()).entry(table)?, entry) {
                return None;
            }
            let pairs = first[..shared].iter().zip(entry.key());
            shared = pairs.take_while(|(one, other)| one == other).count();
        }
        // The bytes after the common prefix decide most comparisons without a cache miss.
        let mut sorted: Vec<(u64, &Entry)> = Vec::with_capacity(table.len());
        sorted.extend(table.iter().map(|it| (head(&it.key()[shared..]), it)));
        sorted.sort_unstable_by(|a, b| a.0.cmp(&b.0).then_with(|| a.1.key().cmp(b.1.key())));
        let mut tree = CountedTree::new();
        for (_, entry) in sorted {
            tree.insert(Handle::of(table, entry.key()), |_| true);
        }
        Some(OrderIndex(tree))
    }

    pub fn allocated_bytes(&self) -> usize {
        size_class(size_of::<Self>()) + self.0.allocated_bytes()
    }

    fn rank(&self, table: &Table<Entry>, name: &[u8]) -> usize {
        self.0.partition_point(|it| it.is_before(table, name))
    }

    fn end_of(&self, table: &Table<Entry>, range: &FieldRange) -> usize {
        range
            .end
            .as_ref()
            .map_or(self.0.len(), |end| self.rank(table, end))
    }

    fn read<'a>(
        &self,
        table: &'a Table<Entry>,
        range: &FieldRange,
        count: usize,
    ) -> Vec<Field<'a>> {
        let length = self.0.len();
        let handles: Vec<Handle> = if range.is_reversed {
            let end = self.end_of(table, range);
            self.0.range(0..end).rev().take(count).copied().collect()
        } else {
            let start = self.rank(table, &range.start);
            self.0.range(start..length).take(count).copied().collect()
        };
        let chunks = handles.chunks(PREFETCH_KEYS);
        let prefetched = chunks.inspect(|chunk| prefetch(table, chunk)).flatten();
        let entries = prefetched.filter_map(|handle| handle.entry(table));
        let mut fields = Vec::with_capacity(handles.len());
        fields.extend(
            entries
                .take_while(|it| range.contains(it.key()))
                .map(Field::of),
        );
        fields
    }
}

/// Returns the first eight bytes as a number of the same order.
fn head(name: &[u8]) -> u64 {
    u64::from_be_bytes(std::array::from_fn(|at| name.get(at).copied().unwrap_or(0)))
}

/// Neighbours in the order are scattered over the table, so their cache misses have to overlap.
fn prefetch(table: &Table<Entry>, handles: &[Handle]) {
    let (mut buckets, mut entries) = (Burst::default(), Burst::default());
    for handle in handles {
        buckets.add(table.bucket_address(handle.0));
    }
    buckets.load([0]);
    for handle in handles {
        entries.add_entry(table, handle.0);
    }
    entries.load(ENTRY_LINES);
}

/// Selects the first `count` fields of a range in one pass, with memory for twice as many.
fn select<'a>(
    all: &mut dyn Iterator<Item = Field<'a>>,
    range: &FieldRange,
    count: usize,
) -> Vec<Field<'a>> {
    let order = |one: &Field<'a>, other: &Field<'a>| match range.is_reversed {
        true => other.name[..].cmp(&one.name[..]),
        false => one.name[..].cmp(&other.name[..]),
    };
    let mut fields = Vec::new();
    for field in all.filter(|it| range.contains(&it.name)) {
        fields.push(field);
        if fields.len() / 2 > count {
            fields.select_nth_unstable_by(count, order);
            fields.truncate(count);
        }
    }
    fields.sort_unstable_by(order);
    fields.truncate(count);
    fields
}

impl Collection {
    /// Builds the order index of a hash.
    pub fn index_order(&mut self) {
        self.order = self.hash_table().and_then(OrderIndex::build).map(Box::new);
    }

    /// Adds a field to the order index, before it is added to the table.
    #[inline(never)]
    pub(super) fn note_order(&mut self, name: &[u8]) {
        if let (Some(order), Elements::Table(table)) = (&mut self.order, &self.elements) {
            let handle = Handle::of(table, name);
            match handle.entry(table) {
                None => order.0.insert(handle, |it| it.is_before(table, name)),
                Some(_) => self.order = None,
            }
        }
    }

    /// Removes a field from the order index, after it was removed from the table.
    #[inline(never)]
    pub(super) fn forget_order(&mut self, name: &[u8]) {
        if let (Some(order), Elements::Table(table)) = (&mut self.order, &self.elements) {
            let rank = order.rank(table, name);
            let removed = order.0.remove(rank);
            debug_assert!(removed == Some(Handle::of(table, name)));
        }
    }
}

impl<'a> HashView<'a> {
    /// Returns a field with its expiry.
    pub fn field(self, name: &'a [u8]) -> Option<Field<'a>> {
        Some(Field {
            name: name.into(),
            value: self.value(name)?,
            expire_at: self.expire_at(name),
        })
    }

    /// Returns the memory that building the order index takes, in bytes; `None` if the hash has one or needs none.
    pub fn missing_index_bytes(self) -> Option<usize> {
        let is_missing = self.0.object()?.order.is_none() && self.len() > UNINDEXED_MAX;
        is_missing.then(|| self.len() * BUILDING_BYTES)
    }

    /// Returns an upper bound of the number of fields in a range, which is exact if there is an index.
    pub fn count_at_most(self, range: &FieldRange) -> usize {
        let indexed = self
            .0
            .object()
            .and_then(|it| it.order.as_ref().zip(it.hash_table()));
        indexed.map_or(self.len(), |(order, table)| {
            order
                .end_of(table, range)
                .saturating_sub(order.rank(table, &range.start))
        })
    }

    /// Returns the first `count` fields of a range.
    pub fn range(self, range: &FieldRange, count: usize) -> Vec<Field<'a>> {
        match self.0 {
            Form::Small(small) => {
                let mut all = small.records().map(|record| Field {
                    name: record.name(),
                    value: record.value(),
                    expire_at: record.expire_at(),
                });
                select(&mut all, range, count)
            }
            Form::Object(hash) => match (&hash.order, hash.hash_table()) {
                (Some(order), Some(table)) => order.read(table, range, count),
                _ => select(&mut hash.elements.iter().map(Field::of), range, count),
            },
        }
    }
}

coterie_base::defragment_fields!(OrderIndex: 0);
coterie_base::defragment_fields!(Handle);
