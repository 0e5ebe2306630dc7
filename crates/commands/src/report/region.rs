//! The fields of `INFO replication` about the link to another region.

use coterie_executor::node::Node;
use coterie_feeds::regions::summary::Summary;

use super::{Field, Value};

pub(super) fn fields(node: &Node) -> Vec<Field> {
    let (summary, stream) = (Summary::of(node), node.region_link.status());
    let role = Field::new("region_role", Value::text(summary.role));
    if summary.role == "none" {
        return vec![role];
    }
    let known = |number: Option<u64>| number.map_or(Value::Integer(-1), Value::count);
    let text = |text: Option<String>| Value::text(text.unwrap_or_default());
    let status = if summary.is_up { "up" } else { "down" };
    let refuses_writes = node.region.refuses_writes(node.now_ms());
    vec![
        role,
        Field::new("region_generation", Value::count(summary.generation)),
        Field::new("region_peer", text(summary.peer)),
        Field::new("region_link_status", Value::text(status)),
        Field::new("region_lag_ms", known(summary.lag_ms)),
        Field::new("region_refuses_writes", Value::flag(refuses_writes)),
        Field::new(
            "region_copied_partitions",
            known(summary.copied_partitions.map(u64::from)),
        ),
        Field::new("region_link_bytes", Value::count(stream.bytes)),
        Field::new(
            "region_link_uncompressed_bytes",
            Value::count(stream.uncompressed_bytes),
        ),
        Field::new("region_resets", Value::count(stream.resets)),
        Field::new(
            "region_last_error",
            text(summary.error.or(summary.peer_error)),
        ),
    ]
}
