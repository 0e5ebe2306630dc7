//! Tells which peers no reply waits for. They are sent the log in larger batches, which saves both sides packets and
//! wakeups.
//!
//! A majority of three needs one peer, so the one that acknowledges second is *spare*. Only speed depends on this: a spare
//! peer gets every change at most a [`PAUSE`] later, and is spare no more once it is the first.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU8, AtomicU64};
use std::time::Duration;

use coterie_base::clock::now_ns;
use coterie_disk::wal::LogOffset;

use crate::commit::barrier::Condition;
use crate::peers::{NodeSet, Peer, Peers};

/// Time between two small batches for a spare peer. Writes wait that long if the other peer stalls.
pub(crate) const PAUSE: Duration = Duration::from_millis(4);
/// How long no peer is spare after a reply has needed one, in nanoseconds.
const NEEDED_NS: u64 = 100_000_000;
/// Number of ticks for which no acknowledgement is delayed after a wait for one.
const AWAITED_TICKS: u8 = 5;

/// See the module.
#[derive(Default)]
pub(crate) struct BatchingDelay {
    /// Spare peers among the first 64.
    spare: AtomicU64,
    needed_until_ns: AtomicU64,
    awaited_ticks: AtomicU8,
}

impl BatchingDelay {
    pub(crate) fn is_spare(&self, peer: &Peer) -> bool {
        NodeSet::from(self.spare.load(Relaxed)) & peer.bit() != 0
    }

    /// Notes that a peer has acknowledged the log up to an offset.
    pub fn acknowledged(&self, peers: &Peers, peer: &Peer, offset: LogOffset) {
        let was_faster = |other: &Peer| {
            other.index != peer.index
                && (!self.is_spare(other) && other.linearizable.acknowledged() >= offset
                    || other.linearizable.delayed_end() >= offset)
                && other.lacks.is_empty()
                && !other.linearizable.is_complete()
        };
        if !peers.load().iter().skip(1).any(|other| was_faster(other)) {
            self.spare.fetch_and(!peer.bit() as u64, Relaxed);
        } else if !self.is_spare(peer) && now_ns() > self.needed_until_ns.load(Relaxed) {
            self.spare.fetch_or(peer.bit() as u64, Relaxed);
        }
    }

    /// Returns whether anything at this node has waited for acknowledgements lately.
    pub fn is_awaited(&self) -> bool {
        self.awaited_ticks.load(Relaxed) > 0
    }

    /// Lets a tick pass at which nothing waits.
    pub(crate) fn count_down(&self) {
        let _at_zero = self
            .awaited_ticks
            .try_update(Relaxed, Relaxed, |left| left.checked_sub(1));
    }

    /// Before a wait: has delayed acknowledgements requested, and ends all pauses if it needs a spare peer.
    pub fn require(&self, peers: &Peers, conditions: &[Condition]) {
        if self.awaited_ticks.load(Relaxed) != AWAITED_TICKS
            && self.awaited_ticks.swap(AWAITED_TICKS, Relaxed) == 0
        {
            peers
                .load()
                .iter()
                .for_each(|peer| peer.linearizable.notify());
        }
        let spare = NodeSet::from(self.spare.load(Relaxed));
        let needs_one = |Condition { quorum, .. }: &Condition| {
            (quorum.members & !spare).count_ones() < quorum.need.into()
        };
        if spare != 0 && conditions.iter().any(needs_one) {
            self.needed_until_ns.store(now_ns() + NEEDED_NS, Relaxed);
            self.spare.store(0, Relaxed);
            peers
                .load()
                .iter()
                .for_each(|peer| peer.linearizable.notify());
        }
    }
}

#[cfg(test)]
mod tests {
    use coterie_protocol::NodeId;

    use super::*;
    use crate::commit::barrier::Barrier;
    use crate::routes::quorum::Quorum;

    #[test]
    fn the_slower_peer_is_spare_until_it_is_faster_or_needed() {
        let (peers, batching_delay) = (Peers::new(NodeId([0; 20])), BatchingDelay::default());
        let both = [1, 2].map(|number| peers.get_or_add(NodeId([number; 20])).unwrap());
        let spare = || both.each_ref().map(|peer| batching_delay.is_spare(peer));
        let acknowledge = |order: [usize; 2], offset| {
            for peer in order.map(|index| &both[index]) {
                peer.linearizable.acknowledge(LogOffset::from_u64(offset));
                batching_delay.acknowledged(&peers, peer, LogOffset::from_u64(offset));
            }
        };
        let require = |need| {
            let mut barrier = Barrier::default();
            barrier.add(Quorum::strict(0b111, need), LogOffset::MAX);
            batching_delay.require(&peers, barrier.conditions());
        };
        acknowledge([0, 1], 10);
        require(2);
        assert_eq!(spare(), [false, true]);
        acknowledge([1, 0], 20);
        assert_eq!(spare(), [true, false]);
        require(3);
        assert_eq!(spare(), [false, false]);
    }
}
