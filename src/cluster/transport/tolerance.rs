//! Extra time that a node gives its peers before it takes them for failed.
//!
//! The timeouts of failure detection are chosen for machines that never pause, and they are tuned to each other. A larger
//! `failure-timeout-ms` adds the same time to each of them, which keeps their order. Leases do not change.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// The part of `failure-timeout-ms` above its minimum. Clones share the value.
#[derive(Clone, Default)]
pub(super) struct Tolerance(Arc<AtomicU64>);

impl Tolerance {
    pub(super) fn get(&self) -> Duration {
        Duration::from_millis(self.0.load(Relaxed))
    }

    pub(super) fn set(&self, time: Duration) {
        self.0.store(time.as_millis() as u64, Relaxed);
    }
}
