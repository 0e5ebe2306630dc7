//! Waiting for room, acknowledgements and syncs.

use std::sync::Arc;
use std::thread::{self, ThreadId};
use std::time::{Duration, Instant};

use coterie_base::lock::Mutex;
use tokio::sync::Notify;

use super::error::NoRoom;
use super::log::Log;
use super::offset::LogOffset;
#[cfg(feature = "testing")]
use coterie_base::lock::schedule::{InjectedBug, is_injected};

/// Threads on which one task, the herald, waits for the flusher, and the others wait for the herald. Waking a task of
/// another thread takes a system call.
#[derive(Default)]
pub(super) struct Heralds(Mutex<Vec<(ThreadId, Arc<Notify>)>>);

/// Wakes the other tasks of a thread when it is dropped.
struct Herald<'a>(&'a Heralds, ThreadId);

impl Drop for Herald<'_> {
    fn drop(&mut self) {
        let own = self
            .0
            .0
            .lock()
            .extract_if(.., |(thread, _)| *thread == self.1)
            .next();
        if let Some((_, others)) = own {
            others.notify_waiters();
        }
    }
}

impl Heralds {
    /// Makes the caller the herald of its thread, or returns a future that ends with the present one.
    fn enter(&self) -> Result<Herald<'_>, impl Future<Output = ()> + use<>> {
        let (mut all, own) = (self.0.lock(), thread::current().id());
        if let Some((_, others)) = all.iter().find(|(thread, _)| *thread == own) {
            return Err(others.clone().notified_owned());
        }
        all.push((own, Arc::default()));
        Ok(Herald(self, own))
    }
}

impl Log {
    /// Waits until the marks have moved far enough.
    async fn wait_until(&self, is_reached: impl Fn() -> bool) {
        while !is_reached() {
            // Before others rely on this task, so that it misses nothing that they wait for.
            let mut progress = self.progress_watch();
            match coterie_base::wakeups::is_worker()
                .then(|| self.shared().heralds.enter())
                .transpose()
            {
                _ if is_reached() => return,
                #[cfg(feature = "testing")]
                _ if is_injected(InjectedBug::WatchesTooLate) => {
                    _ = self.progress_watch().changed().await
                }
                // Can't fail, as the log keeps the sender.
                Ok(_herald) => _ = progress.changed().await,
                Err(herald_left) => herald_left.await,
            }
        }
    }

    /// Requests room for a payload of this many bytes and waits while it is being prepared. Check [`Log::room`] again
    /// afterwards.
    pub async fn wait_for_room(&self, bytes: usize) {
        let mut changes = self.room_watch();
        // Every change from here on counts: another writer may use the room up before the check below.
        self.make_room(bytes);
        if self.room(bytes) == Err(NoRoom::Preparing) {
            // Can't fail, as the log keeps the sender.
            let _ = changes.changed().await;
        }
    }

    /// Like [`Log::wait_for_room`], but blocks the thread, and for no longer than a limit.
    pub fn block_for_room(&self, bytes: usize, limit: Duration) {
        let (shared, began) = (self.shared(), Instant::now());
        self.make_room(bytes);
        let mut tail = shared.tail.lock();
        while bytes as u64 >= shared.marks.room()
            && tail.refusal(bytes).is_none()
            && let Some(left) = limit.checked_sub(began.elapsed())
        {
            shared.advanced.wait_for(&mut tail, left);
        }
    }

    /// Waits until a record that ends at `offset` may be acknowledged.
    pub async fn wait_until_acknowledged(&self, offset: LogOffset) {
        self.wait_until(|| self.acknowledged_when(offset)).await;
    }

    /// Waits until a record that ends at `offset` survives a power loss, at any durability. Tasks that wait at the same
    /// time share a sync.
    pub async fn wait_until_synced(&self, offset: LogOffset) {
        if self.durable() >= offset {
            return;
        }
        self.request_shared_sync();
        self.wait_until(|| self.durable() >= offset).await;
    }
}
