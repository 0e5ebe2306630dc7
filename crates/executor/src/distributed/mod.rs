//! Distributed transactions: requests that are atomic across partitions with different leaders, by two-phase commit.
//!
//! `crates/executor/docs/transactions.md` has the rules X1 to X14. The client's node runs a [`transaction`] as its [`coordinator`],
//! and the leader of each partition is a [`participant`].
//!
//! A transaction gets its versions when it commits, so `ITEM.PUT` returns a null version inside it. Time passes between its steps,
//! so a hash field, or a key that it has given a short life, can expire within it.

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
pub(crate) mod read_ahead;
mod recovery;
mod script;
mod semi_join;
mod snapshot;
mod tentative;
mod transaction;

use std::sync::Arc;

use coterie_protocol::Request;
use coterie_replication::Operation;
use tokio::time::Instant;

use crate::node::Node;
use crate::reply::error;
use crate::routing::distributed::is_split_read;
use crate::session::Origin;
use crate::{Deferred, Flags};
pub use blocking::handle_await;
pub(crate) use blocking::{awaited, has_enough};
use command::Statement;
use courier::Courier;
pub use prepared::{await_prepared, may_have_prepared};
pub use recovery::resolve_abandoned;
pub use transaction::SEEN;
use transaction::Transaction;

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
