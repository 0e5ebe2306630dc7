//! Decides which requests become distributed transactions.

use coterie_protocol::quorum::Quorum;
use coterie_protocol::{DatabaseId, Request};

use crate::node::Node;
use crate::reply::error_line;
use crate::session::Origin;
use crate::spec::Parts;
use crate::{Categories, CommandError, CommandSpec, Flags, Handler, table};

/// Returns whether the requests of a client can be distributed transactions.
pub(crate) fn is_available(node: &Node, origin: &Origin) -> bool {
    // Replication from Redis splits its commands, since a pipeline of them is not atomic anyway.
    !origin.is_link && is_available_in(node, origin.database)
}

/// Returns whether a database has distributed transactions.
pub fn is_available_in(node: &Node, database: DatabaseId) -> bool {
    !node.config.load().redirects() && has_participants(node, database)
}

fn has_participants(node: &Node, database: DatabaseId) -> bool {
    node.replication().is_some_and(|it| {
        it.is_clustered()
            && it.routes().topology.uses_layouts()
            && !it.routes().policy(database).merges()
    })
}

/// Returns whether a command with keys in several partitions is executed atomically, rather than split or refused.
pub(crate) fn takes(node: &Node, origin: &Origin, spec: &CommandSpec) -> bool {
    let level = origin
        .consistency
        .read
        .or(origin.consistency.local_reads.then_some(Quorum::Count(1)));
    let level = level.or_else(|| {
        Some(
            node.replication()?
                .routes()
                .policy(origin.database)
                .read_quorum,
        )
    });
    let may_be_stale = is_split_read(spec) && level == Some(Quorum::Count(1));
    let is_split = spec.parts != Parts::Refused;
    // Compaction rules can connect the parts of a `TS.MADD`, and replication from Redis can't follow a redirect.
    let is_needed = match is_split {
        true => spec.categories.contains(Categories::TIMESERIES),
        false => origin.is_link,
    };
    !spec.locks.is_all()
        && !spec.flags.is_for_leader()
        && !may_be_stale
        && (is_available(node, origin) || is_needed && has_participants(node, origin.database))
}

/// Returns whether a command can be part of a distributed transaction.
pub fn can_execute(spec: &CommandSpec) -> bool {
    matches!(spec.handler, Handler::Data(_) | Handler::Script(_)) && !spec.locks.is_all()
        || is_lcs(spec)
}

/// `LCS` has no handler that a participant could call, since it computes without locks.
pub(crate) fn is_lcs(spec: &CommandSpec) -> bool {
    matches!(spec.handler, Handler::Deferred(_)) && spec.categories.contains(Categories::STRING)
}

pub(crate) fn is_split_read(spec: &CommandSpec) -> bool {
    spec.parts != Parts::Refused && spec.flags.contains(Flags::READONLY)
}

/// Returns whether this node takes over a script or command that has turned out to need keys of other partitions.
pub fn takes_over(node: &Node, origin: &Origin, request: Request<'_>) -> bool {
    // A cluster client can't choose the linked keys of a command, so those work in spite of redirects.
    let has_links = || {
        table::find(request)
            .is_ok_and(|it| matches!(it.spec.handler, Handler::Data(_) | Handler::Transaction(_)))
    };
    !origin.forwarded
        && (is_available_in(node, origin.database)
            || has_links() && has_participants(node, origin.database))
}

/// Returns whether a leader's reply says that of a script.
#[inline]
pub(crate) fn needs_other_partitions(reply: &[u8]) -> bool {
    error_line(reply).is_some_and(|line| *line == *CommandError::NotLocked.to_line())
}
