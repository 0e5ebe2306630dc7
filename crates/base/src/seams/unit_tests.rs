//! Tells the lower crates that the process runs unit tests, which `cfg(test)` does only within the tested crate.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

static IS_UNIT_TEST: AtomicBool = AtomicBool::new(false);

/// Returns whether this process runs the unit tests of a crate.
#[inline]
pub fn is_unit_test() -> bool {
    IS_UNIT_TEST.load(Relaxed)
}

/// Turns on the small limits. It must precede all tests, because data that was built with other limits is invalid.
pub extern "C" fn begin() {
    IS_UNIT_TEST.store(true, Relaxed);
}

/// Makes [`is_unit_test`] true before the first test of the crate that has this line.
#[macro_export]
macro_rules! unit_tests {
    () => {
        // SAFETY: the C runtime calls the functions in this section before `main`. This one ignores their arguments, and
        // needs nothing of Rust's runtime.
        #[used]
        #[unsafe(link_section = ".init_array")]
        static BEGIN_UNIT_TESTS: extern "C" fn() = $crate::seams::unit_tests::begin;

        #[test]
        fn unit_tests_have_the_small_limits() {
            assert_eq!($crate::seams::Limit::new(9).in_unit_tests(2).get(), 2);
        }
    };
}
