//! Metrics of the log, of checkpoints and of backups.

use std::time::Duration;

use coterie_executor::metadata::last_backup;
use coterie_executor::node::Node;

use super::exposition::Exposition;

/// Writes these metrics.
#[rustfmt::skip]
pub fn write(node: &Node, out: &mut Exposition) {
    let seconds = |duration: Option<Duration>| duration.unwrap_or_default().as_secs_f64();
    let (engine, log) = (&node.engine, node.engine.log().status());
    let is_writable = log.stopped.is_none() && log.room_failure.is_none();
    out.gauge("coterie_log_writable", "Whether the write-ahead log (WAL) accepts writes.", u8::from(is_writable));
    out.gauge("coterie_log_segments", "WAL segment files in use.", log.segments);
    out.gauge("coterie_log_disk_bytes", "Size of the WAL's files, including recycled ones.", log.bytes_on_disk);
    out.gauge("coterie_log_unsynced_bytes", "Bytes of WAL not yet synced to disk.", engine.log_bytes_since(log.durable));
    out.gauge("coterie_log_since_checkpoint_bytes", "Bytes of WAL that a restart would replay.", engine.log_growth());
    out.counter("coterie_log_syncs_total", "Completed syncs of the WAL.", log.syncs);
    out.gauge("coterie_log_last_sync_duration_seconds", "Duration of the last WAL sync.", seconds(log.last_sync));

    let status = engine.checkpoints().status();
    out.counter("coterie_checkpoints_total", "Successful checkpoints.", status.made);
    out.gauge("coterie_checkpoint_running", "Whether a checkpoint is running.", u8::from(status.running));
    out.gauge("coterie_checkpoint_failures", "Failed checkpoints since the last good one.", status.failures);
    out.gauge("coterie_checkpoint_last_size_bytes", "Size of the last checkpoint.", status.last_bytes.unwrap_or(0));
    out.gauge("coterie_checkpoint_last_duration_seconds", "Duration of the last checkpoint.", seconds(status.last_duration));

    let backed_up = last_backup::time_ms(node) as f64 / 1000.0;
    out.gauge("coterie_backup_last_success_timestamp_seconds", "Time up to which the last good backup has all data, or 0 without one.", backed_up);
}
