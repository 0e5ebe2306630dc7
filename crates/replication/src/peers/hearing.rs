//! How steadily a peer is heard. Over a lossy path, connections stand still again and again.

use std::time::Duration;

use tokio::time::Instant;

/// Shorter pauses don't count: nodes that connect to each other at the same time close one connection.
const NOTED_AFTER: Duration = Duration::from_millis(15);
/// A node that has been heard for longer without a pause is steady.
const STEADY_AFTER: Duration = Duration::from_secs(2);
/// The same for one that was fickle. Otherwise, a node that pauses whenever it leads would lead again and again.
const STEADY_AGAIN_AFTER: Duration = Duration::from_secs(20);
/// Number of pauses, between which it was not steady, from which a node is fickle.
const FICKLE_PAUSES: u32 = 3;

/// Pauses in which a peer was not heard.
#[derive(Default)]
pub struct Hearing {
    /// Whether it was ever heard. The time before is no pause.
    is_known: bool,
    /// When the present pause began.
    since: Option<Instant>,
    /// The end of the latest pause, as far as it is known.
    last: Option<Instant>,
    /// Whether it was told that the present pause is a long one.
    is_told: bool,
    /// Whether the present pause is one of those that count.
    is_counted: bool,
    /// Number of pauses since it was last steady.
    pauses: u32,
}

impl Hearing {
    /// Notes whether the peer is heard. To be called now and then.
    pub fn note(&mut self, is_heard: bool, now: Instant) {
        self.is_known |= is_heard;
        if is_heard {
            self.since = None;
            self.is_told = false;
            self.is_counted = false;
            if self.is_steady(now) {
                self.pauses = 0;
            }
            return;
        }
        let is_long = self.pause(now) >= NOTED_AFTER;
        self.since.get_or_insert(now);
        if is_long && self.is_known {
            self.pauses += u32::from(!std::mem::replace(&mut self.is_counted, true));
            self.last = Some(now);
        }
    }

    /// Returns for how long it has not been heard.
    pub fn pause(&self, now: Instant) -> Duration {
        self.since.map_or(Duration::ZERO, |since| now - since)
    }

    /// Returns whether the present pause has become longer than this, once for each pause.
    pub fn is_news(&mut self, limit: Duration, now: Instant) -> bool {
        let is_long = self.pause(now) > limit;
        is_long && !std::mem::replace(&mut self.is_told, is_long)
    }

    /// Returns whether it was heard all the time lately.
    pub fn is_steady(&self, now: Instant) -> bool {
        let needed = match self.is_fickle() {
            true => STEADY_AGAIN_AFTER,
            false => STEADY_AFTER,
        };
        self.last.is_none_or(|last| now - last > needed)
    }

    /// Returns whether there was one pause after the other.
    pub(crate) fn is_fickle(&self) -> bool {
        self.pauses >= FICKLE_PAUSES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_long_pause_makes_nobody_fickle_and_a_steady_time_ends_it() {
        let begun = Instant::now();
        let at = |ms| begun + Duration::from_millis(ms);
        let mut hearing = Hearing::default();
        hearing.note(false, at(0));
        assert!(hearing.is_steady(at(0)), "it was not there yet");
        hearing.note(true, at(0));
        for ms in (0..5000).step_by(100) {
            hearing.note(false, at(ms));
        }
        assert_eq!(hearing.pause(at(5000)), Duration::from_secs(5));
        let limit = Duration::from_secs(4);
        assert!(hearing.is_news(limit, at(5000)) && !hearing.is_news(limit, at(5000)));
        assert!(!hearing.is_steady(at(5000)) && !hearing.is_fickle());
        for ms in [5000, 5200] {
            hearing.note(true, at(ms));
            assert!(!hearing.is_fickle());
            hearing.note(false, at(ms + 80));
            hearing.note(false, at(ms + 100));
        }
        assert!(hearing.is_fickle());
        hearing.note(true, at(7000));
        assert!(hearing.is_fickle() && hearing.pause(at(7000)) == Duration::ZERO);
        hearing.note(true, at(25_200));
        assert!(!hearing.is_steady(at(25_200)));
        hearing.note(true, at(25_400));
        assert!(hearing.is_steady(at(25_400)) && !hearing.is_fickle());
    }
}
