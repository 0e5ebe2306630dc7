//! The time of a partition, which alone decides what has expired.
//!
//! Versions only order changes. Each change has the time that its leader has logged with it ([`Timing`]), and the partition has
//! the latest of these. Any replica and any replay may remove what has expired by then, whenever it likes. The time goes back
//! only by a change that first removes all of that, so nothing that has expired comes back.

use coterie_protocol::{HybridClock, Version};

use super::Partition;
use crate::effect::Timing;

/// All times are Unix milliseconds.
#[derive(Clone, Copy)]
pub(crate) struct Time {
    /// Never beyond the time of the partition's version.
    reached_ms: u64,
    /// The time of the effects that are being applied, if their versions are ahead of it.
    pub of_change_ms: Option<u64>,
    /// Whether a leader has removed expired keys since its last change, which other replicas still have.
    pub is_untold: bool,
}

impl Time {
    pub const ZERO: Time = Time {
        reached_ms: 0,
        of_change_ms: None,
        is_untold: false,
    };

    pub fn reached(&self) -> u64 {
        self.reached_ms
    }

    #[inline]
    pub fn reach(&mut self, time_ms: u64) {
        self.reached_ms = self.reached_ms.max(time_ms);
    }

    pub fn join(&mut self, part: Time) {
        self.reach(part.reached_ms);
        self.is_untold |= part.is_untold;
    }
}

impl Partition {
    /// Returns the time that it has reached, in Unix milliseconds. A later change has an earlier one only if it sets that back, or
    /// is a long one that others have overtaken.
    #[inline]
    pub fn time(&self) -> u64 {
        self.time.reached_ms
    }

    /// Returns the time up to which it may remove keys by itself.
    pub fn expiry_time(&self) -> u64 {
        if self.is_sealed() { 0 } else { self.time() }
    }

    /// Returns whether keys have expired here since the last change.
    pub fn is_time_untold(&self) -> bool {
        self.time.is_untold
    }

    /// Notes the time of a change that this node has logged.
    #[inline]
    pub fn reach_time(&mut self, time_ms: u64) {
        self.time.reach(time_ms);
    }

    /// Replaces its time, together with all of its keys.
    pub fn restore_time(&mut self, time_ms: u64) {
        self.time.reached_ms = time_ms;
    }

    /// Sets the time for the effects of this node's next change, if their versions are ahead of it.
    #[inline]
    pub fn set_change_time(&mut self, time_ms: Option<u64>) {
        self.time.of_change_ms = time_ms;
    }

    /// Goes to the time of a logged change, before its effects are applied. A replica's `own` version of it can be ahead of
    /// the leader's, if it has had changes that were not committed.
    #[inline]
    pub fn begin_change(&mut self, own: Version, leader: Version, timing: Timing) {
        let time_ms = timing.time_or(leader);
        if let Some(from_ms) = timing.set_back_from_ms {
            self.set_time_back(from_ms, time_ms);
        }
        self.set_change_time(Timing::of_change(own, time_ms).time_ms);
        self.time.reach(time_ms);
    }

    /// Removes all that has expired by a time, unless only another region may do that.
    pub fn remove_all_expired(&mut self, time_ms: u64) {
        if !self.is_sealed() {
            self.collect_due(usize::MAX, time_ms);
        }
    }

    #[cold]
    fn set_time_back(&mut self, from_ms: u64, to_ms: u64) {
        self.remove_all_expired(from_ms);
        self.time.reached_ms = to_ms;
        // A checkpoint in progress has to start over: a replay of this change would remove its later keys.
        self.swaps += 1;
    }

    /// Returns the time at which an effect with this version finds keys expired.
    pub(crate) fn time_of(&self, version: Version) -> u64 {
        match self.is_sealed() {
            true => 0,
            false => self.time.of_change_ms.unwrap_or(version.millis()),
        }
    }

    /// Notes that something was removed because it had expired by a time.
    pub(crate) fn note_removal(&mut self, time_ms: u64) {
        note_removal((&mut self.clock, &mut self.time), time_ms);
    }
}

/// The same for a partition that is borrowed field by field. The next change is not earlier, so a replay finds it gone, too.
pub(crate) fn note_removal((clock, time): (&mut HybridClock, &mut Time), time_ms: u64) {
    clock.observe(Version::new(time_ms, 0));
    time.reach(time_ms);
}
