//! Tells the lower crates that the process runs unit tests, which `cfg(test)` does only within the tested crate.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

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

/// Returns a test's number of seeds or cases, or its size: `quick` in the default suite, and `full` in `tests/run full`.
///
/// # Panics
///
/// If `tests/scaled.txt` does not list the calling test, since its full size would never run.
pub fn quick_or_full<T>(quick: T, full: T) -> T {
    let list = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/scaled.txt");
    let list = std::fs::read_to_string(list).expect("the list of scaled tests");
    let thread = std::thread::current();
    let test = thread.name().expect("the thread of a test");
    let is_listed = list.lines().any(|filter| test.contains(filter));
    assert!(is_listed, "add {test} to tests/scaled.txt");
    match std::env::var_os("COTERIE_TEST_FULL").is_some_and(|value| value == "1") {
        true => full,
        false => quick,
    }
}

/// Makes [`is_unit_test`] true before the first test of the crate that has this line.
#[macro_export]
macro_rules! unit_tests {
    () => {
        // SAFETY: the C runtime calls the functions in this section before `main`. This one ignores their arguments, and
        // needs nothing of Rust's runtime.
        #[used]
        #[unsafe(link_section = ".init_array")]
        static BEGIN_UNIT_TESTS: extern "C" fn() = $crate::test_hooks::unit_tests::begin;

        #[test]
        fn unit_tests_have_the_small_limits() {
            assert_eq!($crate::test_hooks::Limit::new(9).in_unit_tests(2).get(), 2);
        }
    };
}
