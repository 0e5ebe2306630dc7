//! Digests of keys, for comparing replicas.
//!
//! A stamp identifies one change, so digests are computed from stamps alone and never read a value. Sketches are the
//! exception: a hash of their value is included. The known state of a key is a set of items. Their hashes are added up,
//! so that the sum can be updated with each change.

use coterie_protocol::{DatabaseId, Stamp};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// Number of buckets in a partition's digest tree.
pub const BUCKETS: usize = 256;

/// Type of an item in a key's digest.
#[derive(Clone, Copy)]
#[repr(u8)]
pub(crate) enum Item {
    Register = 1,
    Tombstone = 2,
    Part = 3,
    Expiry = 4,
    Kind = 5,
    Mark = 6,
    Trim = 7,
    Sketch = 8,
}

/// Returns the hash that stands for a key in digests. It is the same on every node.
pub(crate) fn name_of(database: DatabaseId, key: &[u8]) -> u64 {
    xxh3_64_with_seed(key, u64::from(database.0) + 1)
}

/// Returns the hash that stands for an element in digests.
pub(crate) fn name_of_element(element: &[u8]) -> u64 {
    xxh3_64(element)
}

/// Returns the bucket of a key, given its [`name_of`].
pub(crate) fn bucket_of(name: u64) -> usize {
    name as usize % BUCKETS
}

/// Hashes one item. `name` is that of an element, or 0. `base` and `total` are those of a counter's part; for a sketch,
/// its base and the hash of its value.
pub(crate) fn item(item: Item, name: u64, stamp: Stamp, base: Stamp, total: i64) -> u64 {
    let mut bytes = [0; 37];
    bytes[0] = item as u8;
    bytes[1..9].copy_from_slice(&name.to_le_bytes());
    bytes[9..17].copy_from_slice(&stamp.version.to_bits().to_le_bytes());
    bytes[17..19].copy_from_slice(&stamp.incarnation.0.to_le_bytes());
    bytes[19..27].copy_from_slice(&base.version.to_bits().to_le_bytes());
    bytes[27..29].copy_from_slice(&base.incarnation.0.to_le_bytes());
    bytes[29..37].copy_from_slice(&total.to_le_bytes());
    xxh3_64(&bytes)
}

/// Hashes an item that consists of a stamp only.
pub(crate) fn plain_item(kind: Item, name: u64, stamp: Stamp) -> u64 {
    item(kind, name, stamp, Stamp::ZERO, 0)
}

/// Sums of item hashes: one for items that clients can see, one for hidden items (tombstones, marks, parts of counters
/// whose base has not arrived yet).
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(crate) struct Sums {
    pub live: u64,
    pub hidden: u64,
}

impl Sums {
    pub fn add(&mut self, other: Sums) {
        self.live = self.live.wrapping_add(other.live);
        self.hidden = self.hidden.wrapping_add(other.hidden);
    }

    pub(crate) fn subtract(&mut self, other: Sums) {
        self.live = self.live.wrapping_sub(other.live);
        self.hidden = self.hidden.wrapping_sub(other.hidden);
    }

    /// Returns the sums of a single hidden item.
    pub(crate) fn of_hidden(hash: u64) -> Self {
        let live = 0;
        Sums { live, hidden: hash }
    }

    pub fn add_to(&mut self, is_live: bool, hash: u64) {
        let sum = if is_live {
            &mut self.live
        } else {
            &mut self.hidden
        };
        *sum = sum.wrapping_add(hash);
    }

    /// Returns the digest of what clients can see; 0 if there is nothing.
    pub(crate) fn live_digest(self, name: u64) -> u64 {
        match self.live {
            0 => 0,
            sum => mix(name, sum),
        }
    }

    /// Returns the digest of the whole state; 0 if there is nothing.
    pub fn digest(self, name: u64) -> u64 {
        match (self.live, self.hidden) {
            (0, 0) => 0,
            (live, hidden) => mix(mix(name, live), hidden),
        }
    }
}

fn mix(a: u64, b: u64) -> u64 {
    let mut bytes = [0; 16];
    bytes[..8].copy_from_slice(&a.to_le_bytes());
    bytes[8..].copy_from_slice(&b.to_le_bytes());
    xxh3_64(&bytes)
}
