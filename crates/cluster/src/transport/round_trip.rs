//! Estimates the round trip of the network. Pings also wait behind frames and for busy threads, so the shortest counts.

use std::time::Duration;

use coterie_protocol::NodeId;

use super::Transport;

/// Number of pings for each estimate.
const SAMPLES: u32 = 32;

#[derive(Default)]
pub(super) struct RoundTrip {
    pub estimate: Option<Duration>,
    shortest: Option<Duration>,
    samples: u32,
}

impl RoundTrip {
    pub fn note(&mut self, time: Duration) {
        self.shortest = Some(self.shortest.map_or(time, |it| it.min(time)));
        self.samples = (self.samples + 1) % SAMPLES;
        if self.samples == 0 {
            self.estimate = self.shortest.take();
        }
    }
}

impl Transport {
    /// Returns the measured round trip to a peer; `None` until enough pings are answered.
    pub fn measured_round_trip(&self, peer: NodeId) -> Option<Duration> {
        self.link(peer)?
            .session()?
            .network_round_trip
            .lock()
            .estimate
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_pings_are_ignored_and_a_longer_path_is_not() {
        let mut round_trip = RoundTrip::default();
        for ms in [5, 80] {
            (0..SAMPLES).for_each(|it| round_trip.note(Duration::from_millis(ms) * (1 + it % 9)));
            assert_eq!(round_trip.estimate, Some(Duration::from_millis(ms)));
        }
    }
}
