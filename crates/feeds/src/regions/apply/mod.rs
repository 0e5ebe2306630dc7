//! Applies a primary's change feed exactly once, and seals and opens partitions when a region changes its role.
//!
//! Each item becomes a [`change`]. The [`sequencer`] orders those, and the [`applier`] sends them in batches to the
//! [`leaders`], where the [`handler`] logs them.

mod applier;
mod change;
mod fencing;
pub mod handler;
mod leaders;
pub mod message;
mod sequencer;
mod writing;

pub use applier::Applier;
pub(crate) use fencing::{Claimant, progress, seal_as};
pub use fencing::{GATHERING, fence, open, seal};
pub use leaders::session;

use crate::changes::ChangesError;

/// Why an operation on the partitions has ended. It may have taken effect in some, and can be repeated.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ApplyError {
    #[error("another node or a later role has taken over")]
    Superseded,
    #[error("the copy from the primary is incomplete")]
    Incomplete,
    #[error("the primary sent malformed changes")]
    Malformed,
    #[error("the primary uses database {0}: raise 'databases' here")]
    Database(u16),
    #[error(
        "a database is eventually consistent here but not at the primary, so a partition is copied again"
    )]
    Consistency,
    #[error(
        "too many changes wait for a transaction of a partition that the primary has yet to send"
    )]
    Backlog,
    #[error(transparent)]
    Changes(#[from] ChangesError),
    /// With the error of a leader.
    #[error("{0}")]
    Failed(String),
}
