//! Partitions, keys and values in memory. `README.md` describes their design.
//! It must not know of commands, settings or connections, and it opens no file or socket.
//!
//! This crate is internal, and may change in any version.

// These comments are read in the source, where private items are at hand.
#![allow(rustdoc::private_intra_doc_links)]

pub mod access;
pub mod byte_string;
pub mod cold;
pub mod containers;
#[cfg(feature = "testing")]
pub mod contents;
pub mod effect;
mod eventual;
pub mod keyspace;
pub mod linearizable;
mod locking;
mod mode;
pub mod partition;
mod prefetch;
pub mod value;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU32, AtomicU64, AtomicUsize, Ordering};

pub use access::AccessClock;
pub use containers::prefetch::PREFETCH_KEYS;
pub use containers::table::{Hashed, POSITION_BITS, position};
use coterie_base::databases::Databases;
use coterie_base::lock::{Mutex, MutexGuard, place};
use coterie_base::working_memory::MemoryPool;
use coterie_consensus::Term;
use coterie_protocol::{DatabaseId, Incarnation, PartitionId, Partitions, Slot};
pub use effect::Kind;
pub use keyspace::Keyspace;
pub use linearizable::operations::Known;
pub use linearizable::past::PastChange;
pub use locking::subpartitions::Carry;
use locking::subpartitions::Subpartitions;
pub use mode::ConsistencyMode;
pub use partition::Expired;
pub use partition::Walker;
pub use partition::departed::{Departed, Departure};
pub use partition::departed::{Discards, Expiry, ExpiryDetail};
pub use partition::{Garbage, Gone, Partition, UndoImage};
pub use prefetch::Prefetch;
pub use value::blocks::Fields;
pub use value::blocks::{BlockView, Blocks, ColdPage, PageCopy, Pages};
pub use value::checksum::Checksum;
pub use value::collection::{
    Attribute, Consumer, ConsumerState, Group, GroupState, HashView, Idempotence, ListChange,
    ListView, Pending, PendingState, Position, Producers, Receipts, Score, SetView, Slice,
    SortedSetView, StreamId, StreamMark, StreamView, decode_fields, encode_fields, insert_changes,
};
pub use value::collection::{Field, FieldRange, Weighed};
pub use value::collection::{Paged, Part};
pub use value::digest::BUCKETS;
pub use value::entry::{Entry, Parts, element_effect};
pub use value::module::ValueType;
pub use value::text::Text;

/// Outcome of merging a change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Merged {
    /// The change is part of the state now.
    New,
    /// The state did not change: it already included the change, or no longer needs it.
    Known,
    /// The change lost to a newer one.
    Superseded,
}

/// All partitions of a node, each behind its own lock.
pub struct Store {
    partitions: Box<[Padded]>,
    rests: Box<[locking::narrowing::LazyRest]>,
    layout: Partitions,
    databases: u32,
    /// The partitions' seed, for hashing a key before its partition is locked.
    seed: AtomicU64,
    allocated: Account,
    /// For each partition, a time before which nothing in it expires, Unix milliseconds.
    due: Box<[AtomicU64]>,
    /// The node's incarnation plus one; 0 when it is not part of a cluster.
    incarnation: AtomicU32,
    counts: Counts,
    /// For each partition, the highest term in which the local replica has voted, and in the highest bit whether this node leads.
    voted_term: Box<[AtomicU64]>,
    departed: Departed,
    logs_expiry: Arc<AtomicBool>,
    cold: Arc<partition::cold::Shared>,
    large_replies: Arc<linearizable::replies::LargeReplies>,
    working_memory: Arc<MemoryPool>,
}

/// Read access to partitions. Each is locked for the duration of a call, unless all of them are locked already.
pub trait View {
    /// Calls `visit` with the subpartition that has a database.
    fn look(&self, id: PartitionId, database: DatabaseId, visit: &mut dyn FnMut(&Partition));

    /// Calls `visit` with each subpartition of a partition.
    fn look_at_all(&self, id: PartitionId, visit: &mut dyn FnMut(&Partition));
}

impl<V: View + ?Sized> View for &V {
    fn look(&self, id: PartitionId, database: DatabaseId, visit: &mut dyn FnMut(&Partition)) {
        (**self).look(id, database, visit);
    }

    fn look_at_all(&self, id: PartitionId, visit: &mut dyn FnMut(&Partition)) {
        (**self).look_at_all(id, visit);
    }
}

impl<V: View + ?Sized> View for Arc<V> {
    fn look(&self, id: PartitionId, database: DatabaseId, visit: &mut dyn FnMut(&Partition)) {
        (**self).look(id, database, visit);
    }

    fn look_at_all(&self, id: PartitionId, visit: &mut dyn FnMut(&Partition)) {
        (**self).look_at_all(id, visit);
    }
}

/// A look changes nothing, and so needs none of the accounting of a [`PartitionGuard`].
impl View for Store {
    fn look(&self, id: PartitionId, database: DatabaseId, visit: &mut dyn FnMut(&Partition)) {
        let subpartitions = self.partitions[id.index()].0.lock_nth(id.0);
        visit(subpartitions.get(subpartitions.mode_of(database)));
    }

    fn look_at_all(&self, id: PartitionId, visit: &mut dyn FnMut(&Partition)) {
        let subpartitions = self.partitions[id.index()].0.lock_nth(id.0);
        subpartitions.all().for_each(visit);
    }
}

#[derive(Default)]
struct Counts {
    /// Partitions with eventually consistent databases.
    eventual: AtomicUsize,
    /// Times that a replica has changed its state or the term of its position.
    transitions: AtomicU64,
}

/// Bit beside a voted term that is set if this node leads.
const LEADS: u64 = 1 << 63;

/// A lock that shares no cache line with its neighbours.
#[repr(align(128))]
struct Padded(Mutex<Subpartitions, { place::PARTITION }>);

/// Counter of the memory that a store uses. Clones share the counter.
#[derive(Clone, Default, Debug)]
pub struct Account(Arc<AtomicI64>);

impl Account {
    /// Memory in use, in bytes.
    pub fn bytes(&self) -> usize {
        self.0.load(Ordering::Relaxed).max(0) as usize
    }

    /// Adds to the memory in use, or subtracts if `bytes` is negative.
    pub fn add(&self, bytes: i64) {
        self.0.fetch_add(bytes, Ordering::Relaxed);
    }
}

/// A locked partition, of which it shows one subpartition. Unlocking it updates the store's memory account, the partition's next
/// expiry and the queue of expired keys.
pub struct PartitionGuard<'a> {
    subpartitions: MutexGuard<'a, Subpartitions>,
    mode: ConsistencyMode,
    counts: &'a Counts,
    voted_term: &'a AtomicU64,
    databases: u32,
    allocated: &'a Account,
    due: &'a AtomicU64,
    departed: &'a Departed,
    /// Memory in bytes and next expiry, as of locking.
    before: (usize, u64),
    /// Where the other keys are, if the lock is narrowed to some.
    rest: Option<&'a locking::narrowing::Rest>,
}

impl Store {
    /// Creates an empty store. The hash seed determines the order of `SCAN`, so it must not change while there are
    /// keys.
    pub fn new(layout: Partitions, databases: u32, seed: u64) -> Self {
        let cold = Arc::<partition::cold::Shared>::default();
        let large_replies = Arc::<linearizable::replies::LargeReplies>::default();
        let working_memory = MemoryPool::unlimited();
        let logs_expiry = Arc::<AtomicBool>::default();
        let partitions = layout
            .iter()
            .map(|id| {
                let mut subpartitions = Subpartitions::new(id, seed);
                subpartitions
                    .get_mut(ConsistencyMode::Linearizable)
                    .cold
                    .shared = cold.clone();
                subpartitions
                    .get_mut(ConsistencyMode::Linearizable)
                    .observers
                    .unlogged
                    .is_wanted = logs_expiry.clone();
                subpartitions
                    .get_mut(ConsistencyMode::Linearizable)
                    .large_replies = large_replies.clone();
                subpartitions
                    .get_mut(ConsistencyMode::Linearizable)
                    .working_memory = working_memory.clone();
                Padded(Mutex::new(subpartitions))
            })
            .collect();
        Store {
            partitions,
            rests: layout.iter().map(|_| Default::default()).collect(),
            layout,
            databases,
            seed: AtomicU64::new(seed),
            allocated: Account::default(),
            due: layout.iter().map(|_| AtomicU64::new(u64::MAX)).collect(),
            incarnation: AtomicU32::new(0),
            counts: Counts::default(),
            voted_term: layout.iter().map(|_| AtomicU64::new(0)).collect(),
            departed: Departed::new(layout.count()),
            logs_expiry,
            large_replies,
            working_memory,
            cold,
        }
    }

    /// Returns the node's pool.
    pub fn working_memory(&self) -> &Arc<MemoryPool> {
        &self.working_memory
    }

    /// How slots map to partitions.
    pub fn layout(&self) -> Partitions {
        self.layout
    }

    /// Number of databases.
    pub fn databases(&self) -> u32 {
        self.databases
    }

    /// Seed of the key hashes.
    pub fn seed(&self) -> u64 {
        self.seed.load(Ordering::Relaxed)
    }

    /// Returns the position of a key in the order of scans.
    pub fn place_of(&self, key: &[u8]) -> u64 {
        position(xxhash_rust::xxh3::xxh3_64_with_seed(key, self.seed()))
    }

    /// Changes the hash seed. The store must be empty.
    pub fn reseed(&self, seed: u64) {
        debug_assert!(!self.has_keys());
        self.seed.store(seed, Ordering::Relaxed);
        self.ids().for_each(|id| {
            let mut partition = self.lock(id);
            partition
                .subpartitions
                .all_mut()
                .for_each(|subpartition| subpartition.reseed(seed));
        });
    }

    /// Returns the partition of a key.
    #[inline]
    pub fn partition_of(&self, key: &[u8]) -> PartitionId {
        self.layout.partition_of(Slot::of(key))
    }

    /// Locks a partition, and shows its linearizable subpartition. Several partitions must be locked in ascending order.
    pub fn lock(&self, id: PartitionId) -> PartitionGuard<'_> {
        self.lock_inline(id)
    }

    /// The same without a call, for the path of all data commands.
    #[inline(always)]
    pub fn lock_inline(&self, id: PartitionId) -> PartitionGuard<'_> {
        self.guard(id, self.partitions[usize::from(id.0)].0.lock_nth(id.0))
    }

    /// Locks a partition unless that would mean waiting.
    pub fn try_lock(&self, id: PartitionId) -> Option<PartitionGuard<'_>> {
        Some(self.guard(id, self.partitions[id.index()].0.try_lock()?))
    }

    #[inline(always)]
    fn guard<'a>(
        &'a self,
        id: PartitionId,
        mut subpartitions: MutexGuard<'a, Subpartitions>,
    ) -> PartitionGuard<'a> {
        let noted = self.departed.noted();
        // Unlike `for`, this compiles to no loop.
        (subpartitions.all_mut()).for_each(|it| it.observers.noted = noted);
        let before = measure(&subpartitions);
        PartitionGuard {
            subpartitions,
            mode: ConsistencyMode::Linearizable,
            counts: &self.counts,
            voted_term: &self.voted_term[usize::from(id.0)],
            databases: self.databases,
            allocated: &self.allocated,
            due: &self.due[usize::from(id.0)],
            departed: &self.departed,
            before,
            rest: None,
        }
    }

    /// Locks a partition, and shows its eventually consistent subpartition.
    pub fn lock_eventual(&self, id: PartitionId) -> PartitionGuard<'_> {
        let mut partition = self.lock(id);
        partition.show(ConsistencyMode::Eventual);
        partition
    }

    /// Locks a partition, and shows the subpartition that has a database.
    #[inline]
    pub fn lock_for(&self, id: PartitionId, database: DatabaseId) -> PartitionGuard<'_> {
        let mut partition = self.lock(id);
        partition.show(partition.mode_of(database));
        partition
    }

    /// Returns the number of partitions that have an eventually consistent database.
    pub fn eventual_partitions(&self) -> u64 {
        self.counts.eventual.load(Ordering::Acquire) as u64
    }

    /// Returns the highest term in which the local replica of a partition has voted, and whether it leads. Does not lock the
    /// partition, which a script may hold for long.
    #[inline]
    pub fn voted_term(&self, id: PartitionId) -> (Term, bool) {
        let voted_term = self.voted_term[usize::from(id.0)].load(Ordering::Acquire);
        (
            Term::from_bits(voted_term & !LEADS),
            voted_term & LEADS != 0,
        )
    }

    /// Returns a number that grows whenever a replica changes its state, its vote, whether it leads, or the term of its position.
    #[inline]
    pub fn transitions(&self) -> u64 {
        self.counts.transitions.load(Ordering::Acquire)
    }

    /// Whether any database is eventually consistent.
    #[inline]
    pub fn has_eventual_databases(&self) -> bool {
        self.counts.eventual.load(Ordering::Acquire) > 0
    }

    /// Returns a time before which nothing in a partition expires, Unix milliseconds. Does not lock the partition.
    pub fn due_at(&self, id: PartitionId) -> u64 {
        self.due[usize::from(id.0)].load(Ordering::Relaxed)
    }

    /// Returns the incarnation that stamps the changes coordinated by this node; `None` if the node is not part of a cluster.
    pub fn incarnation(&self) -> Option<Incarnation> {
        let number = self.incarnation.load(Ordering::Acquire).checked_sub(1)?;
        Some(Incarnation(number as u16))
    }

    /// Sets the incarnation that stamps changes of eventually consistent databases.
    pub fn set_incarnation(&self, incarnation: Incarnation) {
        self.incarnation
            .store(u32::from(incarnation.0) + 1, Ordering::Release);
    }

    /// Makes the node a replica whose databases are all eventually consistent, or a standalone one with `None`. For tests.
    pub fn set_eventually_consistent(&self, incarnation: Option<Incarnation>) {
        let number = incarnation.map_or(0, |incarnation| u32::from(incarnation.0) + 1);
        self.incarnation.store(number, Ordering::Release);
        let all = incarnation.map_or(0, |_| self.databases);
        for id in self.ids() {
            let mut partition = self.lock(id);
            partition.change_over(Databases::first(all), Carry::AsWritten);
        }
    }

    /// Whether there is any key.
    pub fn has_keys(&self) -> bool {
        self.ids()
            .any(|id| self.lock(id).subpartitions.all().any(Partition::has_keys))
    }

    /// Numbers of all partitions.
    pub fn ids(&self) -> impl Iterator<Item = PartitionId> + use<> {
        self.layout.iter()
    }

    /// Queue of expired keys whose watchers have not been notified yet.
    pub fn departed(&self) -> &Departed {
        &self.departed
    }

    pub fn large_replies(&self) -> &linearizable::replies::LargeReplies {
        &self.large_replies
    }

    /// Returns whether leaders keep the names of expired keys and fields for the log.
    pub fn logs_expiry(&self) -> bool {
        self.logs_expiry.load(Ordering::Relaxed)
    }

    pub fn set_logs_expiry(&self, is_wanted: bool) {
        self.logs_expiry.store(is_wanted, Ordering::Relaxed);
    }

    /// Memory of all keys, values and tables, in bytes.
    pub fn allocated_bytes(&self) -> usize {
        self.allocated.bytes()
    }

    /// Returns the counter of that memory, which may outlive the store.
    pub fn account(&self) -> Account {
        self.allocated.clone()
    }
}

/// Returns the bytes of a partition that count as data, and its next expiry. Only differences are used, so the bytes may wrap.
#[inline(always)]
fn measure(subpartitions: &Subpartitions) -> (usize, u64) {
    let first = (
        subpartitions
            .get(ConsistencyMode::Linearizable)
            .replaced_bytes
            .wrapping_neg(),
        u64::MAX,
    );
    subpartitions
        .all()
        .fold(first, |(bytes, due_at), subpartition| {
            (
                bytes.wrapping_add(subpartition.allocated_bytes()),
                due_at.min(subpartition.due_at()),
            )
        })
}

#[cfg(test)]
coterie_base::unit_tests!();
