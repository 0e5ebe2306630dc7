//! A copy-on-write hash table. A clone shares its shards, and a change copies only the shard that it touches.

use hashbrown::HashTable;
use triomphe::Arc;

/// A table has one shard up to this length, so that a small index stays small.
const UNSHARDED_MAX: usize = 4096;
const SHARDS: usize = 256;
/// A `HashTable` uses the lowest and the highest bits of a hash, so those in between choose the shard.
const SHARD_SHIFT: u32 = 40;

#[derive(Clone)]
pub(super) struct CowTable<T> {
    /// Their number is a power of two.
    shards: Box<[Arc<HashTable<T>>]>,
    len: usize,
}

impl<T: Clone> Default for CowTable<T> {
    fn default() -> Self {
        CowTable::with_capacity(0)
    }
}

impl<T: Clone> CowTable<T> {
    pub fn with_capacity(capacity: usize) -> Self {
        let count = if capacity > UNSHARDED_MAX { SHARDS } else { 1 };
        let shard = |_| Arc::new(HashTable::with_capacity(capacity / count));
        CowTable {
            shards: (0..count).map(shard).collect(),
            len: 0,
        }
    }

    pub fn len(&self) -> usize {
        self.len
    }

    pub fn allocation_size(&self) -> usize {
        self.shards.iter().map(|it| it.allocation_size()).sum()
    }

    #[inline]
    fn place(&self, hash: u64) -> usize {
        (hash >> SHARD_SHIFT) as usize & (self.shards.len() - 1)
    }

    fn shard_mut(&mut self, hash: u64) -> &mut HashTable<T> {
        let place = self.place(hash);
        Arc::make_mut(&mut self.shards[place])
    }

    #[inline]
    pub fn find(&self, hash: u64, is_it: impl FnMut(&T) -> bool) -> Option<&T> {
        self.shards[self.place(hash)].find(hash, is_it)
    }

    pub fn find_mut(&mut self, hash: u64, is_it: impl FnMut(&T) -> bool) -> Option<&mut T> {
        self.shard_mut(hash).find_mut(hash, is_it)
    }

    /// Adds an item that it does not have yet.
    pub fn insert_unique(&mut self, hash: u64, item: T, hash_of: impl Fn(&T) -> u64) {
        if self.len == UNSHARDED_MAX && self.shards.len() == 1 {
            let whole = std::mem::replace(self, CowTable::with_capacity(UNSHARDED_MAX + 1));
            for item in whole.shards[0].iter() {
                self.add(hash_of(item), item.clone(), &hash_of);
            }
        }
        self.add(hash, item, &hash_of);
    }

    fn add(&mut self, hash: u64, item: T, hash_of: &impl Fn(&T) -> u64) {
        self.shard_mut(hash).insert_unique(hash, item, hash_of);
        self.len += 1;
    }

    pub fn remove(&mut self, hash: u64, is_it: impl FnMut(&T) -> bool) -> Option<T> {
        let item = self
            .shard_mut(hash)
            .find_entry(hash, is_it)
            .ok()?
            .remove()
            .0;
        self.len -= 1;
        Some(item)
    }
}
