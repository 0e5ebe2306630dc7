//! The connection over which a primary pushes its change feed to a standby.
//!
//! The standby's [`runner`] connects to any node of the primary, whose [`sender`] answers with the frames of [`wire`].
//! Neither the sender nor the [`receiver`] knows sockets.

pub mod receiver;
mod restored;
mod runner;
pub mod sender;
pub mod status;
pub mod wire;

pub use restored::note_restored;
pub use runner::run;
pub use status::reached;

use coterie_base::cluster_version::ClusterVersion;
use coterie_executor::feeds::region::Region;

use super::apply::ApplyError;
use super::rewind::SaveError;
use crate::changes::ChangesError;
use crate::redis_replication::inbound::trouble::Trouble;

/// Returns the link and the generation of a side.
pub(super) fn pairing(region: &Region) -> Option<(u64, u64)> {
    Some((region.link.as_ref()?.id, region.generation))
}

/// Why a link has ended. Another one can go on from the stored positions.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum LinkError {
    #[error(transparent)]
    Connection(#[from] Trouble),
    /// With the primary's reason.
    #[error("the primary has ended the link: {0}")]
    Refused(String),
    #[error("the other side sent a malformed message")]
    Malformed,
    #[error("it is not the primary of this standby's link and generation")]
    NotPrimary,
    #[error("both sides need the same number of partitions")]
    Partitions,
    #[error(
        "it has started from a copied or repaired data directory, and the standby may have newer data. Stop it and promote the \
         standby, or delete the file RESTORED in its directory to overwrite the standby"
    )]
    Restored,
    #[error(
        "the standby could not read its data. Upgrade the standby to {} or later, and start all of its nodes",
        ClusterVersion::OLDEST_WRITTEN
    )]
    OutdatedStandby,
    #[error("its clock has jumped")]
    Clock,
    #[error(transparent)]
    Changes(#[from] ChangesError),
    #[error(transparent)]
    Apply(#[from] ApplyError),
    #[error("nothing is copied until the unsent writes are saved: {0}")]
    Save(#[from] SaveError),
}
