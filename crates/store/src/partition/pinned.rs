//! Entries that are copied under a lock, and whose cold values are read after it. No stub is loaded or promoted by that.

use std::collections::{BTreeSet, VecDeque};
use std::io;

use coterie_base::test_hooks::Limit;
use coterie_disk::tier::{FilePin, Loaded};
use coterie_protocol::{DatabaseId, PartitionId};

use crate::value::cold::{ColdError, Wait};
use crate::value::snapshot::ReadError;
use crate::{Entry, Partition, PartitionGuard, Store, View};

/// Number of values that are read concurrently, and the size at which a batch has no more.
const BATCH_KEYS: usize = 64;
const BATCH_BYTES: usize = 1 << 20;
/// Time for which a value may be encoded under its lock, in nanoseconds.
const LOCKED_WORK: usize = 1_000_000;
/// Size up to which buffers are taken for granted, in bytes.
const UNCHECKED_BYTES: Limit = Limit::new(256 << 10).in_unit_tests(1);
/// Length to which a key is cut in a message.
const SHOWN_BYTES: usize = 128;

/// A key whose value can't be read.
#[derive(Debug, thiserror::Error)]
#[error("key \"{key}\" of database {database}: {reason}")]
pub struct UnreadableKey {
    key: String,
    database: u16,
    reason: Reason,
}

#[derive(Debug, thiserror::Error)]
enum Reason {
    #[error(transparent)]
    Read(ReadError),
    #[error("encoding it needs {0} bytes of free memory")]
    Memory(usize),
    #[error("encoding it needs {0} bytes of working memory (max-working-memory)")]
    WorkingMemory(usize),
}

impl UnreadableKey {
    /// Returns whether another read would fail too.
    pub fn is_damaged(&self) -> bool {
        matches!(
            self.reason,
            Reason::Read(ReadError::Cold(ColdError::Damaged))
        )
    }

    /// Returns whether only its snapshot was lost.
    pub fn is_interrupted(&self) -> bool {
        matches!(self.reason, Reason::Read(ReadError::Interrupted))
    }

    pub fn new(database: DatabaseId, key: &[u8], error: ColdError) -> Self {
        Self::of_reader(database, key, error.into())
    }

    pub fn of_reader(database: DatabaseId, key: &[u8], error: ReadError) -> Self {
        Self::because(database, key, Reason::Read(error))
    }

    /// Returns the error for a value that has to be encoded whole, in more bytes than the pool has.
    pub fn too_large(database: DatabaseId, key: &[u8], bytes: usize) -> Self {
        Self::because(database, key, Reason::WorkingMemory(bytes))
    }

    fn because(database: DatabaseId, key: &[u8], reason: Reason) -> Self {
        let key = key[..key.len().min(SHOWN_BYTES)].escape_ascii().to_string();
        UnreadableKey {
            key,
            database: database.0,
            reason,
        }
    }
}

impl Entry {
    /// Whether a [`Pinned`] copy is cheap, whereas encoding the value needs the disk or takes long.
    pub(crate) fn is_read_unlocked(&self) -> bool {
        self.is_stub()
            || self.has_cold_pages()
            || self.is_large_module()
            || self
                .own_module()
                .is_some_and(|it| it.rdb_work() > LOCKED_WORK)
    }
}

impl Store {
    /// Checks that a machine with this much memory has room to encode a module value for Redis. Its fields, their compressed
    /// form and the output exist at once.
    pub fn check_encoding(
        &self,
        database: DatabaseId,
        entry: &Entry,
        machine_bytes: usize,
    ) -> Result<(), UnreadableKey> {
        let needed = entry
            .own_module()
            .map_or(0, |it| 3 * it.encoded_bytes_max());
        if needed <= UNCHECKED_BYTES.get() || needed + self.allocated_bytes() <= machine_bytes {
            return Ok(());
        }
        Err(UnreadableKey::because(
            database,
            entry.key(),
            Reason::Memory(needed),
        ))
    }
}

/// A copy of an entry, which keeps the files with its value from being deleted.
pub struct Pinned {
    database: DatabaseId,
    entry: Entry,
    /// Cold pages keep their files themselves.
    file: Option<FilePin>,
}

impl Clone for Pinned {
    fn clone(&self) -> Self {
        Pinned {
            database: self.database,
            entry: self.entry.duplicate(),
            file: self.file.clone(),
        }
    }
}

impl Pinned {
    /// Returns the database and the key of a module value.
    pub(crate) fn module_name(&self) -> Option<(DatabaseId, Vec<u8>)> {
        self.entry
            .module_tag()
            .map(|_| (self.database, self.entry.key().to_vec()))
    }

    /// Its memory in bytes, besides the blocks that it shares with the key.
    pub fn bytes(&self) -> usize {
        let stub = Some(&self.entry).filter(|it| it.is_stub());
        size_of::<Pinned>() + stub.map_or(self.entry.key().len(), Entry::allocated_bytes)
    }

    /// The same with all of a module value, which it alone holds once the key is rewritten or deleted.
    pub(crate) fn bytes_max(&self) -> usize {
        self.bytes() + self.entry.own_module().map_or(0, |it| it.allocated_bytes())
    }
}

impl Partition {
    pub fn pin(&self, database: DatabaseId, entry: &Entry) -> Pinned {
        let file = entry
            .cold_address()
            .and_then(|it| self.source()?.pin(it.file));
        let mut entry = entry.duplicate();
        if entry.loaded().is_some() {
            entry.edit_stub(|stub| stub.loaded = None);
        }
        Pinned {
            database,
            entry,
            file,
        }
    }
}

/// Pinned entries that are read in order, a batch at a time.
#[derive(Default)]
pub struct PinnedQueue {
    entries: VecDeque<Pinned>,
    /// Number of the first entries that belong to the present batch, and their values.
    batch: (usize, Vec<Loaded>),
    bytes: usize,
}

impl PinnedQueue {
    pub fn push(&mut self, pinned: Pinned) {
        self.bytes += pinned.bytes();
        self.entries.push_back(pinned);
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Memory of the entries, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the next entry. It is no stub, but may have cold pages. Blocks.
    pub fn read(&mut self, store: &Store) -> Result<Option<(DatabaseId, Entry)>, UnreadableKey> {
        let source = store.cold.source.get().map(|it| &**it);
        if self.batch.0 == 0 && !self.is_empty() {
            self.batch.1.clear();
            let (mut addresses, mut bytes) = (Vec::new(), 0);
            for Pinned { entry, .. } in self.entries.iter().take(BATCH_KEYS) {
                self.batch.0 += 1;
                addresses.extend(entry.missing());
                bytes += entry.value_bytes();
                if bytes >= BATCH_BYTES {
                    break;
                }
            }
            self.batch.1 = source.map_or_else(Vec::new, |it| it.preload(&addresses));
        }
        let Some(pinned) = self.entries.pop_front() else {
            self.batch.1.clear();
            return Ok(None);
        };
        self.batch.0 -= 1;
        self.bytes -= pinned.bytes();
        let (database, entry) = (pinned.database, pinned.entry);
        if !entry.is_stub() {
            return Ok(Some((database, entry)));
        }
        match entry.to_resident(source, store.seed(), Wait::Block) {
            Ok(resident) => Ok(Some((database, resident))),
            Err(error) => Err(UnreadableKey::new(database, entry.key(), error)),
        }
    }
}

impl Store {
    /// Visits the entries of a partition, also expired ones, until `visit` fails. The partition is locked in slices, and not
    /// while an entry with a cold value is read or visited. Blocks.
    ///
    /// # Errors
    /// A value on disk can't be read.
    pub fn visit_entries<E>(
        &self,
        id: PartitionId,
        visit: &mut dyn FnMut(DatabaseId, &Entry) -> Result<(), E>,
    ) -> io::Result<Result<(), E>> {
        let mut databases = BTreeSet::new();
        self.look_at_all(id, &mut |subpartition| {
            databases.extend(subpartition.databases())
        });
        for database in databases {
            if let Err(error) =
                self.visit_database(database, &|| self.lock_for(id, database), visit)?
            {
                return Ok(Err(error));
            }
        }
        Ok(Ok(()))
    }

    /// The same for one database, in the subpartition that `lock` shows.
    pub fn visit_database<'s, E>(
        &'s self,
        database: DatabaseId,
        lock: &dyn Fn() -> PartitionGuard<'s>,
        visit: &mut dyn FnMut(DatabaseId, &Entry) -> Result<(), E>,
    ) -> io::Result<Result<(), E>> {
        let (mut position, mut cold, mut outcome) = (Some(0), PinnedQueue::default(), Ok(()));
        while let Some(from) = position.filter(|_| outcome.is_ok()) {
            let (partition, mut count) = (lock(), 0);
            position = partition.scan_entries(database, from, |entry| {
                if entry.is_read_unlocked() {
                    cold.push(partition.pin(database, entry));
                } else if outcome.is_ok() {
                    outcome = visit(database, entry);
                }
                count += 1;
                count >= BATCH_KEYS
            });
            drop(partition);
            while outcome.is_ok()
                && let Some((_, entry)) = cold.read(self).map_err(io::Error::other)?
            {
                outcome = visit(database, &entry);
            }
        }
        Ok(outcome)
    }
}
