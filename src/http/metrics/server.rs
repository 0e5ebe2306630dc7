//! Metrics about the process: what it is, its limits, its slow log and its audit log.

use coterie_base::audit::{self, Counts};
use coterie_commands::report::{Topic, without_data};
use coterie_executor::node::Node;

use super::exposition::{Exposition, Kind};
use super::fields::value_of;

/// Fields of `INFO` that are the labels of `redis_instance_info`.
const IDENTITY: [&str; 9] = [
    "role",
    "redis_version",
    "coterie_version",
    "redis_mode",
    "os",
    "maxmemory_policy",
    "tcp_port",
    "run_id",
    "process_id",
];

/// Writes these metrics.
#[rustfmt::skip]
pub fn write(node: &Node, out: &mut Exposition) {
    let config = node.config.load();
    let newest = node.slow_log.newest(1);
    let (id, microseconds) = newest.first().map_or((0, 0), |it| (it.id, it.microseconds));
    out.gauge("redis_up", "Always 1: a node that is down serves no metrics.", 1);
    identity(node, out);
    out.gauge("redis_start_time_seconds", "Unix time of startup.", node.started_ms / 1000);
    out.gauge("redis_config_maxclients", "The setting maxclients.", config.maxclients);
    out.gauge("redis_config_maxmemory", "The setting maxmemory.", config.maxmemory);
    out.gauge("redis_slowlog_length", "Entries of the slow log.", node.slow_log.len());
    out.gauge("redis_slowlog_last_id", "Id of the newest entry of the slow log.", id);
    out.gauge("redis_last_slow_execution_duration_seconds", "Duration of the newest command in the slow log.", microseconds as f64 / 1e6);
    audit_events(node, out, ("coterie_audit_events_total", "Events of the audit log, including dropped ones."), |it| it.all);
    audit_events(node, out, ("coterie_audit_events_dropped_total", "Events beyond the rate limit of the audit log."), |it| it.dropped);
}

fn audit_events(
    node: &Node,
    out: &mut Exposition,
    (name, help): (&'static str, &str),
    read: fn(Counts) -> u64,
) {
    let mut family = out.family(Kind::Counter, name, help);
    for kind in audit::Kind::ALL {
        family.sample(&[("kind", kind.name())], read(node.audit.counts(kind)));
    }
}

fn identity(node: &Node, out: &mut Exposition) {
    let fields = without_data(node, &[Topic::Server, Topic::Memory, Topic::Replication]);
    let texts = IDENTITY.map(|name| value_of(&fields, name).map(ToString::to_string));
    let texts = texts.iter().map(|text| text.as_deref().unwrap_or_default());
    let labels: Vec<_> = IDENTITY.into_iter().zip(texts).collect();
    let help = "Always 1; the labels describe the server.";
    out.family(Kind::Gauge, "redis_instance_info", help)
        .sample(&labels, 1);
}
