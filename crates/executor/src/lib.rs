//! The state that a node's connections share, and the execution of requests for all front ends.
//!
//! It must not know of sockets of clients, or of any command but through its `CommandSpec`.
//!
//! One loop, the [`pipeline`], takes each request through these stages. `crates/executor/README.md` explains them.
//!
//! 1. **Admit.** [`admission`] checks the client, its permissions and the node's resources.
//! 2. **Route.** [`routing`] chooses the node, and the quorums that must acknowledge a write.
//! 3. **Execute or forward.** [`local`] locks the keys, calls the command's handler and appends a record to the write-ahead log
//!    (WAL). It uses [`cold`] for values on disk, and [`offload`] for long commands. If another node leads the keys, [`forward`]
//!    sends the request there instead. One that spans leaders is split by [`scatter`], or becomes a [`distributed`] transaction.
//! 4. **Await the commit.** Stage 3 only notes the [`conditions`] of a reply. [`commit`] waits for those of many replies at once:
//!    a WAL sync, a quorum of replicas, or the leader's answer.
//! 5. **Reply.** The front end gets each [`reply`], and sends it.
//!
//! Stages 1 to 3 form an [attempt](pipeline::attempt), which never waits. If it can't go on, it returns a [`delay`], and [`retry`]
//! repeats it after that. [`blocking`] parks the clients that wait for data. [`execute`] does all these waits for its caller. Front
//! ends that stream requests call the loop and wait themselves, so that they can go on reading and sending in between.
//!
//! A stage never calls the next one: only the pipeline does. To execute a part of a request, or to retry one, a stage submits it
//! at [`pipeline::entry`] as a front end would. `tests/library/layers.rs` checks the order of all modules.
//!
//! Below the stages lie the types and helpers that they share:
//!
//! - A [`context`] holds the node, the connection's [`session`], the current [`batch`] and the output.
//! - The [`table`] has each command's [`spec`]. A handler works with a [`call`], and may return an [`error`].
//! - [`statistics`] counts commands, [`working_memory`] reserves for them, and [`consensus`] changes cluster-wide state.
//!
//! At the bottom is the node's state. [`node`] owns it, and these folders have its parts:
//!
//! | Folder | State |
//! | --- | --- |
//! | [`messaging`] | pub/sub, keyspace events, invalidations and `MONITOR` |
//! | [`metadata`] | the state that all nodes agree on |
//! | [`feeds`] | replication from Redis, to Redis and between regions |
//! | [`cluster`] | the cluster as commands see it |
//! | [`telemetry`] | counters, latencies and the slow log |
//! | [`clients`] | connections, and what their replies still wait for |
//!
//! This crate is internal, and may change in any version.

// These comments are read in the source, where private items are at hand.
#![allow(rustdoc::private_intra_doc_links)]

pub mod admission;
pub mod batch;
pub mod blocking;
pub mod call;
pub mod catalog;
pub mod clients;
pub mod cluster;
pub mod cold;
pub mod commit;
pub(crate) mod conditions;
pub mod consensus;
pub mod context;
pub mod delay;
pub mod digest;
pub mod distributed;
pub mod error;
pub mod extensions;
pub mod feeds;
pub mod forward;
pub mod local;
pub mod messaging;
pub mod metadata;
pub mod node;
pub mod offload;
pub mod pipeline;
pub mod readiness;
pub mod reply;
pub mod retry;
pub mod routing;
pub mod scatter;
pub mod session;
pub mod spec;
pub mod statistics;
pub mod table;
pub mod telemetry;
pub mod turns;
pub mod upgrade;
pub mod waiting;
pub mod working_memory;

pub use pipeline::entry::{Pipeline, begin, execute, execute_one};

// The interface for command handlers.
pub use call::offload_policy::OffloadPolicy;
pub use call::wait::{Patience, Wait};
pub use call::{Call, Control, Deferred};
pub use commit::walked::Walked;
pub use error::{CommandError, CommandResult};
pub use spec::{
    Argument, Categories, CommandSpec, Docs, Flags, Handler, KeyFlags, KeySpec, Keys, Locks,
};

#[cfg(test)]
coterie_base::unit_tests!();
