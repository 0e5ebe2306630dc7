//! Retries failed writes of the topology's files, as the consensus library would stop at the first error.

use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use coterie_base::lock::{Condvar, Mutex};

/// The pause after the first failure; it doubles each time.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
/// The longest pause between two attempts.
const LONGEST_PAUSE: Duration = Duration::from_secs(2);

/// Retries failed writes. Shared by all writers of one directory.
#[derive(Default)]
pub(super) struct Patience {
    /// Number of writers whose latest attempt has failed.
    stuck: AtomicUsize,
    /// The error of the writer that got stuck last.
    failure: Mutex<String>,
    ended: Mutex<bool>,
    ends: Condvar,
}

impl Patience {
    /// Calls `attempt` until it succeeds, and blocks the thread meanwhile. Returns an error only after
    /// [`end`](Self::end).
    pub(super) fn until_done<T>(
        &self,
        what: &str,
        mut attempt: impl FnMut() -> io::Result<T>,
    ) -> io::Result<T> {
        let mut error = match attempt() {
            Ok(done) => return Ok(done),
            Err(error) => error,
        };
        tracing::error!(%error, "{what} can't be written: this node does not take part in topology changes until it can");
        *self.failure.lock() = format!("{what} can't be written: {error}");
        self.stuck.fetch_add(1, Ordering::Relaxed);
        let mut pause = FIRST_PAUSE;
        let result = loop {
            if self.is_ended_within(pause) {
                break Err(error);
            }
            pause = (pause * 2).min(LONGEST_PAUSE);
            match attempt() {
                Ok(done) => {
                    tracing::info!("{what} can be written again");
                    break Ok(done);
                }
                Err(again) => error = again,
            }
        };
        self.stuck.fetch_sub(1, Ordering::Relaxed);
        result
    }

    fn is_ended_within(&self, time: Duration) -> bool {
        let mut ended = self.ended.lock();
        self.ends.wait_while_for(&mut ended, |ended| !*ended, time);
        *ended
    }

    /// Whether any write is being retried.
    pub(super) fn is_stuck(&self) -> bool {
        self.stuck.load(Ordering::Relaxed) > 0
    }

    /// Returns why a write is being retried, if one is.
    pub(super) fn failure(&self) -> Option<String> {
        self.is_stuck().then(|| self.failure.lock().clone())
    }

    /// Stops all retries, as the node stops: from now on each write is tried only once.
    pub(super) fn end(&self) {
        *self.ended.lock() = true;
        self.ends.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn errors_pass_or_the_end_comes() {
        let patience = Arc::new(Patience::default());
        let mut left = 3;
        let done = patience.until_done("a file", || {
            assert_eq!(patience.is_stuck(), left < 3);
            left -= 1;
            (left == 0)
                .then_some(7)
                .ok_or(io::ErrorKind::StorageFull.into())
        });
        assert_eq!(done.unwrap(), 7);
        assert!(!patience.is_stuck());

        let waiting = std::thread::spawn({
            let patience = Arc::clone(&patience);
            move || {
                patience.until_done("a file", || {
                    io::Result::<()>::Err(io::ErrorKind::Other.into())
                })
            }
        });
        while !patience.is_stuck() {
            std::thread::yield_now();
        }
        patience.end();
        assert!(waiting.join().unwrap().is_err());
        assert!(!patience.is_stuck());
    }
}
