//! Seeds of random tests, so that a failure can be repeated.

/// Returns the seed of a test's random choices: `COTERIE_TEST_SEED` if it is set, or else a new one.
pub fn seed() -> u64 {
    match std::env::var("COTERIE_TEST_SEED") {
        Ok(text) => text.parse().expect("COTERIE_TEST_SEED is a number"),
        Err(_) => rand::random(),
    }
}
