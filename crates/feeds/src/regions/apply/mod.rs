//! Applies a primary's change feed exactly once, and seals and opens partitions when a region changes its role.
//!
//! Each item becomes a [`change`]. The [`sequencer`] orders those, and the [`applier`] sends them in batches to the
//! [`leaders`], where the [`handler`] logs them. The batches of a copy that replaces a complete one first go
//! to a file ([`staging`]), which other nodes keep too ([`holders`]).

mod applier;
mod batch;
mod change;
mod fencing;
pub mod handler;
mod holders;
mod leaders;
pub mod message;
mod sequencer;
mod staging;
mod writing;

pub use applier::Applier;
pub(crate) use fencing::{Claimant, progress, seal_as};
pub use fencing::{GATHERING, fence, open, seal};
pub use holders::register;
pub(crate) use holders::{is_staged, resume_load, tidy};
pub use leaders::session;

use crate::changes::ChangesError;
use crate::staged_copy::StagingError;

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
    #[error("the consistency of a database has changed, so the new copy starts again")]
    PolicyChanged,
    #[error("no other node has taken the file of the new copy, so the old one is kept")]
    NoHolder,
    /// With the error of a leader.
    #[error("{0}. The new copy is whole, and waits in a file")]
    Overfull(String),
    #[error(transparent)]
    Staging(#[from] StagingError),
    #[error(transparent)]
    Changes(#[from] ChangesError),
    /// With the error of a leader.
    #[error("{0}")]
    Failed(String),
}
