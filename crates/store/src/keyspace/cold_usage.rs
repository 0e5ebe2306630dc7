//! Counts the stubs of a keyspace, and the bytes that they address in each file.

use std::collections::BTreeMap;

use crate::Entry;
use crate::value::stub::Summary;

/// Statistics of cold values.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct ColdTotals {
    /// Number of values on disk.
    pub keys: u64,
    /// Size of their records.
    pub stored_bytes: u64,
    /// Their size in memory.
    pub value_bytes: u64,
    /// Memory of their entries, unless they are loaded.
    pub stub_bytes: u64,
    /// Number of lost values.
    pub damaged: u64,
    /// Number of values that are compressed in memory.
    pub compressed: u64,
    pub compressed_bytes: u64,
    /// Their size before.
    pub expanded_bytes: u64,
    /// Size of the expanded copies that are kept beside them.
    pub copy_bytes: u64,
    /// Number of keys that clients have read without the disk tier.
    pub hits: u64,
    /// Number of those that came from it.
    pub misses: u64,
}

impl ColdTotals {
    /// Share of hits; 1 before the first read.
    pub fn hit_rate(&self) -> f64 {
        1.0 - self.misses as f64 / (self.hits + self.misses).max(1) as f64
    }

    /// How many times as large the values on disk are in memory; 1 if there are none.
    pub fn compression_ratio(&self) -> f64 {
        self.value_bytes.max(1) as f64 / self.stored_bytes.max(1) as f64
    }

    pub fn add(&mut self, other: ColdTotals) {
        self.keys += other.keys;
        self.stored_bytes += other.stored_bytes;
        self.value_bytes += other.value_bytes;
        self.stub_bytes += other.stub_bytes;
        self.damaged += other.damaged;
        self.compressed += other.compressed;
        self.compressed_bytes += other.compressed_bytes;
        self.expanded_bytes += other.expanded_bytes;
        self.copy_bytes += other.copy_bytes;
        self.hits += other.hits;
        self.misses += other.misses;
    }
}

/// The counters of a keyspace, from its first stub on.
#[derive(Default)]
pub(crate) struct Usage(Option<Box<Counters>>);

#[derive(Default)]
pub(crate) struct Counters {
    pub(crate) totals: ColdTotals,
    pub(crate) files: BTreeMap<u32, u64>,
}

impl Usage {
    pub fn counters(&self) -> Option<&Counters> {
        self.0.as_deref()
    }

    /// Whether there has been any.
    #[inline]
    pub fn has_stubs(&self) -> bool {
        self.0.is_some()
    }

    /// Counts an entry in with a `sign` of 1, or out with -1.
    #[inline(always)]
    pub fn count(&mut self, entry: &Entry, sign: i64) {
        if let Some(summary) = entry.summary() {
            self.count_stub(entry, summary, sign);
        }
    }

    #[cold]
    fn count_stub(&mut self, entry: &Entry, summary: Summary, sign: i64) {
        let Counters { totals, files } = &mut **self.0.get_or_insert_default();
        let add = |total: &mut u64, amount: usize| {
            *total = total.wrapping_add_signed(sign * amount as i64)
        };
        if let Some(address) = summary.address {
            add(&mut totals.keys, 1);
            add(&mut totals.stored_bytes, address.size as usize);
            add(&mut totals.value_bytes, summary.value_bytes as usize);
            if entry.is_cold() {
                add(&mut totals.stub_bytes, entry.allocated_bytes());
            }
            let live = files.entry(address.file).or_default();
            add(live, address.size as usize);
            if *live == 0 {
                files.remove(&address.file);
            }
        } else if let Some(frame) = entry.compressed() {
            add(&mut totals.compressed, 1);
            add(&mut totals.compressed_bytes, frame.len());
            add(&mut totals.expanded_bytes, summary.value_bytes as usize);
            if !entry.is_cold() {
                add(&mut totals.copy_bytes, summary.value_bytes as usize);
            }
        } else {
            add(&mut totals.damaged, 1);
        }
    }
}
