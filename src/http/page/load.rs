//! `/api/load` and `/api/cluster-load`: commands per second and their durations, of this node and of all nodes.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use axum::Json;
use axum::extract::State;
use coterie_base::clock::now_ns;
use coterie_executor::node::Node;
use coterie_executor::table;
use coterie_executor::telemetry::request_latency::Phase;
use serde::{Deserialize, Serialize};

use crate::http::Site;
use crate::http::refusal::Refusal;
use crate::http::visitor::Visitor;

/// The load of one interval. Durations are `None` if no command was measured.
#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Sample {
    at_ms: u64,
    pub per_second: f64,
    pub median_ns: Option<u64>,
    pub p99_ns: Option<u64>,
}

/// The node's counters at one moment.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Reading {
    /// By the node's monotonic clock.
    at_ns: u64,
    commands: u64,
    /// Requests that other nodes have forwarded.
    pub forwarded: u64,
    /// Those of the commands that other nodes count too. Earlier versions don't tell.
    for_others: Option<u64>,
    /// Requests that have used several partitions, under one leader or as a distributed transaction.
    pub spanning: u64,
    pub errors: u64,
    /// Executions of all commands, by the longest duration of their bucket.
    durations: BTreeMap<u64, u64>,
    /// The same for the latency of its own clients' requests.
    latencies: BTreeMap<u64, u64>,
    /// The total time of those requests in each phase.
    phase_ns: [u64; Phase::ALL.len()],
}

impl Reading {
    pub fn take(node: &Node) -> Self {
        let mut durations = BTreeMap::new();
        for command in table::all() {
            let counters = node.statistics.command(command.index);
            if counters.calls.load(Relaxed) > 0 {
                for (bound, count) in counters.durations.counts() {
                    *durations.entry(bound).or_default() += count;
                }
            }
        }
        let latency = &node.statistics.request_latency;
        Reading {
            at_ns: now_ns(),
            for_others: Some(node.statistics.commands_for_others.load(Relaxed)),
            latencies: latency.total().histogram.counts().into_iter().collect(),
            phase_ns: Phase::ALL.map(|it| latency.of(it).nanoseconds()),
            forwarded: node.statistics.forwarded_here.load(Relaxed),
            spanning: node.statistics.spanning.load(Relaxed)
                + node.distributed.commits.load(Relaxed),
            errors: node.statistics.error_replies.load(Relaxed),
            commands: node.statistics.commands_processed.load(Relaxed),
            durations,
        }
    }
}

impl Sample {
    /// Returns the load of one node between an earlier and a later reading.
    pub fn of_node(readings: [&Reading; 2], at_ms: u64) -> Self {
        Self::of(&[readings], at_ms)
    }

    /// Returns the load of several nodes, in which a forwarded command counts once.
    pub fn of_cluster(readings: &[[&Reading; 2]], at_ms: u64) -> Self {
        let mut sample = Self::of(readings, at_ms);
        let twice = rate(readings, |it| it.for_others.unwrap_or(it.forwarded));
        sample.per_second = (sample.per_second - twice).max(0.0);
        sample
    }

    fn of(readings: &[[&Reading; 2]], at_ms: u64) -> Self {
        let durations = Growth::of(readings, |it| &it.durations);
        Sample {
            at_ms,
            per_second: rate(readings, |it| it.commands),
            median_ns: durations.percentile(50),
            p99_ns: durations.percentile(99),
        }
    }
}

/// The latency of the requests in one interval; `None` without any.
pub struct Latency {
    pub median_ns: Option<u64>,
    pub p99_ns: Option<u64>,
    /// For each phase, over all requests.
    pub mean_ns: [Option<f64>; Phase::ALL.len()],
}

impl Latency {
    pub fn of(readings: &[[&Reading; 2]]) -> Self {
        let latencies = Growth::of(readings, |it| &it.latencies);
        let mean = |phase: usize| {
            let grown = |[earlier, later]: &[&Reading; 2]| {
                later.phase_ns[phase].saturating_sub(earlier.phase_ns[phase]) as f64
            };
            let count = Some(latencies.total()).filter(|it| *it > 0)?;
            Some(readings.iter().map(grown).sum::<f64>() / count as f64)
        };
        Latency {
            median_ns: latencies.percentile(50),
            p99_ns: latencies.percentile(99),
            mean_ns: std::array::from_fn(mean),
        }
    }
}

/// The increase of a histogram between the readings, over all nodes.
struct Growth(BTreeMap<u64, u64>);

impl Growth {
    fn of(readings: &[[&Reading; 2]], histogram: fn(&Reading) -> &BTreeMap<u64, u64>) -> Self {
        let mut sums = BTreeMap::<u64, u64>::new();
        for [earlier, later] in readings {
            for (bound, count) in histogram(later) {
                let grown = count.saturating_sub(*histogram(earlier).get(bound).unwrap_or(&0));
                let sum = sums.entry(*bound).or_default();
                *sum = sum.saturating_add(grown);
            }
        }
        Growth(sums)
    }

    fn total(&self) -> u128 {
        self.0.values().map(|count| u128::from(*count)).sum()
    }

    fn percentile(&self, percent: u128) -> Option<u64> {
        let (rank, mut seen) = ((self.total() * percent).div_ceil(100).max(1), 0);
        self.0.iter().find_map(|(bound, count)| {
            seen += u128::from(*count);
            (seen >= rank).then_some(*bound)
        })
    }
}

/// Returns the growth of a counter per second, over all nodes. One that fell was reset, and counts as not grown.
pub fn rate(readings: &[[&Reading; 2]], counter: fn(&Reading) -> u64) -> f64 {
    let of_node = |[earlier, later]: &[&Reading; 2]| {
        let elapsed_ns = later.at_ns.saturating_sub(earlier.at_ns).max(1);
        counter(later).saturating_sub(counter(earlier)) as f64 * 1e9 / elapsed_ns as f64
    };
    readings.iter().map(of_node).sum()
}

type Samples = Result<Json<VecDeque<Sample>>, Refusal>;

/// Returns the samples of this node.
pub async fn of_node(State(site): State<Arc<Site>>, visitor: Visitor) -> Samples {
    visitor.check_right(&["INFO"])?;
    Ok(Json(site.history.lock().own_load.clone()))
}

/// Returns the samples of all nodes together.
pub async fn of_cluster(State(site): State<Arc<Site>>, visitor: Visitor) -> Samples {
    visitor.check_right(&["INFO"])?;
    Ok(Json(site.history.lock().cluster_load.clone()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_phase_is_averaged_over_all_requests_of_all_nodes() {
        let reading = |latency, count, phase_ns| Reading {
            latencies: BTreeMap::from([(latency, count)]),
            phase_ns,
            ..Reading::default()
        };
        let (start, follower, leader) = (
            Reading::default(),
            reading(50, 3, [30, 120, 0, 0]),
            reading(900, 1, [10, 0, 800, 0]),
        );
        let latency = Latency::of(&[[&start, &follower], [&start, &leader]]);
        assert_eq!((latency.median_ns, latency.p99_ns), (Some(50), Some(900)));
        assert_eq!(latency.mean_ns, [10.0, 30.0, 200.0, 0.0].map(Some));
        assert_eq!(Latency::of(&[[&leader, &leader]]).mean_ns, [None; 4]);
    }

    #[test]
    fn a_forwarded_command_counts_once_in_the_cluster() {
        let after_two_seconds = |commands, forwarded, duration| Reading {
            at_ns: 2_000_000_000,
            commands,
            forwarded,
            durations: BTreeMap::from([(duration, commands)]),
            ..Reading::default()
        };
        let start = Reading::default();
        let (origin, leader) = (
            after_two_seconds(900, 0, 10),
            after_two_seconds(600, 600, 70),
        );
        assert_eq!(Sample::of_node([&start, &leader], 0).per_second, 300.0);
        let all = Sample::of_cluster(&[[&start, &origin], [&start, &leader]], 0);
        assert_eq!(
            (all.per_second, all.median_ns, all.p99_ns),
            (450.0, Some(10), Some(70))
        );
    }
}
