//! The unread elements of a hash, set or sorted set, of which writers save those that they change.

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::Entry;
use crate::containers::table::Table;
use crate::value::collection::{Collection, Slice};

pub struct UnreadElements {
    count: usize,
    /// Place in the order of the container before which everything was read; `None` when all of it was.
    from: Option<u128>,
    /// Elements that changed before they were read, as they were.
    changed: Saved,
    /// Names of those that did not exist.
    added: Saved,
}

impl UnreadElements {
    pub fn new(count: usize, seed: u64) -> Self {
        UnreadElements {
            count,
            from: Some(0),
            changed: Saved::new(seed),
            added: Saved::new(seed),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    pub fn saved_bytes(&self) -> usize {
        self.changed.bytes() + self.added.bytes()
    }

    /// Saves an element that is about to change, unless that is not needed.
    pub fn save<'e>(&mut self, name: &[u8], place: u128, find: impl FnOnce() -> Option<&'e Entry>) {
        let is_read = self.from.is_none_or(|from| place < from);
        if is_read || self.changed.has(name) || self.added.has(name) {
            return;
        }
        match find() {
            Some(entry) => self.changed.add(entry.duplicate()),
            None => self.added.add(Entry::element(name, &[], None)),
        }
    }

    /// Visits the next elements.
    pub(crate) fn read(
        &mut self,
        present: &Collection,
        mut limits: Slice,
        mut visit: impl FnMut(&Entry),
    ) {
        let UnreadElements {
            count,
            from,
            changed,
            added,
        } = self;
        let mut read = |entry: &Entry, existed| {
            if existed {
                visit(entry);
                *count -= 1;
            }
            limits.is_enough_with(entry.key().len() + entry.value().len())
        };
        let Some(place) = *from else {
            assert!(
                !changed.table.is_empty(),
                "an element was removed without being saved"
            );
            // These were removed before the walk got there.
            return changed.drain(|old| read(old, true));
        };
        *from = present.walk(place, |entry| match changed.take(entry.key()) {
            Some(old) => read(&old, true),
            None => read(entry, added.take(entry.key()).is_none()),
        });
    }
}

/// Elements by name. Each write to a collection that is being read looks here, so it is a hash table.
struct Saved {
    table: Table<Entry>,
    entry_bytes: usize,
}

impl Saved {
    fn new(seed: u64) -> Self {
        Saved {
            table: Table::new(seed),
            entry_bytes: 0,
        }
    }

    fn bytes(&self) -> usize {
        self.table.allocated_bytes() + self.entry_bytes
    }

    fn hash(&self, name: &[u8]) -> u64 {
        xxh3_64_with_seed(name, self.table.seed())
    }

    fn has(&self, name: &[u8]) -> bool {
        let is_it = |entry: &Entry| entry.key() == name;
        !self.table.is_empty() && self.table.find(self.hash(name), is_it).is_some()
    }

    fn add(&mut self, entry: Entry) {
        self.entry_bytes += entry.allocated_bytes();
        self.table.insert(self.hash(entry.key()), entry);
    }

    fn take(&mut self, name: &[u8]) -> Option<Entry> {
        if self.table.is_empty() {
            return None;
        }
        let entry = self.table.remove(self.hash(name), |it| it.key() == name)?;
        self.entry_bytes -= entry.allocated_bytes();
        Some(entry)
    }

    /// Visits and removes elements until `visit` returns true.
    fn drain(&mut self, mut visit: impl FnMut(&Entry) -> bool) {
        let mut names = Vec::new();
        self.table.scan_until(0, |entry| {
            names.push(entry.key().to_vec());
            visit(entry)
        });
        names.iter().for_each(|name| drop(self.take(name)));
    }
}
