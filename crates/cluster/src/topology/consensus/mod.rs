//! Consensus on the topology: one small Raft group, by the crate openraft.
//!
//! Every change is an entry of its log; applying the log yields the topology. Up to five nodes vote, all others are
//! learners. The log, the votes and the snapshots are in the data directory. A node without a quorum goes on with the
//! topology it knows.

mod confirmation;
mod files;
mod handle;
mod inbound;
mod log;
mod machine;
mod network;
mod patience;
mod proposals;
mod recovery;
mod salvage;
mod snapshots;
mod standing;
mod steward;
mod types;
mod voters;
mod writer;

pub use handle::{Liveness, Options, StartError, Timing, TopologyHandle};
pub use log::Soundness;
pub use proposals::{ProposeError, Status};
pub use salvage::Salvage;
pub use standing::{LIFE_NOTED_EVERY, Life, Marker};
pub use types::{Channel, RaftTransport, TransportError};
pub use voters::{MAX_VOTERS, choose_voters};

pub use types::Fetch;
pub use types::Report;
