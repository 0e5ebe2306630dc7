//! Gives nodes more time while a large value is under way, a long command runs, or a replica waits for its disk.
//!
//! The thread that answers pings also copies such a value, on every replica. Without grace, a busy machine would lose its
//! partitions over that, and the writes that it has under way with them. Only progress depends on this.

use std::time::Duration;

use coterie_base::clock::now_ns;
use coterie_base::lock::Mutex;
use coterie_cluster::transport::sending_time;
use coterie_protocol::NodeId;
use tokio::time::Instant;

use crate::wire::leases::Renewal;
use crate::{Peer, Replication};

/// Size from which copying a value is a noticeable part of the silence that is allowed anyway.
const LARGE_BYTES: usize = 4 << 20;
/// No record or reply is larger.
const BYTES_MAX: u64 = 1 << 30;
/// Copying is expected to be this many times as fast as sending.
const COPY_SPEEDUP: u32 = 4;
/// A link that is silent for much longer breaks anyway.
const SILENCE_MAX: Duration = Duration::from_millis(1600);

/// Interval at which a node says that requests are late.
pub const LATE_TOLD_EVERY: Duration = Duration::from_millis(50);
/// How long it is waited for after that.
const LATE_FOR: Duration = Duration::from_millis(400);
/// Longest time that back pressure adds to a commit. The replica's disk may hang, or the quorum lack another replica.
const BACK_PRESSURE_MAX: Duration = Duration::from_secs(30);

/// Time that a node is allowed beyond the usual limits.
#[derive(Default)]
pub struct Grace {
    /// The time for sending a large value, and when that is over in nanoseconds. It does not add up, so a frozen node is
    /// replaced also while one large value follows the other.
    sending: Mutex<(Duration, u64)>,
    /// When it last said that requests of this node are late, or a replica that it holds up its changes.
    late_at: Mutex<Option<Instant>>,
}

impl Grace {
    /// Returns the additional silence that is allowed at a time.
    pub fn at(&self, now_ns: u64) -> Duration {
        SILENCE_MAX.min(self.sending_at(now_ns) / COPY_SPEEDUP)
    }

    fn sending_at(&self, now_ns: u64) -> Duration {
        let (time, until_ns) = *self.sending.lock();
        if now_ns < until_ns {
            time
        } else {
            Duration::ZERO
        }
    }

    /// Allows for a value of this size, for as long as sending it may take.
    fn allow(&self, bytes: u64, now_ns: u64) {
        let time = sending_time(bytes.min(BYTES_MAX) as usize);
        let (until_ns, mut sending) = (now_ns + time.as_nanos() as u64, self.sending.lock());
        if until_ns > sending.1 {
            *sending = (time, until_ns);
        }
    }
}

impl Peer {
    /// Notes that it says that requests of this node are late: they take long, or wait for one that does.
    pub(crate) fn heard_of_late(&self) {
        *self.grace.late_at.lock() = Some(Instant::now());
    }

    /// Moves a deadline for its replies on as long as it says that requests are late.
    pub fn postponed(&self, deadline: Instant) -> Instant {
        let tolerance = || self.link().map_or(Duration::ZERO, |link| link.tolerance());
        let late_at = *self.grace.late_at.lock();
        late_at.map_or(deadline, |at| deadline.max(at + LATE_FOR + tolerance()))
    }

    /// Returns how much longer than the time limit its replies may take, behind large values.
    pub fn overtime(&self) -> Duration {
        self.arriving().max(self.grace.sending_at(now_ns()))
    }
}

impl Replication {
    /// Tells all nodes that this many bytes are about to be copied, if that takes long. Works from any thread.
    #[inline]
    pub fn announce(&self, bytes: usize) {
        if bytes >= LARGE_BYTES {
            self.announce_large(bytes as u64);
        }
    }

    #[cold]
    fn announce_large(&self, bytes: u64) {
        self.allow_for(bytes);
        self.announce_to_all(&Renewal::Large(bytes));
    }

    /// Tells all nodes that this one holds up the changes of another, and so the writes that they forward to it.
    pub(crate) fn announce_back_pressure(&self, sender: NodeId) {
        self.allow_for_back_pressure(sender);
        self.announce_to_all(&Renewal::BackPressure(sender));
    }

    pub(crate) fn allow_for_back_pressure(&self, sender: NodeId) {
        if let Some(peer) = self.peers.find(sender) {
            peer.heard_of_late();
        }
    }

    /// Moves a deadline for the commit of this node's changes on as long as a replica holds them up.
    pub fn postponed_commit(&self, deadline: Instant) -> Instant {
        let late_at = *self.peers.own().grace.late_at.lock();
        let until = late_at.map_or(deadline, |at| at + LATE_FOR + self.transport.tolerance());
        until.clamp(deadline, deadline + BACK_PRESSURE_MAX)
    }

    fn announce_to_all(&self, message: &Renewal) {
        let message = message.encode();
        for peer in self.peers.all().iter().skip(1) {
            // If it is lost, that node gives no grace.
            let _ = self.transport.send_datagram(peer.id, &message);
        }
    }

    /// Gives all nodes grace for a value of this size.
    pub(crate) fn allow_for(&self, bytes: u64) {
        for peer in self.peers.all().iter() {
            peer.grace.allow(bytes, now_ns());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    #[test]
    fn grace_follows_the_largest_value_and_does_not_add_up() {
        let grace = Grace::default();
        assert_eq!(grace.at(0), Duration::ZERO);
        grace.allow(40 << 20, 0);
        grace.allow(40 << 20, SECOND);
        grace.allow(10 << 20, 2 * SECOND);
        assert_eq!(grace.at(4 * SECOND).as_millis(), 1000);
        grace.allow(10 << 20, 4 * SECOND + SECOND / 2);
        assert_eq!(grace.at(5 * SECOND + SECOND / 4).as_millis(), 250);
        assert_eq!(grace.at(6 * SECOND), Duration::ZERO);
        grace.allow(u64::MAX, 6 * SECOND);
        assert_eq!(grace.at(6 * SECOND), SILENCE_MAX);
    }
}
