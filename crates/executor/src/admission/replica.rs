//! Refuses writes while the node is only a replica, of a Redis server or of a cluster that it has no port for, and reads
//! until it has that server's data.

use std::sync::atomic::Ordering::Relaxed;

use coterie_base::clock::now_ns;

use super::Source;
use crate::node::Node;
use crate::session::Origin;
use crate::spec::Flags;
use crate::{CommandError, CommandResult};

const READ_ONLY: &str = "READONLY You can't write against a read only replica.";
const LOADING: &str =
    "LOADING The full sync from the source has not finished: see INFO replication";
const NO_LEASE: &str =
    "TRYAGAIN This node can't confirm with its cluster that it owns the replication link";
const DETACHED: &str = "CLUSTERDOWN This member of a cluster was started without a cluster port, so it is read-only. \
                        Set 'port' or 'cluster-port'.";

/// Checks a command with these flags.
#[inline(always)]
pub(super) fn check(node: &Node, origin: &Origin, flags: Flags, source: Source) -> CommandResult {
    let refusal = match (origin.is_link, node.inbound.is_on()) {
        (false, false) => {
            (node.is_detached.load(Relaxed) && flags.contains(Flags::WRITE)).then_some(DETACHED)
        }
        // The client's node has checked the request, but can't see what it does later.
        (false, true)
            if source.is_new() && (origin.forwarded || flags.contains(Flags::INTERNAL)) =>
        {
            None
        }
        (false, true) => refusal(node, flags),
        (true, _) => {
            let is_over = now_ns() >= node.inbound.lease_ns.load(Relaxed);
            (is_over && source.is_new() && flags.contains(Flags::WRITE)).then_some(NO_LEASE)
        }
    };
    refusal.map_or(Ok(()), |line| Err(CommandError::line(line)))
}

fn refusal(node: &Node, flags: Flags) -> Option<&'static str> {
    if flags.contains(Flags::WRITE) {
        return Some(READ_ONLY);
    }
    // Redis marks in this way what hands out all data, such as `SAVE` and `PSYNC`.
    let reads_all = flags.contains(Flags::NO_ASYNC_LOADING) && !flags.contains(Flags::STALE);
    let reads = reads_all || flags.contains(Flags::READONLY);
    (reads && node.inbound.is_loading()).then_some(LOADING)
}
