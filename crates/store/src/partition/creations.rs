//! Counts the creations of keys, so that `WATCH` notices one that was created and deleted again.
//!
//! Keys share counters, which never fall. An absent key that is watched gets a *pin*, which keeps its count until that very key
//! is created. Without its pin a key has the shared count again, so dropping one can abort a transaction, but hides no conflict.

use coterie_protocol::DatabaseId;
use hashbrown::HashTable;

use super::Partition;

const COUNTERS: usize = 256;

pub(crate) struct Creations {
    counters: Box<[u32; COUNTERS]>,
    pins: HashTable<Pin>,
}

struct Pin {
    hash: u64,
    database: DatabaseId,
    count: u32,
    /// Whether the key was watched since the pins were last aged.
    is_recent: bool,
}

fn counter(database: DatabaseId, hash: u64) -> usize {
    (hash as usize).wrapping_add(database.index()) % COUNTERS
}

fn is_pin_of(database: DatabaseId, hash: u64) -> impl Fn(&Pin) -> bool {
    move |pin| pin.hash == hash && pin.database == database
}

impl Creations {
    pub fn new() -> Self {
        Creations {
            counters: Box::new([0; COUNTERS]),
            pins: HashTable::new(),
        }
    }

    #[inline]
    pub fn pinned(&self, database: DatabaseId, hash: u64) -> Option<u32> {
        Some(self.pins.find(hash, is_pin_of(database, hash))?.count)
    }

    fn of(&self, database: DatabaseId, hash: u64) -> u32 {
        (self.pinned(database, hash)).unwrap_or(self.counters[counter(database, hash)])
    }

    pub fn pin(&mut self, database: DatabaseId, hash: u64, count: u32) {
        let entry = (self.pins).entry(hash, is_pin_of(database, hash), |it| it.hash);
        entry.insert(Pin {
            hash,
            database,
            count,
            is_recent: true,
        });
    }

    #[cold]
    fn unpin(&mut self, database: DatabaseId, hash: u64) {
        if let Ok(pin) = self.pins.find_entry(hash, is_pin_of(database, hash)) {
            pin.remove();
        }
    }

    /// Returns the counts for a part of the partition, which takes the keys with these hashes in all databases.
    pub fn split_off(&mut self, hashes: impl Iterator<Item = u64>) -> Creations {
        let (counters, mut pins) = (self.counters.clone(), HashTable::new());
        for hash in hashes {
            while let Ok(pin) = self.pins.find_entry(hash, |it| it.hash == hash) {
                pins.insert_unique(hash, pin.remove().0, |it| it.hash);
            }
        }
        Creations { counters, pins }
    }

    pub fn join(&mut self, part: &Creations) {
        // A counter only has to differ from what it was before a creation in either part.
        for (own, other) in self.counters.iter_mut().zip(*part.counters) {
            if other.wrapping_sub(*own).cast_signed() > 0 {
                *own = other;
            }
        }
        for pin in &part.pins {
            self.pin(pin.database, pin.hash, pin.count);
        }
    }
}

impl Partition {
    /// Returns a number that changes when this key is created. Unless the key is watched, other keys can change it too.
    pub fn creations(&self, database: DatabaseId, key: &[u8]) -> u32 {
        self.creations.of(database, self.hash(key))
    }

    /// Returns the address that the creation of a key writes to, for a prefetch.
    #[inline]
    pub(crate) fn creations_address(&self, database: DatabaseId, hash: u64) -> *const u8 {
        (&raw const self.creations.counters[counter(database, hash)]).cast()
    }

    #[inline]
    pub(crate) fn count_creation(&mut self, database: DatabaseId, hash: u64) {
        let count = &mut self.creations.counters[counter(database, hash)];
        *count = count.wrapping_add(1);
        if !self.creations.pins.is_empty() {
            self.creations.unpin(database, hash);
        }
    }

    /// Keeps other keys from changing the number of this one. Returns whether that takes a new pin.
    pub fn pin_creations(&mut self, database: DatabaseId, key: &[u8]) -> bool {
        let (hash, pins) = (self.hash(key), self.creations.pins.len());
        (self.creations).pin(database, hash, self.creations.of(database, hash));
        self.creations.pins.len() > pins
    }

    /// Drops the pins of the keys that were not watched since the last call.
    pub fn age_creation_pins(&mut self) {
        let pins = &mut self.creations.pins;
        pins.retain(|it| std::mem::take(&mut it.is_recent));
        pins.shrink_to_fit(|it| it.hash);
    }
}

#[cfg(test)]
mod tests {
    use coterie_protocol::PartitionId;

    use super::*;

    const DATABASE: DatabaseId = DatabaseId::DEFAULT;

    #[test]
    fn a_pin_follows_its_key_into_a_part_and_lasts_until_it_is_aged_twice() {
        let mut partition = Partition::new(PartitionId(0), 1);
        let keys: [&[u8]; 3] = [b"created", b"moved", b"left"];
        assert_eq!(
            keys.map(|it| partition.pin_creations(DATABASE, it)),
            [true; 3]
        );
        let mut part = partition.split_off(&keys[..2], true);
        (0..COUNTERS as u64).for_each(|hash| partition.count_creation(DATABASE, hash));
        part.count_creation(DATABASE, part.hash(keys[0]));
        partition.join(part);
        for expected in [[1, 0, 0], [1, 0, 0], [1, 1, 1]] {
            assert_eq!(keys.map(|it| partition.creations(DATABASE, it)), expected);
            partition.age_creation_pins();
        }
    }
}
