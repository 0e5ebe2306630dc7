//! Values that have been read, by address: all that are in use, and the most recent others.

use std::collections::VecDeque;
use std::fmt;
use std::ops::Deref;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};

use coterie_base::lock::Mutex;
use hashbrown::HashMap;

use super::address::Address;
use super::record::Record;

const SHARDS: usize = 16;
/// Memory of a value besides its record, including its share of dead entries.
const OVERHEAD_BYTES: usize = 256;

/// A value that has been read. The cache finds it as long as this exists. Dropping it takes no lock.
#[derive(Clone)]
pub struct Loaded(Arc<Value>);

struct Value {
    record: Record,
    total_bytes: Arc<AtomicUsize>,
}

fn weight(record: &Record) -> usize {
    record.allocated_bytes() + OVERHEAD_BYTES
}

impl Drop for Value {
    fn drop(&mut self) {
        self.total_bytes.fetch_sub(weight(&self.record), Relaxed);
    }
}

impl Loaded {
    pub fn address(&self) -> Address {
        self.0.record.address()
    }

    pub fn key(&self) -> &[u8] {
        self.0.record.key()
    }
}

impl Deref for Loaded {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        self.0.record.payload()
    }
}

impl AsRef<[u8]> for Loaded {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl fmt::Debug for Loaded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes from {}", self.len(), self.address())
    }
}

#[derive(Default)]
pub(super) struct Cache {
    shards: [Mutex<Shard>; SHARDS],
    total_bytes: Arc<AtomicUsize>,
}

#[derive(Default)]
struct Shard {
    values: HashMap<Address, Weak<Value>>,
    /// Number of entries at which those of dropped values are removed.
    purge_at: usize,
    /// First in, first out: values that are used often leave the tier anyway.
    recent: VecDeque<Loaded>,
    recent_bytes: usize,
    capacity: usize,
}

impl Shard {
    fn get(&self, address: Address) -> Option<Loaded> {
        self.values.get(&address)?.upgrade().map(Loaded)
    }

    fn evict_to(&mut self, bytes: usize) {
        while self.recent_bytes > bytes
            && let Some(oldest) = self.recent.pop_front()
        {
            self.recent_bytes -= weight(&oldest.0.record);
        }
    }

    fn purge(&mut self) {
        self.values.retain(|_, value| value.strong_count() > 0);
        self.purge_at = 2 * self.values.len() + 16;
        self.values.shrink_to(2 * self.purge_at);
    }
}

impl Cache {
    fn shard(&self, address: Address) -> &Mutex<Shard> {
        let hash = xxhash_rust::xxh3::xxh3_64(&address.to_bytes());
        &self.shards[hash as usize % SHARDS]
    }

    pub fn get(&self, address: Address) -> Option<Loaded> {
        self.shard(address).lock().get(address)
    }

    /// Adds a plain record, unless a concurrent read has done so.
    pub fn insert(&self, record: Record) -> Loaded {
        let (address, bytes) = (record.address(), weight(&record));
        let mut shard = self.shard(address).lock();
        if let Some(loaded) = shard.get(address) {
            return loaded;
        }
        self.total_bytes.fetch_add(bytes, Relaxed);
        let loaded = Loaded(Arc::new(Value {
            record,
            total_bytes: self.total_bytes.clone(),
        }));
        if shard.values.len() >= shard.purge_at {
            shard.purge();
        }
        shard.values.insert(address, Arc::downgrade(&loaded.0));
        if let Some(rest) = shard.capacity.checked_sub(bytes) {
            shard.evict_to(rest);
            shard.recent.push_back(loaded.clone());
            shard.recent_bytes += bytes;
        }
        loaded
    }

    pub fn set_capacity(&self, bytes: usize) {
        for shard in &self.shards {
            let mut shard = shard.lock();
            shard.capacity = bytes / SHARDS;
            shard.evict_to(bytes / SHARDS);
        }
    }

    pub fn clear(&self) {
        for shard in &self.shards {
            let mut shard = shard.lock();
            shard.evict_to(0);
            shard.purge();
        }
    }

    pub fn bytes(&self) -> usize {
        self.total_bytes.load(Relaxed)
    }
}
