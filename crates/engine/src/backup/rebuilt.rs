//! Recovers one partition from its history in a backup, without a node.

use std::io;

use coterie_disk::wal::{LogOffset, Record};
use coterie_protocol::{DatabaseId, PartitionId, Version};
use coterie_store::effect::{Effect, Timing, encode_database};
use coterie_store::linearizable::intents::Intent;
use coterie_store::{AccessClock, ConsistencyMode, Entry};

use crate::backup::{
    BLOCK, ConsistentCut, Directory, HistoryError, Item, Scratch, Trace, TransactionRecord, WALKED,
};
use crate::checkpoint::restore_block;
use crate::eventual::Marks;
use crate::records::payloads::decode_changes;
use crate::records::{COORDINATED, EFFECTS, JOINED, Payload, RECEIVED};
use crate::recovery::replay::Loader;

/// All keys of a history are in the one partition of a store of its own.
const ONLY: PartitionId = PartitionId(0);
/// Number of items after which memory is checked. Each may bring a value back from the disk.
const BATCH_ITEMS: usize = 8;

/// A partition as it was at some time.
pub struct Rebuilt {
    scratch: Scratch,
    /// Version at which the walk of the base began.
    start: Version,
    /// The time by which keys expire, Unix milliseconds.
    at_ms: u64,
    tracer: Tracer,
}

/// Notes the records of distributed transactions, and ends the history at one of them.
#[derive(Default)]
struct Tracer {
    trace: Trace,
    /// Time of the latest change that the base may have.
    base_ms: u64,
    /// Number of records to replay.
    limit: Option<usize>,
}

impl Tracer {
    /// Returns whether the next linearizable change is replayed.
    fn admits(&mut self, record: Option<TransactionRecord>, time_ms: u64, until_ms: u64) -> bool {
        self.trace.records.extend(record);
        let count = self.trace.records.len();
        let is_replayed = time_ms <= until_ms && self.limit.is_none_or(|limit| count <= limit);
        if is_replayed && record.is_some() {
            self.trace.kept = count;
            if time_ms <= self.base_ms {
                self.trace.in_base = count;
            }
        }
        is_replayed
    }
}

impl Rebuilt {
    /// Begins with nothing, for a node with this many databases, whose clock showed `at_ms`.
    pub fn new(databases: u32, at_ms: u64) -> Self {
        Self::within(Scratch::in_memory(databases), at_ms)
    }

    /// The same for a partition that may be larger than `memory_bytes`. Values that don't fit go to an empty directory.
    ///
    /// # Errors
    /// The directory can't be written.
    pub fn on_disk(
        databases: u32,
        at_ms: u64,
        directory: Directory,
        memory_bytes: u64,
    ) -> io::Result<Self> {
        Scratch::on_disk(databases, directory, memory_bytes).map(|it| Self::within(it, at_ms))
    }

    fn within(scratch: Scratch, at_ms: u64) -> Self {
        Rebuilt {
            scratch,
            start: Version::ZERO,
            at_ms,
            tracer: Tracer::default(),
        }
    }

    /// Sets the time of the latest change that the base may have. No [`ConsistentCut`] goes back before it.
    pub fn set_base_time(&mut self, time_ms: u64) {
        self.tracer.base_ms = time_ms;
    }

    /// Makes the history end where a cut has this partition. Call it before any items are applied.
    pub fn end_at(&mut self, cut: &ConsistentCut, partition: usize) {
        self.tracer.limit = cut.kept.get(partition).copied();
    }

    /// Returns the distributed transactions in its history.
    pub fn into_trace(self) -> Trace {
        self.tracer.trace
    }

    /// Commits or aborts the transactions that are prepared at the end of the history.
    pub fn conclude(&mut self, cut: &ConsistentCut) -> Result<(), HistoryError> {
        let mut partition = self.scratch.store().lock(ONLY);
        partition.show(ConsistencyMode::Linearizable);
        let intents = partition.intents_mut().map(|it| std::mem::take(it).all);
        let version = partition.version().successor();
        let timing = Timing::of_change(version, partition.time());
        drop(partition);
        let mut payload = Vec::new();
        for (id, intent) in intents.unwrap_or_default() {
            encode_outcome(&intent, cut.committed.contains(&id), &mut payload);
        }
        if payload.is_empty() {
            return Ok(());
        }
        let (mut timed, mut item) = (Vec::new(), Vec::new());
        timing.encode(&mut timed);
        timed.append(&mut payload);
        Item::of_base(EFFECTS, version, &timed).encode(&mut item);
        self.tracer.limit = None;
        self.apply_bridge(&item, u64::MAX)
    }

    /// Applies the next items of the history, except for changes after `until_ms`.
    pub fn apply_items(&mut self, items: &[u8], until_ms: u64) -> Result<(), HistoryError> {
        self.replay(items, until_ms, false)
    }

    /// The same for changes from other logs, of which the history has none yet. Their versions can't tell that, since each
    /// replica may give a change another one.
    pub fn apply_bridge(&mut self, items: &[u8], until_ms: u64) -> Result<(), HistoryError> {
        self.start = Version::ZERO;
        self.replay(items, until_ms, true)
    }

    fn replay(
        &mut self,
        mut items: &[u8],
        until_ms: u64,
        skips_nothing: bool,
    ) -> Result<(), HistoryError> {
        while !items.is_empty() {
            self.replay_batch(&mut items, until_ms, skips_nothing)?;
            self.scratch.make_room()?;
        }
        Ok(())
    }

    /// Takes some items off the front, and applies them under one lock.
    fn replay_batch(
        &mut self,
        items: &mut &[u8],
        until_ms: u64,
        skips_nothing: bool,
    ) -> Result<(), HistoryError> {
        let (marks, access) = (Marks::default(), AccessClock::new(self.at_ms, None));
        let mut loader = Loader::new((self.scratch.store(), access), &marks, 0, 1);
        let loading = loader.loading(ONLY).ok_or(HistoryError::Malformed)?;
        loading.start = self.start;
        loading.skips_nothing = skips_nothing;
        for _ in 0..BATCH_ITEMS {
            if items.is_empty() {
                break;
            }
            let item;
            (item, *items) = Item::split(items).ok_or(HistoryError::Malformed)?;
            let loading = loader.loading(ONLY).ok_or(HistoryError::Malformed)?;
            let is_sound = match item.kind {
                BLOCK => restore_block(&mut loading.partition, item.payload, &access).is_ok(),
                WALKED => {
                    self.start = item.version;
                    loading.restored(item.version);
                    let intents = loading.partition.intents_mut();
                    let logged = intents.into_iter().flat_map(|it| it.logged());
                    let held = logged.map(|it| TransactionRecord::with(it.owner.id, &it.phase));
                    self.tracer.trace.base.extend(held);
                    true
                }
                JOINED => replay_joined(&mut loader, &mut self.tracer, &item, until_ms).is_some(),
                COORDINATED | RECEIVED => {
                    item.time_ms > until_ms || loader.replay(&record_of(&item)).is_ok()
                }
                _ => {
                    !self
                        .tracer
                        .admits(TransactionRecord::of(&item), item.time_ms, until_ms)
                        || loader.replay(&record_of(&item)).is_ok()
                }
            };
            if !is_sound {
                return Err(HistoryError::Malformed);
            }
        }
        Ok(())
    }

    /// Visits the keys that have not expired, until `visit` fails.
    ///
    /// # Panics
    /// Where [`Rebuilt::try_visit`] fails.
    pub fn visit<E>(
        &self,
        visit: impl FnMut(DatabaseId, &Entry) -> Result<(), E>,
    ) -> Result<(), E> {
        self.try_visit(visit).expect("the values are readable")
    }

    /// The same for a partition [on disk](Rebuilt::on_disk). Most of a long list or stream stays there during its visit.
    ///
    /// # Errors
    /// A value can't be read back.
    pub fn try_visit<E>(
        &self,
        mut visit: impl FnMut(DatabaseId, &Entry) -> Result<(), E>,
    ) -> io::Result<Result<(), E>> {
        let store = self.scratch.store();
        store.lock(ONLY).drop_stale_eventual_keys();
        let mut visit_live = |database, entry: &Entry| match entry.is_expired(self.at_ms)
            || entry.is_lapsed(self.at_ms)
        {
            true => Ok(()),
            false => visit(database, entry),
        };
        let modes = store.lock(ONLY).consistency_modes();
        for mode in modes {
            let lock = || {
                let mut partition = store.lock(ONLY);
                partition.show(mode);
                partition
            };
            let databases = lock().databases();
            for database in databases {
                if let Err(error) = store.visit_database(database, &lock, &mut visit_live)? {
                    return Ok(Err(error));
                }
            }
        }
        Ok(Ok(()))
    }
}

/// Replays the changes up to a time among those that came with the start of a term. Their record has the time of the last.
fn replay_joined(
    loader: &mut Loader<'_>,
    tracer: &mut Tracer,
    item: &Item<'_>,
    until_ms: u64,
) -> Option<()> {
    let Payload::Joined(_, changes) = item.decoded()? else {
        return None;
    };
    let mut changes = decode_changes(changes)?;
    changes.retain(|it| {
        tracer.admits(
            TransactionRecord::among(&it.effects),
            it.version.millis(),
            until_ms,
        )
    });
    if tracer.admits(None, item.time_ms, until_ms) {
        return loader.replay(&record_of(item)).ok();
    }
    for change in &changes {
        let record = Record {
            kind: EFFECTS,
            version: change.version,
            database: change.database,
            payload: &change.effects,
            ..record_of(item)
        };
        loader.replay(&record).ok()?;
    }
    Some(())
}

/// Appends the changes of an intent if it `commits`, or else what takes back its postponed expiries (X7).
fn encode_outcome(intent: &Intent, commits: bool, out: &mut Vec<u8>) {
    for (key, databases) in &intent.changes {
        for (&database, staged) in databases {
            let (effects, at) = match staged.postponed_from {
                _ if commits => (&staged.effects[..], staged.expire_at),
                None => continue,
                at => (&[][..], at),
            };
            encode_database(database, out);
            out.extend_from_slice(effects);
            Effect::ExpireAt { key, at }.encode(out);
        }
    }
}

fn record_of<'a>(item: &Item<'a>) -> Record<'a> {
    Record {
        offset: LogOffset::ZERO,
        version: item.version,
        partition: ONLY,
        database: item.database,
        kind: item.kind,
        payload: item.payload,
    }
}
