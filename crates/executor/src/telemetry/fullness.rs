//! How much of a node's capacity its data takes.

use super::memory::total_system_bytes;
use crate::node::Node;

/// The share of its room that a node's data takes.
#[derive(Clone, Copy)]
pub struct Fullness {
    pub percent: u64,
    pub used_bytes: u64,
    pub limit_bytes: u64,
    /// The limit that it is nearest to.
    pub limit: &'static str,
}

impl Node {
    /// Measures the data against the memory, or with the disk tier against the disk.
    pub fn fullness(&self) -> Fullness {
        let (config, tier) = (self.config.load(), self.engine.tiering().statistics());
        let data = self.engine.store().allocated_bytes() as u64;
        let (used, all, limit) = if !tier.is_on || config.maxmemory == 0 {
            match config.maxmemory {
                0 => match self.resources.lock().memory_limit {
                    0 => (data, total_system_bytes(), "its machine's memory"),
                    limit => (data, limit, "its container's memory"),
                },
                limit => {
                    let overhead = self.steady_overhead();
                    (data, limit.saturating_sub(overhead), "its maxmemory")
                }
            }
        } else if tier.is_crowded {
            (data, data, "its maxmemory")
        } else {
            let (files, free) = (tier.files.file_bytes, self.resources.lock().disk_free);
            match config.disk_tier_max_size {
                _ if tier.is_full => (files, files, "its disk tier"),
                limit @ 1.. if limit < files + free => (files, limit, "its disk-tier-max-size"),
                _ => (files, files + free, "its disk"),
            }
        };
        let percent = u128::from(used) * 100 / u128::from(all.max(1));
        Fullness {
            percent: percent.min(100) as u64,
            used_bytes: used,
            limit_bytes: all,
            limit,
        }
    }
}
