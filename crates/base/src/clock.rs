//! Wall-clock time that tests and simulations can replace.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use tokio::time::MissedTickBehavior;

/// A source of Unix time in milliseconds.
#[derive(Clone, Debug, Default)]
pub enum Clock {
    /// System time.
    #[default]
    System,
    /// System time, shifted by this many milliseconds.
    Offset(i64),
    /// A time in milliseconds that stands still until it is set.
    Manual(Arc<AtomicU64>),
    /// System time, which does not follow a jump away from the time of other nodes.
    Steady(Arc<Steady>),
}

/// A smaller step of the system's clock is no jump.
const JUMP_US: u64 = 100_000;

/// State of [`Clock::Steady`]. Time in a partition never goes back, so one write of a leader whose clock has jumped ahead
/// would expire its locks, and then nothing for as long as the jump.
#[derive(Debug, Default)]
pub struct Steady {
    /// Shift of the system time, for tests.
    pub offset_ms: AtomicI64,
    /// Unix time at which the machine started, by the last time that was agreed with, in microseconds; 0 if none was.
    booted_us: AtomicU64,
}

impl Steady {
    fn system_micros(&self) -> u64 {
        system_micros(self.offset_ms.load(Ordering::Relaxed))
    }

    fn now_micros(&self, uptime_ns: Option<u64>) -> u64 {
        let (system, booted) = (self.system_micros(), self.booted_us.load(Ordering::Relaxed));
        if booted == 0 {
            return system;
        }
        let expected = booted + uptime_ns.unwrap_or_else(now_ns) / 1000;
        match system.abs_diff(expected) > JUMP_US {
            true => expected,
            false => system,
        }
    }

    fn agree(&self, checked_ms: u64) {
        let (uptime, system) = (now_ns() / 1000, self.system_micros());
        // Otherwise the clock has jumped since it was checked, or the process stood still.
        if system.abs_diff(checked_ms * 1000) < JUMP_US / 10 {
            self.booted_us
                .store(system.saturating_sub(uptime), Ordering::Relaxed);
        }
    }
}

impl Clock {
    /// Milliseconds since the Unix epoch.
    pub fn now_ms(&self) -> u64 {
        self.now_ms_with(None)
    }

    /// The same for a caller that may have just read [`now_ns`], which spares a steady clock that reading.
    pub fn now_ms_with(&self, uptime_ns: Option<u64>) -> u64 {
        match self {
            Clock::System | Clock::Offset(_) => self.now_micros() / 1000,
            Clock::Manual(now) => now.load(Ordering::Relaxed),
            Clock::Steady(steady) => steady.now_micros(uptime_ns) / 1000,
        }
    }

    /// Microseconds since the Unix epoch.
    pub fn now_micros(&self) -> u64 {
        match self {
            Clock::System => system_micros(0),
            Clock::Offset(offset_ms) => system_micros(*offset_ms),
            Clock::Manual(now) => now.load(Ordering::Relaxed) * 1000,
            Clock::Steady(steady) => steady.now_micros(None),
        }
    }

    /// Returns the time to compare with other nodes, jumps included, in milliseconds.
    pub fn unchecked_ms(&self) -> u64 {
        match self {
            Clock::Steady(steady) => steady.system_micros() / 1000,
            other => other.now_ms(),
        }
    }

    /// Follows the system's time again: there is no other node to agree with.
    pub fn go_alone(&self) {
        if let Clock::Steady(steady) = self {
            steady.booted_us.store(0, Ordering::Relaxed);
        }
    }

    /// Notes that another node agrees with this reading of [`Clock::unchecked_ms`].
    pub fn agree(&self, checked_ms: u64) {
        if let Clock::Steady(steady) = self {
            steady.agree(checked_ms);
        }
    }
}

fn system_micros(offset_ms: i64) -> u64 {
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH);
    let micros = elapsed.map_or(0, |elapsed| elapsed.as_micros() as u64);
    micros.saturating_add_signed(offset_ms.saturating_mul(1000))
}

/// Returns the time since the machine was started, in nanoseconds. It never jumps, and goes on while the machine sleeps.
pub fn now_ns() -> u64 {
    #[cfg(feature = "testing")]
    if let Some(now) = crate::test_hooks::simulated::uptime_ns() {
        return now;
    }
    let now = crate::system::calls().uptime();
    now.tv_sec as u64 * 1_000_000_000 + now.tv_nsec as u64
}

/// Returns the CPU time that the current thread has used.
pub fn thread_cpu_time() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// Returns an interval whose ticks are aligned with all others of the same period, so that a thread with many of them
/// wakes up once for all. Missed ticks are skipped.
pub fn ticks(period: Duration) -> tokio::time::Interval {
    let mut ticks = tokio::time::interval_at(next_aligned(period).into(), period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    ticks
}

/// Waits for the next of the [`ticks`] with this period.
pub async fn next_tick(period: Duration) {
    tokio::time::sleep_until(next_aligned(period).into()).await;
}

fn next_aligned(period: Duration) -> Instant {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    #[cfg(feature = "testing")]
    if let Some(now) = crate::test_hooks::simulated::now() {
        return now + period;
    }
    let (start, now) = (*START, Instant::now());
    let passed = (now - start).as_nanos() % period.as_nanos().max(1);
    now + (period - Duration::from_nanos(passed as u64))
}
