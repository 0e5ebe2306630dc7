//! The latency monitor: operations that took longer than `latency-monitor-threshold`.
//!
//! Events have Redis' names (<https://redis.io/docs/latest/operate/oss_and_stack/management/optimization/latency-monitor/>):
//! `command` and `fast-command` for commands, `expire-cycle` for the removal of expired keys. The waits of
//! replies, which Redis does not have, end in `-wait`.

use std::collections::{BTreeMap, VecDeque};

use coterie_base::lock::Mutex;

/// Number of samples kept of each event, at most one per second.
const SAMPLES_MAX: usize = 160;

/// Event of commands that may take long.
pub const COMMAND: &str = "command";
/// Event of commands that take constant or logarithmic time.
pub const FAST_COMMAND: &str = "fast-command";
/// Event of one run of the task that removes expired keys.
pub const EXPIRE_CYCLE: &str = "expire-cycle";
/// Event of replies that wait for the node that executes their requests.
pub const FORWARDING_WAIT: &str = "forwarding-wait";
/// Event of replies that wait for replicas.
pub const QUORUM_WAIT: &str = "quorum-wait";
/// Event of replies that wait for this node's disk.
pub const DISK_WAIT: &str = "disk-wait";

/// Longest latency of an event within one second.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Spike {
    /// Unix seconds.
    pub at: u64,
    /// Milliseconds.
    pub latency_ms: u64,
}

/// History of one event.
#[derive(Clone, Debug, Default)]
pub struct Event {
    /// Latencies above the threshold, oldest first; never empty.
    pub spikes: VecDeque<Spike>,
    /// Highest latency since the event was reset, in milliseconds.
    pub max_ms: u64,
}

/// History of every event, by name.
#[derive(Default)]
pub struct LatencyMonitor(Mutex<BTreeMap<&'static str, Event>>);

impl LatencyMonitor {
    /// Records an event that took longer than the threshold.
    pub fn note(&self, event: &'static str, now_ms: u64, latency_ms: u64) {
        let mut events = self.0.lock();
        let event = events.entry(event).or_default();
        event.max_ms = event.max_ms.max(latency_ms);
        let at = now_ms / 1000;
        match event.spikes.back_mut() {
            Some(last) if last.at == at => last.latency_ms = last.latency_ms.max(latency_ms),
            _ => {
                if event.spikes.len() == SAMPLES_MAX {
                    event.spikes.pop_front();
                }
                event.spikes.push_back(Spike { at, latency_ms });
            }
        }
    }

    /// Returns the history of every event, by name.
    pub fn events(&self) -> BTreeMap<&'static str, Event> {
        self.0.lock().clone()
    }

    /// Returns the history of one event.
    pub fn event(&self, name: &[u8]) -> Option<Event> {
        let name = str::from_utf8(name).ok()?;
        self.0.lock().get(name).cloned()
    }

    /// Deletes the history of an event. Returns whether there was one.
    pub fn reset(&self, name: &[u8]) -> bool {
        str::from_utf8(name).is_ok_and(|name| self.0.lock().remove(name).is_some())
    }

    /// Deletes the history of all events. Returns how many there were.
    pub fn reset_all(&self) -> usize {
        std::mem::take(&mut *self.0.lock()).len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_spike_a_second_and_a_bounded_history() {
        let monitor = LatencyMonitor::default();
        for second in 0..200 {
            monitor.note(COMMAND, second * 1000, 10);
            monitor.note(COMMAND, second * 1000 + 900, 20 + second);
            monitor.note(COMMAND, second * 1000 + 950, 5);
        }
        let event = monitor.event(b"command").unwrap();
        assert_eq!(event.spikes.len(), SAMPLES_MAX);
        assert_eq!(event.max_ms, 219);
        assert_eq!(event.spikes.front().map(|spike| spike.at), Some(40));
        let last = event.spikes.back().copied();
        assert_eq!(
            last,
            Some(Spike {
                at: 199,
                latency_ms: 219
            })
        );
        assert!(monitor.reset(b"command") && !monitor.reset(b"command"));
    }
}
