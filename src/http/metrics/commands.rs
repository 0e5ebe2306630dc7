//! Metrics of each command that was used, and of each error code.

use std::sync::atomic::Ordering::Relaxed;

use coterie_executor::node::Node;
use coterie_executor::table;
use coterie_executor::telemetry::statistics::CommandCounters;

use super::exposition::{Exposition, Family, Kind};

/// Buckets double from a microsecond to four seconds. All commands have the same, so that they can be added up.
const BUCKETS: u32 = 23;

/// Name and help of a counter, and how to read it.
type Row = (&'static str, &'static str, fn(&CommandCounters) -> f64);

#[rustfmt::skip]
const ROWS: [Row; 4] = [
    ("redis_commands_total", "Calls of a command.", |it| it.calls.load(Relaxed) as f64),
    ("redis_commands_duration_seconds_total", "Time spent executing a command.", |it| microseconds(it) / 1e6),
    ("redis_commands_rejected_calls_total", "Calls rejected before execution.", |it| it.rejected.load(Relaxed) as f64),
    ("redis_commands_failed_calls_total", "Calls that failed during execution.", |it| it.failed.load(Relaxed) as f64),
];

fn microseconds(counters: &CommandCounters) -> f64 {
    counters.nanoseconds.load(Relaxed) as f64 / 1000.0
}

/// Writes these metrics.
pub fn write(node: &Node, out: &mut Exposition) {
    let mut used = Vec::new();
    for command in table::all() {
        let counters = node.statistics.command(command.index);
        if ROWS.iter().any(|(_, _, read)| read(counters) > 0.0) {
            used.push((command.spec.name, counters));
        }
    }
    for (name, help, read) in ROWS {
        let mut family = out.family(Kind::Counter, name, help);
        for &(command, counters) in &used {
            family.sample(&[("cmd", command)], read(counters));
        }
    }
    let config = node.config.load();
    used.retain(|_| config.latency_tracking);
    let help = "Execution time of a command, in microseconds.";
    let mut family = out.family(Kind::Histogram, "redis_commands_latencies_usec", help);
    for &(command, counters) in &used {
        histogram(command, counters, &mut family);
    }
    let help = "Percentiles of a command's execution time; quantile is in percent.";
    let mut family = out.family(Kind::Summary, "redis_latency_percentiles_usec", help);
    for &(command, counters) in &used {
        summary(
            command,
            counters,
            &config.latency_tracking_info_percentiles,
            &mut family,
        );
    }
    let errors = node.statistics.errors.lock().clone();
    let mut family = out.family(
        Kind::Counter,
        "redis_errors_total",
        "Error replies by their code.",
    );
    for (code, count) in &errors {
        family.sample(&[("err", code)], count);
    }
}

fn histogram(command: &str, counters: &CommandCounters, family: &mut Family<'_>) {
    let bounds = (0..BUCKETS).map(|doublings| 1024u64 << doublings);
    let bounds = bounds.map(|bound_ns| (bound_ns, (bound_ns / 1000).to_string()));
    let labels = [("cmd", command)];
    family.histogram(&labels, &counters.durations, bounds, microseconds(counters));
}

fn summary(command: &str, counters: &CommandCounters, percents: &[f64], family: &mut Family<'_>) {
    for &percent in percents {
        let value = counters.durations.percentile(percent) as f64 / 1000.0;
        family.sample(
            &[("cmd", command), ("quantile", &percent.to_string())],
            value,
        );
    }
    family.part("_sum", &[("cmd", command)], microseconds(counters));
    family.part("_count", &[("cmd", command)], counters.calls.load(Relaxed));
}
