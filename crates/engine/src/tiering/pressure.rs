//! Back pressure: spilling begins a little below the memory limit, and writers wait above it.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use coterie_store::Account;
use tokio::sync::Notify;

use super::waker::ThreadWaker;
use super::{Spilled, Tiering};
use crate::Engine;

/// Stands for no limit, and for not being stuck.
const NONE: u64 = u64::MAX;
/// Pause of a blocked writer while spilling waits for a lock or a checkpoint.
const BUSY_PAUSE: Duration = Duration::from_millis(5);
/// A follower may exceed its memory limit by one part in this many, and at least by these bytes, since a leader with the same
/// limit reaches it a little later.
const EXCESS_FRACTION: u64 = 8;
const EXCESS_BYTES_MIN: u64 = 16 << 20;

pub(super) struct Pressure {
    used: Account,
    memory: AtomicU64,
    /// The part of `memory` that is not available for data.
    overhead: AtomicU64,
    /// The memory that was in use when spilling last failed to help.
    stuck_at: AtomicU64,
    pub spiller: ThreadWaker,
    changed: Notify,
    pub waits: AtomicU64,
}

/// Returns how far below a limit spilling begins.
pub(super) fn margin(limit: u64) -> u64 {
    (limit / 32).clamp(4 << 10, 64 << 20)
}

impl Pressure {
    pub fn new(used: Account) -> Self {
        Pressure {
            used,
            memory: AtomicU64::new(NONE),
            overhead: AtomicU64::new(0),
            stuck_at: AtomicU64::new(NONE),
            spiller: ThreadWaker::default(),
            changed: Notify::new(),
            waits: AtomicU64::new(0),
        }
    }

    pub(crate) fn set_memory(&self, bytes: Option<u64>) {
        self.memory.store(bytes.unwrap_or(NONE), Relaxed);
        self.set_stuck(None);
        self.spiller.wake();
    }

    /// Returns the limit for the memory of the data.
    pub fn limit(&self) -> u64 {
        (self.memory.load(Relaxed)).saturating_sub(self.overhead.load(Relaxed))
    }

    pub fn used(&self) -> u64 {
        self.used.bytes() as u64
    }

    /// Returns by how much the data may grow within this much memory.
    pub(crate) fn room_below(&self, memory: u64) -> u64 {
        memory.saturating_sub(self.used() + self.overhead.load(Relaxed))
    }

    /// Returns whether values should be spilled.
    pub(crate) fn is_high(&self) -> bool {
        let limit = self.limit();
        self.used() + margin(limit) > limit
    }

    /// Notes at how much memory spilling has failed to help, or that it helps. Writers then look again.
    pub(crate) fn set_stuck(&self, used: Option<u64>) {
        self.stuck_at.store(used.unwrap_or(NONE), Relaxed);
        self.changed.notify_waiters();
    }

    /// Returns whether spilling can't help. That finding lapses when the data grows or shrinks, so that no write is refused
    /// because of earlier data.
    #[inline]
    pub fn is_stuck(&self) -> bool {
        let stuck_at = self.stuck_at.load(Relaxed);
        if stuck_at == NONE {
            return false;
        }
        let holds = self.used().abs_diff(stuck_at) <= 2 * margin(stuck_at);
        if !holds {
            // A newer finding stays.
            let _ = (self.stuck_at).compare_exchange(stuck_at, NONE, Relaxed, Relaxed);
        }
        holds
    }

    /// Wakes the spiller if it has work. Returns whether writers have to wait for it.
    pub fn check(&self) -> bool {
        if self.is_stuck() || !self.is_high() {
            return false;
        }
        self.spiller.wake();
        self.used() > self.limit()
    }
}

impl Tiering {
    /// Returns whether memory is above its limit, and spilling will change that.
    #[inline]
    pub fn must_wait(&self) -> bool {
        self.is_on() && self.pressure.check()
    }

    /// Returns whether spilling keeps the memory limit. Otherwise `maxmemory-policy` has to.
    #[inline]
    pub fn keeps_limit(&self) -> bool {
        self.is_on() && !self.pressure.is_stuck()
    }

    /// Returns whether values can't be spilled for lack of disk space.
    pub fn is_full(&self) -> bool {
        self.is_full.load(Relaxed)
    }

    /// Returns whether that has let the data grow well beyond the memory limit.
    #[inline]
    pub fn is_overfull(&self) -> bool {
        self.is_full() && {
            let memory = self.pressure.memory.load(Relaxed);
            self.pressure.used().saturating_sub(memory)
                > EXCESS_BYTES_MIN.max(memory / EXCESS_FRACTION)
        }
    }

    /// Sets how many bytes of the memory limit are not available for data.
    pub fn set_overhead(&self, bytes: u64) {
        self.pressure.overhead.store(bytes, Relaxed);
    }
}

impl Engine {
    /// Waits until memory is below its limit, or spilling can't help.
    pub async fn wait_for_memory(&self) {
        let (tiering, pressure) = (&self.tiering, &self.tiering.pressure);
        if !tiering.must_wait() {
            return;
        }
        if !pressure.spiller.has_thread() {
            return self.block_for_memory();
        }
        pressure.waits.fetch_add(1, Relaxed);
        loop {
            let changed = pressure.changed.notified();
            if !tiering.must_wait() {
                return;
            }
            changed.await;
        }
    }

    /// The same for a thread that may block and holds no partition. It spills values itself.
    pub fn block_for_memory(&self) {
        while self.tiering.must_wait() {
            if self.spill_some() == Spilled::Busy {
                std::thread::sleep(BUSY_PAUSE);
            }
        }
    }
}
