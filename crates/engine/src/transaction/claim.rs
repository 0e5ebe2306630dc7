//! Memory that a transaction may allocate. The store counts it only after the unlock, so others have to leave room for it (K5).

use std::sync::OnceLock;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use coterie_base::lock::Mutex;
use coterie_base::working_memory::{Consumer, PoolExhausted, Reservation, SMALL_BYTES};

use super::Transaction;

/// One transaction's share of the claimed bytes and of working memory, until it is dropped.
pub(super) struct Claim<'a> {
    total: &'a Mutex<u64>,
    own: OnceLock<Box<Own>>,
    /// The bytes that its changes have added to the data. Those that they remove stay allocated for a rollback.
    pub added_bytes: usize,
    /// The bytes that its edits of immutable trees allocate.
    copied_bytes: usize,
}

#[derive(Default)]
struct Own {
    data_bytes: AtomicU64,
    changes: Mutex<Option<Reservation>>,
    growth: Mutex<Option<Reservation>>,
}

impl<'a> Claim<'a> {
    #[inline(always)]
    pub fn new(total: &'a Mutex<u64>) -> Self {
        Claim {
            total,
            own: OnceLock::new(),
            added_bytes: 0,
            copied_bytes: 0,
        }
    }

    /// Covers `bytes` beyond those that are `gained` already, or returns the room that the other claims leave.
    fn raise(&self, gained: u64, bytes: u64, room: impl FnOnce() -> u64) -> Result<(), u64> {
        let own = &self.own.get_or_init(Box::default).data_bytes;
        // The room is measured under the lock, or a claim could end unseen after its memory was found to be free.
        let mut total = self.total.lock();
        let others = *total - own.load(Relaxed);
        let room = room().saturating_sub(others);
        if bytes > room {
            return Err(room);
        }
        *total = (others + bytes).saturating_add(gained).max(*total);
        own.store(*total - others, Relaxed);
        Ok(())
    }
}

impl Drop for Claim<'_> {
    #[inline]
    fn drop(&mut self) {
        if let Some(own) = self.own.take() {
            *self.total.lock() -= own.data_bytes.load(Relaxed);
        }
    }
}

impl Transaction<'_> {
    /// Adds what the next edit of an immutable tree allocates to the changes that [`Transaction::reserve_changes`] covers.
    #[inline]
    pub fn expect_copies(&mut self, bytes: usize) {
        // Only a rollback needs the versions before earlier edits.
        let kept = self.undo.as_ref().map_or(0, |_| self.claim.copied_bytes);
        self.claim.copied_bytes = kept + bytes;
    }

    /// Reserves working memory for the changes and messages so far, the undo records and `more` bytes, until the transaction ends.
    ///
    /// Changes of up to `requested` bytes only repeat a request that the pool has admitted. They may overdraw it, or the
    /// requests that fill it would wait for each other.
    #[inline]
    pub fn reserve_changes(
        &self,
        more: usize,
        requested: impl FnOnce() -> usize,
    ) -> Result<(), PoolExhausted> {
        let undo = self.undo.as_deref().map_or(0, size_of_val);
        let held = self.payload.len() + undo + self.claim.copied_bytes + self.published_bytes;
        match held.saturating_add(more) {
            ..=SMALL_BYTES => Ok(()),
            bytes => self.reserve_large_changes(bytes, requested()),
        }
    }

    #[cold]
    fn reserve_large_changes(&self, bytes: usize, requested: usize) -> Result<(), PoolExhausted> {
        let pool = self.engine.working_memory();
        let mut changes = self.claim.own.get_or_init(Box::default).changes.lock();
        let reservation = changes.get_or_insert_with(|| pool.reservation(Consumer::Command));
        match bytes <= requested {
            true => reservation.try_overdraw(bytes),
            false => reservation.try_resize(bytes),
        }
    }

    /// Returns the added bytes, such as zeros, that are out of proportion to the record, and so not bounded by its reservation.
    #[inline]
    pub fn unlogged_bytes(&self) -> usize {
        (self.claim.added_bytes).saturating_sub(4 * self.payload.len())
    }

    /// Returns the bytes that have left the data, and are kept for a rollback.
    pub fn removed_bytes(&self) -> usize {
        (self.claim.added_bytes).saturating_add_signed(-self.gained_bytes() as isize)
    }

    fn gained_bytes(&self) -> i64 {
        self.guards.iter().map(|it| it.unaccounted_bytes()).sum()
    }

    /// Reserves working memory for data beyond `maxmemory`, until the transaction ends.
    pub fn reserve_growth(&self, bytes: usize) -> Result<(), PoolExhausted> {
        let pool = self.engine.working_memory();
        let mut growth = self.claim.own.get_or_init(Box::default).growth.lock();
        let reservation = growth.get_or_insert_with(|| pool.reservation(Consumer::Command));
        reservation.try_resize(bytes)
    }

    /// Claims memory until the transaction ends. `room` gets the bytes in use, and returns how many may be added.
    ///
    /// # Errors
    /// The room that other transactions leave, if that is too little.
    pub fn claim_memory(&self, bytes: u64, room: impl FnOnce(u64) -> u64) -> Result<(), u64> {
        let gained = self.gained_bytes();
        self.claim.raise(gained.max(0) as u64, bytes, || {
            room((self.engine.store.allocated_bytes() as u64).saturating_add_signed(gained))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_claim_takes_room_from_others_until_it_ends() {
        let total = Mutex::new(0);
        let (first, second) = (Claim::new(&total), Claim::new(&total));
        for bytes in [60, 60, 10] {
            assert_eq!(first.raise(0, bytes, || 100), Ok(()));
            assert_eq!(second.raise(0, 60, || 100), Err(40));
        }
        assert_eq!(first.raise(60, 30, || 40), Ok(()));
        assert_eq!(second.raise(0, 60, || 100), Err(10));
        drop(first);
        assert_eq!(second.raise(0, 100, || 100), Ok(()));
    }
}
