//! `REPLICAOF`: a node or a whole cluster follows a Redis, a Valkey or all masters of a Redis Cluster.
//!
//! One node, the runner, has a link to each master. It applies the copy and the stream as a client would, so routing,
//! replication and durability are the usual ones. The data's time is held back to the moment of the source that has
//! been applied, so nothing expires here that the source has extended in time.

mod across;
mod apply;
mod connection;
mod copy;
mod link;
mod lookout;
mod order;
pub(super) mod plan;
mod redo;
mod report;
mod runner;
mod shards;
mod stream;
mod switch;
mod table;
mod trouble;
mod upkeep;

use std::sync::atomic::Ordering::Relaxed;

use super::error::{CommandError, CommandResult};
use super::session::Origin;
use super::spec::Flags;
use crate::clock::now_ns;
use crate::node::Node;

pub use plan::open;
pub use report::{Summary, with_source, write_role};
pub use runner::follow;
pub use table::COMMANDS;

const READ_ONLY: &str = "READONLY You can't write against a read only replica.";
const LOADING: &str =
    "LOADING The full sync from the source has not finished: see INFO replication";
const NO_LEASE: &str =
    "TRYAGAIN This node can't confirm with its cluster that it owns the replication link";

/// Checks that following lets a request through. One that a node makes for a client was checked before.
#[inline(always)]
pub(super) fn admit(node: &Node, origin: &Origin, flags: Flags) -> CommandResult {
    let refusal = match (origin.is_link, node.following.is_on()) {
        (false, false) => None,
        (false, true) if origin.forwarded || flags.contains(Flags::INTERNAL) => None,
        (false, true) => refusal(node, origin, flags),
        (true, _) => {
            let is_over = now_ns() >= node.following.lease_ns.load(Relaxed);
            (is_over && flags.contains(Flags::WRITE)).then_some(NO_LEASE)
        }
    };
    refusal.map_or(Ok(()), |line| Err(CommandError::line(line)))
}

/// Returns why a command is refused that a script calls or a client has waited with, on whichever node it runs.
pub(super) fn refusal(node: &Node, origin: &Origin, flags: Flags) -> Option<&'static str> {
    if !node.following.is_on() || origin.is_link {
        return None;
    }
    if flags.contains(Flags::WRITE) {
        return Some(READ_ONLY);
    }
    // Redis marks in this way what hands out all data, such as `SAVE` and `PSYNC`.
    let reads_all = flags.contains(Flags::NO_ASYNC_LOADING) && !flags.contains(Flags::STALE);
    let reads = reads_all || flags.contains(Flags::READONLY);
    (reads && node.following.is_loading()).then_some(LOADING)
}
