//! How near a node's data is to the size from which `layout auto` shards, and what that would mean for its clients.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use super::Node;
use super::memory::total_system_bytes;
use super::statistics::Baseline;
use crate::lock::Mutex;

/// Number of recent requests across partitions from which they count as an application's, and not as typed by a person.
const SPANNING_MIN: u64 = 100;

/// The requests that this node has executed in a group. They cover the present period and the one before.
#[derive(Default)]
pub struct Sharding {
    periods: Mutex<[Period; 2]>,
    /// The counts that `CONFIG RESETSTAT` has taken from the statistics.
    cleared_commands: AtomicU64,
    cleared_spanning: AtomicU64,
}

#[derive(Default)]
struct Period {
    /// The node's counts of all commands, and of the requests that span partitions, when it began.
    began_at: (u64, u64),
    /// Commands that may have used any key.
    refusable: BTreeSet<&'static str>,
    has_failure: bool,
}

/// The share of its room that a node's data takes.
#[derive(Clone, Copy)]
pub struct Fullness {
    pub percent: u64,
    pub used_bytes: u64,
    pub limit_bytes: u64,
    /// The limit that it is nearest to.
    pub limit: &'static str,
}

impl Sharding {
    /// Notes that a node is down or has returned. Its counts of requests are lost, and its load is on the others.
    #[doc(hidden)]
    pub fn note_failure(&self) {
        self.periods.lock()[1].has_failure = true;
    }

    /// Notes a command that a sharded cluster may refuse.
    #[cold]
    pub(crate) fn note_refusable(&self, command: &'static str) {
        self.periods.lock()[1].refusable.insert(command);
    }

    /// Returns the recent ones, in upper case and separated by spaces.
    pub fn refusable(&self) -> String {
        let [earlier, present] = &*self.periods.lock();
        let names = Vec::from_iter(earlier.refusable.union(&present.refusable).copied());
        names.join(" ").to_uppercase()
    }
}

impl Node {
    fn request_counts(&self) -> (u64, u64) {
        let (statistics, sharding) = (&self.statistics, &self.sharding);
        (
            statistics.commands_processed.load(Relaxed) + sharding.cleared_commands.load(Relaxed),
            statistics.spanning.load(Relaxed) + sharding.cleared_spanning.load(Relaxed),
        )
    }

    /// Resets the statistics, but keeps the recent requests, which decide about sharding.
    #[doc(hidden)]
    pub fn reset_statistics(&self, baseline: Baseline) {
        let (commands, spanning) = self.request_counts();
        self.sharding.cleared_commands.fetch_max(commands, Relaxed);
        self.sharding.cleared_spanning.fetch_max(spanning, Relaxed);
        self.statistics.reset(baseline);
        self.engine.working_memory().reset_peak();
    }

    /// Begins a period, and forgets the one before the last.
    pub fn begin_sharding_period(&self) {
        let [earlier, present] = &mut *self.sharding.periods.lock();
        *earlier = std::mem::take(present);
        present.began_at = self.request_counts();
    }

    /// Returns the recent number of commands, and of the requests among them that span partitions.
    pub fn recent_requests(&self) -> (u64, u64) {
        let (now, before) = (
            self.request_counts(),
            self.sharding.periods.lock()[0].began_at,
        );
        (
            now.0.saturating_sub(before.0),
            now.1.saturating_sub(before.1),
        )
    }

    /// Returns why the cluster must not shard unasked, as far as this node knows. The text has no colon, for `CLUSTER INFO`.
    #[doc(hidden)]
    pub fn sharding_obstacle(&self) -> Option<String> {
        let (refusable, (_, spanning)) = (self.sharding.refusable(), self.recent_requests());
        if !refusable.is_empty() {
            return Some(format!(
                "clients use {refusable} in ways that a sharded cluster may refuse"
            ));
        }
        if spanning >= SPANNING_MIN {
            return Some("clients send requests across partitions, which would become much slower distributed transactions".into());
        }
        let has_failure = self.sharding.periods.lock().iter().any(|it| it.has_failure);
        has_failure.then(|| "a node was down or has restarted in the last 10 to 20 minutes".into())
    }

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
                    let overhead = self.lasting_overhead();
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
