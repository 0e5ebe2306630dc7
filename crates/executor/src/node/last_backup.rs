//! The time of the last good backup: a cluster-wide entry, or a file while the server has always been standalone.

use std::fs;
use std::io;
use std::sync::atomic::Ordering::Relaxed;

use super::Node;
use crate::config::replace_file;
use crate::topology::{Common, Entries, Topic};

/// Name of the entry and of the file. Both have Unix milliseconds in decimal.
pub const NAME: &str = "last-backup";

/// Time after a backup for which a node keeps what the next one needs. It suffices for a weekly schedule.
pub(super) const NEXT_WITHIN_MS: u64 = 8 * 24 * 3_600_000;

/// Notes that a backup is running. The first one may take long to be recorded as good.
pub fn note_running(node: &Node) {
    node.running_backup_ms.store(node.now_ms(), Relaxed);
    retain_log(node);
}

/// Returns whether the node keeps its WAL and the history of its metadata for a next backup.
pub(super) fn is_next_expected(node: &Node) -> bool {
    let last_ms = time_ms(node).max(node.running_backup_ms.load(Relaxed));
    last_ms > 0 && node.now_ms().saturating_sub(last_ms) < NEXT_WITHIN_MS
}

/// Tells the engine how much WAL the next backup may need. Call it before old segments are removed.
pub fn retain_log(node: &Node) {
    node.engine
        .set_backup_log_size(match is_next_expected(node) {
            true => node.config.load().backup_log_size,
            false => 0,
        });
}

/// Returns the time in Unix milliseconds, or 0 if no backup was recorded.
pub fn time_ms(node: &Node) -> u64 {
    agreed(&node.agreed.in_force()).unwrap_or_else(|| node.last_backup_ms.load(Relaxed))
}

/// Reads the file. A damaged one only costs a metric until the next backup, so it does not stop the start.
pub fn load(node: &Node) {
    let text = fs::read(node.config.load().dir.join(NAME)).unwrap_or_default();
    let time_ms = parse(&text).unwrap_or(0);
    node.last_backup_ms.store(time_ms, Relaxed);
}

/// Replaces the file. Blocks on the disk.
pub fn save(node: &Node, time_ms: u64) -> io::Result<()> {
    let path = node.config.load().dir.join(NAME);
    replace_file(&path, time_ms.to_string().as_bytes())?;
    node.last_backup_ms.store(time_ms, Relaxed);
    Ok(())
}

/// Returns the entry for a time.
pub fn entries(time_ms: u64) -> Entries {
    Entries::from([((Topic::Setting, NAME.into()), time_ms.to_string().into())])
}

/// Returns the entry for a backup from before the server had a cluster.
pub fn unagreed(node: &Node, common: &Common) -> Entries {
    match (node.last_backup_ms.load(Relaxed), agreed(common)) {
        (time_ms @ 1.., None) => entries(time_ms),
        _ => Entries::new(),
    }
}

fn agreed(common: &Common) -> Option<u64> {
    parse(common.get(Topic::Setting, NAME.as_bytes())?)
}

fn parse(text: &[u8]) -> Option<u64> {
    str::from_utf8(text).ok()?.parse().ok()
}
