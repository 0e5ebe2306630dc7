//! Divides recovery among threads, which pause for spilling so that it stays within the memory limit.

use std::iter::Peekable;

use coterie_base::lock::{Mutex, RwLock, place};
use coterie_base::test_hooks::Limit;
use coterie_base::working_memory::Consumer;
use coterie_disk::tier::{Address, FileId};
use coterie_disk::wal::checkpoint::Checkpoint;
use coterie_disk::wal::{LogOffset, Record, Recovery};
use coterie_protocol::{PartitionId, Stamp, Version};
use coterie_store::effect::Stamped;
use coterie_store::{AccessClock, ConsistencyMode};

use super::unsettled::Unsettled;
use super::{Loader, Loading, RecoveryError, Untimed};
use crate::changes::Retention;
use crate::checkpoint::{has_pages, restore_block};
use crate::records::sections::{self, Section};
use crate::records::{LAYOUT, PRIOR_VOTES, Payload};
use crate::tiering::preloading::Missing;
use crate::{Engine, MANY, OldCopyEnds};

/// Size of the records and cold values after which a thread looks at the memory limit again.
const BATCH_BYTES: Limit = Limit::new(512 << 10).in_unit_tests(1 << 10);
/// Memory for recorded replies. The pool has no limit yet, and may get a small one.
const REPLY_BYTES: usize = 8 << 20;

/// The state that the threads of a recovery share.
pub(crate) struct Load<'a> {
    pub engine: &'a Engine,
    /// The number of the first value file that recovery writes.
    pub first_file: FileId,
    pub access: AccessClock,
    pub checkpoint: Option<&'a Checkpoint>,
    pub log: &'a Recovery,
    pub unsettled: Unsettled<'a>,
    /// Whether recorded replies could not be spilled. Held while they are.
    pub spill_failed: Mutex<bool, { place::TABLE }>,
    pub untimed: Option<Untimed>,
    /// The partitions that are loaded only up to there.
    pub old_copy_ends: &'a OldCopyEnds,
    pub threads: usize,
    /// Shared while a thread holds partitions, and exclusive for spilling, which passes over locked ones.
    pub gate: RwLock<(), { place::SETTINGS }>,
}

impl Load<'_> {
    /// Loads all data, and returns the number of entries in the checkpoint. Each thread loads every n-th partition.
    pub fn run(&self) -> Result<u64, RecoveryError> {
        // Nothing measures the process yet, so this stands for its code, its buffers and fragmentation.
        let memory = self.engine.tiering.settings().memory_bytes;
        self.engine
            .tiering
            .set_overhead((memory / 8 + (16 << 20)).min(memory / 4));
        let entries = std::thread::scope(|scope| {
            let spawn = |turn| scope.spawn(move || self.load_share(turn));
            let mut entries = 0;
            for worker in Vec::from_iter((0..self.threads).map(spawn)) {
                entries += worker
                    .join()
                    .unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
            }
            Ok(entries)
        });
        self.engine.tiering.set_overhead(0);
        entries
    }

    fn load_share(&self, turn: usize) -> Result<u64, RecoveryError> {
        coterie_base::allocator::arena::join();
        let mut entries = 0;
        if let Some(checkpoint) = self.checkpoint {
            for id in self.engine.store.ids().skip(turn).step_by(self.threads) {
                entries += self.restore(checkpoint, id)?;
            }
        }
        let records = self.log.records().inspect(|record| match record.kind {
            LAYOUT if turn == 0 => *self.engine.retention.lock() = Retention::of(record),
            PRIOR_VOTES if turn == 0 => self.engine.replay_prior_votes(record.payload),
            _ => {}
        });
        let (mut records, mut indexed) = (records.peekable(), LogOffset::ZERO);
        loop {
            self.step(|| self.replay_some(turn, &mut records, &mut indexed))?;
            if records.peek().is_none() {
                return Ok(entries);
            }
        }
    }

    /// Does work that locks partitions, and then makes room for more.
    fn step<R>(&self, work: impl FnOnce() -> R) -> R {
        let shared = self.gate.read();
        let result = work();
        drop(shared);
        self.spill_replies();
        if self.engine.tiering.must_wait() {
            let _alone = self.gate.write();
            self.engine.make_room_in_recovery(self.first_file);
            self.return_unused_pages();
        }
        result
    }

    fn spill_replies(&self) {
        if self.engine.working_memory().used_by(Consumer::Reply) > REPLY_BYTES {
            let mut failed = self.spill_failed.lock();
            // A node must start with a full disk too. It reports the error once it runs.
            *failed = *failed || self.engine.spill_replies(REPLY_BYTES).is_err();
        }
    }

    /// The allocator would keep the pages of spilled values for seconds, and can't use them for values of other sizes.
    fn return_unused_pages(&self) {
        let memory = self.engine.tiering.settings().memory_bytes;
        if let Some(allocator) = coterie_base::allocator::controls()
            && allocator
                .statistics()
                .is_some_and(|it| it.resident as u64 > memory)
            && let Err(error) = allocator.purge()
        {
            tracing::debug!(%error, "can't return unused pages");
        }
    }

    fn restore(&self, checkpoint: &Checkpoint, id: PartitionId) -> Result<u64, RecoveryError> {
        let untimed = self.untimed.filter(|it| checkpoint.log_start() <= it.end);
        let time_ms = self
            .start(id)
            .millis()
            .min(untimed.map_or(u64::MAX, |it| it.left_ms));
        self.step(|| self.engine.store.lock(id).restore_time(time_ms));
        let mut entries = 0;
        checkpoint.visit(id, |block| {
            if has_pages(block) {
                // Lost pages outlast the tier and its files.
                self.engine.tiering.attach(&self.engine.store);
            }
            let count = self.step(|| {
                restore_block(
                    &mut Loading::new(&self.engine.store, id).partition,
                    block,
                    &self.access,
                )
            });
            entries += count.map_err(|problem| RecoveryError::Block {
                partition: id,
                problem,
            })?;
            Ok::<(), RecoveryError>(())
        })?;
        self.step(|| Loading::new(&self.engine.store, id).restored(self.start(id)));
        let standing = self.step(|| self.engine.replica_of(id).standing());
        self.engine.old_copies.lock().set(id, standing);
        Ok(entries)
    }

    pub fn start(&self, id: PartitionId) -> Version {
        self.checkpoint
            .and_then(|it| it.start(id))
            .unwrap_or_default()
    }

    /// Replays a batch of records, or all of them on a node without the disk tier.
    fn replay_some<'r>(
        &self,
        turn: usize,
        records: &mut Peekable<impl Iterator<Item = Record<'r>>>,
        indexed: &mut LogOffset,
    ) -> Result<(), RecoveryError> {
        let mut loader = Loader::new(
            (&self.engine.store, self.access),
            &self.engine.marks,
            turn,
            self.threads,
        );
        loader.untimed = self.untimed;
        for loading in loader.partitions.iter_mut().flatten() {
            loading.start = self.start(loading.partition.id());
            loading.old_copy_end = self.old_copy_ends.get(&loading.partition.id()).copied();
            loading.unsettled = Some(&self.unsettled);
        }
        let mut replay = |loader: &mut Loader<'_>, record: &Record<'_>| {
            self.spill_replies();
            loader.replay_indexed(record, indexed)
        };
        if self.engine.store.may_have_stubs() {
            let (batch, addresses) = loader.take_batch(records);
            let _loaded = self.engine.tiering.preload_blocking(&addresses);
            batch
                .iter()
                .try_for_each(|record| replay(&mut loader, record))?;
        } else {
            records.try_for_each(|record| replay(&mut loader, &record))?;
        }
        if records.peek().is_none() {
            for loading in loader.partitions.iter_mut().flatten() {
                loading.partition.drop_stale_eventual_keys();
                drop(loading.partition.take_garbage());
            }
        }
        Ok(())
    }
}

impl Loader<'_> {
    fn replay_indexed(
        &mut self,
        record: &Record<'_>,
        indexed: &mut LogOffset,
    ) -> Result<(), RecoveryError> {
        self.index_before(record, indexed);
        self.replay(record)?;
        self.index_after(record);
        Ok(())
    }

    /// Returns the next records, and the addresses to preload for them. Replay reads any others one by one.
    fn take_batch<'r>(
        &mut self,
        records: &mut impl Iterator<Item = Record<'r>>,
    ) -> (Vec<Record<'r>>, Vec<Address>) {
        let (mut batch, mut batch_bytes, mut needed) = (Vec::new(), 0, Missing::default());
        while batch_bytes + needed.bytes < BATCH_BYTES.get()
            && let Some(record) = records.next()
        {
            for section in sections::of(&record).map_while(Result::ok) {
                self.note_needed(&section, &mut needed);
            }
            batch_bytes += size_of::<Record<'_>>() + record.payload.len();
            batch.push(record);
        }
        (batch, Vec::from_iter(needed.addresses))
    }

    fn note_needed(&mut self, record: &Section<'_>, needed: &mut Missing) {
        if record.partition != MANY && self.loading(record.partition).is_none() {
            return;
        }
        let (mode, effects) = match record.decoded() {
            Ok(Payload::Effects(effects)) => (ConsistencyMode::Linearizable, effects),
            Ok(Payload::Followed(shipped, _)) => (ConsistencyMode::Linearizable, shipped.effects),
            Ok(Payload::Coordinated(_, effects)) => (ConsistencyMode::Eventual, effects),
            Ok(Payload::Received(shipped)) => (ConsistencyMode::Eventual, shipped.effects),
            _ => return,
        };
        let stamp = Stamp {
            version: record.version,
            ..Stamp::ZERO
        };
        let effects = Stamped::new(record.database, stamp, effects).of(mode);
        for (database, effect, stamp) in effects.map_while(Result::ok) {
            if let Some(key) = effect.key().filter(|_| effect.needs_value())
                && let Some(Loading { partition, .. }) = self.loading(self.store.partition_of(key))
            {
                partition.show(mode);
                if let Some(address) = partition.missing_for(database, &effect)
                    && let Some(entry) = partition.find(database, key, 0)
                    && (mode == ConsistencyMode::Eventual || entry.version() < stamp.version)
                {
                    needed.add(address, entry.value_bytes());
                }
                partition.show(ConsistencyMode::Linearizable);
            }
        }
    }
}
