//! Slows the clocks and timeouts of a process that preloads this library, for `coterie-bench --instructions`.
//!
//! Under Valgrind, leases and time limits would otherwise fire fifty times as often for each request. libfaketime has no
//! switch for a running process that is cheap enough: its own instructions would outnumber those of a `GET`.
#![cfg(target_os = "linux")]

mod schedule;

use std::ffi::{CStr, c_int, c_long, c_void};
use std::sync::atomic::{AtomicPtr, Ordering::Relaxed};

use libc::{clockid_t, epoll_event, pthread_cond_t, pthread_mutex_t, timespec};

use schedule::Schedule;

/// Returns the address of the C library's function. A lock could call one of those below.
fn resolve(name: &CStr, address: &AtomicPtr<c_void>) -> *mut c_void {
    if address.load(Relaxed).is_null() {
        // SAFETY: the name ends with a null byte.
        address.store(
            unsafe { libc::dlsym(libc::RTLD_NEXT, name.as_ptr()) },
            Relaxed,
        );
    }
    address.load(Relaxed)
}

/// Calls the function that one of ours replaces. The arguments must have its types.
macro_rules! original {
    ($name:literal: $signature:ty, $($argument:expr),+) => {{
        static ADDRESS: AtomicPtr<c_void> = AtomicPtr::new(std::ptr::null_mut());
        std::mem::transmute::<*mut c_void, $signature>(resolve($name, &ADDRESS))($($argument),+)
    }};
}

type ClockGettime = unsafe extern "C" fn(clockid_t, *mut timespec) -> c_int;
type ClockNanosleep =
    unsafe extern "C" fn(clockid_t, c_int, *const timespec, *mut timespec) -> c_int;
type CondTimedwait =
    unsafe extern "C" fn(*mut pthread_cond_t, *mut pthread_mutex_t, *const timespec) -> c_int;
type EpollWait = unsafe extern "C" fn(c_int, *mut epoll_event, c_int, c_int) -> c_int;
type Syscall = unsafe extern "C" fn(c_long, ...) -> c_long;

#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(clock: clockid_t, time: *mut timespec) -> c_int {
    // SAFETY: the caller keeps the contract of clock_gettime(2), and a success has written the time.
    unsafe {
        let status = original!(c"clock_gettime": ClockGettime, clock, time);
        if status == 0 {
            *time = Schedule::get().slow_time(clock, *time);
        }
        status
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn clock_nanosleep(
    clock: clockid_t,
    flags: c_int,
    time: *const timespec,
    left: *mut timespec,
) -> c_int {
    // SAFETY: the caller keeps the contract of clock_nanosleep(2).
    unsafe {
        let time = match flags & libc::TIMER_ABSTIME {
            0 => Schedule::get().real_duration(*time),
            _ => Schedule::get().real_deadline(*time),
        };
        let status = original!(c"clock_nanosleep": ClockNanosleep, clock, flags, &time, left);
        if let (libc::EINTR, 0, Some(left)) = (status, flags & libc::TIMER_ABSTIME, left.as_mut()) {
            *left = Schedule::get().slow_duration(*left);
        }
        status
    }
}

/// jemalloc's background threads wait here.
#[unsafe(no_mangle)]
unsafe extern "C" fn pthread_cond_timedwait(
    condition: *mut pthread_cond_t,
    mutex: *mut pthread_mutex_t,
    deadline: *const timespec,
) -> c_int {
    // SAFETY: the caller keeps the contract of pthread_cond_timedwait(3).
    unsafe {
        let deadline = Schedule::get().real_deadline(*deadline);
        original!(c"pthread_cond_timedwait": CondTimedwait, condition, mutex, &deadline)
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn epoll_wait(
    epoll: c_int,
    events: *mut epoll_event,
    count: c_int,
    milliseconds: c_int,
) -> c_int {
    // A negative time is no limit, and stays negative.
    let milliseconds = milliseconds.saturating_mul(Schedule::get().factor());
    // SAFETY: the caller keeps the contract of epoll_wait(2).
    unsafe { original!(c"epoll_wait": EpollWait, epoll, events, count, milliseconds) }
}

/// Rust's locks and channels wait here, on a futex. On x86-64 and AArch64, variadic integers are passed like these fixed ones.
#[unsafe(no_mangle)]
unsafe extern "C" fn syscall(
    number: c_long,
    a: c_long,
    operation: c_long,
    c: c_long,
    timeout: *const timespec,
    e: c_long,
    f: c_long,
) -> c_long {
    let may_wait = number == libc::SYS_futex && !timeout.is_null();
    // SAFETY: the caller keeps the contract of its system call. By futex(2), these two operations take a time or null.
    unsafe {
        let real = match operation as c_int & libc::FUTEX_CMD_MASK {
            libc::FUTEX_WAIT if may_wait => Some(Schedule::get().real_duration(*timeout)),
            libc::FUTEX_WAIT_BITSET if may_wait => Some(Schedule::get().real_deadline(*timeout)),
            _ => None,
        };
        let timeout = real.as_ref().map_or(timeout, std::ptr::from_ref);
        original!(c"syscall": Syscall, number, a, operation, c, timeout, e, f)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::{Duration, Instant};

    use super::*;

    fn real_now() -> Duration {
        let mut now = timespec::default();
        // SAFETY: the call writes only to `now`.
        unsafe { original!(c"clock_gettime": ClockGettime, libc::CLOCK_MONOTONIC, &mut now) };
        Duration::new(now.tv_sec as u64, now.tv_nsec as u32)
    }

    /// The test's own program has the functions above in place of the C library's.
    #[test]
    fn waits_last_until_the_slow_clock_has_reached_their_end() {
        const WAIT: Duration = Duration::from_millis(1);
        Schedule::get().begin(libc::CLOCK_MONOTONIC, real_now());
        let (_sender, receiver) = mpsc::channel::<()>();
        let waits: [&dyn Fn(); 3] = [
            &|| std::thread::sleep(WAIT),
            &|| std::thread::park_timeout(WAIT),
            &|| assert!(receiver.recv_timeout(WAIT).is_err()),
        ];
        for wait in waits {
            let (real, slow) = (real_now(), Instant::now());
            wait();
            let (slow, real) = (slow.elapsed(), real_now() - real);
            assert!(slow >= WAIT && slow * 49 <= real, "{slow:?} in {real:?}");
        }
    }
}
