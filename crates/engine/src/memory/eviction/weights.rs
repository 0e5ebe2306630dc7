//! Chooses the table for a sample in proportion to its keys, since one hash tag or database can have most of them.

use coterie_protocol::{DatabaseId, PartitionId};

/// Counting locks every partition, so a count serves for this long, or until this fraction of the keys may have been replaced.
const VALID_MS: u64 = 100;
const VALID_DIVISOR: usize = 16;

/// A database of a partition, with the number of its keys that could be evicted.
#[derive(Clone, Copy)]
pub(super) struct Table {
    pub partition: PartitionId,
    pub database: DatabaseId,
    pub keys: usize,
}

/// A recent count of the keys.
#[derive(Default)]
pub(super) struct Weights {
    /// Each table with the number of keys before it.
    tables: Vec<(usize, Table)>,
    keys: usize,
    counted_ms: u64,
    draws: usize,
}

impl Weights {
    pub fn new(now_ms: u64) -> Self {
        Weights {
            counted_ms: now_ms,
            ..Weights::default()
        }
    }

    pub fn add(&mut self, table: Table) {
        if table.keys > 0 {
            self.tables.push((self.keys, table));
            self.keys += table.keys;
        }
    }

    pub fn is_empty(&self) -> bool {
        self.keys == 0
    }

    /// Returns the table of a random key; `None` if there is none, or the count is outdated.
    pub fn draw(&mut self, now_ms: u64) -> Option<Table> {
        if self.draws * VALID_DIVISOR >= self.keys || now_ms.abs_diff(self.counted_ms) > VALID_MS {
            return None;
        }
        self.draws += 1;
        let rank = rand::random_range(0..self.keys);
        let after = self.tables.partition_point(|(before, _)| *before <= rank);
        Some(self.tables[after - 1].1)
    }
}
