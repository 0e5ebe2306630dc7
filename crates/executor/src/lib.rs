//! The state that a node's connections share, and the execution of requests for all front ends.
//!
//! It must not know of sockets of clients, or of any command but through its `CommandSpec`.
//!
//! Executes requests, whichever front end they come from. `crates/executor/README.md` explains the stages.
//!
//! One loop ([`pipeline`]) makes an [attempt] at each request, until one has to wait. [`execute`] repeats that after each
//! wait ([`retry`]), and then waits for the [`commit`]. Front ends that stream requests call the loop and wait themselves, so
//! that they can go on reading and sending in between.
//!
//! An attempt never waits, and has these stages:
//!
//! 1. [`admission`] checks the client, its permissions and the node's resources.
//! 2. [`routing`] chooses the node. If that is another one, [`forward`] sends the request there. A request
//!    with keys of several leaders becomes a [`distributed`] transaction.
//! 3. [`offload`] moves a long command to another thread.
//! 4. [`local`] locks the keys, loads [`cold`] values, calls the command's handler and appends the changes to the
//!    write-ahead log.
//! 5. [`statistics`] counts the command.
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

// What handlers of commands work with.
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
