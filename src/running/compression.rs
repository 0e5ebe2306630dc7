//! The background task that applies `compress-values-above`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::clock;
use crate::engine::compression::CompressionPass;
use crate::node::Node;

/// Time of work between two pauses.
const BURST: Duration = Duration::from_millis(2);
/// After work that has changed nothing, the pause is this many times as long. Otherwise it is equally long.
const IDLE_REST: u32 = 20;

pub async fn compress_values(node: Arc<Node>) {
    // A checkpoint may have brought some.
    let mut may_have_compressed = node.engine.store().may_have_stubs();
    loop {
        clock::next_tick(Duration::from_secs(1)).await;
        let above = node.config.load().compress_values_above;
        if above > 0 || may_have_compressed {
            may_have_compressed = run_pass(&node, above).await || above > 0;
        }
    }
}

/// Goes over all keys, unless the setting changes. Returns whether another pass may find more to do.
async fn run_pass(node: &Arc<Node>, above: u64) -> bool {
    let (mut pass, mut has_changed) = (CompressionPass::default(), false);
    while !pass.is_over(&node.engine) {
        if node.config.load().compress_values_above != above {
            return true;
        }
        let worker = node.clone();
        let burst = tokio::task::spawn_blocking(move || {
            let (began, mut changed) = (Instant::now(), 0);
            while !pass.is_over(&worker.engine) && began.elapsed() < BURST {
                changed += pass.step(&worker.engine, above, worker.now_ms());
            }
            (pass, changed, began.elapsed())
        });
        let Ok((advanced, changed, worked)) = burst.await else {
            return true;
        };
        pass = advanced;
        has_changed |= changed > 0;
        tokio::time::sleep(worked * if changed > 0 { 1 } else { IDLE_REST }).await;
    }
    has_changed
}
