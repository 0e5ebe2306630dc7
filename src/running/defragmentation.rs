//! The background task that decides when memory is defragmented, and how fast.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use coterie_base::allocator::defragment::{Counts, Cursor, Defragment, Defragmenter, Progress};
use coterie_base::allocator::{Controls, Statistics, controls};
use coterie_base::clock;
use coterie_base::offload::offload;
use coterie_config::Config;
use coterie_executor::node::Node;
use coterie_protocol::PartitionId;

/// Time of work between two pauses.
const BURST: Duration = Duration::from_millis(1);
/// A partition that stays locked for longer is left to the next pass.
const LOCK_WITHIN: Duration = Duration::from_millis(50);
/// A pass is futile if it frees less than one in this many unused bytes.
const FUTILE_BELOW_ONE_IN: usize = 16;
/// Time after which a futile pass is tried again, since it may have met locks or snapshots.
const RETRY_AFTER: Duration = Duration::from_secs(300);
/// The same as a multiple of its work, if that is longer.
const RETRY_REST: u32 = 1000;

/// Makes a pass over all data whenever the settings ask for one.
pub async fn defragment(node: Arc<Node>) {
    // Unused bytes that a pass could not free. They don't count until the retry.
    let (mut immovable, mut retry_at) = (0, Instant::now());
    while controls().is_some() {
        clock::next_tick(Duration::from_secs(1)).await;
        let before = sampled();
        immovable = if Instant::now() < retry_at {
            unused(&before).min(immovable)
        } else {
            0
        };
        if !is_due(&node.config.load(), &before, immovable) {
            continue;
        }
        let pass = make_pass(&node).await;
        report(&node, 0, Counts::default());
        match pass {
            Ok(pass)
                if pass.is_complete()
                    && pass.freed_bytes < unused(&before) / FUTILE_BELOW_ONE_IN =>
            {
                immovable = unused(&before);
                retry_at = Instant::now() + RETRY_AFTER.max(pass.worked * RETRY_REST);
            }
            Ok(_) => immovable = 0,
            Err(error) => {
                tracing::warn!(%error, "the allocator does not support defragmentation");
                return;
            }
        }
    }
}

/// Returns the figures that `background::sample` keeps up to date.
fn sampled() -> Statistics {
    controls()
        .and_then(Controls::last_statistics)
        .unwrap_or_default()
}

fn unused(memory: &Statistics) -> usize {
    memory.active.saturating_sub(memory.allocated)
}

fn percent(bytes: usize, memory: &Statistics) -> u32 {
    u32::try_from(bytes * 100 / memory.allocated.max(1)).unwrap_or(u32::MAX)
}

fn is_due(config: &Config, memory: &Statistics, immovable: usize) -> bool {
    let bytes = unused(memory) - immovable;
    config.activedefrag
        && bytes as u64 >= config.active_defrag_ignore_bytes
        && percent(bytes, memory) >= config.active_defrag_threshold_lower
}

/// Returns the share of a core for a fragmentation. Both are in percent, and the maximum wins over a higher minimum.
fn cpu_percent(config: &Config, fragmentation: u32) -> u32 {
    let (lower, upper) = (
        config.active_defrag_threshold_lower,
        config.active_defrag_threshold_upper,
    );
    let (least, most) = (
        config.active_defrag_cycle_min,
        config.active_defrag_cycle_max,
    );
    if fragmentation >= upper || lower >= upper || least >= most {
        return most;
    }
    least + (most - least) * fragmentation.saturating_sub(lower) / (upper - lower)
}

fn report(node: &Node, cpu_percent: u32, counts: Counts) {
    let now_ms = node.now_ms();
    let mut work = node.statistics.defragmentation.lock();
    work.counts += counts;
    work.cpu_percent = cpu_percent;
    work.running.note(cpu_percent > 0, now_ms);
}

/// Works in bursts, to the end of the data or until `activedefrag` is turned off.
async fn make_pass(node: &Arc<Node>) -> io::Result<Pass> {
    let mut pass = Pass::new(node);
    // The highest so far, so that the pass does not slow down as it succeeds.
    let mut fragmentation = 0;
    while !pass.is_complete() && node.config.load().activedefrag {
        let (worker, worked, memory) = (node.clone(), pass.worked, sampled());
        fragmentation = percent(unused(&memory), &memory).max(fragmentation);
        let counts;
        (counts, pass) = offload(move || (pass.burst(&worker), pass)).await;
        let share = cpu_percent(&node.config.load(), fragmentation);
        report(node, share, counts?);
        tokio::time::sleep((pass.worked - worked) * (100 - share) / share).await;
    }
    Ok(pass)
}

/// Locks its partition for one step at a time.
struct PartitionWalk(Arc<Node>, PartitionId);

impl Defragment for PartitionWalk {
    fn defragment(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        let mut partition = self.0.engine.store().lock_within(self.1, LOCK_WITHIN);
        partition.defragment(defragmenter)
    }
}

/// A walk over all partitions and indexes.
#[derive(Default)]
struct Pass {
    /// Those that are left. The cursor is in the last.
    walks: Vec<Box<dyn Defragment + Send>>,
    cursor: Cursor,
    freed_bytes: usize,
    /// In CPU time. The pauses are multiples of it, so they would grow to minutes with waits for locks or a core.
    worked: Duration,
}

impl Pass {
    fn new(node: &Arc<Node>) -> Self {
        let mut pass = Pass::default();
        #[cfg(feature = "search")]
        pass.walks.extend(coterie_indexes::to_defragment(node));
        for id in node.engine.store().ids() {
            pass.walks.push(Box::new(PartitionWalk(node.clone(), id)));
        }
        pass
    }

    fn is_complete(&self) -> bool {
        self.walks.is_empty()
    }

    fn burst(&mut self, node: &Node) -> io::Result<Counts> {
        let (began, cpu_before) = (Instant::now(), clock::thread_cpu_time());
        let allocator = controls().ok_or(io::ErrorKind::Unsupported)?;
        let visits = node.config.load().active_defrag_max_scan_fields as usize;
        let mut defragmenter = Defragmenter::new(allocator.slabs()?);
        while let Some(walk) = self.walks.last_mut() {
            if defragmenter
                .step(&mut **walk, &mut self.cursor, visits)
                .is_ok()
            {
                self.walks.pop();
            }
            if began.elapsed() >= BURST {
                break;
            }
        }
        self.freed_bytes += defragmenter.counts.freed_bytes;
        self.worked += clock::thread_cpu_time().saturating_sub(cpu_before);
        Ok(defragmenter.counts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_share_of_a_core_grows_between_the_thresholds() {
        let mut config = Config::default();
        assert_eq!(
            [0, 10, 55, 100, u32::MAX].map(|it| cpu_percent(&config, it)),
            [1, 1, 13, 25, 25]
        );
        config.active_defrag_cycle_min = 60;
        assert_eq!(cpu_percent(&config, 10), 25);
    }
}
