//! Snapshots of keys for another node, which are encoded after their partition is unlocked: cold values, long lists and
//! streams, and large module values. The values stay where they are, and no address is encoded.

use std::collections::VecDeque;
use std::sync::atomic::Ordering::Relaxed;

use coterie_protocol::{DatabaseId, Version};

use super::Engine;
use super::checkpoint::{DAMAGED, begin_plain, encode_entry};
use crate::store::cold::{ColdError, PinnedQueue, UnreadableKey, encode_damaged};
use crate::store::effect::Effect;
use crate::store::module::{Derived, Transfer};
use crate::store::{Entry, Partition, Shelves, ValueType};

/// Number of shelves of a key that are checked before it is sent, up to about 1 GiB. The receiver's stream waits meanwhile.
const VERIFIED_SHELVES_MAX: usize = 2048;
/// Size of the values that are read together, in bytes.
const BYTES_MAX: usize = 256 << 10;

/// The treatment of a damaged value.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum OnDamage {
    Fail,
    /// The receiver gets a damaged key too, which it repairs by itself.
    PassOn,
    /// The receiver gets a deletion of the key.
    Delete,
}

/// The parts of an entry that need no read.
struct Header {
    key: Box<[u8]>,
    value_type: ValueType,
    expire_at: Option<u64>,
    version: Version,
    access: u32,
}

impl Header {
    fn of(entry: &Entry) -> Self {
        Header {
            key: entry.key().into(),
            value_type: entry.stored_type(),
            expire_at: entry.expire_at(),
            version: entry.version(),
            access: entry.access(),
        }
    }

    fn give_up(
        self,
        error: UnreadableKey,
        on_damage: OnDamage,
        block: &mut Vec<u8>,
    ) -> Result<(), UnreadableKey> {
        if !error.is_damaged() || on_damage == OnDamage::Fail {
            return Err(error);
        }
        if on_damage == OnDamage::Delete {
            let deletion = Effect::Delete { key: &self.key };
            encode_entry((self.version, self.access), block, |block| {
                deletion.encode(block)
            });
            return Ok(());
        }
        encode_entry((self.version, DAMAGED), block, |block| {
            encode_damaged(&self.key, self.value_type, self.expire_at, block)
        });
        Ok(())
    }
}

struct LongKey {
    header: Header,
    rest: Rest,
}

enum Rest {
    /// With the effects for the attributes and expiry.
    Shelves(Shelves, Vec<u8>),
    Module(Transfer),
}

impl Rest {
    fn verify(&self) -> Result<(), ColdError> {
        match self {
            Rest::Shelves(shelves, _) => shelves.verify(VERIFIED_SHELVES_MAX),
            Rest::Module(transfer) => transfer.verify(VERIFIED_SHELVES_MAX),
        }
    }

    /// Appends the effects of one shelf or part. Returns whether there are more. Blocks.
    fn encode_next(
        &mut self,
        key: &[u8],
        in_bulk: bool,
        out: &mut Vec<u8>,
    ) -> Result<bool, ColdError> {
        let (shelves, tail) = match self {
            Rest::Shelves(shelves, tail) => (shelves, tail),
            Rest::Module(transfer) => return transfer.encode_next(key, out),
        };
        let has_more = shelves.encode_next(key, in_bulk, out)?;
        if !has_more {
            out.append(tail);
        }
        Ok(has_more)
    }
}

/// Keys of one database, as they were at one moment.
pub struct Deferred {
    database: DatabaseId,
    whole: PinnedQueue,
    /// One for each of those.
    headers: Vec<Header>,
    whole_bytes: usize,
    long: VecDeque<LongKey>,
    is_begun: bool,
    derived: Derived,
}

impl Deferred {
    pub(super) fn new(database: DatabaseId, derived: Derived) -> Self {
        Deferred {
            database,
            whole: PinnedQueue::default(),
            headers: Vec::new(),
            whole_bytes: 0,
            long: VecDeque::new(),
            is_begun: false,
            derived,
        }
    }

    /// Takes a snapshot of an entry if it must not be encoded under its lock. Returns whether it did.
    pub(super) fn add(&mut self, partition: &Partition, entry: &Entry) -> bool {
        if entry.is_stub() {
            self.add_whole(partition, entry);
        } else if entry.goes_by_shelf()
            && let Some(shelves) = entry.shelves()
        {
            let (header, mut tail) = (Header::of(entry), Vec::new());
            entry.encode_attributes_and_expiry(entry.key(), &mut tail);
            self.long.push_back(LongKey {
                header,
                rest: Rest::Shelves(shelves, tail),
            });
        } else if !partition.is_replicated()
            && let Some(transfer) = entry.transfer(self.derived)
        {
            self.long.push_back(LongKey {
                header: Header::of(entry),
                rest: Rest::Module(transfer),
            });
        } else {
            return false;
        }
        true
    }

    /// Takes a snapshot of an entry, or else appends it to a block.
    pub(super) fn add_or_put(&mut self, partition: &Partition, entry: &Entry, block: &mut Vec<u8>) {
        if !self.add(partition, entry) {
            self.put(entry, block);
        }
    }

    fn put(&self, entry: &Entry, block: &mut Vec<u8>) {
        encode_entry((entry.version(), entry.access()), block, |block| {
            entry.encode(block);
            if self.derived == Derived::Included {
                entry.encode_derived(block);
            }
        });
    }

    /// Adds a copy of any entry.
    pub(super) fn add_whole(&mut self, partition: &Partition, entry: &Entry) {
        self.whole_bytes += entry.key().len() + entry.value_bytes();
        self.whole.push(partition.pin(self.database, entry));
        self.headers.push(Header::of(entry));
    }

    pub(super) fn is_full(&self) -> bool {
        self.whole_bytes >= BYTES_MAX || !self.long.is_empty()
    }

    pub fn is_empty(&self) -> bool {
        self.whole.is_empty() && self.long.is_empty()
    }

    /// Appends the long keys that are damaged. The first block replaces the receiver's keys, so later ones would be too late
    /// for it to salvage them.
    fn pass_on_damaged_shelves(&mut self, block: &mut Vec<u8>) -> Result<(), UnreadableKey> {
        for long in std::mem::take(&mut self.long) {
            match long.rest.verify() {
                Ok(()) => self.long.push_back(long),
                Err(error) => {
                    let error = UnreadableKey::new(self.database, &long.header.key, error);
                    long.header.give_up(error, OnDamage::PassOn, block)?;
                }
            }
        }
        Ok(())
    }

    /// Appends the cold values and one shelf to a block, which is begun if it is empty. Blocks.
    pub fn encode_next(
        &mut self,
        engine: &Engine,
        on_damage: OnDamage,
        block: &mut Vec<u8>,
    ) -> Result<(), UnreadableKey> {
        if block.is_empty() {
            begin_plain(self.database, block);
        }
        if !std::mem::replace(&mut self.is_begun, true) && on_damage == OnDamage::PassOn {
            self.pass_on_damaged_shelves(block)?;
        }
        let mut whole = std::mem::take(&mut self.whole);
        for header in std::mem::take(&mut self.headers) {
            match whole.read(&engine.store) {
                Ok(read) => self.put(&read.expect("each header has an entry").1, block),
                Err(error) => header.give_up(error, on_damage, block)?,
            }
        }
        let Some(mut long) = self.long.pop_front() else {
            return Ok(());
        };
        let in_bulk = engine.peers_read_bulk.load(Relaxed);
        let mut effects = Vec::new();
        let has_more = long
            .rest
            .encode_next(&long.header.key, in_bulk, &mut effects);
        // A receiver must never take a part for the value of that version (R22).
        let version = match has_more {
            Ok(false) => long.header.version,
            _ => Version::ZERO,
        };
        encode_entry((version, long.header.access), block, |block| {
            block.append(&mut effects)
        });
        match has_more {
            Ok(true) => self.long.push_front(long),
            Ok(false) => {}
            Err(error) => {
                let error = UnreadableKey::new(self.database, &long.header.key, error);
                long.header.give_up(error, on_damage, block)?;
            }
        }
        Ok(())
    }
}
