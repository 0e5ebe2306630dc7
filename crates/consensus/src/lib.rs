//! The rules of leader election and replication for a partition, without I/O, clocks or tasks.
//!
//! One of a partition's replicas is its *leader* for a *term*, and the others are *followers*. Only the leader changes the
//! partition. It appends each change to its write-ahead log (WAL), and streams that to the followers. A change is *committed*
//! once a majority of the replicas have it. When the leader is gone, an election takes four steps:
//!
//! 1. A replica becomes a *candidate*: it picks a higher [`Term`], and asks the others for their *votes* in it.
//! 2. Each voter logs its vote, and from then on accepts no change of an earlier term. It replies with its [`Standing`], which
//!    says how up to date it is. Unlike in Raft, it does not compare the candidate's log with its own.
//! 3. With the votes of a majority, the candidate [chooses](choose) the most up-to-date voter, which has every committed change.
//!    If that is another replica, the candidate asks it to lead instead.
//! 4. The winner logs a [*start record*](Start). A follower that lacks at most the recent changes in it is then *in sync*, and
//!    any other is resynchronized. Clients are answered once a majority has the record.
//!
//! This is Viewstamped Replication (Liskov and Cowling, "Viewstamped Replication Revisited", 2012), except that all partitions
//! of a node share one WAL and one stream to each peer, and so one acknowledgement.
//!
//! `README.md` has all the numbered rules that the code cites. This crate implements these:
//!
//! | rule | what must hold | where |
//! | --- | --- | --- |
//! | R1 | Only the leader of a term writes in it. | [`ReplicaState::wrote`] |
//! | R2 | A replica accepts changes only of the last term in which it has voted, and in order. | [`ReplicaState::take`] |
//! | R3 | An election needs the votes of a majority, and the most up-to-date voter wins. | [`choose`] |
//! | R4 | A term begins with a start record. Until a majority has it, no client is answered. | [`ReplicaState::follow`] |
//! | R5 | A replica counts toward a commit only while it is in sync. | [`ReplicaState::is_in_sync`] |
//! | R6 | A leader that learns of a higher term steps down. | [`ReplicaState::vote_for`], [`ReplicaState::follow`] |
//! | R7 | A replica that differs from the leader is resynchronized, and does not count meanwhile. | [`ReplicaState::begin_snapshot_transfer`] |
//! | R8 | A leader answers reads alone only while a majority grants it a lease. | [`leased_until`] |
//! | R9 | A node votes for no other candidate while a lease that it has granted lasts. | [`Lender::may_vote`] |
//! | R11 | After possible log loss, a vote counts only with the last leader's, or with all others. | [`vouch`], [`choose`] |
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
