//! The state of the link that carries changes from a primary region to its standby.

use coterie_base::clock::Clock;
use coterie_base::lock::Mutex;
use coterie_base::test_hooks::watch;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio::time::Instant;

/// Age in milliseconds from which the last progress adds to the lag, and from which the link counts as down.
const STALE_MS: u64 = 500;
const DOWN_MS: u64 = 5000;

/// All nodes of a standby know it, and the primary's node that sends. Times are Unix milliseconds.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct LinkStatus {
    /// The link and the generation that it is about.
    pub pairing: Option<(u64, u64)>,
    pub is_up: bool,
    /// Whether the standby can be promoted.
    pub is_complete: bool,
    pub copied_partitions: u16,
    /// The standby has all that the primary had committed at this time; 0 before its first complete copy.
    pub applied_until_ms: u64,
    /// When that was last reported.
    pub heard_ms: u64,
    pub lag_ms: Option<u64>,
    pub bytes: u64,
    pub uncompressed_bytes: u64,
    /// Number of whole copies of partitions that have begun.
    pub resets: u64,
    /// Why the last link ended, unless another works.
    pub error: Option<String>,
}

/// At the primary, the last barrier that a link has brought, and when it first did.
#[derive(Default)]
pub struct HeardBarrier(Mutex<Option<(u64, Instant)>>);

impl HeardBarrier {
    pub fn hear(&self, number: u64) {
        let mut last = self.0.lock();
        if last.is_none_or(|(known, _)| known != number) {
            *last = Some((number, Instant::now()));
        }
    }

    pub fn last(&self) -> Option<(u64, Instant)> {
        *self.0.lock()
    }
}

#[derive(Default)]
struct Barriers {
    /// Whether this node has a link to the primary.
    is_running: bool,
    last: u64,
    passed: u64,
}

pub struct RegionLink {
    clock: Clock,
    status: Mutex<LinkStatus>,
    barriers: watch::Sender<Barriers>,
    /// Wakes the link for a new barrier.
    pub has_barrier: Notify,
}

impl RegionLink {
    pub fn new(clock: Clock) -> Self {
        RegionLink {
            clock,
            status: Mutex::default(),
            barriers: watch::Sender::new(Barriers::default()),
            has_barrier: Notify::new(),
        }
    }

    pub fn status(&self) -> LinkStatus {
        let (mut status, now_ms) = (self.status.lock().clone(), self.clock.now_ms());
        let age_ms = now_ms.saturating_sub(status.heard_ms);
        status.is_up &= age_ms < DOWN_MS;
        let at_ms = if status.is_up && age_ms < STALE_MS {
            status.heard_ms
        } else {
            now_ms
        };
        status.lag_ms =
            (status.applied_until_ms > 0).then(|| at_ms.saturating_sub(status.applied_until_ms));
        status
    }

    pub fn update(&self, update: impl FnOnce(&mut LinkStatus)) {
        update(&mut self.status.lock());
    }

    /// Forgets the status of another link or generation.
    pub fn begin(&self, pairing: Option<(u64, u64)>) {
        let mut status = self.status.lock();
        if status.pairing != pairing {
            *status = LinkStatus {
                pairing,
                ..LinkStatus::default()
            };
        }
    }

    /// Counts a frame by its size on the wire, and that of its items.
    pub fn count(&self, bytes: usize, items_bytes: usize) {
        let mut status = self.status.lock();
        status.bytes += bytes as u64;
        status.uncompressed_bytes += bytes.max(items_bytes) as u64;
    }

    pub fn set_running(&self, is_running: bool) {
        self.barriers.send_modify(|it| it.is_running = is_running);
    }

    /// Waits until all is applied that the primary has committed so far. Returns `false` once this node has no link.
    pub async fn barrier(&self) -> bool {
        let (mut number, mut changes) = (0, self.barriers.subscribe());
        self.barriers.send_modify(|it| {
            it.last += 1;
            number = it.last;
        });
        self.has_barrier.notify_one();
        let is_over = changes
            .wait_for(|it| it.passed >= number || !it.is_running)
            .await
            .is_ok();
        is_over && self.barriers.borrow().passed >= number
    }

    pub fn last_barrier(&self) -> u64 {
        self.barriers.borrow().last
    }

    pub fn pass_barrier(&self, number: u64) {
        if self.barriers.borrow().passed < number {
            self.barriers.send_modify(|it| it.passed = number);
        }
    }
}
