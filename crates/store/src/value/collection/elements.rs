//! The container of a collection's elements: a hash table, a hash table with an order by score, a sequence
//! in order of the elements' bytes, or blocks.
//!
//! New containers are added here: hardly any other code depends on which one is used.

use coterie_base::allocator::defragment::{Defragment, Defragmenter, Progress};
use coterie_base::allocator::size_class;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::views::Score;
use crate::containers::table::{Table, position};
use crate::containers::{Keyed, Scored, Sequence, SortedSet};
use crate::effect::Kind;
use crate::value::blocks::Blocks;
use crate::value::entry::Entry;

/// Container of a collection's entries, chosen by kind.
pub enum Elements {
    /// For hashes and sets.
    Table(Box<Table<Entry>>),
    /// For sorted sets.
    Sorted(Box<SortedSet<Entry>>),
    /// For eventually consistent lists and streams, whose elements have stamps.
    Sequence(Box<Sequence<Entry>>),
    /// For other lists and streams. They have no entries: the collection reads and changes the blocks itself.
    Blocks(Box<Blocks>),
}

/// Positions of lists and IDs of streams have at most 16 bytes, so that their order is that of a `u128`.
impl Keyed for Entry {
    type Key = u128;

    fn key(&self) -> u128 {
        order_of(Entry::key(self))
    }
}

impl Scored for Entry {
    fn member(&self) -> &[u8] {
        self.key()
    }

    fn score(&self) -> f64 {
        Score::decode(self.value())
    }
}

/// Converts a position or ID of at most 16 bytes to a number of the same order.
pub fn order_of(element: &[u8]) -> u128 {
    debug_assert!(element.len() <= 16);
    let mut bytes = [0; 16];
    let length = element.len().min(16);
    bytes[..length].copy_from_slice(&element[..length]);
    u128::from_be_bytes(bytes)
}

/// Index of an element. Compares the whole name, since elements of other kinds may begin with the same 16
/// bytes.
fn place_in(sequence: &Sequence<Entry>, element: &[u8]) -> Option<usize> {
    if element.len() > 16 {
        return None;
    }
    let index = sequence.search(order_of(element)).ok()?;
    let found = sequence.get(index);
    found
        .is_some_and(|entry| Entry::key(entry) == element)
        .then_some(index)
}

/// Copies each element into an entry of its own.
fn entries_of(blocks: &Blocks) -> Sequence<Entry> {
    let mut entries = Sequence::new();
    for block in blocks.views() {
        block.for_each(|element, value| entries.insert(Entry::element(element, value, None)));
    }
    entries
}

/// See [`Elements::place`].
pub fn place_in_table(table: &Table<Entry>, element: &[u8]) -> u128 {
    position(xxh3_64_with_seed(element, table.seed())).into()
}

/// See [`Elements::walk`].
pub fn walk_table(
    table: &Table<Entry>,
    from: u128,
    visit: impl FnMut(&Entry) -> bool,
) -> Option<u128> {
    let next = table.scan_until(from.try_into().ok()?, visit);
    next.map(u128::from)
}

impl Elements {
    /// An empty container for a kind.
    pub fn new(kind: Kind, seed: u64) -> Self {
        match kind {
            Kind::List | Kind::Stream => Elements::Sequence(Box::default()),
            Kind::SortedSet => Elements::Sorted(Box::new(SortedSet::new(seed))),
            _ => Elements::Table(Box::new(Table::new(seed))),
        }
    }

    /// An empty container for elements without stamps.
    pub fn plain(kind: Kind, seed: u64) -> Self {
        match kind {
            Kind::List | Kind::Stream => Elements::Blocks(Box::new(Blocks::new(kind))),
            _ => Elements::new(kind, seed),
        }
    }

    /// The sequence, if it is one.
    pub fn sequence(&self) -> Option<&Sequence<Entry>> {
        match self {
            Elements::Sequence(sequence) => Some(sequence),
            _ => None,
        }
    }

    /// The sorted set, if it is one.
    pub fn sorted(&self) -> Option<&SortedSet<Entry>> {
        match self {
            Elements::Sorted(sorted) => Some(sorted),
            _ => None,
        }
    }

    /// Number of elements.
    pub fn len(&self) -> usize {
        match self {
            Elements::Table(table) => table.len(),
            Elements::Sorted(sorted) => sorted.len(),
            Elements::Sequence(sequence) => sequence.len(),
            Elements::Blocks(blocks) => blocks.len(),
        }
    }

    /// The entry of an element.
    pub fn find(&self, element: &[u8]) -> Option<&Entry> {
        match self {
            Elements::Table(table) => {
                let hash = xxh3_64_with_seed(element, table.seed());
                table.find(hash, |entry| entry.has_key(element))
            }
            Elements::Sorted(sorted) => {
                sorted.find(xxh3_64_with_seed(element, sorted.seed()), element)
            }
            Elements::Sequence(sequence) => sequence.get(place_in(sequence, element)?),
            Elements::Blocks(_) => {
                debug_assert!(false, "blocks have no entries");
                None
            }
        }
    }

    /// Changes the entry of an element but not its name. `None` if it does not exist.
    pub fn update<R>(&mut self, element: &[u8], change: impl FnOnce(&mut Entry) -> R) -> Option<R> {
        match self {
            Elements::Table(table) => {
                let hash = xxh3_64_with_seed(element, table.seed());
                table
                    .find_mut(hash, |entry| entry.has_key(element))
                    .map(change)
            }
            Elements::Sorted(sorted) => {
                let hash = xxh3_64_with_seed(element, sorted.seed());
                sorted.update(hash, element, change)
            }
            Elements::Sequence(sequence) => {
                let index = place_in(sequence, element)?;
                sequence.get_mut(index).map(change)
            }
            Elements::Blocks(_) => None,
        }
    }

    /// Adds an element that does not exist yet.
    pub fn insert(&mut self, entry: Entry) {
        match self {
            Elements::Table(table) => {
                let hash = xxh3_64_with_seed(entry.key(), table.seed());
                table.insert(hash, entry);
            }
            Elements::Sorted(sorted) => {
                let hash = xxh3_64_with_seed(entry.key(), sorted.seed());
                sorted.insert(hash, entry);
            }
            Elements::Sequence(sequence) => sequence.insert(entry),
            Elements::Blocks(_) => debug_assert!(false, "blocks have no entries"),
        }
    }

    /// Removes and returns the entry of an element.
    pub fn remove(&mut self, element: &[u8]) -> Option<Entry> {
        match self {
            Elements::Table(table) => {
                let hash = xxh3_64_with_seed(element, table.seed());
                table.remove(hash, |entry| entry.has_key(element))
            }
            Elements::Sorted(sorted) => {
                let hash = xxh3_64_with_seed(element, sorted.seed());
                sorted.remove(hash, element)
            }
            Elements::Sequence(sequence) => {
                let index = place_in(sequence, element)?;
                sequence.remove(index)
            }
            Elements::Blocks(_) => None,
        }
    }

    /// All elements; those of a sequence in order.
    pub fn iter(&self) -> impl Iterator<Item = &Entry> {
        let (mut table, mut sorted, mut sequence) = (None, None, None);
        match self {
            Elements::Table(all) => table = Some(all.iter()),
            Elements::Sorted(all) => sorted = Some(all.iter()),
            Elements::Sequence(all) => sequence = Some(all.iter()),
            Elements::Blocks(_) => debug_assert!(false, "blocks have no entries"),
        }
        let tables = table.into_iter().flatten();
        tables
            .chain(sorted.into_iter().flatten())
            .chain(sequence.into_iter().flatten())
    }

    /// Consumes the container and returns its elements; those of a sequence in order.
    pub(crate) fn into_entries(self) -> impl Iterator<Item = Entry> {
        let (mut table, mut sorted, mut sequence) = (None, None, None);
        match self {
            Elements::Table(all) => table = Some(all.into_elements()),
            Elements::Sorted(all) => sorted = Some(all.into_elements()),
            Elements::Sequence(all) => sequence = Some(all.into_elements()),
            Elements::Blocks(all) => sequence = Some(entries_of(&all).into_elements()),
        }
        let tables = table.into_iter().flatten();
        tables
            .chain(sorted.into_iter().flatten())
            .chain(sequence.into_iter().flatten())
    }

    /// Visits the next elements from a position in the hash table on; see `Table::scan`. Does nothing for a
    /// sequence.
    pub fn scan(&self, from: u64, count: usize, visit: impl FnMut(&Entry)) -> Option<u64> {
        match self {
            Elements::Table(table) => table.scan(from, count, visit),
            Elements::Sorted(sorted) => sorted.scan(from, count, visit),
            Elements::Sequence(_) | Elements::Blocks(_) => None,
        }
    }

    /// Place of an element in the order of [`Elements::walk`], whether or not it exists.
    pub fn place(&self, element: &[u8]) -> u128 {
        match self {
            Elements::Table(table) => place_in_table(table, element),
            Elements::Sorted(sorted) => {
                let hash = xxh3_64_with_seed(element, sorted.seed());
                sorted.position(hash).into()
            }
            Elements::Sequence(_) | Elements::Blocks(_) => order_of(element),
        }
    }

    /// Visits elements from a place on, in an order that no change affects, until `visit` returns `true`.
    /// Returns the place at which to continue; `None` at the end.
    pub fn walk(&self, from: u128, mut visit: impl FnMut(&Entry) -> bool) -> Option<u128> {
        let sequence = match self {
            Elements::Table(table) => return walk_table(table, from, visit),
            Elements::Sorted(sorted) => {
                let next = sorted.scan_until(from.try_into().ok()?, visit);
                return next.map(u128::from);
            }
            Elements::Sequence(sequence) => sequence,
            Elements::Blocks(_) => {
                debug_assert!(false, "blocks have no entries");
                return None;
            }
        };
        let rest = sequence.first_at(from)..sequence.len();
        let mut rest = sequence.range(rest);
        let last = rest.find(|entry| visit(entry))?;
        let next = order_of(last.key()).checked_add(1)?;
        rest.next().map(|_| next)
    }

    /// Visits elements near a random one; see `Table::sample`. Does nothing for a sequence.
    pub fn sample(&self, random: u64, count: usize, visit: impl FnMut(&Entry)) {
        match self {
            Elements::Table(table) => table.sample(random, count, visit),
            Elements::Sorted(sorted) => sorted.sample(random, count, visit),
            Elements::Sequence(_) | Elements::Blocks(_) => {}
        }
    }

    /// Memory of the container without its entries' allocations, in bytes.
    #[inline]
    pub fn allocated_bytes(&self) -> usize {
        match self {
            Elements::Table(table) => {
                size_class(size_of::<Table<Entry>>()) + table.allocated_bytes()
            }
            Elements::Sorted(sorted) => {
                size_class(size_of::<SortedSet<Entry>>()) + sorted.allocated_bytes()
            }
            Elements::Sequence(sequence) => {
                size_class(size_of::<Sequence<Entry>>()) + sequence.allocated_bytes()
            }
            Elements::Blocks(blocks) => size_class(size_of::<Blocks>()) + blocks.allocated_bytes(),
        }
    }
}

impl super::Collection {
    /// Returns the address at which the lookup of a field or member begins, to prefetch it.
    #[inline]
    pub(crate) fn bucket_address(&self, hash: u64) -> Option<*const u8> {
        match &self.elements {
            Elements::Table(table) => Some(table.bucket_address(hash)),
            Elements::Sorted(sorted) => Some(sorted.bucket_address(hash)),
            Elements::Sequence(_) | Elements::Blocks(_) => None,
        }
    }

    /// Returns the table of a hash or a set.
    pub(crate) fn hash_table(&self) -> Option<&Table<Entry>> {
        match &self.elements {
            Elements::Table(table) => Some(table),
            _ => None,
        }
    }
}

impl Defragment for Elements {
    fn defragment(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        match self {
            Elements::Table(table) => table.defragment(defragmenter),
            Elements::Sorted(set) => set.defragment(defragmenter),
            Elements::Sequence(sequence) => sequence.defragment(defragmenter),
            Elements::Blocks(blocks) => blocks.defragment(defragmenter),
        }
    }
}
