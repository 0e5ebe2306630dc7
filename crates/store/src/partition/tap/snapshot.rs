//! The keys of some partitions as they were at one moment, encoded for an RDB file while they go on changing.
//!
//! A walk encodes them in slices. A key that is about to change before the walk has come to it is encoded first, and the walk
//! skips it later. So each key is written once, and the changes since the moment apply to it exactly. A key with a cold value is
//! pinned instead, and a large one gets a reader. The owner of the snapshot encodes both.

use std::collections::HashSet;
use std::sync::{Arc, OnceLock};

use coterie_base::lock::Mutex;
use coterie_base::working_memory::MemoryPool;
use coterie_protocol::DatabaseId;
use serde::{Deserialize, Serialize};

use super::{Broken, Commands, LargeKey};
use crate::partition::pinned::PinnedQueue;
use crate::{Entry, Kind, Partition, PartitionGuard};

/// Number of keys, and their bytes, after which a slice ends.
const SLICE_KEYS: usize = 64;
const SLICE_BYTES: usize = 64 * 1024;
/// Memory up to which a value is encoded whole, in bytes. Only then are strings and lists compressed well.
const WHOLE_BYTES_MAX: usize = 1 << 20;
/// Memory for the note that a key is to be skipped, besides its name, in bytes.
const NOTE_BYTES: usize = 48;

/// Counts of what was written to a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Tally {
    /// Number of keys.
    pub keys: u64,
    /// Number of fields whose expiry the format has no room for.
    pub dropped_expiries: u64,
    /// Number of eventually consistent subpartitions of which a replica was away. It may be the only one with a write.
    pub unheard: u64,
}

impl Tally {
    /// Adds the counts of another part of the file.
    pub fn add(&mut self, other: Tally) {
        self.keys += other.keys;
        self.dropped_expiries += other.dropped_expiries;
        self.unheard += other.unheard;
    }
}

/// The format in which a snapshot writes keys.
pub trait KeyEncoder: Send + Sync {
    /// Appends the header for the following keys of a database.
    fn put_database(&self, database: DatabaseId, out: &mut Vec<u8>);

    /// Appends a key. Returns `false` if it must be sent as commands instead.
    fn put_key(&self, entry: &Entry, tally: &mut Tally, out: &mut Vec<u8>) -> bool;
}

#[derive(Default)]
struct Unread {
    bytes: Vec<u8>,
    tally: Tally,
    pinned: PinnedQueue,
    large: Vec<LargeKey>,
    /// Memory of the notes in all partitions.
    noted_bytes: usize,
}

/// See the module.
pub struct Snapshot {
    encoder: Arc<dyn KeyEncoder>,
    unread: Mutex<Unread>,
    limit_bytes: usize,
    ended: OnceLock<Broken>,
    /// The pool for the readers of large keys, if the owner takes them.
    pool: Option<Arc<MemoryPool>>,
}

impl Snapshot {
    /// Creates a snapshot that ends if the keys that had to be encoded early take more than this many bytes.
    pub fn new(encoder: Arc<dyn KeyEncoder>, limit_bytes: usize) -> Self {
        Snapshot {
            encoder,
            unread: Mutex::default(),
            limit_bytes,
            ended: OnceLock::new(),
            pool: None,
        }
    }

    /// Leaves large keys to [`Snapshot::take_large`], instead of the encoder.
    pub fn with_readers(self, pool: Arc<MemoryPool>) -> Self {
        Snapshot {
            pool: Some(pool),
            ..self
        }
    }

    /// Takes the large keys that were added since the last call.
    pub fn take_large(&self) -> Vec<LargeKey> {
        std::mem::take(&mut self.unread.lock().large)
    }

    /// Takes the keys that were pinned since the last call.
    pub fn take_pinned(&self) -> PinnedQueue {
        std::mem::take(&mut self.unread.lock().pinned)
    }

    /// Takes the keys that were encoded since the last call.
    ///
    /// # Errors
    /// The snapshot has ended, so keys may be missing.
    pub fn take(&self) -> Result<(Vec<u8>, Tally), Broken> {
        let mut unread = self.unread.lock();
        let piece = (
            std::mem::take(&mut unread.bytes),
            std::mem::take(&mut unread.tally),
        );
        self.ended.get().map_or(Ok(piece), |reason| Err(*reason))
    }

    /// Ends the snapshot. Each partition drops it when it is unlocked the next time.
    pub fn end(&self, reason: Broken) {
        self.ended.get_or_init(|| reason);
    }

    /// Returns whether the snapshot has ended.
    pub(crate) fn is_ended(&self) -> bool {
        self.ended.get().is_some()
    }

    fn put_key(
        &self,
        (partition, database): (&Partition, DatabaseId),
        entry: &Entry,
        commands: &mut Commands,
        tally: &mut Tally,
        out: &mut Vec<u8>,
    ) {
        if entry.is_partial() {
            return;
        }
        if entry.is_read_unlocked() {
            let pinned = partition.pin(database, entry);
            self.unread.lock().pinned.push(pinned);
        } else if let Some(pool) = &self.pool
            && entry.is_large()
            && entry.allocated_bytes() > WHOLE_BYTES_MAX
            && !partition.is_eventually_consistent()
        {
            let large = LargeKey::of(database, entry, pool);
            self.unread.lock().large.push(large);
        } else if !self.encoder.put_key(entry, tally, out) {
            commands.about(database, entry.key()).restate();
            commands.owed.push((database, entry.key().to_vec()));
        }
    }

    fn add(&self, database: DatabaseId, keys: &[u8], tally: Tally) {
        if !keys.is_empty() {
            let mut unread = self.unread.lock();
            self.encoder.put_database(database, &mut unread.bytes);
            unread.bytes.extend_from_slice(keys);
            unread.tally.add(tally);
        }
    }
}

/// How far a snapshot has come in one subpartition.
pub(super) struct Copying {
    pub snapshot: Arc<Snapshot>,
    /// The database and the position at which the walk goes on.
    next: (DatabaseId, u64),
    /// Keys from there on that have changed since the moment.
    skipped: HashSet<(DatabaseId, Vec<u8>)>,
    noted_bytes: usize,
}

impl Copying {
    /// Encodes a key that is about to change, unless the snapshot has it.
    pub(crate) fn preserve(
        &mut self,
        partition: &Partition,
        database: DatabaseId,
        key: &[u8],
        commands: &mut Commands,
    ) {
        if self.snapshot.is_ended()
            || commands.is_flushed
            || partition.place_of(database, key) < self.next
            || !self.skipped.insert((database, key.to_vec()))
        {
            return;
        }
        self.noted_bytes += NOTE_BYTES + key.len();
        let mut unread = self.snapshot.unread.lock();
        unread.noted_bytes += NOTE_BYTES + key.len();
        if unread.bytes.len() + unread.pinned.bytes() + unread.noted_bytes
            > self.snapshot.limit_bytes
        {
            return self.snapshot.end(Broken::Overflow);
        }
        drop(unread);
        if let Some(entry) = partition.entry(database, key) {
            let (mut bytes, mut tally) = (Vec::new(), Tally::default());
            self.snapshot.put_key(
                (partition, database),
                entry,
                commands,
                &mut tally,
                &mut bytes,
            );
            self.snapshot.add(database, &bytes, tally);
        }
    }

    /// Encodes the next keys. Returns whether there may be more.
    fn advance(&mut self, partition: &Partition, commands: &mut Commands) -> bool {
        let (database, from) = self.next;
        let (mut bytes, mut tally, mut visited) = (Vec::new(), Tally::default(), 0);
        let next = partition.scan_entries(database, from, |entry| {
            let name = || (database, entry.key().to_vec());
            if self.skipped.is_empty() || !self.skipped.contains(&name()) {
                self.snapshot.put_key(
                    (partition, database),
                    entry,
                    commands,
                    &mut tally,
                    &mut bytes,
                );
            }
            visited += 1;
            visited >= SLICE_KEYS || bytes.len() >= SLICE_BYTES
        });
        self.snapshot.add(database, &bytes, tally);
        let later = || partition.databases().find(|other| *other > database);
        match (next.map(|at| (database, at))).or_else(|| Some((later()?, 0))) {
            Some(next) => self.next = next,
            None => {
                self.snapshot.unread.lock().noted_bytes -= self.noted_bytes;
                return false;
            }
        }
        true
    }
}

impl PartitionGuard<'_> {
    /// Makes the present keys of a partition that has an outlet part of a snapshot.
    pub fn begin_snapshot(&mut self, snapshot: &Arc<Snapshot>) {
        for tap in (self.subpartitions.all_mut())
            .filter_map(|subpartition| subpartition.observers.tap.as_mut())
        {
            tap.copies.push(Copying {
                snapshot: snapshot.clone(),
                next: (DatabaseId::DEFAULT, 0),
                skipped: HashSet::new(),
                noted_bytes: 0,
            });
        }
    }

    /// Has the streams and module values with a name sent whole. Any database may have the one that a snapshot has pinned, after `SWAPDB`.
    pub fn restate_streams(&mut self, key: &[u8]) {
        for subpartition in self.subpartitions.all_mut() {
            for database in subpartition.databases() {
                if subpartition
                    .entry(database, key)
                    .is_some_and(|it| it.module_tag().is_some() || it.kind() == Kind::Stream)
                {
                    subpartition.propagate_key(database, key);
                }
            }
        }
    }

    /// Encodes the next keys for a snapshot. Returns whether the partition may have more.
    pub fn advance_snapshot(&mut self, snapshot: &Arc<Snapshot>) -> bool {
        let mut has_more = false;
        for subpartition in self.subpartitions.all_mut() {
            subpartition.with_tap(|tap, partition| {
                tap.copies.retain_mut(|copy| {
                    let is_wanted = Arc::ptr_eq(&copy.snapshot, snapshot);
                    let goes_on = is_wanted && copy.advance(partition, &mut tap.commands);
                    has_more |= goes_on;
                    goes_on || !is_wanted
                });
            });
        }
        has_more
    }
}
