//! The doctor's checks of a node's disk tier.

use super::facts::Facts;
use super::finding::Finding;
use super::finding::Severity::{Failure, Note, Warning};
use super::resources::is_near;
use super::text::size;

/// Fewer reads say little about the disk.
const READS_MIN: usize = 10_000;
/// An SSD stays far below this.
const SLOW_MICROSECONDS: usize = 20_000;

fn number(facts: &Facts, field: &str) -> usize {
    facts.server.number(&format!("disk_tier_{field}"))
}

/// Whether the node frees memory by moving values to disk, so that it is meant to be at its limit.
pub fn makes_room(facts: &Facts) -> bool {
    ["enabled", "full", "memory_full"].map(|it| number(facts, it)) == [1, 0, 0]
}

pub fn damage(name: &str, facts: &Facts) -> Option<Finding> {
    let keys = number(facts, "damaged_keys");
    if keys > 0 {
        return Some(Failure.of(
            "tier-damaged",
            format!("{name} has lost the values of {keys} of its keys to damage on disk."),
            "Check the disk. A cluster repairs them from other replicas; otherwise overwrite or delete the keys, or \
             restore a backup.",
        ));
    }
    let errors = number(facts, "read_errors").saturating_add(number(facts, "damaged_reads"));
    (errors > 0).then(|| {
        Warning.of(
            "tier-errors",
            format!(
                "{name} has had errors in {errors} of its reads from value files since it started."
            ),
            "Check the health of its disk.",
        )
    })
}

pub fn room(name: &str, facts: &Facts) -> Option<Finding> {
    let used = number(facts, "disk_bytes");
    let outlook = if number(facts, "full") == 1 {
        "no room for more, so maxmemory-policy applies"
    } else if is_near(used, number(facts, "max_size")) {
        "is close to its disk-tier-max-size"
    } else {
        return None;
    };
    Some(Warning.of(
        "tier-full",
        format!(
            "{name} has {} of value files and {outlook}.",
            size(used as u64)
        ),
        "Enlarge the disk, raise disk-tier-max-size, add nodes, or delete data.",
    ))
}

pub fn memory(name: &str, facts: &Facts) -> Option<Finding> {
    (number(facts, "memory_full") == 1).then(|| {
        Warning.of(
            "tier-memory",
            format!(
                "{name} has filled its memory with keys and with values that can't move to disk."
            ),
            "Raise maxmemory, add nodes, or combine small values into larger ones.",
        )
    })
}

pub fn latency(name: &str, facts: &Facts) -> Option<Finding> {
    let p99 = number(facts, "read_p99_usec");
    (number(facts, "reads") >= READS_MIN && p99 >= SLOW_MICROSECONDS).then(|| {
        Warning.of(
            "tier-slow",
            format!(
                "{name} has needed {} ms or more for 1% of its reads from disk.",
                p99 / 1000
            ),
            "Put its data directory on a local SSD, and check what else uses the disk.",
        )
    })
}

pub fn summary(name: &str, facts: &Facts) -> Option<Finding> {
    let [hits, misses, on_disk, p99] =
        ["hits", "misses", "disk_bytes", "read_p99_usec"].map(|it| number(facts, it));
    (number(facts, "keys") > 0).then(|| {
        let percent = 100 - misses.saturating_mul(100) / hits.saturating_add(misses).max(1);
        let ratio = facts.server.text("disk_tier_compression_ratio").parse().unwrap_or(1.0f64);
        let (on_disk, p99_ms) = (size(on_disk as u64), p99 as f64 / 1000.0);
        Note.of(
            "disk-tier",
            format!(
                "{name} has {on_disk} of value files, compressed {ratio:.1} to 1. Its hit rate is {percent}%, and the p99 of \
                 its reads from disk is {p99_ms:.1} ms."
            ),
            "If reads are too slow, raise maxmemory until the frequently used values fit.",
        )
    })
}
