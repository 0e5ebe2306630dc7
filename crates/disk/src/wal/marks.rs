//! Publishes how far the log is appended, stored and synced.

#[cfg(not(feature = "testing"))]
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering;

use super::offset::LogOffset;
#[cfg(feature = "testing")]
use coterie_base::lock::schedule::AtomicU64;

/// Progress of the log, readable without the lock.
pub(crate) struct Marks {
    /// The end of the last record of a caller.
    appended: AtomicU64,
    /// Records that end here or before are in the page cache.
    stored: AtomicU64,
    /// Records that end here or before are synced.
    durable: AtomicU64,
    /// There is certainly room for a payload of fewer bytes than this.
    room: AtomicU64,
}

impl Marks {
    pub(crate) fn new(end: LogOffset) -> Self {
        Self {
            appended: AtomicU64::new(end.to_u64()),
            stored: AtomicU64::new(end.to_u64()),
            durable: AtomicU64::new(end.to_u64()),
            room: AtomicU64::new(0),
        }
    }

    pub(crate) fn appended(&self) -> LogOffset {
        LogOffset::from_u64(self.appended.load(Ordering::Acquire))
    }

    pub(crate) fn stored(&self) -> LogOffset {
        LogOffset::from_u64(self.stored.load(Ordering::Acquire))
    }

    pub(crate) fn durable(&self) -> LogOffset {
        LogOffset::from_u64(self.durable.load(Ordering::Acquire))
    }

    pub(crate) fn room(&self) -> u64 {
        self.room.load(Ordering::Acquire)
    }

    pub(crate) fn set_appended(&self, offset: LogOffset) {
        self.appended.store(offset.to_u64(), Ordering::Release);
    }

    /// Returns whether there is more room than before.
    pub(crate) fn set_room(&self, room: u64) -> bool {
        self.room.swap(room, Ordering::AcqRel) < room
    }

    pub(crate) fn set_stored(&self, offset: LogOffset) {
        self.stored.store(offset.to_u64(), Ordering::Release);
    }

    pub(crate) fn set_durable(&self, offset: LogOffset) {
        debug_assert!(offset >= self.durable());
        self.durable.store(offset.to_u64(), Ordering::Release);
    }
}
