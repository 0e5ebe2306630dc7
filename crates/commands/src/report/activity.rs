//! Activity since the start or the last `CONFIG RESETSTAT`.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use coterie_config::acl::log::Reason;
use coterie_executor::messaging::pubsub::Topic;
use coterie_executor::node::Node;
use coterie_executor::table;

use super::totals::Totals;
use super::value::{Field, Value};

pub(super) fn stats(node: &Node, totals: &Totals) -> Vec<Field> {
    let statistics = &node.statistics;
    let before = *statistics.baseline.lock();
    let replication = node.replication();
    let repaired = replication.map_or(0, |replication| replication.repaired_keys.load(Relaxed));
    let count = |name, counter: &AtomicU64| Field::new(name, Value::count(counter.load(Relaxed)));
    let none = Default::default();
    let resyncs = replication.map_or(&none, |it| &it.linearizable.resyncs);
    let kilobytes = |name, bytes: u64| Field::new(name, Value::Decimal(bytes as f64 / 1024.0, 2));
    let rates = &statistics.rates;
    let precopied = replication.map_or(0, |it| it.linearizable.precopies.used());
    let expiry_ms = statistics.expire_cycle_microseconds.load(Relaxed) / 1000;
    let mut fields = vec![
        count("total_connections_received", &statistics.connections),
        count("total_commands_processed", &statistics.commands_processed),
        Field::new(
            "instantaneous_ops_per_sec",
            Value::count(rates.commands.per_second()),
        ),
        count("total_net_input_bytes", &statistics.input_bytes),
        count("total_net_output_bytes", &statistics.output_bytes),
        kilobytes("instantaneous_input_kbps", rates.input_bytes.per_second()),
        kilobytes("instantaneous_output_kbps", rates.output_bytes.per_second()),
        count("rejected_connections", &statistics.rejected_connections),
        Field::new(
            "expired_keys",
            Value::count(totals.expired.saturating_sub(before.expired)),
        ),
        Field::new(
            "retained_expired_bytes",
            Value::count(node.retained_expiry_bytes() as u64),
        ),
        Field::new("tombstones", Value::count(totals.tombstones)),
        Field::new(
            "merging_partitions",
            Value::count(node.engine.store().eventual_partitions()),
        ),
        Field::new(
            "led_partitions",
            Value::count(
                node.replication()
                    .map_or(0, |it| it.linearizable.leaders.led().count() as u64),
            ),
        ),
        count("forwarded_requests_received", &statistics.forwarded_here),
        count("follower_reads", &statistics.follower_reads),
        Field::new("repaired_keys", Value::count(repaired)),
        Field::new("precopied_changes", Value::count(precopied)),
        count("resync_partial", &resyncs.partial),
        count("resync_full", &resyncs.full),
        count("resync_bytes", &resyncs.bytes),
        count("resync_saved_bytes", &resyncs.saved_bytes),
        count("resync_diverged_keys", &resyncs.diverged_keys),
        Field::new(
            "resync_discarded_files",
            Value::count(node.engine.discarded_files()),
        ),
        Field::new("expire_cycle_cpu_milliseconds", Value::count(expiry_ms)),
        count("evicted_keys", &statistics.evicted_keys),
        count("evicted_clients", &statistics.evicted_clients),
        count("keyspace_hits", &statistics.keyspace_hits),
        count("keyspace_misses", &statistics.keyspace_misses),
        Field::new(
            "pubsub_channels",
            Value::count(node.pubsub.count(Topic::Channel)),
        ),
        Field::new(
            "pubsub_patterns",
            Value::count(node.pubsub.count(Topic::Pattern)),
        ),
        Field::new(
            "pubsubshard_channels",
            Value::count(node.pubsub.count(Topic::Shard)),
        ),
        // There are no forks to measure.
        Field::new("latest_fork_usec", Value::count(0)),
        Field::new("total_forks", Value::count(0)),
        Field::new("tracking_total_keys", Value::count(node.tracking.keys())),
        Field::new("tracking_total_items", Value::count(node.tracking.items())),
        Field::new(
            "tracking_total_prefixes",
            Value::count(node.tracking.prefixes()),
        ),
        count("total_error_replies", &statistics.error_replies),
        count("protocol_errors", &statistics.protocol_errors),
        Field::new(
            "expired_stale_perc",
            Value::Decimal(totals.stale_percentage(), 2),
        ),
        count("expired_time_cap_reached_count", &statistics.expiry_caps),
    ];
    fields.extend(later(node, totals));
    fields.extend(eviction(node));
    fields.extend(defragmentation(node));
    fields.extend(sockets(node));
    fields.extend(links(node));
    fields.extend(crate::psync::report::syncs(node));
    fields
}

/// Returns the counters that came after Redis 7.0.
#[rustfmt::skip]
fn later(node: &Node, totals: &Totals) -> Vec<Field> {
    let statistics = &node.statistics;
    let before = *statistics.baseline.lock();
    let slow = &statistics.slow_commands;
    let count = |name, counter: &AtomicU64| Field::new(name, Value::count(counter.load(Relaxed)));
    let since = |name, now: u64, then| Field::new(name, Value::count(now.saturating_sub(then)));
    let denied = |name, reason: Reason| count(name, &statistics.denied[reason as usize]);
    let milliseconds = |name, microseconds: &AtomicU64| {
        Field::new(name, Value::Decimal(microseconds.load(Relaxed) as f64 / 1000.0, 2))
    };
    vec![
        since("expired_subkeys", totals.expired_fields, before.expired_fields),
        since("evicted_scripts", node.scripts.evicted(), before.evicted_scripts),
        count("client_query_buffer_limit_disconnections", &statistics.query_limit_closings),
        count("client_output_buffer_limit_disconnections", &statistics.output_limit_closings),
        count("slowlog_commands_count", &slow.count),
        milliseconds("slowlog_commands_time_ms_max", &slow.microseconds_max),
        milliseconds("slowlog_commands_time_ms_sum", &slow.microseconds),
        denied("acl_access_denied_auth", Reason::Authentication),
        denied("acl_access_denied_cmd", Reason::Command),
        denied("acl_access_denied_key", Reason::Key),
        denied("acl_access_denied_channel", Reason::Channel),
        denied("acl_access_denied_db", Reason::Database),
    ]
}

/// Returns whether `HOTKEYS` counts; nothing if it has no collection.
pub(crate) fn hot_keys(node: &Node) -> Vec<Field> {
    let is_active = node.hot_keys.latest().map(|it| Value::flag(it.is_active()));
    let field = is_active.map(|value| Field::new("hotkeys-tracking-active", value));
    field.into_iter().collect()
}

/// Returns how long the use of memory was above its limit.
fn eviction(node: &Node) -> Vec<Field> {
    let (exceeded, now_ms) = (*node.statistics.memory_exceeded.lock(), node.now_ms());
    let time = |name, ms| Field::new(name, Value::count(ms));
    vec![
        time("total_eviction_exceeded_time", exceeded.total_ms(now_ms)),
        time(
            "current_eviction_exceeded_time",
            exceeded.current_ms(now_ms),
        ),
    ]
}

fn defragmentation(node: &Node) -> [Field; 6] {
    let (work, now_ms) = (*node.statistics.defragmentation.lock(), node.now_ms());
    [
        ("active_defrag_hits", work.counts.hits),
        ("active_defrag_misses", work.counts.misses),
        ("active_defrag_key_hits", work.counts.key_hits),
        ("active_defrag_key_misses", work.counts.key_misses),
        ("total_active_defrag_time", work.running.total_ms(now_ms)),
        (
            "current_active_defrag_time",
            work.running.current_ms(now_ms),
        ),
    ]
    .map(|(name, count)| Field::new(name, Value::count(count)))
}

/// Returns the reads and writes on client connections. If `io_threads_active` is set, all of them count as threaded.
fn sockets(node: &Node) -> Vec<Field> {
    let statistics = &node.statistics;
    let (reads, writes) = (
        statistics.reads.load(Relaxed),
        statistics.writes.load(Relaxed),
    );
    let is_threaded = node.threads.load(Relaxed) > 1;
    let threaded = |count| if is_threaded { count } else { 0 };
    let count = |name, count: u64| Field::new(name, Value::count(count));
    let restored = table::by_name(b"restore").map_or(0, |command| {
        statistics.command(command.index).calls.load(Relaxed)
    });
    vec![
        count("total_reads_processed", reads),
        count("total_writes_processed", writes),
        count("io_threaded_reads_processed", threaded(reads)),
        count("io_threaded_writes_processed", threaded(writes)),
        // Every payload is checked before a value is created from it.
        count("dump_payload_sanitizations", restored),
    ]
}

/// Returns the traffic with other nodes, which is reported as replication traffic.
fn links(node: &Node) -> Vec<Field> {
    let statistics = &node.statistics;
    let before = *statistics.baseline.lock();
    let (received, sent) = node.link_bytes();
    let since = |name, now: u64, then| Field::new(name, Value::count(now.saturating_sub(then)));
    let kilobytes = |name, bytes: u64| Field::new(name, Value::Decimal(bytes as f64 / 1024.0, 2));
    let rates = &statistics.rates;
    vec![
        since("total_net_repl_input_bytes", received, before.link_input),
        since("total_net_repl_output_bytes", sent, before.link_output),
        kilobytes(
            "instantaneous_input_repl_kbps",
            rates.link_input.per_second(),
        ),
        kilobytes(
            "instantaneous_output_repl_kbps",
            rates.link_output.per_second(),
        ),
    ]
}
