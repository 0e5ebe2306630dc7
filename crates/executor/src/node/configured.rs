//! The settings and users that a node's files, flags and environment give it.

use crate::acl::file::Users;
use crate::config::Config;

/// Settings and users before any command has changed them.
#[derive(Clone)]
pub struct Configured {
    pub config: Config,
    pub users: Users,
}
