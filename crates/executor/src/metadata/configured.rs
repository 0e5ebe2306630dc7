//! The settings and users that a node's files, flags and environment give it.

use std::sync::atomic::AtomicBool;

use coterie_config::Config;
use coterie_config::acl::file::Users;
use tokio::sync::Notify;

/// Settings and users before any command has changed them.
#[derive(Clone)]
pub struct Configured {
    pub config: Config,
    pub users: Users,
}

/// The state of a node's reports of its files to its cluster.
#[derive(Default)]
pub struct FileReports {
    /// Notified when the node has read or written its files.
    pub due: Notify,
    /// Whether the node has started with edited files, and its cluster does not know yet.
    pub delays_readiness: AtomicBool,
}

impl crate::node::Node {
    pub fn file_reports(&self) -> &FileReports {
        self.extensions.get()
    }
}
