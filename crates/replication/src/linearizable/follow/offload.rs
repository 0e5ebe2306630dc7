//! Applies the changes of a batch together, and those of a large one on another thread than the one that renews leases.
//!
//! The stream waits meanwhile, so its records are logged in order. Votes and the starts of other leaders go on, and fence a
//! replica under its lock. The thread stops at the first change that is refused, so it leaves no gap behind a fence.

use bytes::Bytes;
use coterie_base::offload::offload;
use coterie_disk::wal::LogOffset;
use coterie_engine::tiering::preloading::Window;
use coterie_engine::{Change, Engine, MANY};
use coterie_store::PREFETCH_KEYS;

use super::Follower;
use crate::streams::outflow::BATCH_BYTES;
use crate::wire::linearizable::{Batch, CHANGE_HEAD_BYTES, Item};

/// Size of a batch from which applying it costs much more than two switches of threads.
pub(super) const BYTES_MIN: usize = 8 * 1024;

/// The changes at the start of a batch that were applied.
#[derive(Default)]
pub(super) struct Applied {
    pub count: usize,
    /// The size of their items.
    pub bytes: usize,
    /// The end of their records in the own log.
    pub logged: Option<LogOffset>,
}

impl Applied {
    fn of(changes: &[(Change, &[u8])], (count, logged): (usize, Option<LogOffset>)) -> Self {
        let bytes = changes[..count]
            .iter()
            .map(|(_, effects)| CHANGE_HEAD_BYTES + effects.len())
            .sum();
        Applied {
            count,
            bytes,
            logged,
        }
    }
}

impl Follower {
    /// Applies the longest prefix of a batch's changes that needs no wait, and no replica status for the leader.
    pub(super) async fn apply_together(&self, body: &Bytes) -> Applied {
        let engine = &self.source.replication.engine;
        if !self.snapshots.is_empty() || self.must_pause() {
            return Applied::default();
        }
        if body.len() < BYTES_MIN {
            let changes = leading_changes(body);
            let (count, logged) = engine.follow_short_batch(&changes).unzip();
            return Applied::of(&changes, (count.unwrap_or(0), logged));
        }
        let (engine, body) = (engine.clone(), body.clone());
        offload(move || {
            let changes = leading_changes(&body);
            Applied::of(&changes, apply_leading(&engine, &changes, body.len()))
        })
        .await
    }
}

/// Applies the changes of a batch of this many bytes. Returns their number, and the end of their records in the own log.
fn apply_leading(
    engine: &Engine,
    changes: &[(Change, &[u8])],
    bytes: usize,
) -> (usize, Option<LogOffset>) {
    coterie_base::allocator::arena::join();
    let exists = |change: &Change| change.partition.0 < engine.store().layout().count();
    let (applied_in_parallel, mut logged) = engine.follow_in_parallel(changes).unzip();
    let mut window = Window::default();
    for (index, &(change, effects)) in changes
        .iter()
        .enumerate()
        .skip(applied_in_parallel.unwrap_or(0))
    {
        if window.advance() {
            let next = engine.next_window(changes[index..].iter(), |missing, (it, effects)| {
                engine.find_missing(missing, it.partition, it.database, effects)
            });
            window.load_blocking(engine, next);
        }
        if index % PREFETCH_KEYS == 0 {
            let ahead = changes[index..].iter().take(PREFETCH_KEYS);
            engine.prefetch_all(
                ahead
                    .filter(|(change, _)| exists(change))
                    .map(|(change, effects)| (change.database, *effects)),
            );
        }
        let (end, is_taken) = match change.partition {
            _ if engine.log().room(bytes).is_err() => (None, false),
            MANY => match engine.follow_short_sections(change, effects) {
                // The caller applies the record again, which skips the sections that are here by then.
                Ok(Ok(followed)) => (followed.logged, followed.skipped.is_empty()),
                _ => (None, false),
            },
            _ => match exists(&change).then(|| engine.follow_short(change, effects)) {
                Some(Ok(Ok(end))) => (end, end.is_some()),
                _ => (None, false),
            },
        };
        logged = logged.max(end);
        if !is_taken {
            return (index, logged);
        }
    }
    (changes.len(), logged)
}

/// Returns the changes before the first other item of a batch, with their effects.
fn leading_changes(body: &[u8]) -> Vec<(Change, &[u8])> {
    let Ok(batch) = Batch::new(body) else {
        return Vec::new();
    };
    let (from, everywhere) = (batch.incarnation, batch.about.everywhere);
    let mut changes = Vec::with_capacity(body.len().min(BATCH_BYTES) / (4 * CHANGE_HEAD_BYTES));
    changes.extend(batch.map_while(|item| match item {
        Ok(Item::Change {
            end,
            version,
            partition,
            database,
            effects,
        }) => Some((
            Change {
                from,
                end,
                everywhere,
                version,
                partition,
                database,
            },
            effects,
        )),
        _ => None,
    }));
    changes
}
