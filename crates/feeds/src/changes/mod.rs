//! The change feed: committed changes in order, from a cursor that any node can resume. `crates/feeds/docs/changes.md` has
//! its rules.

mod backfill;
mod client;
mod cursor;
mod error;
mod eventual;
mod fetcher;
mod filter;
#[cfg(test)]
pub(crate) mod fuzzing;
mod item;
mod message;
#[cfg(feature = "testing")]
pub mod mirror;
mod scope;
pub mod shared;
mod source;
mod start;
mod subscription;
mod token;
pub mod watch;

use coterie_executor::node::Node;
pub use cursor::Copied;
pub use cursor::{Cursor, Progress};
pub use error::ChangesError;
pub(crate) use eventual::Mark;
pub use item::{Batch, Item};
pub(crate) use item::{Items, Section};
pub use scope::{Keys, Scope};
pub use source::register;
pub use start::Start;
pub use subscription::Subscription;
pub(crate) use token::Token;
use tokio::runtime::Handle;

/// The state that a node's subscriptions and sources share.
#[derive(Default)]
struct Feed {
    sources: source::Sources,
    shared: shared::SharedReader,
    unfinished: watch::kept::Unfinished,
}

impl Feed {
    fn of(node: &Node) -> &Feed {
        node.extensions.get()
    }
}

/// Returns the number that tells this cluster's cursors from those of others.
pub(crate) fn history_id(node: &Node) -> u64 {
    node.engine.history_id()
}

/// Returns where sources run. A task that waits for the log or for a commit may have to wake others that do, so neither a
/// script nor a slow consumer may hold it up.
fn runtime_of(node: &Node) -> Handle {
    node.replication()
        .map_or_else(Handle::current, |it| it.transport.runtime())
}
