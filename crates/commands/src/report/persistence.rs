//! The RDB file, and the log and checkpoints under the names of their counterparts in Redis: a checkpoint is reported as an
//! AOF rewrite, the log as the AOF.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use coterie_disk::wal::LogStatus;
use coterie_engine::CheckpointStatus;
use coterie_executor::metadata::last_backup;
use coterie_executor::node::Node;
use coterie_feeds::redis_replication::outbound::save;
use coterie_store::View;

use super::totals::Totals;
use super::value::{Field, Value};

pub(super) fn persistence(node: &Node, data: &dyn View) -> Vec<Field> {
    let status = node.engine.checkpoints().status();
    let mut fields = saves(node, data, &status);
    fields.extend(rewrites(node, &status));
    fields.extend(log(node, &status, &node.engine.log().status()));
    fields
}

/// Returns `ok` or `err`.
fn verdict(good: bool) -> Value {
    Value::text(if good { "ok" } else { "err" })
}

/// Returns whole seconds; -1 for `None`.
fn seconds(duration: Option<Duration>) -> Value {
    Value::Integer(duration.map_or(-1, |duration| duration.as_secs() as i64))
}

/// Returns how long a checkpoint or save has taken so far; `None` if none is running.
fn so_far(node: &Node, began_ms: Option<u64>) -> Option<Duration> {
    let began_ms = began_ms?;
    Some(Duration::from_millis(
        node.now_ms().saturating_sub(began_ms),
    ))
}

fn saves(node: &Node, data: &dyn View, checkpoint: &CheckpointStatus) -> Vec<Field> {
    let (processed, total) = if checkpoint.running {
        let totals = Totals::gather(node, data, node.now_ms());
        (checkpoint.entries, totals.keys())
    } else {
        (0, 0)
    };
    let statistics = &node.statistics;
    let (status, unsaved) = (save::status(node), save::unsaved_changes(node));
    vec![
        Field::new("loading", Value::flag(node.is_restoring.load(Relaxed))),
        Field::new("async_loading", Value::flag(false)),
        Field::new("current_save_keys_processed", Value::count(processed)),
        Field::new("current_save_keys_total", Value::count(total)),
        Field::new("rdb_changes_since_last_save", Value::count(unsaved)),
        Field::new(
            "rdb_bgsave_in_progress",
            Value::flag(status.began_ms.is_some()),
        ),
        Field::new(
            "rdb_last_save_time",
            Value::count(status.last_ms(node) / 1000),
        ),
        Field::new("rdb_last_bgsave_status", verdict(status.failures == 0)),
        Field::new("rdb_last_bgsave_time_sec", seconds(status.last_duration)),
        Field::new(
            "rdb_current_bgsave_time_sec",
            seconds(so_far(node, status.began_ms)),
        ),
        Field::new("rdb_saves", Value::count(status.made)),
        Field::new(
            "rdb_saves_consecutive_failures",
            Value::count(status.failures),
        ),
        Field::new(
            "rdb_last_load_keys_loaded",
            Value::count(statistics.loaded_keys.load(Relaxed)),
        ),
        // Saves do not fork, so no memory page is copied.
        Field::new("rdb_last_cow_size", Value::count(0)),
    ]
}

fn rewrites(node: &Node, status: &CheckpointStatus) -> Vec<Field> {
    let scheduled = node.checkpoint_scheduled.load(Relaxed);
    vec![
        Field::new("aof_enabled", Value::flag(true)),
        Field::new("aof_rewrite_in_progress", Value::flag(status.running)),
        Field::new("aof_rewrite_scheduled", Value::flag(scheduled)),
        Field::new("aof_last_rewrite_time_sec", seconds(status.last_duration)),
        Field::new(
            "aof_current_rewrite_time_sec",
            seconds(so_far(node, status.began_ms)),
        ),
        Field::new(
            "aof_last_bgrewrite_status",
            verdict(status.last_error.is_none()),
        ),
        Field::new("aof_rewrites", Value::count(status.made)),
        Field::new(
            "aof_rewrites_consecutive_failures",
            Value::count(status.failures),
        ),
    ]
}

fn log(node: &Node, status: &CheckpointStatus, log: &LogStatus) -> Vec<Field> {
    let failure = log.stopped.as_ref().or(log.room_failure.as_ref());
    let microseconds = |duration: Duration| duration.as_micros() as u64;
    let growth = node.engine.log_growth();
    let base = status.last_bytes.unwrap_or(0);
    let resources = *node.resources.lock();
    let pending_sync = log.durable < log.appended;
    vec![
        Field::new("aof_last_write_status", verdict(failure.is_none())),
        // As in Redis, the size of the last rewrite plus everything added since.
        Field::new("aof_current_size", Value::count(base + growth)),
        Field::new("aof_base_size", Value::count(base)),
        Field::new("aof_buffer_length", Value::count(log.pending_bytes)),
        Field::new("aof_pending_bio_fsync", Value::flag(pending_sync)),
        Field::new("log_appended", Value::text(log.appended.to_string())),
        Field::new("log_durable", Value::text(log.durable.to_string())),
        Field::new("log_segments", Value::count(log.segments)),
        Field::new("log_bytes_on_disk", Value::count(log.bytes_on_disk)),
        Field::new("log_bytes_since_checkpoint", Value::count(growth)),
        Field::new(
            "change_log_bytes",
            Value::count(node.engine.change_log_bytes()),
        ),
        Field::new(
            "backup_last_success_time",
            Value::count(last_backup::time_ms(node) / 1000),
        ),
        Field::new(
            "backup_log_bytes",
            Value::count(last_backup::needed_log_bytes(node)),
        ),
        Field::new(
            "backup_log_limit",
            Value::count(node.config.load().backup_log_size),
        ),
        Field::new("disk_total_bytes", Value::count(resources.disk_total)),
        Field::new("disk_free_bytes", Value::count(resources.disk_free)),
        Field::new("disk_headroom_bytes", Value::count(resources.disk_headroom)),
        Field::new("log_syncs", Value::count(log.syncs)),
        Field::new(
            "log_last_sync_usec",
            Value::count(log.last_sync.map_or(0, microseconds)),
        ),
        Field::new(
            "log_failure",
            Value::text(failure.cloned().unwrap_or_default()),
        ),
        Field::new(
            "topology_failure",
            Value::text(node.topology_failure().unwrap_or_default()),
        ),
    ]
}
