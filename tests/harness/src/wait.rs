//! Waits for a condition, with a deadline.

use std::ops::Range;
use std::time::{Duration, Instant};

/// Longest time that a test waits for anything. Generous: it only bounds failures.
pub const DEADLINE: Duration = Duration::from_secs(90);
const POLL: Range<Duration> = Duration::from_millis(5)..Duration::from_millis(100);

/// Polls `condition` until it holds; panics with `what` when [`DEADLINE`] has passed.
pub fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let started = Instant::now();
    while !condition() {
        assert!(started.elapsed() < DEADLINE, "gave up waiting for: {what}");
        back_off(started, POLL);
    }
}

/// Pauses between two checks of a wait. They become rarer, since one `INFO` can take a server milliseconds.
pub(crate) fn back_off(started: Instant, pause: Range<Duration>) {
    std::thread::sleep((started.elapsed() / 10).clamp(pause.start, pause.end));
}
