//! When and how often keys are used: the 24 bits behind `maxmemory-policy`, `OBJECT IDLETIME` and `FREQ`.
//!
//! Under an LRU policy they are seconds modulo 2^24; under an LFU policy 16 bits of minutes and an 8-bit
//! logarithmic counter, as Redis keeps them (<https://redis.io/docs/latest/develop/reference/eviction/>).

const LRU_MASK: u32 = (1 << 24) - 1;
/// Initial LFU counter of a new key: high enough that it is not evicted first.
const LFU_INITIAL: u32 = 5;
/// Another thread's batch may have used a key this much later than a clock's time. The key must not seem the oldest then.
const AHEAD_MINUTES: u32 = 10;

/// Computes access bits for a batch of commands that share one time.
#[derive(Clone, Copy, Debug)]
pub struct AccessClock {
    now_ms: u64,
    lfu: Option<LfuSettings>,
}

/// `lfu-log-factor` and `lfu-decay-time`.
#[derive(Clone, Copy, Debug)]
pub struct LfuSettings {
    /// How slowly the counter grows: an access raises a counter `c` with probability 1 / ((c - 5) · factor + 1).
    pub log_factor: u32,
    /// Minutes without access that lower the counter by one; 0 disables the decay.
    pub decay_minutes: u32,
}

/// Returns the time as LRU access bits: seconds modulo 2^24.
pub fn lru_clock(now_ms: u64) -> u32 {
    (now_ms / 1000) as u32 & LRU_MASK
}

impl AccessClock {
    /// Creates the clock of one batch; `lfu` is given under an LFU policy.
    pub fn new(now_ms: u64, lfu: Option<LfuSettings>) -> Self {
        AccessClock { now_ms, lfu }
    }

    /// Whether the bits hold an access counter (LFU policies) instead of the time of the last access.
    pub fn counts_uses(&self) -> bool {
        self.lfu.is_some()
    }

    fn seconds(&self) -> u32 {
        lru_clock(self.now_ms)
    }

    fn minutes(&self) -> u32 {
        (self.now_ms / 60_000) as u32 & 0xffff
    }

    /// Returns the bits of a new entry.
    pub(crate) fn initial(&self) -> u32 {
        match self.lfu {
            None => self.seconds(),
            Some(_) => self.minutes() << 8 | LFU_INITIAL,
        }
    }

    /// Returns the bits of an entry after one more access.
    #[inline]
    pub fn touched(&self, access: u32) -> u32 {
        match self.lfu {
            None => self.seconds(),
            Some(lfu) => self.counted(access, lfu),
        }
    }

    #[inline(never)]
    fn counted(&self, access: u32, lfu: LfuSettings) -> u32 {
        let mut counter = self.frequency(access);
        if counter < 255 {
            let base = counter.saturating_sub(LFU_INITIAL);
            let odds = 1.0 / f64::from(base * lfu.log_factor + 1);
            if rand::random::<f64>() < odds {
                counter += 1;
            }
        }
        self.minutes() << 8 | counter
    }

    /// Returns the bits of an entry that was last accessed this many seconds ago (LRU policies).
    pub fn idle_for(&self, seconds: u64) -> u32 {
        self.seconds().wrapping_sub(seconds as u32) & LRU_MASK
    }

    /// Returns the bits of an entry with this access counter (LFU policies).
    pub fn used(&self, counter: u8) -> u32 {
        self.minutes() << 8 | u32::from(counter)
    }

    /// Returns the seconds since the last access (LRU policies), which wrap around after 194 days.
    pub fn idle_seconds(&self, access: u32) -> u32 {
        self.seconds().wrapping_sub(access) & LRU_MASK
    }

    /// Returns the access counter after decay (LFU policies).
    pub fn frequency(&self, access: u32) -> u32 {
        let Some(lfu) = self.lfu else { return 0 };
        let counter = access & 0xff;
        if lfu.decay_minutes == 0 {
            return counter;
        }
        let elapsed = self.minutes().wrapping_sub(access >> 8) & 0xffff;
        if elapsed > 0xffff - AHEAD_MINUTES {
            return counter;
        }
        counter.saturating_sub(elapsed / lfu.decay_minutes)
    }

    /// Whether the last access was in the last ten seconds or, under an LFU policy, in this minute.
    pub fn is_recent(&self, access: u32) -> bool {
        match self.lfu {
            None => self.idle_seconds(access) <= 10,
            Some(_) => access >> 8 == self.minutes(),
        }
    }

    /// Returns the eviction priority of an entry: larger values are evicted first.
    pub fn coldness(&self, access: u32) -> u64 {
        match self.lfu {
            None if self.idle_seconds(access) > LRU_MASK - 60 * AHEAD_MINUTES => 0,
            None => self.idle_seconds(access).into(),
            Some(_) => 255 - u64::from(self.frequency(access)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_time_survives_the_wrap() {
        let wrap = 1u64 << 24;
        let before = AccessClock::new((wrap - 5) * 1000, None);
        let after = AccessClock::new((wrap + 7) * 1000, None);
        assert_eq!(after.idle_seconds(before.initial()), 12);
    }

    #[test]
    fn a_use_in_a_later_batch_does_not_make_a_key_cold() {
        let lfu = LfuSettings {
            log_factor: 10,
            decay_minutes: 1,
        };
        for lfu in [None, Some(lfu)] {
            let [early, late] = [599_999, 600_000].map(|ms| AccessClock::new(ms, lfu));
            assert_eq!(
                early.coldness(late.initial()),
                late.coldness(late.initial())
            );
        }
    }

    #[test]
    fn frequency_grows_with_use_and_decays() {
        let settings = LfuSettings {
            log_factor: 10,
            decay_minutes: 1,
        };
        let clock = AccessClock::new(600_000, Some(settings));
        let mut access = clock.initial();
        for _ in 0..10_000 {
            access = clock.touched(access);
        }
        assert!(clock.frequency(access) > LFU_INITIAL);
        let later = AccessClock::new(600_000 + 300 * 60_000, Some(settings));
        assert_eq!(later.frequency(access), 0);
    }
}
