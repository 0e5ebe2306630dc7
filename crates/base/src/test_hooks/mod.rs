//! Test hooks: the sockets, threads, randomness and limits that tests replace.
//!
//! Tokio's `select!` and `watch` are among them because they choose at random, and stable tokio takes no seed.
//!
//! Without the feature `testing`, these are the originals. Cargo also enables that feature in the server that integration
//! tests start, so each replacement must behave like its original until a unit test or a simulation turns it on.

#[cfg(feature = "testing")]
pub mod simulated;
#[cfg(feature = "testing")]
mod socket;
#[cfg(feature = "testing")]
pub mod unit_tests;
#[cfg(feature = "testing")]
pub mod watch;

pub use crate::{inject_bug, select};
#[cfg(not(feature = "testing"))]
pub use {
    rand::random_range,
    tokio::net::TcpStream,
    tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf},
    tokio::sync::watch,
};
#[cfg(feature = "testing")]
pub use {
    simulated::{batch_limit, has_fast_path, has_threads, preempt, random_range},
    socket::{OwnedReadHalf, OwnedWriteHalf, TcpStream},
    unit_tests::is_unit_test,
};

/// Returns whether work may go to other threads.
#[cfg(not(feature = "testing"))]
#[inline]
pub const fn has_threads() -> bool {
    true
}

/// A way that a simulation can close, so that small requests take the one for large requests.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FastPath {
    /// All participants of a distributed transaction vote at once.
    ParallelCommit,
    /// The replica of a group waits for all that it lacks in one batch.
    WholeReplay,
}

/// Returns whether a fast path may be taken.
#[cfg(not(feature = "testing"))]
#[inline]
pub const fn has_fast_path(_: FastPath) -> bool {
    true
}

/// Marks a place where a simulation lets other tasks run.
#[cfg(not(feature = "testing"))]
#[inline]
pub async fn preempt() {}

/// Returns the size at which a batch ends.
#[cfg(not(feature = "testing"))]
#[inline]
pub const fn batch_limit(bytes: usize) -> usize {
    bytes
}

/// Returns whether this process runs the unit tests of a crate.
#[cfg(not(feature = "testing"))]
#[inline]
pub const fn is_unit_test() -> bool {
    false
}

/// Returns whether a test has asked for the portable variants of system calls.
#[inline]
pub fn wants_portable_calls() -> bool {
    static IS_WANTED: std::sync::LazyLock<bool> = std::sync::LazyLock::new(|| {
        std::env::var_os("COTERIE_TEST_PORTABLE").is_some_and(|value| value == "1")
    });
    cfg!(feature = "testing") && *IS_WANTED
}

/// A size limit that is smaller in unit tests, so that little data reaches it.
#[derive(Clone, Copy)]
pub struct Limit {
    usual: usize,
    in_unit_tests: usize,
}

impl Limit {
    /// Creates a limit with the value that it has in a server.
    pub const fn new(usual: usize) -> Limit {
        Limit {
            usual,
            in_unit_tests: usual,
        }
    }

    /// Lowers the value for unit tests.
    pub const fn in_unit_tests(self, in_unit_tests: usize) -> Limit {
        assert!(in_unit_tests <= self.usual);
        Limit {
            in_unit_tests,
            ..self
        }
    }

    /// Returns a multiple of this limit.
    pub const fn times(self, factor: usize) -> Limit {
        Limit::new(self.usual * factor).in_unit_tests(self.in_unit_tests * factor)
    }

    /// Returns the value in this process.
    #[inline(always)]
    pub fn get(self) -> usize {
        match is_unit_test() {
            true => self.in_unit_tests,
            false => self.usual,
        }
    }

    /// Returns a bound of the value in any process.
    pub const fn largest(self) -> usize {
        self.usual
    }
}

/// Breaks a rule if a simulation has injected this bug, to show that it would be found.
#[cfg(feature = "testing")]
#[macro_export]
macro_rules! inject_bug {
    ($bug:ident, $wrong:expr) => {
        if $crate::test_hooks::simulated::is_injected(
            $crate::test_hooks::simulated::InjectedBug::$bug,
        ) {
            $wrong;
        }
    };
}

/// Expands to nothing: only builds for tests have injected bugs.
#[cfg(not(feature = "testing"))]
#[macro_export]
macro_rules! inject_bug {
    ($bug:ident, $wrong:expr) => {};
}

/// Tokio's `select!`. In a simulation, the first of the ready branches wins.
#[cfg(feature = "testing")]
#[macro_export]
macro_rules! select {
    ($($branches:tt)*) => {
        if $crate::test_hooks::has_threads() {
            tokio::select! { $($branches)* }
        } else {
            tokio::select! { biased; $($branches)* }
        }
    };
}

/// Tokio's `select!`.
#[cfg(not(feature = "testing"))]
#[macro_export]
macro_rules! select {
    ($($branches:tt)*) => { tokio::select! { $($branches)* } };
}
