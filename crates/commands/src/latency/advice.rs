//! `LATENCY DOCTOR`: explains the recorded spikes and suggests remedies.

use std::fmt::Write;

use coterie_config::{Config, Durability};
use coterie_executor::node::Node;
use coterie_executor::telemetry::latency::{
    COMMAND, DISK_WAIT, EXPIRE_CYCLE, Event, FAST_COMMAND, FORWARDING_WAIT, QUORUM_WAIT,
};

/// Returns the report as readable text.
pub fn advice(node: &Node) -> String {
    let config = node.config.load();
    let events = node.latency.events();
    if config.latency_monitor_threshold == 0 && events.is_empty() {
        return "The latency monitor is off. 'CONFIG SET latency-monitor-threshold <milliseconds>' turns it on: \
             everything that takes longer is then recorded.\n"
            .into();
    }
    if events.is_empty() {
        return "Nothing took longer than latency-monitor-threshold so far.\n".into();
    }
    let mut text = String::from("These events took longer than latency-monitor-threshold:\n\n");
    for (name, event) in &events {
        let _ = writeln!(text, "- {name}: {}", summary(event));
    }
    text.push_str("\nWhat may help:\n\n");
    for name in events.keys() {
        for remedy in remedies(name, &config) {
            let _ = writeln!(text, "- {remedy}");
        }
    }
    text
}

/// Summarizes an event: number, duration and frequency of its spikes.
fn summary(event: &Event) -> String {
    let count = event.spikes.len().max(1) as u64;
    let latencies = || event.spikes.iter().map(|spike| spike.latency_ms);
    let mean = latencies().sum::<u64>() / count;
    let deviation = latencies()
        .map(|latency| latency.abs_diff(mean))
        .sum::<u64>()
        / count;
    let seconds = match (event.spikes.front(), event.spikes.back()) {
        (Some(first), Some(last)) => last.at - first.at,
        _ => 0,
    };
    let period = seconds as f64 / count as f64;
    format!(
        "{count} spikes, {mean} ms on average (mean deviation {deviation} ms), one every {period:.1} seconds, \
         at most {} ms.",
        event.max_ms
    )
}

fn remedies(event: &str, config: &Config) -> Vec<String> {
    let mut remedies = Vec::new();
    match event {
        COMMAND | FAST_COMMAND => {
            let threshold = config.latency_monitor_threshold.saturating_mul(1000);
            let limit = config.slowlog_log_slower_than;
            if limit < 0 || limit.unsigned_abs() > threshold {
                remedies.push(format!(
                    "The slow log does not record these commands yet: 'CONFIG SET slowlog-log-slower-than \
                     {threshold}' changes that."
                ));
            } else {
                remedies.push("SLOWLOG GET shows which commands these were.".into());
            }
            if event == FAST_COMMAND {
                remedies.push(
                    "Fast commands are waiting for a CPU: compare the 'threads' setting with the number of free \
                     cores."
                        .into(),
                );
            } else {
                remedies.push(
                    "Commands over many keys or large values are slow: use fewer keys in a command, SCAN instead of \
                     KEYS, smaller values."
                        .into(),
                );
            }
        }
        FORWARDING_WAIT => remedies.push(
            "Requests wait for another node, or for an election: ask the leader for its LATENCY DOCTOR, and look \
             for changes of leader in the log."
                .into(),
        ),
        QUORUM_WAIT => remedies.push(
            "Replies wait for replicas: check the CPU, the disk and the network of the other nodes. \
             'coterie-ctl cluster status' shows how far each is behind."
                .into(),
        ),
        DISK_WAIT if config.durability == Durability::Always => remedies.push(
            "With durability 'always', each write waits for a sync of this node's disk: use a faster one, or \
             'everysec' if replicas protect the data."
                .into(),
        ),
        DISK_WAIT => remedies.push(
            "Requests wait for this node's disk, to make room in the write-ahead log or to read from the disk \
             tier: check what else uses the disk."
                .into(),
        ),
        EXPIRE_CYCLE => remedies.push(
            "Many keys expire at the same moment: spread their expiry times, or lower 'active-expire-effort'."
                .into(),
        ),
        _ => {}
    }
    remedies
}
