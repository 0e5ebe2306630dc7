//! The `Tier` section: values on disk, and values that are compressed in memory.

use coterie_executor::node::Node;
use coterie_store::View;
use coterie_store::cold::ColdTotals;

use super::{Field, Value};

/// Returns the section's fields.
pub fn tier(node: &Node, data: &dyn View) -> Vec<Field> {
    let mut totals = node.engine.store().page_totals();
    let store = node.engine.store();
    for id in store.ids().filter(|_| store.may_have_stubs()) {
        data.look_at_all(id, &mut |partition| totals.add(partition.cold_totals()));
    }
    [of_files(node), of_keys(totals)].concat()
}

fn count(name: &'static str, count: u64) -> Field {
    Field::new(name, Value::count(count))
}

/// Returns the fields that need no partition's lock.
pub fn of_files(node: &Node) -> Vec<Field> {
    let tier = node.engine.tiering().statistics();
    let files = &tier.files;
    vec![
        count("disk_tier_enabled", tier.is_on.into()),
        count("disk_tier_full", tier.is_full.into()),
        count("disk_tier_memory_full", tier.is_crowded.into()),
        count("disk_tier_files", files.files),
        count("disk_tier_disk_bytes", files.file_bytes),
        count("disk_tier_max_size", node.config.load().disk_tier_max_size),
        count("disk_tier_cache_bytes", tier.cache_bytes),
        count("disk_tier_reads", files.reads),
        count("disk_tier_read_bytes", files.read_bytes),
        count("disk_tier_read_usec", files.read_micros),
        count("disk_tier_read_p50_usec", files.read_micros_at(0.5)),
        count("disk_tier_read_p99_usec", files.read_micros_at(0.99)),
        count("disk_tier_pool_reads", files.pool_reads),
        count("disk_tier_blocking_reads", tier.blocking_reads),
        count("disk_tier_read_errors", files.read_errors),
        count("disk_tier_damaged_reads", files.damaged_reads),
        count("disk_tier_spilled_values", tier.spilled_values),
        count("disk_tier_written_bytes", files.written_bytes),
        count("disk_tier_write_waits", tier.write_waits),
        count("disk_tier_dictionaries", files.dictionaries),
        count("disk_tier_reclaimed_bytes", tier.reclaimed_bytes),
        count("disk_tier_scrubbed_bytes", tier.scrubbed_bytes),
    ]
}

/// Returns the others.
pub fn of_keys(totals: ColdTotals) -> Vec<Field> {
    vec![
        count("disk_tier_keys", totals.keys),
        count("disk_tier_damaged_keys", totals.damaged),
        count("disk_tier_stub_bytes", totals.stub_bytes),
        count("disk_tier_value_bytes", totals.value_bytes),
        count("disk_tier_live_bytes", totals.stored_bytes),
        Field::new(
            "disk_tier_compression_ratio",
            Value::Decimal(totals.compression_ratio(), 2),
        ),
        count("disk_tier_hits", totals.hits),
        count("disk_tier_misses", totals.misses),
        Field::new("disk_tier_hit_rate", Value::Decimal(totals.hit_rate(), 4)),
        count("compressed_keys", totals.compressed),
        count("compressed_bytes", totals.compressed_bytes),
        count("compressed_value_bytes", totals.expanded_bytes),
    ]
}
