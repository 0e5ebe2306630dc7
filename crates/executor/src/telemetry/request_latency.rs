//! The latency of requests as their clients feel it: until the reply is final, and divided into phases.
//!
//! Only the node that a client is connected to times its requests, so each counts once in a cluster.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use coterie_base::histogram::Histogram;
use thread_local::ThreadLocal;

use super::latency::{DISK_WAIT, FORWARDING_WAIT, QUORUM_WAIT};
use crate::node::Node;

/// A phase in the duration of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Phase {
    /// Its own work and that of the requests before it, and the waits for locks and threads.
    Execution,
    /// The wait for a leader, and for all that other nodes do with the request.
    Forwarding,
    /// The wait for replicas to acknowledge a write, or to confirm a read.
    Quorum,
    /// The wait for this node's write-ahead log or disk tier.
    Disk,
}

impl Phase {
    pub const ALL: [Phase; 4] = [
        Phase::Execution,
        Phase::Forwarding,
        Phase::Quorum,
        Phase::Disk,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Phase::Execution => "execution",
            Phase::Forwarding => "forwarding",
            Phase::Quorum => "quorum",
            Phase::Disk => "disk",
        }
    }

    /// Returns its event in the latency monitor. Execution has those of its commands.
    fn event(self) -> Option<&'static str> {
        match self {
            Phase::Execution => None,
            Phase::Forwarding => Some(FORWARDING_WAIT),
            Phase::Quorum => Some(QUORUM_WAIT),
            Phase::Disk => Some(DISK_WAIT),
        }
    }
}

/// The durations of many requests, or of one of their phases.
#[derive(Default)]
pub struct Durations {
    pub histogram: Histogram,
    nanoseconds: AtomicU64,
}

impl Durations {
    /// Returns their sum.
    pub fn nanoseconds(&self) -> u64 {
        self.nanoseconds.load(Relaxed)
    }

    #[inline]
    fn record(&self, nanoseconds: u64, requests: u64) {
        self.histogram.record_many(nanoseconds, requests);
        (self.nanoseconds).fetch_add(nanoseconds.saturating_mul(requests), Relaxed);
    }

    fn add(&self, other: &Durations) {
        for (bound, count) in other.histogram.counts() {
            self.histogram.record_many(bound, count);
        }
        self.nanoseconds.fetch_add(other.nanoseconds(), Relaxed);
    }

    fn reset(&self) {
        self.histogram.reset();
        self.nanoseconds.store(0, Relaxed);
    }
}

/// The histograms of one thread. Cores would contend for shared buckets.
#[derive(Default)]
struct Shard {
    /// Requests with no other phase than execution. They are the usual ones, and are recorded only here.
    immediate: Durations,
    /// The other requests, and their phases.
    delayed: Durations,
    phases: [Durations; Phase::ALL.len()],
}

/// The latencies of all requests of a node's clients.
#[derive(Default)]
pub struct RequestLatency(ThreadLocal<Box<Shard>>);

impl RequestLatency {
    /// Returns the durations of whole requests.
    pub fn total(&self) -> Durations {
        let sum = Durations::default();
        for shard in &self.0 {
            sum.add(&shard.immediate);
            sum.add(&shard.delayed);
        }
        sum
    }

    /// Returns the durations of a phase, of those requests that had it.
    pub fn of(&self, phase: Phase) -> Durations {
        let sum = Durations::default();
        for shard in &self.0 {
            sum.add(&shard.phases[phase as usize]);
            if phase == Phase::Execution {
                sum.add(&shard.immediate);
            }
        }
        sum
    }

    pub(crate) fn reset(&self) {
        for shard in &self.0 {
            let all = [&shard.immediate, &shard.delayed].into_iter();
            all.chain(&shard.phases).for_each(Durations::reset);
        }
    }
}

/// Times requests that have arrived together. A later one has also waited for the phases of the earlier ones.
///
/// While it is stopped, as it always is for requests of the server itself, it reads no clock.
#[derive(Clone, Copy, Default)]
pub struct Timer {
    /// The node's ticks at the end of the last phase; `None` while it is stopped.
    since: Option<u64>,
    nanoseconds: [u64; Phase::ALL.len()],
    /// Number of requests that are executed, but not recorded yet.
    requests: u64,
}

impl Timer {
    /// Forgets the phases so far, because the next requests have just arrived.
    #[inline]
    pub fn restart(&mut self) {
        self.nanoseconds = Default::default();
    }

    /// Goes on from this reading of the node's ticks. The time before it belongs to no phase.
    #[inline]
    pub fn resume(&mut self, ticks: u64) {
        self.since = Some(ticks);
    }

    /// Adds the time up to this reading of the node's ticks to a phase.
    #[inline]
    pub fn lap_at(&mut self, node: &Node, phase: Phase, ticks: u64) {
        if let Some(since) = &mut self.since {
            let began = std::mem::replace(since, ticks);
            self.nanoseconds[phase as usize] += node.ticks.delta_as_nanos(began, ticks);
        }
    }

    /// Adds the time until now to a phase.
    #[inline]
    pub fn lap(&mut self, node: &Node, phase: Phase) {
        if self.since.is_some() {
            self.lap_at(node, phase, node.ticks.raw());
        }
    }

    /// Adds the time until now to a phase, or with `None` leaves it out.
    pub fn lap_or_skip(&mut self, node: &Node, phase: Option<Phase>) {
        match phase {
            Some(phase) => self.lap(node, phase),
            None => self.since = self.since.map(|_| node.ticks.raw()),
        }
    }

    /// Divides the time until now between two phases, of which the second has lasted for at most this long.
    pub(crate) fn lap_both(&mut self, node: &Node, first: Phase, second: (Phase, Duration)) {
        let before = self.nanoseconds[first as usize];
        self.lap(node, first);
        let both = self.nanoseconds[first as usize] - before;
        let moved = both.min(second.1.as_nanos().try_into().unwrap_or(u64::MAX));
        self.nanoseconds[first as usize] -= moved;
        self.nanoseconds[second.0 as usize] += moved;
    }

    pub(crate) fn is_running(&self) -> bool {
        self.since.is_some()
    }

    /// Counts executed requests.
    #[inline]
    pub fn count(&mut self, requests: usize) {
        self.requests += requests as u64;
    }

    /// Records the executed requests, whose replies are final now, and stops.
    #[inline]
    pub fn stop(&mut self, node: &Node) {
        if self.is_running() && self.requests > 0 {
            self.lap(node, Phase::Execution);
            let shard = node.statistics.request_latency.0.get_or_default();
            match self.nanoseconds {
                [execution, 0, 0, 0] => shard.immediate.record(execution, self.requests),
                _ => self.record_delayed(node, shard),
            }
        }
        (self.since, self.requests) = (None, 0);
    }

    fn record_delayed(&self, node: &Node, shard: &Shard) {
        (shard.delayed).record(self.nanoseconds.iter().sum(), self.requests);
        for (phase, nanoseconds) in Phase::ALL.into_iter().zip(self.nanoseconds) {
            if nanoseconds > 0 {
                shard.phases[phase as usize].record(nanoseconds, self.requests);
            }
            let milliseconds = nanoseconds / 1_000_000;
            if milliseconds > 0
                && let Some(event) = phase.event()
                && (1..=milliseconds).contains(&node.config.load().latency_monitor_threshold)
            {
                node.latency.note(event, node.now_ms(), milliseconds);
            }
        }
    }
}
