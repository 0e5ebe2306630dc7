//! Frees large values and whole databases on a thread of its own, so that no command waits for it.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::{SyncSender, TrySendError, sync_channel};

use coterie_base::supervision::vital_thread;
use coterie_store::Garbage;

/// Highest number of bundles in the queue. If it is full, the sender frees its bundle itself, which bounds memory.
const QUEUE_MAX: usize = 1024;

/// The thread that frees garbage, and its queue.
pub struct Reclaimer {
    queue: SyncSender<Vec<Garbage>>,
    counts: Arc<Counts>,
}

/// Number of values and databases since the start.
#[derive(Default)]
struct Counts {
    brought: AtomicU64,
    freed: AtomicU64,
}

impl Counts {
    fn free(&self, bundle: Vec<Garbage>) {
        let count = bundle.len() as u64;
        drop(bundle);
        self.freed.fetch_add(count, Relaxed);
    }
}

impl Reclaimer {
    /// Starts the thread, which ends when the reclaimer is dropped.
    pub fn start() -> std::io::Result<Self> {
        let (queue, bundles) = sync_channel::<Vec<Garbage>>(QUEUE_MAX);
        let counts = Arc::<Counts>::default();
        let shared = counts.clone();
        vital_thread("reclaimer", move || {
            coterie_disk::wal::priority::give_way();
            bundles.into_iter().for_each(|bundle| shared.free(bundle));
        })?;
        Ok(Reclaimer { queue, counts })
    }

    /// Frees values that are no longer reachable, soon.
    pub fn free(&self, garbage: Vec<Garbage>) {
        // Counted before they can be freed, so that `freed` never exceeds `brought`.
        self.counts.brought.fetch_add(garbage.len() as u64, Relaxed);
        if let Err(TrySendError::Full(refused) | TrySendError::Disconnected(refused)) =
            self.queue.try_send(garbage)
        {
            self.counts.free(refused);
        }
    }

    /// Returns how many wait to be freed, and how many were freed since the start.
    pub fn counts(&self) -> (u64, u64) {
        let freed = self.counts.freed.load(Relaxed);
        let brought = self.counts.brought.load(Relaxed);
        (brought.saturating_sub(freed), freed)
    }
}
