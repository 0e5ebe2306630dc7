//! The settings and users that a node's files, flags and environment give it.

use std::sync::atomic::AtomicBool;

use coterie_base::lock::Mutex;
use tokio::sync::Notify;

use crate::acl::file::Users;
use crate::config::Config;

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
    /// The values in force when a command last saved or loaded a file. In the next report, they are no edits.
    pub saved: Mutex<Option<Configured>>,
    /// Whether the node has started with edited files, and its cluster does not know yet.
    pub delays_readiness: AtomicBool,
}

impl super::Node {
    #[doc(hidden)]
    pub fn file_reports(&self) -> &FileReports {
        self.extensions.get()
    }
}
