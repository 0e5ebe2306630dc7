//! The threads among which a follower divides a large batch of changes.

use std::sync::OnceLock;

use coterie_base::test_hooks::has_threads;
use rayon::{ThreadPool, ThreadPoolBuilder};

use crate::Engine;

/// With fewer workers, a single thread keeps up with them.
const WORKERS_MIN: usize = 3;
/// A batch has too few changes for more threads.
const THREADS_MAX: usize = 8;
/// Number of changes that are worth waking a thread.
pub(crate) const CHANGES_PER_THREAD: usize = 64;

/// They start with the first large batch.
pub(crate) struct Appliers {
    workers: usize,
    pool: OnceLock<Option<ThreadPool>>,
}

impl Appliers {
    pub fn new(workers: usize) -> Self {
        Appliers {
            workers,
            pool: OnceLock::new(),
        }
    }

    fn start(&self) -> Option<ThreadPool> {
        ThreadPoolBuilder::new()
            .num_threads(self.workers.min(THREADS_MAX))
            .thread_name(|number| format!("apply-{number}"))
            .start_handler(|_| coterie_base::allocator::arena::join())
            .build()
            .inspect_err(
                |error| tracing::warn!(%error, "can't start threads to apply changes in parallel"),
            )
            .ok()
    }
}

impl Engine {
    /// Returns whether the node has so many workers that one thread can't replicate their writes.
    pub fn has_many_workers(&self) -> bool {
        self.appliers.workers >= WORKERS_MIN && has_threads()
    }

    /// Returns the threads for this many changes; `None` if the current one is enough.
    pub(crate) fn appliers_for(&self, changes: usize) -> Option<&ThreadPool> {
        let is_worth_it = self.has_many_workers() && changes >= 2 * CHANGES_PER_THREAD;
        is_worth_it
            .then(|| self.appliers.pool.get_or_init(|| self.appliers.start()))?
            .as_ref()
    }
}
