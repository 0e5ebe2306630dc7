//! Metrics that count keys, for which every partition is locked in turn.

use std::sync::Arc;

use coterie_commands::report::{self, Field, Topic, Value};
use coterie_executor::node::Node;

use super::exposition::Exposition;
use super::exposition::Kind::{Counter, Gauge};
use super::fields::{Row, write_rows};

#[rustfmt::skip]
const ROWS: &[Row] = &[
    ("expired_keys", Counter, "redis_expired_keys_total", "Keys that expired and were removed."),
    ("expired_stale_perc", Gauge, "redis_expired_stale_percentage", "Share of keys with an expiry that are overdue."),
    ("tombstones", Gauge, "coterie_tombstones", "Keys with tombstones, which record deletions."),
];

/// Part of a database's line in `INFO`, its divisor, and name and help of the metric.
#[rustfmt::skip]
const OF_DATABASES: [(&str, f64, &str, &str); 3] = [
    ("keys", 1.0, "redis_db_keys", "Keys of a database on this node."),
    ("expires", 1.0, "redis_db_keys_expiring", "Keys of a database that have an expiry."),
    ("avg_ttl", 1000.0, "redis_db_avg_ttl_seconds", "Average TTL of a database's expiring keys, from samples."),
];

/// Empty databases are reported up to this number, as a dashboard shows no data where a series is missing.
const EMPTY_DATABASES_MAX: u32 = 16;

/// Returns the fields that [`write()`] and the disk tier's metrics need. Waits for partitions that are locked.
pub fn count(node: &Arc<Node>) -> Vec<Field> {
    let fields = |topic| report::gather(node, node, topic).fields;
    let topics = [Topic::Stats, Topic::Keyspace];
    topics
        .into_iter()
        .flat_map(fields)
        .chain(report::tier::tier(node, node))
        .collect()
}

/// Writes the metrics; without samples if the keys could not be counted.
pub fn write(node: &Node, counted: Option<&[Field]>, out: &mut Exposition) {
    let help = "Whether this scrape could count the keys; 0 while a partition is locked for long.";
    out.gauge("coterie_keys_counted", help, u8::from(counted.is_some()));
    let fields = counted.unwrap_or_default();
    write_rows(ROWS, fields, out);
    let used: Vec<&Field> = fields.iter().filter(|field| field.name == "db").collect();
    let empty = (0..node.engine.store().databases().min(EMPTY_DATABASES_MAX))
        .map(|number| number.to_string())
        .filter(|number| counted.is_some() && used.iter().all(|field| field.label != **number));
    for (part, divisor, name, help) in OF_DATABASES {
        let mut family = out.family(Gauge, name, help);
        for field in &used {
            let value = part_of(&field.value, part).unwrap_or(0) as f64 / divisor;
            family.sample(&[("db", &format!("db{}", field.label))], value);
        }
        for number in empty.clone() {
            family.sample(&[("db", &format!("db{number}"))], 0);
        }
    }
}

fn part_of(record: &Value, part: &str) -> Option<i64> {
    let Value::Record(parts) = record else {
        return None;
    };
    match parts.iter().find(|(name, _)| name == part)? {
        (_, Value::Integer(number)) => Some(*number),
        _ => None,
    }
}
