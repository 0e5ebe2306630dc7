//! Counts the uses of an index on this node.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use coterie_search::Query;

#[derive(Default)]
pub struct Usage {
    /// The queries of this node's clients, by dialect.
    queries: [AtomicU64; 4],
    /// The commands that have named it.
    lookups: AtomicU64,
    indexing_ns: AtomicU64,
}

impl Usage {
    pub(crate) fn count_query(&self, query: &Query) {
        self.queries[usize::from(query.dialect()) - 1].fetch_add(1, Relaxed);
    }

    pub(crate) fn count_lookup(&self) {
        self.lookups.fetch_add(1, Relaxed);
    }

    pub(crate) fn count_indexing(&self, time: Duration) {
        self.indexing_ns.fetch_add(time.as_nanos() as u64, Relaxed);
    }

    pub fn queries(&self) -> [u64; 4] {
        self.queries.each_ref().map(|it| it.load(Relaxed))
    }

    pub(crate) fn indexing_time(&self) -> Duration {
        Duration::from_nanos(self.indexing_ns.load(Relaxed))
    }

    pub fn lookups(&self) -> u64 {
        self.lookups.load(Relaxed)
    }
}
