//! Released functions for the time of the last backup, in Unix milliseconds.

use coterie_cluster::topology::{Common, Entries};
use coterie_executor::node::Node;
use coterie_executor::node::agreed_value::{self, AgreedValue};
use coterie_executor::node::last_backup::LastBackup;

/// Name of the entry and of the file.
pub const NAME: &str = LastBackup::NAME;

/// Reads the file, and only logs a failure.
pub fn load(node: &Node) {
    let _ = agreed_value::load::<LastBackup>(node);
}

/// Replaces the file. Blocks on the disk.
pub fn save(node: &Node, time_ms: u64) -> std::io::Result<()> {
    agreed_value::save::<LastBackup>(node, time_ms)
}

/// Returns the entry for a time.
pub fn entries(time_ms: u64) -> Entries {
    agreed_value::entry::<LastBackup>(&time_ms)
}

/// Returns the entry for a backup from before the server had a cluster.
pub fn unagreed(node: &Node, common: &Common) -> Entries {
    agreed_value::unagreed::<LastBackup>(node, common)
}
