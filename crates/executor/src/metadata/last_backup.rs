//! The time of the last good backup, which is an agreed value.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use coterie_disk::wal::LogOffset;

use super::agreed_value::{AgreedValue, Importance};
use super::backup_bookmarks;
use crate::node::Node;

/// Time after a backup for which a node keeps what the next one needs. It suffices for a weekly schedule.
pub(crate) const NEXT_WITHIN_MS: u64 = 8 * 24 * 3_600_000;

/// The times at which a backup was last good, and last running.
#[derive(Default)]
struct Times {
    good_ms: AtomicU64,
    running_ms: AtomicU64,
    /// The end of the WAL when this process learned of the last good one.
    log_end: AtomicU64,
}

fn times(node: &Node) -> &Times {
    node.extensions.get()
}

/// Notes that a backup is running. The first one may take long to be recorded as good.
pub fn note_running(node: &Node) {
    times(node).running_ms.store(node.now_ms(), Relaxed);
    retain_log(node);
}

/// Returns whether the node keeps its WAL and the history of its metadata for a next backup.
pub(crate) fn is_next_expected(node: &Node) -> bool {
    let last_ms = time_ms(node).max(times(node).running_ms.load(Relaxed));
    last_ms > 0 && node.now_ms().saturating_sub(last_ms) < NEXT_WITHIN_MS
}

/// Tells the engine how much WAL the next backup may need. Call it before old segments are removed.
pub fn retain_log(node: &Node) {
    let bytes = match is_next_expected(node) {
        true => node.config.load().backup_log_size,
        false => 0,
    };
    (node.engine).retain_for_backups(backup_bookmarks::log_start(node), bytes);
}

/// Returns the time in Unix milliseconds, or 0 if no backup was recorded.
pub fn time_ms(node: &Node) -> u64 {
    times(node).good_ms.load(Relaxed)
}

/// Returns how much WAL the next backup needs, counted at most from this node's start; 0 if none is retained for it.
pub fn needed_log_bytes(node: &Node) -> u64 {
    let since = LogOffset::from_u64(times(node).log_end.load(Relaxed));
    let is_retained =
        time_ms(node) > 0 && is_next_expected(node) && node.config.load().backup_log_size > 0;
    match is_retained {
        true => node.engine.log_bytes_since(since),
        false => 0,
    }
}

fn note_good(node: &Node, time_ms: u64) {
    if times(node).good_ms.swap(time_ms, Relaxed) != time_ms {
        let end = node.engine.log().appended();
        times(node).log_end.store(end.to_u64(), Relaxed);
    }
}

pub const LAST_BACKUP: AgreedValue<u64> = AgreedValue {
    name: "last-backup",
    importance: Importance::Expendable,
    if_damaged: "The time of the last backup is unknown until the next one",
    predates_checksum: true,
    side_file: None,
    encode: |time_ms| time_ms.to_string().into(),
    decode: |text| str::from_utf8(text).ok()?.parse().ok(),
    current: time_ms,
    apply: note_good,
};
