//! `/api/load`: this node's commands per second and their durations, over the last quarter of an hour.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use serde::Serialize;
use tokio::time::Instant;

use crate::commands::table;
use crate::http::Site;
use crate::http::refusal::Refusal;
use crate::http::visitor::Visitor;
use crate::lock::Mutex;
use crate::node::Node;

const INTERVAL: Duration = Duration::from_secs(2);
const SAMPLES_MAX: usize = 450;

/// The latest samples, oldest first. They are kept here, so that a page that is opened after an alert shows its cause.
#[derive(Default)]
pub struct History(Mutex<VecDeque<Sample>>);

/// The load of one interval. Durations are `None` if no command was measured.
#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Sample {
    at_ms: u64,
    per_second: f64,
    median_ns: Option<u64>,
    p99_ns: Option<u64>,
}

/// The node's counters at one moment.
struct Reading {
    at: Instant,
    commands: u64,
    /// Executions of all commands, by the longest duration of their bucket.
    durations: BTreeMap<u64, u64>,
}

impl Reading {
    fn take(node: &Node) -> Self {
        let mut durations = BTreeMap::new();
        for command in table::all() {
            let counters = node.statistics.command(command.index);
            if counters.calls.load(Relaxed) > 0 {
                for (bound, count) in counters.durations.counts() {
                    *durations.entry(bound).or_default() += count;
                }
            }
        }
        Reading {
            at: Instant::now(),
            commands: node.statistics.commands_processed.load(Relaxed),
            durations,
        }
    }

    /// Returns the load since an earlier reading. Counters that fell were reset, and count as not grown.
    fn since(&self, earlier: &Reading, at_ms: u64) -> Sample {
        let mut total = 0;
        let mut cumulative = Vec::new();
        for (bound, count) in &self.durations {
            total += count.saturating_sub(earlier.durations.get(bound).copied().unwrap_or(0));
            cumulative.push((*bound, total));
        }
        let percentile = |percent: u64| {
            let rank = (total * percent).div_ceil(100).max(1);
            let reached = cumulative.iter().find(|(_, seen)| *seen >= rank);
            reached.map(|(bound, _)| *bound)
        };
        let commands = self.commands.saturating_sub(earlier.commands);
        Sample {
            at_ms,
            per_second: commands as f64 / (self.at - earlier.at).as_secs_f64(),
            median_ns: percentile(50),
            p99_ns: percentile(99),
        }
    }
}

/// Takes samples for ever.
pub async fn sample(site: Arc<Site>) {
    let mut earlier = Reading::take(&site.node);
    loop {
        tokio::time::sleep(INTERVAL).await;
        let reading = Reading::take(&site.node);
        let sample = reading.since(&earlier, site.node.now_ms());
        earlier = reading;
        let mut samples = site.history.0.lock();
        if samples.len() == SAMPLES_MAX {
            samples.pop_front();
        }
        samples.push_back(sample);
    }
}

/// Returns the samples.
pub async fn load(
    State(site): State<Arc<Site>>,
    visitor: Visitor,
) -> Result<Json<VecDeque<Sample>>, Refusal> {
    visitor.check_right(&["INFO"])?;
    let samples = site.history.0.lock().clone();
    Ok(Json(samples))
}
