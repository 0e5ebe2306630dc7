//! Common setup of the tests that kill a server again and again.

use coterie_harness::{Options, Program, seed};
use rand::SeedableRng;
use rand::rngs::StdRng;

/// Returns a seed, which it prints so that a failure can be repeated, and a random generator with this seed.
pub fn seeded() -> (u64, StdRng) {
    let seed = seed();
    println!("to repeat: COTERIE_TEST_SEED={seed}");
    (seed, StdRng::seed_from_u64(seed))
}

/// Returns options with small segments, so that kills hit segment changes and checkpoints, too.
pub fn options(durability: &'static str) -> Options {
    Options::new(Program::Subject)
        .durability(durability)
        .flag("log-segment-size", "1mb")
        .flag("checkpoint-log-size", "6mb")
}
