//! Decides how much of `maxmemory` is not available for data.

use std::collections::VecDeque;
use std::sync::atomic::Ordering::Relaxed;

use crate::config::Config;
use crate::node::Node;

/// Number of recent measurements, of which the lowest counts. This ignores short peaks, such as the copies of a large
/// value while it is written.
const LOOKS: usize = 5;

#[derive(Default)]
pub(super) struct Overhead {
    /// The latest measurements, without the indexes.
    seen: VecDeque<u64>,
    index_bytes: u64,
    /// The part of `maxmemory` that was kept for the indexes.
    index_share: u64,
}

impl Overhead {
    /// Measures it, and puts it in force.
    pub fn update(&mut self, node: &Node, config: &Config) {
        let indexes = node.indexes.live_bytes.load(Relaxed) as u64;
        (self.seen).push_front(node.measure_overhead().saturating_sub(indexes));
        self.seen.truncate(LOOKS);
        let others = self.seen.iter().copied().min().unwrap_or(0);
        let room = config.maxmemory.saturating_sub(others);
        let data = node.engine.store().allocated_bytes() as u64;
        self.index_share = match node.eviction(config).is_some_and(|it| it.policy.evicts()) {
            true => self.share_under_eviction(room, data, indexes),
            false => indexes,
        };
        self.index_bytes = indexes;
        node.set_overhead(others + self.index_share);
    }

    /// An evicted key takes its part of the indexes with it, so both have to shrink by the same factor.
    fn share_under_eviction(&self, room: u64, data: u64, indexes: u64) -> u64 {
        let factor = (room as f64 / (data + indexes) as f64).min(1.0);
        let share = (indexes as f64 * factor) as u64;
        // Indexes that shrink may have yet to hear of keys that are gone.
        match indexes < self.index_bytes {
            true => share.min(self.index_share),
            false => share,
        }
    }
}
