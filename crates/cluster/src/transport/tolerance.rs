//! Extra time that a node gives its peers, for their pauses and for their distance.
//!
//! All timeouts are chosen for machines that never pause, in one data centre, and they are tuned to each other. Those of
//! failure detection all grow by the same time, which keeps their order. Any other wait grows by `cluster-round-trip-ms`
//! for each exchange of messages that it covers.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use super::Transport;

/// Round trips from the detection of a failure to the reply of the next leader.
const FAILOVER_ROUND_TRIPS: u32 = 9;
/// A window grows by its own size with each such part of the round trip, up to a factor.
const WINDOW_STEP_MS: usize = 20;
const WINDOW_FACTOR_MAX: usize = 8;

/// Clones share the values.
#[derive(Clone, Default)]
pub(super) struct Tolerance(Arc<Milliseconds>);

#[derive(Default)]
struct Milliseconds {
    pause: AtomicU64,
    round_trip: AtomicU64,
}

impl Tolerance {
    pub(super) fn get(&self) -> Duration {
        Duration::from_millis(self.0.pause.load(Relaxed) + self.0.round_trip.load(Relaxed))
    }

    pub(super) fn round_trips(&self, count: u32) -> Duration {
        Duration::from_millis(self.0.round_trip.load(Relaxed) * u64::from(count))
    }
}

impl Transport {
    /// Sets the part of `failure-timeout-ms` above its minimum, also for connections that are open.
    pub fn set_tolerance(&self, pause: Duration) {
        (self.shared.tolerance.0.pause).store(pause.as_millis() as u64, Relaxed);
    }

    /// Sets `cluster-round-trip-ms` likewise.
    pub fn set_round_trip_ms(&self, time: u32) {
        (self.shared.tolerance.0.round_trip).store(time.into(), Relaxed);
    }

    /// Returns the time that is added to every timeout after which a peer counts as failed.
    pub fn tolerance(&self) -> Duration {
        self.shared.tolerance.get()
    }

    /// Returns the time that is added to the limit of a request, which has to outlast a failover.
    pub fn request_tolerance(&self) -> Duration {
        self.tolerance() + self.round_trips(FAILOVER_ROUND_TRIPS)
    }

    /// Returns a multiple of `cluster-round-trip-ms`.
    pub fn round_trips(&self, count: u32) -> Duration {
        self.shared.tolerance.round_trips(count)
    }

    /// Returns whether the nodes are said to be distant.
    pub fn is_stretched(&self) -> bool {
        !self.round_trips(1).is_zero()
    }

    /// Scales a limit of unacknowledged bytes, which allows only that many for each round trip.
    pub fn window(&self, local_bytes: usize) -> usize {
        let steps = self.round_trips(1).as_millis() as usize / WINDOW_STEP_MS;
        local_bytes * WINDOW_FACTOR_MAX.min(1 + steps)
    }
}
