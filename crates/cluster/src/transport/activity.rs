//! Tracks whether a node has work, and slows its timers down while it has none. Only progress depends on this.
//!
//! A node is *busy* while it has work of its own, and tells its peers so. It is *awake* while it or a peer is busy, or
//! while a peer does not answer. Being awake is not passed on, or nodes would keep each other awake. Otherwise the node
//! is *idle*.

use std::sync::Arc;
use std::sync::atomic::AtomicU8;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use coterie_base::clock;
use tokio::sync::Notify;
use tokio::time::Interval;

/// Interval of an idle node's timers. Peers count a connection as alive for at least 750 ms after a ping.
pub const IDLE_PERIOD: Duration = Duration::from_millis(500);
/// Number of calls of [`Activity::count_down`] for which a state outlasts its cause.
const LINGER_TICKS: u8 = 50;

/// Remaining ticks of each state. Every request reads them, so they have a cache line of their own.
#[repr(align(64))]
pub struct Activity {
    busy: AtomicU8,
    awake: AtomicU8,
    woken: Notify,
}

impl Default for Activity {
    fn default() -> Self {
        Activity {
            busy: AtomicU8::new(LINGER_TICKS),
            awake: AtomicU8::new(LINGER_TICKS),
            woken: Notify::new(),
        }
    }
}

impl Activity {
    /// Notes work that depends on other nodes.
    #[inline]
    pub fn note_work(&self) {
        self.restart(&self.busy);
    }

    /// Keeps this node's timers at full speed, but not those of its peers.
    pub fn keep_awake(&self) {
        self.restart(&self.awake);
    }

    #[inline]
    fn restart(&self, ticks: &AtomicU8) {
        if ticks.load(Relaxed) != LINGER_TICKS && ticks.swap(LINGER_TICKS, Relaxed) == 0 {
            self.woken.notify_waiters();
        }
    }

    pub fn is_busy(&self) -> bool {
        self.busy.load(Relaxed) > 0
    }

    pub fn is_awake(&self) -> bool {
        self.is_busy() || self.awake.load(Relaxed) > 0
    }

    /// Lets a tick pass. Ticks are counted instead of time, so that a node that was suspended resumes in the same state.
    pub fn count_down(&self) {
        for ticks in [&self.busy, &self.awake] {
            let _at_zero = ticks.try_update(Relaxed, Relaxed, |left| left.checked_sub(1));
        }
    }

    /// Returns a timer with this period, or [`IDLE_PERIOD`] while the node is idle.
    pub fn ticks(self: &Arc<Self>, period: Duration) -> Ticks {
        Ticks {
            activity: self.clone(),
            period,
            fast: None,
        }
    }
}

/// A timer that slows down while the node is idle.
pub struct Ticks {
    activity: Arc<Activity>,
    period: Duration,
    /// Dropped while idle, since it would fire at once afterwards.
    fast: Option<Interval>,
}

impl Ticks {
    /// Waits for the next tick.
    pub async fn tick(&mut self) {
        self.tick_fast_if(false).await;
    }

    /// Waits for the next tick, at full speed even on an idle node if `is_needed`. Returns whether it has slowed down.
    pub async fn tick_fast_if(&mut self, is_needed: bool) -> bool {
        let woken = self.activity.woken.notified();
        let is_slow = !is_needed && !self.activity.is_awake();
        if is_slow {
            self.fast = None;
            tokio::select! {
                biased;
                () = clock::next_tick(IDLE_PERIOD) => return true,
                () = woken => {}
            }
        }
        let fast = self.fast.get_or_insert_with(|| clock::ticks(self.period));
        fast.tick().await;
        is_slow
    }
}
