//! One order of changes for each partition: terms, promises, takeovers. No I/O, no clock, no tasks.
//!
//! Each partition has a *leader* among its replicas, for a *term*. Only the leader changes the partition. Its changes are
//! records in its own log, which the other replicas follow. A change is committed when a majority has it. When the leader
//! is gone, another replica collects the promises of a majority for a higher term, and goes on from the best copy among
//! them. This is Viewstamped Replication (Liskov and Cowling, "Viewstamped Replication Revisited", 2012); what differs is
//! that all partitions of a node share one log and one stream to each peer, and so one acknowledgement.
//!
//! | rule | what must hold | where |
//! | --- | --- | --- |
//! | R1 | Only the leader of a term writes under it. | [`ReplicaState::wrote`] |
//! | R2 | A replica takes in a change only under the term it has promised, and in order. | [`ReplicaState::take`] |
//! | R3 | A takeover needs promises from a majority, and goes on from the best copy among them. | [`choose`] |
//! | R4 | A term begins with a start. Until a majority has it, no client is answered. | [`ReplicaState::follow`] |
//! | R5 | A copy counts for a change only while it is in step. | [`ReplicaState::is_in_sync`] |
//! | R6 | Who hears of a higher term leads no more. | [`ReplicaState::vote_for`], [`ReplicaState::follow`] |
//! | R7 | A copy that differs is made equal to the leader's, and does not count until it is whole. | [`ReplicaState::fill`] |
//! | R8 | A leader answers reads alone only while a majority gives it a lease. | [`leased_until`] |
//! | R9 | A node promises nothing to others while its lease lasts. | [`Lender::may_vote`] |
//! | R11 | A copy that may lack what it acknowledged counts only with its last leader, or with all others. | [`vouch`], [`choose`] |
//! | R12 | While a partition moves, majorities of both sets of replicas are needed. | [`Sets`] |
//! | F1, F2, F4 | A follower answers reads from what its leader had after they arrived, and only if that is committed. | [`Permit`] |
//!
//! `model` checks all but the leases in every order of events, within bounds, and in long random runs; and that it finds what
//! goes wrong when one of them is broken.
//!
//! This crate is internal, and may change in any version.

mod choice;
pub mod group;
mod lease;
#[cfg(test)]
mod model;
mod reads;
mod replica;
mod term;

pub use choice::{Choice, NodeSet, RecentVotes, Sets, Vote, choose, vouch};
pub use lease::Bitmap;
pub use lease::{EXTENSION_MAX_NS, Grant, LEASE_NS, Lender, leased_until};
pub use reads::{Committed, Permit, commit_offset};
pub use replica::{Joined, Outdated, ReplicaState, Standing, Start, State};
pub use term::{Position, Term};
