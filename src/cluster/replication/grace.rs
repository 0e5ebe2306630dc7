//! Lets nodes be silent for longer while a large value is under way.
//!
//! The thread that answers pings also copies such a value, on every replica. Without grace, a busy machine would lose its
//! partitions over that, and the writes that it has under way with them. Only progress depends on this.

use std::time::Duration;

use super::Replication;
use super::ordered::wire::Renewal;
use crate::clock::now_ns;
use crate::cluster::transport::sending_time;
use crate::lock::Mutex;

/// Size from which copying a value is a noticeable part of the silence that is allowed anyway.
const LARGE_BYTES: usize = 4 << 20;
/// No record or reply is larger.
const BYTES_MAX: u64 = 1 << 30;
/// Copying is expected to be this many times as fast as sending.
const COPY_SPEEDUP: u32 = 4;
/// A link that is silent for much longer breaks anyway.
const SILENCE_MAX: Duration = Duration::from_millis(1600);

/// Additional silence that is allowed, and until when in nanoseconds. It does not add up, so a frozen node is replaced also
/// while one large value follows the other.
#[derive(Default)]
pub struct Grace(Mutex<(Duration, u64)>);

impl Grace {
    /// Returns the additional silence that is allowed at a time.
    pub fn at(&self, now_ns: u64) -> Duration {
        let (silence, until_ns) = *self.0.lock();
        if now_ns < until_ns {
            silence
        } else {
            Duration::ZERO
        }
    }

    /// Allows for a value of this size, for as long as sending it may take.
    fn allow(&self, bytes: u64, now_ns: u64) {
        let time = sending_time(bytes.min(BYTES_MAX) as usize);
        let silence = SILENCE_MAX.min(time / COPY_SPEEDUP);
        let (until_ns, mut grace) = (now_ns + time.as_nanos() as u64, self.0.lock());
        if until_ns > grace.1 {
            *grace = (silence, until_ns);
        }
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
        let message = Renewal::Large(bytes).encode();
        for peer in self.peers.all().iter().skip(1) {
            // If it is lost, that node gives no grace.
            let _ = self.transport.send_datagram(peer.id, &message);
        }
    }

    /// Gives all nodes grace for a value of this size.
    pub(super) fn allow_for(&self, bytes: u64) {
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
