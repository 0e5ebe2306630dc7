//! Wakes the flusher and the readers of the log after appends, at once or for many appends together.

use std::sync::atomic::Ordering;

use coterie_base::lock::MutexGuard;

use super::log::Log;
use super::shared::Shared;
use super::tail::Tail;

impl Log {
    /// Like [`Log::request_sync`], for a task that is going to wait. If another task of its thread has promised a wakeup,
    /// the sync begins with that, and covers the records of all that come in between.
    pub fn request_shared_sync(&self) {
        if !coterie_base::wakeups::is_promised() {
            return self.request_sync();
        }
        let mut tail = self.shared().tail.lock();
        tail.sync_requested = true;
        tail.wake_flusher = true;
        tail.is_wakeup_owed = true;
    }

    /// Makes up for wakeups that any thread holds back.
    pub fn wake(&self) {
        // It would wait for the lock, and that append wakes them anyway.
        if self.is_appending_large() {
            return;
        }
        let tail = self.shared().tail.lock();
        if tail.is_wakeup_owed {
            self.shared().wake(tail);
        }
    }
}

impl Shared {
    /// Unlocks the tail after an append, and wakes the threads and tasks that wait for one.
    #[inline]
    pub(super) fn appended(&self, mut tail: MutexGuard<'_, Tail>) {
        let wake_preparer = std::mem::take(&mut tail.wake_preparer);
        if !tail.wake_flusher && !tail.wake_followers {
            drop(tail);
        } else if coterie_base::wakeups::is_held_back() {
            tail.is_wakeup_owed = true;
            drop(tail);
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
            self.must_relay_growth.store(true, Ordering::Release);
            self.growth.notify_one();
        }
    }
}
