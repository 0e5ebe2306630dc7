//! The doctor's checks of what a node can run out of: memory, disk space and connections.

use super::facts::Facts;
use super::finding::Finding;
use super::finding::Severity::{Failure, Note, Warning};
use super::text::size;

/// Share of a limit, in percent, from which on it is near.
const NEAR_PERCENT: usize = 90;
/// Time above `maxmemory` after which eviction counts as failing.
const EVICTED_WITHIN_MS: usize = 1000;
/// Free disk space that suffices for a node with less data than this.
const HEADROOM_BYTES: usize = 1 << 30;

pub fn is_near(used: usize, limit: usize) -> bool {
    limit > 0 && used.saturating_mul(100) >= limit.saturating_mul(NEAR_PERCENT)
}

pub fn memory(name: &str, facts: &Facts) -> Option<Finding> {
    let number = |field| facts.server.number(field);
    let [used, overhead] = ["used_memory", "used_memory_overhead"]
        .map(|it| number(it).saturating_sub(number("mem_not_counted_for_evict")));
    let (limit, exceeded_ms) = (
        number("maxmemory"),
        number("current_eviction_exceeded_time"),
    );
    let (severity, outlook) = match facts.server.text("maxmemory_policy") {
        _ if !is_near(used, limit) || super::tier::makes_room(facts) => return None,
        "noeviction" if used > limit || exceeded_ms > 0 => {
            (Failure, "refuses writes that need more")
        }
        "noeviction" => (Warning, "will refuse writes at the limit"),
        _ if exceeded_ms >= EVICTED_WITHIN_MS => (Failure, "eviction does not free enough"),
        _ if is_near(overhead, limit) => (Warning, "little of that is data that it could evict"),
        // A cache that may evict every key is meant to be full.
        policy if policy.starts_with("allkeys") => return None,
        _ => (Warning, "can only evict keys that expire"),
    };
    let [used, limit] = [used, limit].map(|it| size(it as u64));
    Some(severity.of(
        "memory",
        format!("{name} uses {used} of its maxmemory of {limit}, and {outlook}."),
        "Raise maxmemory, add nodes, or delete data: coterie-ctl keys big shows the largest keys.",
    ))
}

pub fn machine_memory(name: &str, facts: &Facts) -> Option<Finding> {
    let number = |field| facts.server.number(field);
    let (all, owner) = match number("cgroup_memory_limit") {
        0 => (number("total_system_memory"), "machine"),
        limit => (limit, "container"),
    };
    // The kernel reclaims the pages of mapped files before it kills a process.
    let (used, allowed) = (number("used_memory_rss_anonymous"), number("maxmemory"));
    let shown = |bytes: usize| size(bytes as u64);
    let (check, problem) = if is_near(used, all) {
        ("machine-memory", format!("uses {}", shown(used)))
    } else if is_near(allowed, all) {
        (
            "maxmemory",
            format!("has a maxmemory of {} out", shown(allowed)),
        )
    } else {
        return None;
    };
    Some(Warning.of(
        check,
        format!(
            "{name} {problem} of its {owner}'s {}, and may be killed for it.",
            shown(all)
        ),
        format!(
            "Set maxmemory to {} or less, add nodes, or give the {owner} more memory.",
            shown(all / 4 * 3)
        ),
    ))
}

pub fn working_memory(name: &str, facts: &Facts) -> Option<Finding> {
    let refusals = facts.server.number("working_memory_refusals");
    (refusals > 0).then(|| {
        let limit = size(facts.server.number("working_memory_limit") as u64);
        Note.of(
            "working-memory",
            format!("{name} has run out of its {limit} of working memory {refusals} times, so requests waited or failed."),
            "Raise max-working-memory, or use smaller requests and replies.",
        )
    })
}

pub fn disk(name: &str, facts: &Facts) -> Option<Finding> {
    let [total, headroom, data] = [
        "disk_total_bytes",
        "disk_headroom_bytes",
        "used_memory_dataset",
    ]
    .map(|it| facts.server.number(it));
    let data = data.saturating_add(facts.server.number("disk_tier_disk_bytes"));
    // On a large disk, the last tenth can last for years.
    let wanted = (total / 10).min(data.max(HEADROOM_BYTES));
    let is_full = facts.server.text("aof_last_write_status") == "err";
    (headroom < wanted && !is_full).then(|| {
        let [total, headroom] = [total, headroom].map(|it| size(it as u64));
        Warning.of(
            "disk",
            format!("{name} will soon refuse writes: only {headroom} of its {total} disk is free beyond the space \
                 reserved for a checkpoint."),
            "Free space on the disk of its data directory, or enlarge it.",
        )
    })
}

pub fn connections(name: &str, facts: &Facts) -> Option<Finding> {
    let [open, limit] = ["connected_clients", "maxclients"].map(|it| facts.server.number(it));
    is_near(open, limit).then(|| {
        Warning.of(
            "connections",
            format!("{name} has {open} clients, and refuses more than {limit}."),
            "Raise maxclients, or find who holds the connections: coterie-ctl clients",
        )
    })
}
