//! The state that all nodes agree on, such as users, libraries, indexes and the cluster version.

pub mod agreed;
pub mod agreed_value;
pub mod backup_bookmarks;
pub mod configured;
pub mod history;
pub mod indexes;
pub mod last_backup;
pub mod lease;
pub mod restore;
pub mod version;
