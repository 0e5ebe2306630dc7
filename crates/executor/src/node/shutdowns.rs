//! Tracks the shutdowns that `SHUTDOWN ABORT` can still cancel.

use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::watch;

/// Shutdowns that wait for a checkpoint and can still be cancelled.
#[derive(Default)]
pub struct Shutdowns {
    waiting: AtomicUsize,
    aborted: watch::Sender<u64>,
}

impl Shutdowns {
    /// Waits for a condition that a shutdown needs. Returns `None` if the shutdown is cancelled first.
    pub async fn wait_for<T>(&self, condition: impl Future<Output = T>) -> Option<T> {
        /// Also counts down when the waiting future is dropped.
        struct Waiting<'a>(&'a AtomicUsize);
        impl Drop for Waiting<'_> {
            fn drop(&mut self) {
                self.0.fetch_sub(1, Ordering::Relaxed);
            }
        }
        let mut aborted = self.aborted.subscribe();
        self.waiting.fetch_add(1, Ordering::Relaxed);
        let _waiting = Waiting(&self.waiting);
        tokio::select! {
            result = condition => Some(result),
            _ = aborted.changed() => None,
        }
    }

    /// Cancels all waiting shutdowns. Returns whether there were any.
    pub fn abort(&self) -> bool {
        let any = self.waiting.load(Ordering::Relaxed) > 0;
        self.aborted.send_modify(|count| *count += 1);
        any
    }
}
