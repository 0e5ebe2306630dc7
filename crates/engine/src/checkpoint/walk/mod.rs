//! Writes a partition to a checkpoint in slices, while it goes on changing.
//!
//! Recovery replays the log over a partition from the version at which its walk began. So the checkpoint must have
//! everything that existed then, in its state at any moment since, unless the log records its removal.

mod large;
mod renamed;

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use coterie_base::test_hooks::Limit;
use coterie_disk::wal::checkpoint::{CheckpointError as FileError, CheckpointWriter};
use coterie_protocol::{DatabaseId, PartitionId, Version};
use coterie_store::value::module::Derived;
use coterie_store::{ConsistencyMode, Entry, Gone, Partition, PartitionGuard, Walker};

use super::blocks::{
    self, HEADER_BYTES, encode_entry, encode_linearizable, encode_marks, encode_modes,
};
use super::cold::Stubs;
use super::manifest::Manifest;
use crate::{Engine, Modes};

/// Number of entries encoded under one lock, which takes some tens of microseconds unless they are large. About a
/// segment of the table, all of which each slice hashes and sorts. Small in tests.
const SLICE_ENTRIES: Limit = Limit::new(256).in_unit_tests(2);
/// Size in bytes above which a slice ends and its block is written.
const BLOCK_BYTES: Limit = Limit::new(128 * 1024).in_unit_tests(128);

/// Receiver of the blocks of a partition.
pub(crate) trait Sink {
    /// Begins the partition at a version. If it `is_begun`, its blocks so far are void.
    fn begin(&mut self, id: PartitionId, start: Version, is_begun: bool) -> Result<(), FileError>;

    fn put(&mut self, block: &[u8]) -> Result<(), FileError>;
}

impl Sink for CheckpointWriter {
    fn begin(&mut self, id: PartitionId, start: Version, is_begun: bool) -> Result<(), FileError> {
        match is_begun {
            true => self.restart_partition(start),
            false => self.begin_partition(id, start),
        }
    }

    fn put(&mut self, block: &[u8]) -> Result<(), FileError> {
        self.block(block)
    }
}

struct Walk<'a, 'r> {
    engine: &'a Engine,
    partition: PartitionId,
    walker: Walker,
    /// The consistency mode of the subpartition that is being written.
    mode: ConsistencyMode,
    writer: &'a mut dyn Sink,
    rest: &'r mut dyn FnMut(),
    /// Number of database swaps when the walk began.
    swaps: u64,
    /// Block of the current database; empty if it is not begun.
    block: Vec<u8>,
    stubs: Stubs<'a>,
    /// Keys that have expired since the walk began and were not written after that.
    gone: BTreeMap<(DatabaseId, Vec<u8>), Gone>,
}

/// Why a walk was interrupted.
enum Interruption {
    /// Databases were swapped, a key was copied or the time was set back, so a replay would depend on entries that were written at other times.
    Swapped,
    File(FileError),
}

impl From<FileError> for Interruption {
    fn from(error: FileError) -> Self {
        Interruption::File(error)
    }
}

/// Writes all entries of a partition with their values. Calls `rest` between slices, when nothing is locked.
pub(crate) fn write_partition(
    engine: &Engine,
    (id, walker): (PartitionId, Walker),
    writer: &mut dyn Sink,
    rest: &mut dyn FnMut(),
) -> Result<(), FileError> {
    write_listing(engine, (id, walker), writer, None, rest)
}

/// The same, but with a manifest, cold values are written as addresses, which are added to it.
pub(super) fn write_listing(
    engine: &Engine,
    (id, walker): (PartitionId, Walker),
    writer: &mut dyn Sink,
    manifest: Option<&mut Manifest>,
    rest: &mut dyn FnMut(),
) -> Result<(), FileError> {
    let mut walk = Walk {
        engine,
        partition: id,
        walker,
        mode: ConsistencyMode::Linearizable,
        writer,
        rest,
        swaps: 0,
        block: Vec::new(),
        stubs: Stubs::new(engine, manifest),
        gone: BTreeMap::new(),
    };
    let mut is_begun = false;
    let written = loop {
        match walk.run(is_begun) {
            Ok(()) => break Ok(()),
            Err(Interruption::File(error)) => break Err(error),
            Err(Interruption::Swapped) => is_begun = true,
        }
    };
    let mut partition = engine.store.lock(id);
    let mut garbage = Vec::new();
    for mode in partition.consistency_modes() {
        partition.show(mode);
        partition.set_walking(walker, false);
        // After a crash, nothing else would name the expired keys that the walk has missed.
        if engine.has_room_for_expiries() {
            engine.log_pending_time(&mut partition);
            engine.flush_expiries(&mut partition);
        }
        garbage.append(&mut partition.take_garbage());
    }
    drop(partition);
    if !garbage.is_empty() {
        engine.reclaimer.free(garbage);
    }
    written
}

impl<'a> Walk<'a, '_> {
    fn run(&mut self, is_begun: bool) -> Result<(), Interruption> {
        self.block.clear();
        self.stubs.clear();
        self.gone.clear();
        self.mode = ConsistencyMode::Linearizable;
        let mut partition = self.engine.store.lock(self.partition);
        for mode in partition.consistency_modes() {
            partition.show(mode);
            partition.set_walking(self.walker, true);
        }
        let latest = partition.version();
        partition.show(ConsistencyMode::Linearizable);
        partition.keep_renamed(self.walker);
        self.swaps = partition.swaps();
        let (start, databases) = (partition.version(), partition.databases());
        let (mut replica, mut modes) = (Vec::new(), Vec::new());
        if let Some(known) = partition.replica() {
            encode_linearizable(known, &mut replica);
        }
        // A backup has no manifest, and no use for offsets of this log.
        if self.engine.keeps_changes()
            && self.stubs.manifest.is_some()
            && let Some(index) = partition.log_index()
        {
            index.encode(&mut replica);
        }
        let mut progress = Vec::new();
        if let Some(known) = partition.progress() {
            blocks::encode_progress(known, &mut progress);
        }
        // A restore goes by the clock of its target.
        let mut time = Vec::new();
        if self.walker == Walker::Checkpoint && partition.time() != start.millis() {
            blocks::encode_time(partition.time(), &mut time);
        }
        let mut requests = Vec::new();
        partition.encode_requests(&mut requests);
        if !requests.is_empty() {
            blocks::begin_plain(DatabaseId::DEFAULT, &mut self.block);
            encode_entry((start, 0), &mut self.block, |block| {
                block.extend_from_slice(&requests);
            });
        }
        let requests = std::mem::take(&mut self.block);
        let merges = !partition.eventual_databases().is_empty();
        if merges {
            let known = Modes {
                is_good: true,
                eventual_databases: partition.eventual_databases().clone(),
                closed: partition.closed(),
                ..Modes::default()
            };
            encode_modes(&known, latest, &mut modes);
        }
        // The eventually consistent subpartition is written even if no database is left in it: its marks say which late changes
        // of its former databases to discard.
        let has_second = merges || !replica.is_empty() && partition.consistency_modes().count() > 1;
        drop(partition);
        self.writer.begin(self.partition, start, is_begun)?;
        // Before all keys: it must not change what is known of them.
        for block in [replica, progress, time, modes, requests] {
            self.block = block;
            self.write_block()?;
        }
        for database in databases {
            self.write_database(database)?;
        }
        if has_second {
            self.mode = ConsistencyMode::Eventual;
            let partition = self.lock()?;
            encode_marks(&partition, &mut self.block);
            let databases = partition.databases();
            drop(partition);
            self.write_block()?;
            for database in databases {
                self.write_database(database)?;
            }
            self.mode = ConsistencyMode::Linearizable;
        }
        self.write_gone()?;
        self.write_requests(start)
    }

    /// Writes the requests since the walk began. Their logged replies may refer to values that were gone before it reached them.
    fn write_requests(&mut self, start: Version) -> Result<(), Interruption> {
        if self.walker == Walker::Checkpoint {
            let partition = self.engine.store.lock(self.partition);
            blocks::encode_requests(&partition, start, &mut self.block);
        }
        self.write_block()
    }

    fn lock(&mut self) -> Result<PartitionGuard<'a>, Interruption> {
        let mut partition = self.engine.store.lock(self.partition);
        if partition.swaps() != self.swaps {
            return Err(Interruption::Swapped);
        }
        partition.show(self.mode);
        for gone in partition.take_gone(self.walker) {
            let name = (gone.database, gone.key.to_vec());
            self.gone.insert(name, gone);
        }
        Ok(partition)
    }

    fn write_database(&mut self, database: DatabaseId) -> Result<(), Interruption> {
        let mut position = Some(0);
        while let Some(from) = position {
            let partition = self.lock()?;
            let mut large = Vec::new();
            position = self.encode_slice(&partition, database, from, &mut large);
            drop(partition);
            self.pause()?;
            for key in large {
                self.write_large(database, &key)?;
            }
            self.write_values()?;
            self.write_renamed()?;
        }
        self.write_block()
    }

    /// Writes the keys whose values were not at hand in their slice, as they were then.
    fn write_values(&mut self) -> Result<(), Interruption> {
        while let Some((database, entry)) = self.stubs.read()? {
            let partition = self.lock()?;
            self.begin_block(&partition, database);
            if partition.is_eventually_consistent() {
                encode_whole(
                    &partition,
                    (database, &entry, true),
                    Derived::Omitted,
                    &mut self.block,
                );
                drop(partition);
                self.pause()?;
            } else {
                drop(partition);
                self.write_loaded(database, &entry)?;
            }
        }
        Ok(())
    }

    /// Encodes some entries, and adds the keys of large values to `large`. Returns where to continue; `None` at
    /// the end.
    fn encode_slice(
        &mut self,
        partition: &Partition,
        database: DatabaseId,
        from: u64,
        large: &mut Vec<Vec<u8>>,
    ) -> Option<u64> {
        self.begin_block(partition, database);
        let derived = self.derived();
        let (block, stubs, gone) = (&mut self.block, &mut self.stubs, &mut self.gone);
        let mut entries = 0;
        let mut encode = |entry: &Entry, is_live| {
            entries += 1;
            if partition.was_renamed(self.walker, database, entry.key()) {
                return false;
            }
            if partition.has_parts(entry) {
                large.push(entry.key().to_vec());
            } else {
                forget(gone, database, entry.key());
                match entry.is_stub() {
                    true => stubs.add(partition, database, entry),
                    false => encode_whole(partition, (database, entry, is_live), derived, block),
                }
            }
            entries >= SLICE_ENTRIES.get() || block.len() + stubs.block.len() > BLOCK_BYTES.get()
        };
        let next = if partition.is_eventually_consistent() {
            let slice = (SLICE_ENTRIES.get(), BLOCK_BYTES.get());
            partition.scan_known(database, from, slice, |entry, is_live| {
                encode(entry, is_live);
            })
        } else {
            let keyspace = partition.keyspace(database);
            keyspace.and_then(|keyspace| keyspace.scan_until(from, |entry| encode(entry, true)))
        };
        if self.walker == Walker::Checkpoint {
            let count = &self.engine.checkpoints.entries;
            count.fetch_add(entries as u64, Ordering::Relaxed);
        }
        next
    }

    /// Writes that keys have expired, which overrides what was written of them before.
    fn write_gone(&mut self) -> Result<(), Interruption> {
        drop(self.lock()?);
        for ((database, _), gone) in std::mem::take(&mut self.gone) {
            blocks::begin_plain(database, &mut self.block);
            encode_entry((gone.version, 0), &mut self.block, |block| {
                gone.encode(block)
            });
            self.write_block()?;
        }
        Ok(())
    }

    fn derived(&self) -> Derived {
        match self.walker {
            Walker::Checkpoint => Derived::Included,
            Walker::Backup => Derived::Omitted,
        }
    }

    fn begin_block(&mut self, partition: &Partition, database: DatabaseId) {
        if self.block.is_empty() {
            blocks::begin(partition, database, &mut self.block);
        }
    }

    /// Writes the block if it is full, and rests. Called between two slices.
    fn pause(&mut self) -> Result<(), Interruption> {
        if self.block.len() + self.stubs.block.len() > BLOCK_BYTES.get() {
            self.write_block()?;
        }
        (self.rest)();
        Ok(())
    }

    fn write_block(&mut self) -> Result<(), Interruption> {
        if self.block.len() > HEADER_BYTES {
            self.writer.put(&self.block)?;
        }
        self.block.clear();
        // Stubs come second, since one may replace the slices of a collection that was spilled while it was read.
        if !self.stubs.block.is_empty() {
            let compressed = blocks::compressed(&self.stubs.block);
            self.writer
                .put(compressed.as_ref().unwrap_or(&self.stubs.block))?;
            self.stubs.block.clear();
        }
        Ok(())
    }
}

/// Removes a key that is about to be written from the expired ones, since it was created again.
fn forget(gone: &mut BTreeMap<(DatabaseId, Vec<u8>), Gone>, database: DatabaseId, key: &[u8]) {
    if !gone.is_empty() {
        gone.remove(&(database, key.to_vec()));
    }
}

fn encode_whole(
    partition: &Partition,
    (database, entry, is_live): (DatabaseId, &Entry, bool),
    derived: Derived,
    block: &mut Vec<u8>,
) {
    let about = (entry.version(), entry.access());
    encode_entry(about, block, |block| {
        if partition.is_eventually_consistent() {
            partition.encode_entry(database, entry, is_live, block);
        } else {
            entry.encode_as(entry.key(), true, block);
            if derived == Derived::Included {
                entry.encode_derived(block);
            }
        }
    });
}
