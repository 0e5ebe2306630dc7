//! The markers at the start of a payload that state the time of its change.
//!
//! Versions never fall, so after a clock was set back they are ahead of it. A change whose version does not tell its time
//! therefore states it. Being part of the payload, that time goes wherever the change goes.

use coterie_protocol::Version;

const TIME: u8 = 27;
const SET_BACK: u8 = 28;

/// The time markers of a payload. All times are Unix milliseconds.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Timing {
    /// The time at which its effects find keys expired; `None` if that is the time of their version at the leader.
    pub time_ms: Option<u64>,
    /// The time that the partition had reached, if the change sets it back. All that had expired by then is removed first.
    pub set_back_from_ms: Option<u64>,
}

impl Timing {
    /// Returns what a change with a version has to state about its time.
    #[inline]
    pub fn of_change(version: Version, time_ms: u64) -> Timing {
        Timing {
            time_ms: (version.millis() != time_ms).then_some(time_ms),
            set_back_from_ms: None,
        }
    }

    /// Returns the markers of a payload, and the rest of it.
    #[inline]
    pub fn split(payload: &[u8]) -> (Timing, &[u8]) {
        match take(TIME, payload) {
            None => (Timing::default(), payload),
            Some((time_ms, rest)) => {
                let set_back = take(SET_BACK, rest);
                let timing = Timing {
                    time_ms: Some(time_ms),
                    set_back_from_ms: set_back.map(|it| it.0),
                };
                (timing, set_back.map_or(rest, |it| it.1))
            }
        }
    }

    #[inline]
    pub fn of(payload: &[u8]) -> Timing {
        Timing::split(payload).0
    }

    /// Returns the time of a change that has this version at its leader.
    pub fn time_or(self, leader: Version) -> u64 {
        self.time_ms.unwrap_or(leader.millis())
    }

    /// Begins a payload.
    #[inline]
    pub fn encode(self, out: &mut Vec<u8>) {
        debug_assert!(self.time_ms.is_some() || self.set_back_from_ms.is_none());
        for (tag, time_ms) in [(TIME, self.time_ms), (SET_BACK, self.set_back_from_ms)] {
            if let Some(time_ms) = time_ms {
                out.push(tag);
                out.extend_from_slice(&time_ms.to_le_bytes());
            }
        }
    }
}

#[inline]
fn take(tag: u8, bytes: &[u8]) -> Option<(u64, &[u8])> {
    let (time, rest) = bytes.strip_prefix(&[tag])?.split_first_chunk()?;
    Some((u64::from_le_bytes(*time), rest))
}
