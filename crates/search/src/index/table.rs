//! A copy-on-write hash table. A clone shares its shards, and a change copies only the shard that it touches.

use hashbrown::HashTable;
use triomphe::Arc;

/// A table has one shard up to this length, so that a small index stays small.
const UNSHARDED_MAX: usize = 4096;
const SHARDS: usize = 256;

/// The part of a hash that is stored with its item. A table then grows without reading keys, which are cache misses away.
#[derive(Clone, Copy)]
struct ShortHash(u32);

impl ShortHash {
    fn of(hash: u64) -> ShortHash {
        ShortHash(hash as u32)
    }

    /// A `HashTable` uses the lowest and the highest bits of a hash. Neither may be the same throughout a shard.
    fn within_shard(self) -> u64 {
        u64::from(self.0).wrapping_mul(0x9e37_79b9_7f4a_7c15)
    }
}

type Shard<T> = HashTable<(ShortHash, T)>;

#[derive(Clone)]
pub(super) struct CowTable<T> {
    /// Their number is a power of two.
    shards: Box<[Arc<Shard<T>>]>,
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

    pub(crate) fn allocation_size(&self) -> usize {
        self.shards.iter().map(|it| it.allocation_size()).sum()
    }

    #[inline]
    fn place(&self, hash: ShortHash) -> usize {
        (hash.0 >> (u32::BITS - SHARDS.ilog2())) as usize & (self.shards.len() - 1)
    }

    fn shard_mut(&mut self, hash: ShortHash) -> &mut Shard<T> {
        let place = self.place(hash);
        Arc::make_mut(&mut self.shards[place])
    }

    #[inline]
    pub fn find(&self, hash: u64, mut is_it: impl FnMut(&T) -> bool) -> Option<&T> {
        let hash = ShortHash::of(hash);
        let found = self.shards[self.place(hash)].find(hash.within_shard(), |it| is_it(&it.1));
        found.map(|it| &it.1)
    }

    pub(crate) fn find_mut(
        &mut self,
        hash: u64,
        mut is_it: impl FnMut(&T) -> bool,
    ) -> Option<&mut T> {
        let hash = ShortHash::of(hash);
        let found = (self.shard_mut(hash)).find_mut(hash.within_shard(), |it| is_it(&it.1));
        found.map(|it| &mut it.1)
    }

    /// Adds an item that it does not have yet.
    pub(crate) fn insert_unique(&mut self, hash: u64, item: T) {
        if self.len == UNSHARDED_MAX && self.shards.len() == 1 {
            let whole = std::mem::replace(self, CowTable::with_capacity(UNSHARDED_MAX + 1));
            for (hash, item) in whole.shards[0].iter() {
                self.add(*hash, item.clone());
            }
        }
        self.add(ShortHash::of(hash), item);
    }

    fn add(&mut self, hash: ShortHash, item: T) {
        let shard = self.shard_mut(hash);
        shard.insert_unique(hash.within_shard(), (hash, item), |it| it.0.within_shard());
        self.len += 1;
    }

    pub fn remove(&mut self, hash: u64, mut is_it: impl FnMut(&T) -> bool) -> Option<T> {
        let hash = ShortHash::of(hash);
        let found = (self.shard_mut(hash)).find_entry(hash.within_shard(), |it| is_it(&it.1));
        let ((_, item), _) = found.ok()?.remove();
        self.len -= 1;
        Some(item)
    }
}
