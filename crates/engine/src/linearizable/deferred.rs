//! Snapshots of keys for another node, which are encoded after their partition is unlocked: cold values and large
//! ones. The values stay where they are, and no address is encoded.

use std::collections::VecDeque;
use std::sync::Arc;

use coterie_base::test_hooks::Limit;
use coterie_base::working_memory::{Consumer, Reservation};
use coterie_protocol::{DatabaseId, Version};
use coterie_store::cold::encode_damaged;
use coterie_store::effect::Effect;
use coterie_store::partition::pinned::{PinnedQueue, UnreadableKey};
use coterie_store::partition::reader::{Origin, ValueReader};
use coterie_store::value::module::Derived;
use coterie_store::value::snapshot::ReadError;
use coterie_store::{Entry, Partition, PartitionGuard, ValueType};

use crate::checkpoint::{DAMAGED, begin_plain, encode_entry, encode_part};
use crate::spool::{Interruptions, Spool, can_spool};
use crate::transaction::long_commands::Needs;
use crate::{Engine, LONG_CHUNK_BYTES};

/// Number of pages of a key that are checked before it is sent, up to about 1 GiB. The receiver's stream waits meanwhile.
const VERIFIED_PAGES_MAX: usize = 2048;
/// Size of the values that are read together, in bytes.
const BYTES_MAX: usize = 256 << 10;
/// Size from which a block takes no further part.
const BLOCK_BYTES: Limit = Limit::new(192 << 10).in_unit_tests(256);
/// A block is in memory twice, since it is copied into a message.
const COPIES: usize = 2;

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
    Snapshot(ValueReader),
    /// A value that was read from disk whole.
    Loaded {
        reader: ValueReader,
        entry: Entry,
        _reserved: Reservation,
    },
    Spooled(Spool),
}

impl LongKey {
    /// Appends one part. Returns whether there are more. Blocks.
    fn encode_next(
        &mut self,
        engine: &Engine,
        database: DatabaseId,
        block: &mut Vec<u8>,
    ) -> Result<bool, ReadError> {
        let key = &self.header.key;
        let about = (self.header.version, self.header.access);
        encode_part(about, block, |out| match &mut self.rest {
            Rest::Snapshot(reader) => {
                reader.encode_next(Origin::Store(&engine.store, database), key, out)
            }
            Rest::Loaded { reader, entry, .. } => {
                reader.encode_next(Origin::Entry(entry), key, out)
            }
            Rest::Spooled(spool) => spool.read_next(out),
        })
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
    long_bytes: usize,
    /// Large keys that can't have a snapshot, until [`Deferred::add_locked`].
    locked: Vec<Box<[u8]>>,
    failure: Option<UnreadableKey>,
    is_begun: bool,
    derived: Derived,
    /// Whether a string may be split.
    pub(crate) splits_strings: bool,
    /// Whether the keys are eventually consistent. Their receivers accept only collections in parts.
    is_eventual: bool,
    interruptions: Arc<Interruptions>,
    /// For the latest block.
    reservation: Reservation,
}

impl Deferred {
    pub(crate) fn new(engine: &Engine, database: DatabaseId, derived: Derived) -> Self {
        Deferred {
            database,
            whole: PinnedQueue::default(),
            headers: Vec::new(),
            whole_bytes: 0,
            long: VecDeque::new(),
            long_bytes: 0,
            locked: Vec::new(),
            failure: None,
            is_begun: false,
            derived,
            splits_strings: true,
            is_eventual: false,
            interruptions: engine.interruptions.clone(),
            reservation: engine.working_memory.reservation(Consumer::Transfer),
        }
    }

    fn may_split(&self, entry: &Entry) -> bool {
        self.splits_strings || !entry.is_large_string()
    }

    /// Takes over an entry unless it is quick to encode under its lock. Returns whether it did.
    pub(crate) fn add(&mut self, partition: &Partition, entry: &Entry) -> bool {
        self.is_eventual = partition.is_eventually_consistent();
        if entry.is_stub() {
            self.add_whole(partition, entry);
            return true;
        } else if !entry.is_large() {
            return false;
        }
        let needs_spool = can_spool(entry) && self.interruptions.has(entry.key());
        if !self.is_eventual && !needs_spool && self.may_split(entry) {
            let reader = ValueReader::new(entry, self.derived, self.reservation.pool());
            self.add_long(entry, Rest::Snapshot(reader));
        } else if entry.allocated_bytes() > LONG_CHUNK_BYTES {
            self.locked.push(entry.key().into());
        } else {
            return false;
        }
        true
    }

    fn add_long(&mut self, entry: &Entry, rest: Rest) {
        let header = Header::of(entry);
        self.long_bytes += entry.allocated_bytes();
        self.long.push_back(LongKey { header, rest });
    }

    /// Takes over an entry, or else appends it to a block.
    pub(crate) fn add_or_put(&mut self, partition: &Partition, entry: &Entry, block: &mut Vec<u8>) {
        if !self.add(partition, entry) {
            self.put(entry, block);
        }
    }

    /// Returns whether [`Deferred::unlock`] takes long.
    pub(crate) fn has_locked(&self) -> bool {
        !self.locked.is_empty()
    }

    /// Unlocks the partition, after a long command that reads the keys without a snapshot, if there are any. Blocks.
    pub(crate) fn unlock<'e>(
        &mut self,
        engine: &'e Engine,
        mut guard: PartitionGuard<'e>,
        block: &mut Vec<u8>,
    ) {
        if self.has_locked() {
            let running = engine.long_commands.begin(Needs::Some(vec![guard.id()]));
            running.enter();
            self.add_locked(engine, &mut guard, block);
            drop(guard);
        }
    }

    /// Reads those keys for the long command of this thread, which locks only them.
    pub(crate) fn add_locked<'e>(
        &mut self,
        engine: &'e Engine,
        guard: &mut PartitionGuard<'e>,
        block: &mut Vec<u8>,
    ) {
        let (database, locked) = (self.database, std::mem::take(&mut self.locked));
        let keys = Vec::from_iter(locked.iter().map(|key| &**key));
        engine.narrow_to(guard, &keys);
        for key in keys {
            let entry = guard.entry(database, key).expect("a locked key stays");
            let bytes = COPIES * entry.value().len();
            if guard.has_parts(entry) && self.may_split(entry) {
                match Spool::of(engine, entry) {
                    Ok(spool) => self.add_long(entry, Rest::Spooled(spool)),
                    Err(error) => {
                        self.failure = Some(UnreadableKey::of_reader(database, key, error))
                    }
                }
            } else if self.may_split(entry) || self.reservation.try_grow(bytes).is_ok() {
                self.put(entry, block);
            } else {
                self.failure = Some(UnreadableKey::too_large(database, key, bytes));
            }
        }
    }

    /// Returns the memory of the large values that it has taken over, in bytes.
    pub fn long_bytes(&self) -> usize {
        self.long_bytes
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
    pub(crate) fn add_whole(&mut self, partition: &Partition, entry: &Entry) {
        self.whole_bytes += entry.key().len() + entry.value_bytes();
        self.whole.push(partition.pin(self.database, entry));
        self.headers.push(Header::of(entry));
    }

    pub(crate) fn is_full(&self) -> bool {
        self.whole_bytes >= BYTES_MAX || !self.long.is_empty() || self.has_locked()
    }

    pub fn is_empty(&self) -> bool {
        self.whole.is_empty() && self.long.is_empty() && self.failure.is_none()
    }

    /// Appends the long keys that are damaged. The first block replaces the receiver's keys, so later ones would be too late
    /// for it to salvage them.
    fn pass_on_damaged_pages(&mut self, block: &mut Vec<u8>) -> Result<(), UnreadableKey> {
        for long in std::mem::take(&mut self.long) {
            let verified = match &long.rest {
                Rest::Snapshot(reader) => reader.verify(VERIFIED_PAGES_MAX),
                Rest::Loaded { .. } | Rest::Spooled(_) => Ok(()),
            };
            match verified {
                Ok(()) => self.long.push_back(long),
                Err(error) => {
                    let error = UnreadableKey::new(self.database, &long.header.key, error);
                    long.header.give_up(error, OnDamage::PassOn, block)?;
                }
            }
        }
        Ok(())
    }

    /// Appends the cold values and some parts of a large one to a block, which is begun if it is empty. The partition must
    /// not be locked. Blocks.
    pub fn encode_next(
        &mut self,
        engine: &Engine,
        on_damage: OnDamage,
        block: &mut Vec<u8>,
    ) -> Result<(), UnreadableKey> {
        self.failure.take().map_or(Ok(()), Err)?;
        if block.is_empty() {
            begin_plain(self.database, block);
        }
        if !std::mem::replace(&mut self.is_begun, true) && on_damage == OnDamage::PassOn {
            self.pass_on_damaged_pages(block)?;
        }
        let mut whole = std::mem::take(&mut self.whole);
        for header in std::mem::take(&mut self.headers) {
            match whole.read(&engine.store) {
                Ok(read) => self.add_loaded(read.expect("each header has an entry").1, block),
                Err(error) => header.give_up(error, on_damage, block)?,
            }
        }
        self.encode_parts(engine, on_damage, block)?;
        self.reservation.resize(COPIES * block.len());
        Ok(())
    }

    fn add_loaded(&mut self, entry: Entry, block: &mut Vec<u8>) {
        if self.is_eventual
            || !self.may_split(&entry)
            || entry.allocated_bytes() <= LONG_CHUNK_BYTES
        {
            return self.put(&entry, block);
        }
        let mut reserved = self.reservation.pool().reservation(Consumer::Transfer);
        reserved.resize(entry.allocated_bytes());
        self.long.push_back(LongKey {
            header: Header::of(&entry),
            rest: Rest::Loaded {
                reader: ValueReader::of_unchanging(&entry, self.derived),
                entry,
                _reserved: reserved,
            },
        });
    }

    /// Fills a block with parts of the first large value.
    fn encode_parts(
        &mut self,
        engine: &Engine,
        on_damage: OnDamage,
        block: &mut Vec<u8>,
    ) -> Result<(), UnreadableKey> {
        let Some(mut long) = self.long.pop_front() else {
            return Ok(());
        };
        let error = loop {
            match long.encode_next(engine, self.database, block) {
                Ok(true) if block.len() < BLOCK_BYTES.get() => {}
                Ok(true) => {
                    self.long.push_front(long);
                    return Ok(());
                }
                Ok(false) => return Ok(()),
                Err(error) => {
                    break UnreadableKey::of_reader(self.database, &long.header.key, error);
                }
            }
        };
        if error.is_interrupted() {
            self.interruptions.add(&long.header.key);
        }
        long.header.give_up(error, on_damage, block)
    }
}
