//! The topology: which nodes hold which partition, versioned by epoch.

pub mod assignment;
pub mod bootstrap;
mod change;
mod common;
pub mod conflicts;
mod consensus;
mod directory;
mod encoding;
mod flow;
pub mod healing;
mod join;
pub mod layout;
pub mod leader_zone;
mod moves;
mod placement;
mod plan;
mod plane;
mod recovery;
pub mod region;
mod replica_set;
mod state;
mod substitutes;
pub mod version;

pub use change::{Change, Description, MAX_MEMBERS, MAX_REPLICAS, Refusal, Stage};
pub use common::{Amendment, Common, Entries, Topic};
pub use consensus::{
    Channel, LIFE_NOTED_EVERY, Life, Liveness, MAX_VOTERS, Marker, Options, ProposeError,
    RaftTransport, Salvage, Soundness, StartError, Status, Timing, TopologyHandle, TransportError,
    choose_voters,
};
pub use coterie_protocol::quorum::{InvalidQuorum, Quorum};
pub use directory::{directory, joins_others};
pub use join::{ADMITTED_MAX, encode_answer};
pub use join::{JOIN_VERSION, JoinError, JoinRequest, Joined, decode_answer};
pub use moves::waits::Wait;
pub use plan::Progress;
pub use plane::{BoxFuture, DataPlane, SyncSummary};
pub use recovery::RecoveryPlan;
pub use recovery::{Remains, Survivors};
pub use state::{Member, MemberState, Move, Placement, Policy, Step, Topology};

#[cfg(feature = "testing")]
pub use {
    consensus::{Fetch, Report},
    moves::mover::Mover,
    moves::participant::{Participant, Reporter},
};

#[cfg(test)]
mod tests;
