//! Metrics of the disk tier, and of compression in memory.

use coterie_commands::report::{Field, tier};
use coterie_executor::node::Node;

use super::exposition::Exposition;
use super::exposition::Kind::{Counter, Gauge, Summary};
use super::fields::{Row, write_rows};

#[rustfmt::skip]
const OF_FILES: &[Row] = &[
    ("disk_tier_enabled", Gauge, "coterie_disk_tier_enabled", "Whether cold values move to disk."),
    ("disk_tier_full", Gauge, "coterie_disk_tier_full", "Whether the disk has no room for more values."),
    ("disk_tier_memory_full", Gauge, "coterie_disk_tier_memory_full", "Whether memory is full of data that can't move to disk."),
    ("disk_tier_files", Gauge, "coterie_disk_tier_files", "Value files."),
    ("disk_tier_disk_bytes", Gauge, "coterie_disk_tier_disk_bytes", "Size of the value files, including garbage."),
    ("disk_tier_max_size", Gauge, "coterie_disk_tier_max_bytes", "The disk-tier-max-size limit; 0 for none."),
    ("disk_tier_cache_bytes", Gauge, "coterie_disk_tier_cache_bytes", "Memory of the cache of values read from disk."),
    ("disk_tier_read_bytes", Counter, "coterie_disk_tier_read_bytes_total", "Bytes read from value files."),
    ("disk_tier_read_errors", Counter, "coterie_disk_tier_read_errors_total", "Reads of values that the disk has failed."),
    ("disk_tier_damaged_reads", Counter, "coterie_disk_tier_damaged_reads_total", "Reads that found a damaged value."),
    ("disk_tier_spilled_values", Counter, "coterie_disk_tier_spilled_values_total", "Values moved to disk."),
    ("disk_tier_written_bytes", Counter, "coterie_disk_tier_written_bytes_total", "Bytes written to value files, including garbage collection."),
    ("disk_tier_write_waits", Counter, "coterie_disk_tier_write_waits_total", "Times that a writer waited for values to move to disk."),
    ("disk_tier_reclaimed_bytes", Counter, "coterie_disk_tier_reclaimed_bytes_total", "Disk space that garbage collection has freed."),
    ("disk_tier_scrubbed_bytes", Counter, "coterie_disk_tier_scrubbed_bytes_total", "Bytes of value files checked for damage."),
];

#[rustfmt::skip]
const OF_KEYS: &[Row] = &[
    ("disk_tier_keys", Gauge, "coterie_disk_tier_keys", "Keys whose values are on disk."),
    ("disk_tier_damaged_keys", Gauge, "coterie_disk_tier_damaged_keys", "Keys whose values are lost on this node."),
    ("disk_tier_stub_bytes", Gauge, "coterie_disk_tier_stub_bytes", "Memory of the keys whose values are only on disk."),
    ("disk_tier_value_bytes", Gauge, "coterie_disk_tier_value_bytes", "Memory that the values on disk would take."),
    ("disk_tier_live_bytes", Gauge, "coterie_disk_tier_live_bytes", "Size of the values on disk, without garbage."),
    ("disk_tier_hits", Counter, "coterie_disk_tier_hits_total", "Keys whose values a command found in memory."),
    ("disk_tier_misses", Counter, "coterie_disk_tier_misses_total", "Keys whose values a command got from the disk tier."),
    ("compressed_keys", Gauge, "coterie_compressed_keys", "Keys whose values are compressed in memory."),
    ("compressed_bytes", Gauge, "coterie_compressed_bytes", "Size of the values that are compressed in memory."),
    ("compressed_value_bytes", Gauge, "coterie_compressed_value_bytes", "Original size of the values that are compressed in memory."),
];

/// Writes these metrics. Those of keys have no samples unless they were `counted`.
pub fn write(node: &Node, counted: Option<&[Field]>, out: &mut Exposition) {
    write_rows(OF_FILES, &tier::of_files(node), out);
    write_rows(OF_KEYS, counted.unwrap_or_default(), out);
    let files = node.engine.tiering().statistics().files;
    let help = "Time to read a value from disk, since startup.";
    let mut family = out.family(Summary, "coterie_disk_tier_read_duration_seconds", help);
    for (label, quantile) in [("0.5", 0.5), ("0.99", 0.99)] {
        family.sample(
            &[("quantile", label)],
            files.read_micros_at(quantile) as f64 / 1e6,
        );
    }
    family.part("_sum", &[], files.read_micros as f64 / 1e6);
    family.part("_count", &[], files.reads);
}
