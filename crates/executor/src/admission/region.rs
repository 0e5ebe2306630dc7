//! Refuses writes unless the node's region is the primary, and its standby is within `region-max-lag-ms`.

use super::Source;
use super::seal::{LOADING, SEALED};
use crate::clients::blocked::End;
use crate::node::Node;
use crate::session::Origin;
use crate::spec::Flags;
use crate::{CommandError, CommandResult, reply, table};

const LAGGING: CommandError = CommandError::line(
    "NOREPLICAS The standby region lags by more than 'region-max-lag-ms': see COTERIE.REGION STATUS",
);

/// Checks a write while the region refuses those of clients.
#[cold]
pub(super) fn check_write(
    node: &Node,
    origin: &Origin,
    flags: Flags,
    source: Source,
) -> CommandResult {
    // The client's node has checked the request, and the seals of partitions stop it if it comes too late.
    if source.is_new() && (origin.forwarded || flags.contains(Flags::INTERNAL)) {
        return Ok(());
    }
    check_primary(node)?;
    // A part of an admitted request must not claim that nothing was done (I3).
    match source.is_new() && origin.internal {
        true => Ok(()),
        false => Err(LAGGING),
    }
}

/// Checks that clients may change things that a standby copies from its primary. The draft of an amendment has to check
/// that again, since a seal may have been agreed first.
pub fn check_primary(node: &Node) -> CommandResult {
    match node.region.is_read_only() {
        true => Err(SEALED),
        false => Ok(()),
    }
}

/// Checks that a copy of all data, such as a backup, would not lack keys that a standby has yet to get.
pub fn check_complete(node: &Node) -> CommandResult {
    match node.region.is_standby() && !node.region_link.status().is_complete {
        true => Err(LOADING),
        false => Ok(()),
    }
}

/// Ends the wait of clients whose blocking commands write, so that they can turn to the new primary.
pub fn unblock_writers(node: &Node) {
    node.blocked.unblock_each(|interest| {
        let command = table::find(interest.request.request()).ok()?;
        command.spec.flags.contains(Flags::WRITE).then(|| {
            End::Served(
                reply::error(interest.origin.resp, &SEALED.to_line()),
                Box::default(),
            )
        })
    });
}
