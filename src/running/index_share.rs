//! Decides how much of `maxmemory` is kept for the indexes, which shrink only some time after an eviction.

use coterie_config::Config;
use coterie_executor::node::Node;

/// Number of updates for which the indexer is awaited. Long queries or a steady backlog could hold it up for ever.
const WAITS_MAX: usize = 50;

#[derive(Default)]
pub(super) struct IndexShare {
    index_bytes: u64,
    /// The share in force, while it counts on evictions to shrink the indexes.
    provisional: Option<u64>,
    /// Whether the last update has used up the indexes' sizes.
    needs_sizes: bool,
    waits: usize,
}

impl IndexShare {
    /// Computes it, and puts it in force.
    pub fn update(&mut self, node: &Node, config: &Config) {
        let has_sizes =
            self.waits == WAITS_MAX || node.indexes.indexer.get().is_none_or(|it| it.has_sizes());
        self.waits = if has_sizes { 0 } else { self.waits + 1 };
        let indexes = node.index_bytes();
        let others = node.fixed_overhead(config);
        let share = node.index_share(config, others);
        // Indexes that still hold evicted keys would have more keys evicted for the same excess.
        let may_hold_evicted = !has_sizes || indexes < self.index_bytes;
        let kept = match self.provisional {
            Some(earlier) if may_hold_evicted => earlier.min(share),
            _ => share,
        };
        self.index_bytes = indexes;
        self.provisional = (share < indexes).then_some(kept);
        self.needs_sizes = has_sizes && self.provisional.is_some();
        node.set_overhead(others + kept);
    }

    /// Has the indexes measured again. To be called once the keys above the limit are evicted.
    pub fn note_evicted(&mut self, node: &Node) {
        if let Some(indexer) = node.indexes.indexer.get()
            && std::mem::take(&mut self.needs_sizes)
        {
            indexer.request_sizes();
        }
    }
}
