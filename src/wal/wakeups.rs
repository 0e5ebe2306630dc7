//! Wakes the flusher and the readers of the log after appends, at once or for many appends together.
//!
//! A thread that is woken by the first record syncs or sends that record alone. A worker with more requests at hand
//! holds the wakeup back until they are executed, too.

use std::cell::Cell;
use std::sync::atomic::Ordering;

use super::log::{Log, Shared};
use super::tail::Tail;
use crate::lock::MutexGuard;

thread_local! {
    /// While this thread holds wakeups back: whether it owes one.
    static OWED: Cell<Option<bool>> = const { Cell::new(None) };
}

/// Runs `work`, whose appends wake nobody. Returns whether the caller must make up for that with [`Log::wake`].
pub fn without_wakeups<R>(work: impl FnOnce() -> R) -> (R, bool) {
    struct Restore(Option<bool>);
    impl Drop for Restore {
        fn drop(&mut self) {
            OWED.set(self.0);
        }
    }
    let _restore = Restore(OWED.replace(Some(false)));
    (work(), OWED.get() == Some(true))
}

/// Calls [`Log::wake`] when it is dropped, so that a task that is cancelled does, too.
pub struct Wakeup<'a>(&'a Log);

impl Drop for Wakeup<'_> {
    fn drop(&mut self) {
        self.0.wake();
    }
}

impl Log {
    /// Makes up for wakeups that any thread holds back.
    pub fn wake(&self) {
        let tail = self.shared().tail.lock();
        if tail.is_wakeup_owed {
            self.shared().wake(tail);
        }
    }

    /// Returns a guard that does so.
    pub fn wake_on_drop(&self) -> Wakeup<'_> {
        Wakeup(self)
    }
}

impl Shared {
    /// Unlocks the tail after an append, and wakes the threads and tasks that wait for one.
    #[inline]
    pub(super) fn appended(&self, mut tail: MutexGuard<'_, Tail>) {
        let wake_preparer = std::mem::take(&mut tail.wake_preparer);
        if !tail.wake_flusher && !tail.wake_followers {
            drop(tail);
        } else if OWED.get().is_some() {
            tail.is_wakeup_owed = true;
            drop(tail);
            OWED.set(Some(true));
        } else {
            self.wake(tail);
        }
        if wake_preparer {
            self.prepare.notify_one();
        }
    }

    fn wake(&self, mut tail: MutexGuard<'_, Tail>) {
        let flusher = std::mem::take(&mut tail.wake_flusher);
        let followers = std::mem::take(&mut tail.wake_followers);
        tail.is_wakeup_owed = false;
        drop(tail);
        if flusher {
            self.flush.notify_one();
        }
        if followers {
            self.growth_is_news.store(true, Ordering::Release);
            self.growth.notify_one();
        }
    }
}
