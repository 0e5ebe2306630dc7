//! The time of the last good backup: a cluster-wide entry, or a file while the server has always been standalone.

use std::fs;
use std::io;
use std::sync::atomic::Ordering::Relaxed;

use super::Node;
use crate::config::replace_file;
use crate::topology::{Common, Entries, Topic};

/// Name of the entry and of the file. Both have Unix milliseconds in decimal.
pub const NAME: &str = "last-backup";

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
