//! Recovers one partition from its history in a backup, without a node.

use coterie_protocol::{DatabaseId, PartitionId, Partitions, Version};

use super::Loader;
use crate::engine::EFFECTS;
use crate::engine::backup::{BLOCK, HistoryError, Item, WALKED};
use crate::engine::checkpoint::restore_block;
use crate::engine::past::{COPY_BYTES, JOINED, decode_changes};
use crate::engine::replicated::Marks;
use crate::store::{AccessClock, Entry, Store};
use crate::wal::{LogOffset, Record};

/// All keys of a history are in the one partition of a store of its own.
const ONLY: PartitionId = PartitionId(0);
const LAYOUT: Partitions = Partitions::new(1).expect("a power of two");

/// A partition as it was at some time.
pub struct Rebuilt {
    store: Store,
    /// Version at which the walk of the base began.
    start: Version,
    /// The time by which keys expire, Unix milliseconds.
    at_ms: u64,
}

impl Rebuilt {
    /// Begins with nothing, for a node with this many databases, whose clock showed `at_ms`.
    pub fn new(databases: u32, at_ms: u64) -> Self {
        Rebuilt {
            store: Store::new(LAYOUT, databases, 0),
            start: Version::ZERO,
            at_ms,
        }
    }

    /// Applies the next items of the history, except for changes after `until_ms`.
    pub fn take_in(&mut self, items: &[u8], until_ms: u64) -> Result<(), HistoryError> {
        self.replay(items, until_ms, false)
    }

    /// The same for changes from other logs, of which the history has none yet. Their versions can't tell that, since each
    /// replica may give a change another one.
    pub fn take_in_bridge(&mut self, items: &[u8], until_ms: u64) -> Result<(), HistoryError> {
        self.start = Version::ZERO;
        self.replay(items, until_ms, true)
    }

    fn replay(
        &mut self,
        mut items: &[u8],
        until_ms: u64,
        skips_nothing: bool,
    ) -> Result<(), HistoryError> {
        let (marks, access) = (Marks::default(), AccessClock::new(self.at_ms, None));
        let mut loader = Loader::new((&self.store, access), &marks, 0, 1);
        let loading = loader.loading(ONLY).ok_or(HistoryError::Malformed)?;
        loading.start = self.start;
        loading.skips_nothing = skips_nothing;
        // A history goes on after `at_ms`. Each change must find expired what had expired at its own time.
        loading.partition.set_time(u64::MAX);
        while !items.is_empty() {
            let item;
            (item, items) = Item::split(items).ok_or(HistoryError::Malformed)?;
            let loading = loader.loading(ONLY).ok_or(HistoryError::Malformed)?;
            let is_sound = match item.kind {
                BLOCK => restore_block(&mut loading.partition, item.payload, &access).is_ok(),
                WALKED => {
                    self.start = item.version;
                    loading.restored(item.version);
                    true
                }
                JOINED if item.time_ms > until_ms => {
                    replay_joined(&mut loader, &item, until_ms).is_some()
                }
                _ => item.time_ms > until_ms || loader.replay(&record_of(&item)).is_ok(),
            };
            if !is_sound {
                return Err(HistoryError::Malformed);
            }
        }
        Ok(())
    }

    /// Visits the keys that have not expired, until `visit` fails.
    pub fn visit<E>(
        &self,
        mut visit: impl FnMut(DatabaseId, &Entry) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut partition = self.store.lock(ONLY);
        partition.drop_unmerged();
        for half in partition.halves() {
            partition.show(half);
            for database in partition.databases() {
                let entries = partition
                    .keyspace(database)
                    .into_iter()
                    .flat_map(|it| it.iter());
                for entry in entries {
                    if !entry.is_expired(self.at_ms) && !entry.is_lapsed(self.at_ms) {
                        visit(database, entry)?;
                    }
                }
            }
        }
        Ok(())
    }
}

/// Replays the changes up to a time among those that came with the start of a term. Their record has the time of the last.
fn replay_joined(loader: &mut Loader<'_>, item: &Item<'_>, until_ms: u64) -> Option<()> {
    let changes = decode_changes(item.payload.get(COPY_BYTES..)?)?;
    for change in changes.iter().filter(|it| it.version.millis() <= until_ms) {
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
