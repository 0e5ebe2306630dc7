//! Decides how much of `maxmemory` is not available for data.

use std::collections::VecDeque;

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
        let indexes = node.index_bytes();
        (self.seen).push_front(node.measure_overhead().saturating_sub(indexes));
        self.seen.truncate(LOOKS);
        let others = self.seen.iter().copied().min().unwrap_or(0);
        let share = node.index_share(config, others);
        // Indexes that shrink may have yet to hear of keys that are gone.
        self.index_share = match indexes < self.index_bytes {
            true => share.min(self.index_share),
            false => share,
        };
        self.index_bytes = indexes;
        node.set_overhead(others + self.index_share);
    }
}
