//! The moment from which the clocks are slow, and the conversions between real and slow time.
//!
//! A cluster would take minutes to form with slow clocks, so its nodes share a file that the bench rewrites once they are
//! ready. `COTERIE_SLOW_CLOCK` names it. For each of the first eight clock IDs, it has the reading at that moment: nanoseconds
//! as an `i64` in native byte order. Until then, the moment is `i64::MAX`.

use std::ptr::{NonNull, null_mut};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

use libc::{CLOCK_MONOTONIC, CLOCK_REALTIME, clockid_t, timespec};

/// About as many times as Callgrind slows a server.
const FACTOR: i32 = 50;
const SECOND: i64 = 1_000_000_000;

#[repr(transparent)]
pub struct Schedule([AtomicI64; 8]);

impl Schedule {
    pub fn get() -> &'static Schedule {
        static UNSHARED: Schedule = Schedule([const { AtomicI64::new(i64::MAX) }; 8]);
        static SCHEDULE: LazyLock<&Schedule> = LazyLock::new(|| map().unwrap_or(&UNSHARED));
        *SCHEDULE
    }

    #[cfg(test)]
    pub fn begin(&self, clock: clockid_t, now: std::time::Duration) {
        self.0[clock as usize].store(now.as_nanos() as i64, Relaxed);
    }

    fn since(&self, clock: clockid_t) -> i64 {
        let since = usize::try_from(clock).ok().and_then(|it| self.0.get(it));
        since.map_or(i64::MAX, |it| it.load(Relaxed))
    }

    /// Returns how many times slower the clocks are now.
    pub fn factor(&self) -> i32 {
        match self.since(CLOCK_MONOTONIC) {
            i64::MAX => 1,
            _ => FACTOR,
        }
    }

    pub fn slow_time(&self, clock: clockid_t, real: timespec) -> timespec {
        let since = self.since(clock);
        match nanoseconds(real).saturating_sub(since) {
            ..=0 => real,
            passed => time(since + passed / i64::from(FACTOR)),
        }
    }

    pub fn slow_duration(&self, real: timespec) -> timespec {
        time(nanoseconds(real) / i64::from(self.factor()))
    }

    pub fn real_duration(&self, slow: timespec) -> timespec {
        time(nanoseconds(slow).saturating_mul(self.factor().into()))
    }

    pub fn real_deadline(&self, slow: timespec) -> timespec {
        // A condition variable does not tell its clock, but the two are decades apart.
        let [monotonic, unix] = [CLOCK_MONOTONIC, CLOCK_REALTIME].map(|it| self.since(it));
        let deadline = nanoseconds(slow);
        let since = std::cmp::min_by_key(monotonic, unix, |it| it.abs_diff(deadline));
        match deadline.saturating_sub(since) {
            ..=0 => slow,
            ahead => time(since.saturating_add(ahead.saturating_mul(FACTOR.into()))),
        }
    }
}

/// Maps the file, if one is named. This must not allocate, since an allocator reads the clock while it starts.
fn map() -> Option<&'static Schedule> {
    // SAFETY: no server changes its environment while it starts. The new mapping is aligned to a page and never removed. Any
    // bytes are a schedule, which is only read atomically.
    unsafe {
        let path = NonNull::new(libc::getenv(c"COTERIE_SLOW_CLOCK".as_ptr()))?;
        let file = libc::open(path.as_ptr(), libc::O_RDONLY);
        let start = libc::mmap(
            null_mut(),
            size_of::<Schedule>(),
            libc::PROT_READ,
            libc::MAP_SHARED,
            file,
            0,
        );
        assert_ne!(start, libc::MAP_FAILED, "COTERIE_SLOW_CLOCK names a file");
        libc::close(file);
        Some(&*start.cast())
    }
}

fn nanoseconds(time: timespec) -> i64 {
    (time.tv_sec.saturating_mul(SECOND)).saturating_add(time.tv_nsec)
}

fn time(nanoseconds: i64) -> timespec {
    timespec {
        tv_sec: nanoseconds / SECOND,
        tv_nsec: nanoseconds % SECOND,
    }
}
