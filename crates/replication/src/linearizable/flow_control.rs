//! Keeps a healthy follower from falling far behind a faster one, since a failover waits until it has caught up.
//!
//! Commits need only the faster follower, so under full load nothing else bounds the other's lag. The stream to the faster one
//! therefore pauses, which delays commits and so slows the clients. Only speed depends on this.

use std::collections::VecDeque;
use std::time::Duration;

use coterie_disk::wal::LogOffset;
use tokio::time::Instant;

use crate::wire::leases::Fitness;
use crate::{Peer, Peers};

/// Lag that a follower may have, besides its round trip.
const LAG_MAX: Duration = Duration::from_millis(10);
/// A follower that lags by this much in spite of the pauses is too slow to be waited for.
const GIVEN_UP_AFTER: Duration = Duration::from_secs(1);
/// A follower with fewer unacknowledged bytes catches up at once, however late it is.
const BACKLOG_BYTES: usize = 256 << 10;
/// A stream pauses for at most half of each such period.
const PERIOD: Duration = Duration::from_millis(20);
/// Length of one pause, and the resolution of lags.
const TICK: Duration = Duration::from_millis(1);

/// The flow control of the stream to one peer.
#[derive(Default)]
pub(crate) struct FlowControl {
    /// What the peer had acknowledged at recent times when another one had a backlog.
    progress: VecDeque<(Instant, LogOffset)>,
    period_began: Option<Instant>,
    /// Whether the stream has gone on in this period. On a busy machine, one pause may outlast a period.
    has_resumed: bool,
}

impl FlowControl {
    /// Returns until when the stream to a peer pauses for the others. `distance` is the configured round trip.
    pub fn pause(&mut self, peers: &Peers, peer: &Peer, distance: Duration) -> Option<Instant> {
        let peers = peers.load();
        let backlogged = peers.iter().filter(|other| {
            other.linearizable.under_way() >= BACKLOG_BYTES
                && other.index != peer.index
                && other.lacks.is_empty()
                && other.is_live()
                && other.health().fitness == Fitness::Fit
        });
        let round_trip = |other: &Peer| Duration::from_micros(other.health().round_trip_us.into());
        let mut others = backlogged
            .map(|it| (it.linearizable.acknowledged(), round_trip(it).max(distance)))
            .peekable();
        others.peek().filter(|_| peer.lacks.is_empty())?;
        self.pause_at(Instant::now(), peer.linearizable.acknowledged(), others)
    }

    /// The same, given what the peer has acknowledged, and for each of the others also its round trip.
    fn pause_at(
        &mut self,
        now: Instant,
        acknowledged: LogOffset,
        mut others: impl Iterator<Item = (LogOffset, Duration)>,
    ) -> Option<Instant> {
        if self.progress.back().is_none_or(|(at, _)| now - *at >= TICK) {
            self.progress.push_back((now, acknowledged));
        }
        while self
            .progress
            .get(1)
            .is_some_and(|(at, _)| now - *at >= GIVEN_UP_AFTER)
        {
            self.progress.pop_front();
        }
        let lag = |offset| {
            let passed = self.progress.partition_point(|(_, own)| *own <= offset);
            self.progress
                .get(passed)
                .map_or(Duration::ZERO, |(at, _)| now - *at)
        };
        if !others.any(|(offset, round_trip)| {
            (LAG_MAX + round_trip..GIVEN_UP_AFTER).contains(&lag(offset))
        }) {
            return None;
        }
        self.period_began
            .take_if(|began| self.has_resumed && now - *began >= PERIOD);
        self.has_resumed = now - *self.period_began.get_or_insert(now) >= PERIOD / 2;
        (!self.has_resumed).then(|| now + TICK)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lets one follower apply 100 bytes in each tick without a pause, and another `speed` bytes in every tick. Returns the
    /// throughput of the last second, and the most ticks that the other would have needed to catch up.
    fn run(speed: u64) -> (u64, u64) {
        let (mut control, start) = (FlowControl::default(), Instant::now());
        let (mut fast, mut slow, mut before, mut worst) = (0, 0, 0, 0);
        for tick in 1..=5000 {
            let other = std::iter::once((LogOffset::from_u64(slow), Duration::ZERO));
            let pause = control.pause_at(start + TICK * tick, LogOffset::from_u64(fast), other);
            fast += pause.map_or(100, |_| 0);
            slow = fast.min(slow + speed);
            worst = worst.max((fast - slow) / speed);
            if tick == 4000 {
                before = fast;
            }
        }
        ((fast - before) / 1000, worst)
    }

    #[test]
    fn a_slower_follower_stays_near_and_sets_the_pace() {
        for speed in [60, 80, 95, 100] {
            let (throughput, lag) = run(speed);
            assert!(
                throughput + 5 >= speed && lag <= 20,
                "{speed}: {throughput}, {lag}"
            );
        }
    }

    #[test]
    fn a_stream_that_wakes_up_late_goes_on() {
        let (mut control, start) = (FlowControl::default(), Instant::now());
        let pauses = [0u32, 2, 4].map(|periods| {
            let other = std::iter::once((LogOffset::ZERO, Duration::ZERO));
            control
                .pause_at(start + PERIOD * periods, LogOffset::MAX, other)
                .is_some()
        });
        assert_eq!(pauses, [false, true, false]);
    }

    #[test]
    fn a_far_slower_follower_is_left_behind() {
        assert_eq!(run(20).0, 100);
    }
}
