//! A node's pool of working memory: whatever grows with a request or a value, and is not data.
//!
//! The pool only counts. Its users reserve bytes before they allocate them, and hold the [`Reservation`] until they are freed.

use std::cell::Cell;
use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicU64, AtomicUsize};

use tokio::sync::Notify;

/// Reservations count in whole steps, so small ones cannot fail, and growing ones seldom touch the shared counters.
pub const STEP_BYTES: usize = 16 << 10;
/// Size up to which a request, its reply and its changes each reserve nothing, and so work while the pool is full.
pub const SMALL_BYTES: usize = 64 << 10;

thread_local! {
    static UNMET_DEMAND: Cell<usize> = const { Cell::new(0) };
    static MAY_OVERDRAW: Cell<bool> = const { Cell::new(false) };
}

/// Returns the bytes that this thread was last refused, plus those that it has returned since. Once a refused command has
/// dropped all its reservations, this is the room that its next attempt needs to get further.
pub fn unmet_demand() -> usize {
    UNMET_DEMAND.get()
}

/// Lets every reservation of this thread succeed until it is dropped, for commands that were committed elsewhere.
#[must_use]
pub struct Overdraft {
    is_nested: bool,
    _not_send: PhantomData<*const ()>,
}

impl Overdraft {
    pub fn is_allowed() -> bool {
        MAY_OVERDRAW.get()
    }

    pub fn allow() -> Self {
        Overdraft {
            is_nested: MAY_OVERDRAW.replace(true),
            _not_send: PhantomData,
        }
    }
}

impl Drop for Overdraft {
    fn drop(&mut self) {
        MAY_OVERDRAW.set(self.is_nested);
    }
}

/// The purpose of a reservation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Consumer {
    /// The working sets, effects and undo records of commands and scripts.
    Command,
    /// Replies that are being built, forwarded or recorded.
    Reply,
    /// The rows, groups and cursors of queries.
    Query,
    /// Parts of values for checkpoints, resynchronization, backups and watches.
    Transfer,
    /// Changes on their way from a leader into a follower's store.
    Replication,
    /// The buffers and queues of connections.
    Client,
}

impl Consumer {
    pub const ALL: [Self; 6] = [
        Self::Command,
        Self::Reply,
        Self::Query,
        Self::Transfer,
        Self::Replication,
        Self::Client,
    ];
}

/// The refusal of a reservation. It displays as the error that a client gets.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "OOM This command needs at least {needed} bytes of working memory, but only {available} of {limit} are available \
     (max-working-memory)"
)]
pub struct PoolExhausted {
    /// The whole size that the reservation would have had.
    pub needed: usize,
    /// The bytes that other reservations have left.
    pub available: usize,
    pub limit: usize,
}

impl PoolExhausted {
    /// Returns whether the reservation would fit once others have ended.
    pub fn is_temporary(&self) -> bool {
        whole_steps(self.needed) <= self.limit
    }
}

/// The working memory of a node, in bytes.
#[derive(Debug)]
pub struct MemoryPool {
    limit: AtomicUsize,
    used: AtomicUsize,
    used_by: [AtomicUsize; Consumer::ALL.len()],
    peak: AtomicUsize,
    refusals: AtomicU64,
    awaited: AtomicUsize,
    changed: Notify,
    /// The bytes that were reserved since [`MemoryPool::churned`] has last returned.
    churn: AtomicUsize,
    churned: Notify,
}

impl MemoryPool {
    /// Returns a pool that has room for anything that can be allocated, until it gets a limit.
    pub fn unlimited() -> Arc<Self> {
        Arc::new(MemoryPool {
            limit: AtomicUsize::new(isize::MAX as usize),
            used: AtomicUsize::new(0),
            used_by: Default::default(),
            peak: AtomicUsize::new(0),
            refusals: AtomicU64::new(0),
            awaited: AtomicUsize::new(0),
            changed: Notify::new(),
            churn: AtomicUsize::new(0),
            churned: Notify::new(),
        })
    }

    /// Changes the limit. Existing reservations stay, even above it.
    pub fn set_limit(&self, bytes: usize) {
        if self.limit.swap(bytes, SeqCst) != bytes {
            self.changed.notify_waiters();
        }
    }

    pub fn limit(&self) -> usize {
        self.limit.load(SeqCst)
    }

    pub fn used(&self) -> usize {
        self.used.load(SeqCst)
    }

    pub fn used_by(&self, consumer: Consumer) -> usize {
        self.used_by[consumer as usize].load(Relaxed)
    }

    pub fn available(&self) -> usize {
        self.limit().saturating_sub(self.used())
    }

    pub fn peak(&self) -> usize {
        self.peak.load(Relaxed)
    }

    pub fn reset_peak(&self) {
        self.peak.store(self.used(), Relaxed);
    }

    /// Returns how many reservations have been refused.
    pub fn refusals(&self) -> u64 {
        self.refusals.load(Relaxed)
    }

    /// Returns the bytes that have to be freed to end an overdraft and the waits for room.
    pub fn shortage(&self) -> usize {
        (self.used().saturating_add(self.awaited.load(Relaxed))).saturating_sub(self.limit())
    }

    /// Waits until another quarter of the limit has been reserved, or a reservation refused. For one task.
    pub async fn churned(&self) {
        self.churned.notified().await;
        self.churn.store(0, Relaxed);
    }

    /// Returns an empty reservation.
    pub fn reservation(self: &Arc<Self>, consumer: Consumer) -> Reservation {
        Reservation {
            pool: self.clone(),
            consumer,
            bytes: 0,
        }
    }

    /// Waits for room, unless the bytes exceed the whole pool. The caller must hold no lock and no other reservation, for
    /// which others might wait. Smaller reservations can overtake this one, so the caller also needs a time limit.
    pub async fn reserve(
        self: &Arc<Self>,
        consumer: Consumer,
        bytes: usize,
    ) -> Result<Reservation, PoolExhausted> {
        let mut reservation = self.reservation(consumer);
        loop {
            // From its creation on, this receives `notify_waiters`.
            let changed = self.changed.notified();
            match reservation.resize_within(bytes, self.limit()) {
                Ok(()) => return Ok(reservation),
                Err(error) if error.is_temporary() => {
                    self.awaited.fetch_add(bytes, Relaxed);
                    let _awaited = Awaited(self, bytes);
                    changed.await;
                }
                Err(error) => return Err(self.refuse(error)),
            }
        }
    }

    /// Returns the refusal of work that was given up since it would need this many bytes.
    pub fn refuse_bytes(&self, needed: usize) -> PoolExhausted {
        UNMET_DEMAND.set(needed);
        self.refuse(PoolExhausted {
            needed,
            available: self.available(),
            limit: self.limit(),
        })
    }

    #[cold]
    fn refuse(&self, error: PoolExhausted) -> PoolExhausted {
        self.refusals.fetch_add(1, Relaxed);
        self.churned.notify_one();
        error
    }

    /// Fails with the bytes in use if there is no room.
    fn take(&self, consumer: Consumer, bytes: usize, limit: usize) -> Result<(), usize> {
        let fits = |&sum: &usize| sum <= limit || MAY_OVERDRAW.get() && sum <= isize::MAX as usize;
        let add = |used: usize| used.checked_add(bytes).filter(fits);
        let before = self.used.try_update(SeqCst, SeqCst, add);
        let before = before.inspect_err(|_| UNMET_DEMAND.set(bytes))?;
        UNMET_DEMAND.set(unmet_demand().saturating_sub(bytes));
        self.used_by[consumer as usize].fetch_add(bytes, Relaxed);
        self.peak.fetch_max(before + bytes, Relaxed);
        if self.churn.fetch_add(bytes, Relaxed).saturating_add(bytes) > self.limit() / 4 {
            self.churned.notify_one();
        }
        Ok(())
    }

    fn release(&self, consumer: Consumer, bytes: usize) {
        self.used_by[consumer as usize].fetch_sub(bytes, Relaxed);
        self.used.fetch_sub(bytes, SeqCst);
        UNMET_DEMAND.set(unmet_demand().saturating_add(bytes));
        self.changed.notify_waiters();
    }
}

/// Bytes that count as awaited until this is dropped.
struct Awaited<'p>(&'p MemoryPool, usize);

impl Drop for Awaited<'_> {
    fn drop(&mut self) {
        self.0.awaited.fetch_sub(self.1, Relaxed);
    }
}

/// Bytes of a pool, which return to it when this is dropped.
#[derive(Debug)]
#[must_use = "the bytes are reserved only while this lives"]
pub struct Reservation {
    pool: Arc<MemoryPool>,
    consumer: Consumer,
    bytes: usize,
}

impl Reservation {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn pool(&self) -> &Arc<MemoryPool> {
        &self.pool
    }

    /// Adds bytes if the pool has room.
    #[inline]
    pub fn try_grow(&mut self, bytes: usize) -> Result<(), PoolExhausted> {
        self.try_resize(self.bytes.saturating_add(bytes))
    }

    /// Changes the size if the pool has room.
    #[inline]
    pub fn try_resize(&mut self, bytes: usize) -> Result<(), PoolExhausted> {
        (self.resize_within(bytes, self.pool.limit())).map_err(|error| self.pool.refuse(error))
    }

    /// Changes the size even beyond the limit: for shrinking, and for memory that exists and cannot be refused.
    #[inline]
    pub fn resize(&mut self, bytes: usize) {
        (self.resize_within(bytes, usize::MAX)).expect("existing memory fits the address space");
    }

    /// Changes the size unless it exceeds the whole pool, for work that can't wait for room.
    pub fn try_overdraw(&mut self, bytes: usize) -> Result<(), PoolExhausted> {
        if bytes > self.pool.limit() {
            return self.try_resize(bytes);
        }
        self.resize(bytes);
        Ok(())
    }

    #[inline]
    fn resize_within(&mut self, bytes: usize, limit: usize) -> Result<(), PoolExhausted> {
        let (held, wanted) = (whole_steps(self.bytes), whole_steps(bytes));
        if wanted > held {
            let taken = self.pool.take(self.consumer, wanted - held, limit);
            taken.map_err(|used| PoolExhausted {
                needed: bytes,
                available: limit.saturating_sub(used - held),
                limit,
            })?;
        } else if wanted < held {
            self.pool.release(self.consumer, held - wanted);
        }
        self.bytes = bytes;
        Ok(())
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.resize(0);
    }
}

#[inline]
fn whole_steps(bytes: usize) -> usize {
    bytes - bytes % STEP_BYTES
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt;

    use super::*;

    const MIB: usize = 1 << 20;

    fn pool_with_reply(limit: usize, reply_bytes: usize) -> (Arc<MemoryPool>, Reservation) {
        let pool = MemoryPool::unlimited();
        pool.set_limit(limit);
        let mut reply = pool.reservation(Consumer::Reply);
        reply.resize(reply_bytes);
        (pool, reply)
    }

    #[test]
    fn a_refusal_says_what_was_needed_and_changes_nothing() {
        let (pool, reply) = pool_with_reply(4 * MIB, 2 * MIB);
        let mut rows = pool.reservation(Consumer::Query);
        rows.try_grow(MIB).unwrap();
        let error = rows.try_grow(2 * MIB).unwrap_err();
        assert_eq!((error.needed, error.available), (3 * MIB, 2 * MIB));
        assert!(!rows.try_grow(usize::MAX).unwrap_err().is_temporary());
        assert_eq!((rows.bytes(), pool.used_by(Consumer::Query)), (MIB, MIB));
        drop((rows, reply));
        assert_eq!((pool.used(), pool.peak(), pool.refusals()), (0, 3 * MIB, 2));
    }

    #[test]
    fn small_reservations_and_shrinking_succeed_in_an_overdrawn_pool() {
        let (pool, mut reply) = pool_with_reply(MIB, 3 * MIB);
        let mut small = pool.reservation(Consumer::Command);
        assert_eq!(small.try_grow(STEP_BYTES - 1), Ok(()));
        assert!(small.try_grow(1).is_err());
        assert_eq!(reply.try_resize(2 * MIB), Ok(()));
    }

    #[test]
    fn the_demand_of_a_refused_command_includes_its_other_reservations() {
        let (pool, reply) = pool_with_reply(4 * MIB, 3 * MIB);
        let mut rows = pool.reservation(Consumer::Command);
        let overdraft = Overdraft::allow();
        rows.try_grow(2 * MIB).unwrap();
        drop(overdraft);
        rows.try_grow(MIB).unwrap_err();
        drop((rows, reply));
        assert_eq!(unmet_demand(), 6 * MIB);
    }

    #[test]
    fn a_reservation_waits_only_while_it_may_still_fit() {
        let (pool, reply) = pool_with_reply(4 * MIB, 3 * MIB);
        let mut smaller = pin!(pool.reserve(Consumer::Command, 2 * MIB));
        let mut larger = pin!(pool.reserve(Consumer::Command, 4 * MIB));
        assert!(larger.as_mut().now_or_never().is_none());
        pool.set_limit(3 * MIB);
        assert!(larger.now_or_never().unwrap().is_err());
        assert!(smaller.as_mut().now_or_never().is_none());
        drop(reply);
        assert_eq!(smaller.now_or_never().unwrap().unwrap().bytes(), 2 * MIB);
    }
}
