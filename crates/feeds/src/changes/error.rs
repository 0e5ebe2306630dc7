//! Errors of the change feed.

use serde::{Deserialize, Serialize};

/// The reason why changes can't be delivered.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error, Serialize, Deserialize)]
pub enum ChangesError {
    #[error("no change history is kept. Turn it on first, as in CONFIG SET change-log-size 1gb")]
    Disabled,
    /// Nothing returns it. It keeps the indices of the later variants, which nodes exchange.
    #[error("a node runs an older version without the change feed. Upgrade all nodes first")]
    Outdated,
    #[error("the cursor is damaged. Pass it exactly as it was received, or begin with 'snapshot'")]
    DamagedCursor,
    #[error(
        "the cursor belongs to another cluster, or to this one before a restore. Begin with 'snapshot'"
    )]
    ForeignCursor,
    #[error("a partition has no leader that this node can reach. Resume later or at another node")]
    Unavailable,
    #[error("changes can't be read: {0}")]
    Unreadable(String),
    #[error("a message of the change feed is malformed")]
    Malformed,
}

impl ChangesError {
    /// Returns its Redis error code.
    pub fn code(&self) -> &'static str {
        match self {
            ChangesError::Unavailable => "CLUSTERDOWN",
            _ => "ERR",
        }
    }
}
