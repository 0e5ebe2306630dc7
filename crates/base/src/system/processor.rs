//! Processor time of the process.

use std::mem::MaybeUninit;

/// Processor times in seconds.
#[derive(Clone, Copy, Default)]
pub struct Times {
    /// Outside the kernel.
    pub user: f64,
    /// In the kernel.
    pub system: f64,
}

impl Times {
    /// Returns the times of all threads together.
    pub fn of_process() -> Times {
        Times::of(libc::RUSAGE_SELF)
    }

    /// Returns the times of the child processes that have ended.
    pub fn of_children() -> Times {
        Times::of(libc::RUSAGE_CHILDREN)
    }

    /// Returns the times of the main thread, which are 0 if the system doesn't tell.
    pub fn of_main_thread() -> Times {
        super::calls().main_thread_times().unwrap_or_default()
    }

    fn of(who: libc::c_int) -> Times {
        let mut usage = MaybeUninit::<libc::rusage>::zeroed();
        // SAFETY: the call fills the structure, which consists of integers and stays zeroed if it fails (getrusage(2)).
        let usage = unsafe {
            libc::getrusage(who, usage.as_mut_ptr());
            usage.assume_init()
        };
        let seconds = |time: libc::timeval| time.tv_sec as f64 + time.tv_usec as f64 / 1e6;
        Times {
            user: seconds(usage.ru_utime),
            system: seconds(usage.ru_stime),
        }
    }
}

#[cfg(test)]
mod tests {
    use rustix::time::{ClockId, clock_gettime};

    use super::*;

    #[test]
    fn the_times_of_the_process_add_up_to_its_clock() {
        let clock = || {
            let now = clock_gettime(ClockId::ProcessCPUTime);
            now.tv_sec as f64 + now.tv_nsec as f64 / 1e9
        };
        while clock() < 0.1 {}
        let (before, times, after) = (clock(), Times::of_process(), clock());
        assert!((before - 0.05..after + 0.05).contains(&(times.user + times.system)));
    }
}
