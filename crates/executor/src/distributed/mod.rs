//! Distributed transactions: requests that are atomic across partitions with different leaders, by two-phase commit.
//!
//! `docs/internals/transactions.md` has the rules X1 to X14. The client's node runs a [`transaction`] as its [`coordinator`],
//! and the leader of each partition is a [`participant`].

mod blocking;
mod command;
mod commit;
mod coordinator;
mod copies;
mod courier;
mod fetched;
pub mod message;
pub mod participant;
mod phases;
mod prepared;
mod recovery;
mod script;
mod semi_join;
mod snapshot;
mod tentative;
mod transaction;

use std::sync::Arc;

use coterie_engine::Locked;
use coterie_protocol::quorum::Quorum;
use coterie_protocol::{DatabaseId, Request};
use coterie_replication::Operation;
use tokio::time::Instant;

use crate::node::Node;
use crate::reply::{error, error_line};
use crate::session::Origin;
use crate::spec::Parts;
use crate::{Categories, CommandError, CommandSpec, Deferred, Flags, Handler, Wait, table};
pub(crate) use blocking::awaited;
pub use blocking::handle_await;
use command::Statement;
use courier::Courier;
pub use prepared::{await_prepared, may_have_prepared};
pub use recovery::resolve_abandoned;
pub(crate) use script::Remote;
pub use transaction::SEEN;
use transaction::Transaction;

const IN_DOUBT: &str = "CLUSTERDOWN The key is locked by a transaction with a partition that can't be reached. Nothing was done.";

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
fn is_lcs(spec: &CommandSpec) -> bool {
    matches!(spec.handler, Handler::Deferred(_)) && spec.categories.contains(Categories::STRING)
}

fn is_split_read(spec: &CommandSpec) -> bool {
    spec.parts != Parts::Refused && spec.flags.contains(Flags::READONLY)
}

/// Returns whether this node takes over a script or command that has turned out to need keys of other partitions.
pub fn takes_over(node: &Node, origin: &Origin, request: Request<'_>) -> bool {
    // A cluster client can't choose the linked keys of a command, so those work in spite of redirects.
    let has_links = || {
        table::find(request)
            .is_ok_and(|it| matches!(it.spec.handler, Handler::Data(_) | Handler::Unit(_)))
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

/// Executes a data command, a script or the commands of an `EXEC`. Nothing is done before the future is polled.
pub fn execute(
    node: &Arc<Node>,
    origin: &Origin,
    request: Request<'_>,
    operation: Option<Operation>,
) -> Deferred {
    resume(node, origin, request, operation, Instant::now())
}

/// The same for a request whose timeout has begun earlier, if it blocks.
pub(crate) fn resume(
    node: &Arc<Node>,
    origin: &Origin,
    request: Request<'_>,
    operation: Option<Operation>,
    since: Instant,
) -> Deferred {
    let (node, origin) = (node.clone(), origin.clone());
    let request = Statement::new(request.into(), origin.database, origin.resp);
    Box::pin(async move {
        let request = match request {
            Ok(request) => request,
            Err(refusal) => return error(origin.resp, &refusal.to_line()),
        };
        if is_split_read(request.spec)
            && let Some(reply) = snapshot::read(&Courier::new(&node, &origin), &request).await
        {
            return reply;
        }
        let transaction = Transaction {
            node,
            origin,
            request,
            operation,
        };
        match transaction.request.spec.flags.contains(Flags::BLOCKING) {
            true => Box::pin(blocking::execute(transaction, since)).await,
            false => transaction.execute().await.reply,
        }
    })
}

/// Checks that no distributed transaction has locked the keys of a request (X1).
#[cold]
pub(crate) fn check_locks(
    transaction: &mut coterie_engine::Transaction<'_>,
    spec: &CommandSpec,
    request: Request<'_>,
) -> Result<(), CommandError> {
    if spec.flags.contains(Flags::TWO_PHASE) {
        return Ok(());
    }
    Ok(match spec.locks.covers_everything(request) {
        true if spec.locks.is_all() => transaction.check_all_keys(),
        true => transaction.check_partitions(),
        false => transaction.check_keys(&mut spec.keys.of(request)),
    }?)
}

impl From<Locked> for CommandError {
    fn from(locked: Locked) -> Self {
        match locked {
            Locked::Until(end) => CommandError::Blocked(Box::new(Wait::for_lock(end))),
            Locked::InDoubt => CommandError::Stopped(IN_DOUBT.into()),
        }
    }
}
