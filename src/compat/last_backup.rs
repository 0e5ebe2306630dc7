//! Released functions for the time of the last backup, in Unix milliseconds.

use coterie_cluster::topology::{Common, Entries};
use coterie_executor::node::Node;
use coterie_executor::node::agreed_value::Registered as _;
use coterie_executor::node::last_backup::LAST_BACKUP;

/// Name of the entry and of the file.
pub const NAME: &str = LAST_BACKUP.name;

/// Reads the file, and only logs a failure.
pub fn load(node: &Node) {
    let _ = LAST_BACKUP.load(node);
}

/// Replaces the file. Blocks on the disk.
pub fn save(node: &Node, time_ms: u64) -> std::io::Result<()> {
    LAST_BACKUP.save(node, time_ms)
}

/// Returns the entry for a time.
pub fn entries(time_ms: u64) -> Entries {
    LAST_BACKUP.entry(&time_ms)
}

/// Returns the entry for a backup from before the server had a cluster.
pub fn unagreed(node: &Node, common: &Common) -> Entries {
    LAST_BACKUP.unagreed(node, common)
}
