//! Memory that a transaction may allocate. The store counts it only after the unlock, so others have to leave room for it (K5).

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use super::Transaction;
use crate::lock::Mutex;

/// One transaction's share of the claimed bytes, until it is dropped.
pub(super) struct Claim<'a> {
    total: &'a Mutex<u64>,
    own: AtomicU64,
}

impl<'a> Claim<'a> {
    #[inline(always)]
    pub fn new(total: &'a Mutex<u64>) -> Self {
        Claim {
            total,
            own: AtomicU64::new(0),
        }
    }

    /// Covers `bytes` beyond those that are `gained` already, or returns the room that the other claims leave.
    fn raise(&self, gained: u64, bytes: u64, room: impl FnOnce() -> u64) -> Result<(), u64> {
        // The room is measured under the lock, or a claim could end unseen after its memory was found to be free.
        let mut total = self.total.lock();
        let others = *total - self.own.load(Relaxed);
        let room = room().saturating_sub(others);
        if bytes > room {
            return Err(room);
        }
        *total = (others + bytes).saturating_add(gained).max(*total);
        self.own.store(*total - others, Relaxed);
        Ok(())
    }
}

impl Drop for Claim<'_> {
    #[inline]
    fn drop(&mut self) {
        let own = *self.own.get_mut();
        if own > 0 {
            *self.total.lock() -= own;
        }
    }
}

impl Transaction<'_> {
    /// Claims memory until the transaction ends. `room` gets the bytes in use, and returns how many may be added.
    ///
    /// # Errors
    /// The room that other transactions leave, if that is too little.
    #[doc(hidden)]
    pub fn claim_memory(&self, bytes: u64, room: impl FnOnce(u64) -> u64) -> Result<(), u64> {
        let gained: i64 = self.guards.iter().map(|it| it.unaccounted_bytes()).sum();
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
