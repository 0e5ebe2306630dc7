//! The background task that applies `compress-values-above`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use coterie_base::clock;
use coterie_base::offload::offload;
use coterie_engine::memory::compression::Compressor;
use coterie_executor::node::Node;
use coterie_executor::telemetry::key_count::count_cold;

/// Time of work between two pauses.
const BURST: Duration = Duration::from_millis(2);
/// After work that has changed nothing, the pause is this many times as long. Otherwise it is equally long.
const IDLE_REST: u32 = 20;
/// Part of each second in which bursts begin.
const PERIOD: Duration = Duration::from_millis(900);

pub async fn compress_values(node: Arc<Node>) {
    // A checkpoint may have brought compressed values.
    let mut state = node
        .engine
        .store()
        .may_have_stubs()
        .then(Compressor::default);
    loop {
        clock::next_tick(Duration::from_secs(1)).await;
        if state.is_some() || node.config.load().compress_values_above > 0 {
            state = work(&node, state.unwrap_or_default()).await;
        }
    }
}

/// Works for a period, at most to the end of a pass. Returns `None` if nothing is compressed or is to be.
async fn work(node: &Arc<Node>, compressor: Compressor) -> Option<Compressor> {
    let (worker, began) = (node.clone(), Instant::now());
    let mut compressor = offload(move || set_limits(&worker, compressor)).await?;
    let mut has_more = true;
    while has_more && began.elapsed() < PERIOD {
        let (worker, converted) = (node.clone(), compressor.converted);
        let burst = offload(move || {
            let (moment, began) = (worker.moment(&worker.config.load()), Instant::now());
            let mut has_more = true;
            while has_more && began.elapsed() < BURST {
                has_more = compressor.step(worker.engine.store(), moment.now_ms, &moment.access);
            }
            (compressor, has_more, began.elapsed())
        });
        let worked;
        (compressor, has_more, worked) = burst.await;
        let is_idle = compressor.converted == converted;
        tokio::time::sleep(worked * if is_idle { IDLE_REST } else { 1 }).await;
    }
    Some(compressor)
}

/// Gives an eighth of `maxmemory` to the expanded copies of hot values, and the rest to values that are expanded for good.
fn set_limits(node: &Node, mut compressor: Compressor) -> Option<Compressor> {
    let config = node.config.load();
    let limit = Some(config.maxmemory)
        .filter(|it| *it > 0)
        .unwrap_or(u64::MAX);
    compressor.above = config.compress_values_above;
    compressor.room = (limit / 8 * 7).saturating_sub(node.used_memory() as u64);
    let Some(totals) = count_cold(node) else {
        return Some(compressor);
    };
    node.engine
        .store()
        .allow_copies((limit / 8).saturating_sub(totals.copy_bytes));
    (compressor.above > 0 || totals.compressed > 0).then_some(compressor)
}
