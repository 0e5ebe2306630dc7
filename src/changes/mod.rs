//! The change feed: committed changes in order, from a cursor that any node can resume. `docs/internals/changes.md` has
//! its rules.

mod backfill;
mod client;
mod cursor;
mod error;
mod fetcher;
mod filter;
mod item;
mod merged;
mod message;
#[cfg(test)]
pub(crate) mod mirror;
mod scope;
mod shared;
mod source;
mod start;
mod subscription;
#[cfg(test)]
mod tests;
mod token;
pub(crate) mod watch;

use tokio::runtime::Handle;

use crate::node::Node;
pub(crate) use cursor::{Copied, Cursor, Progress};
pub(crate) use error::ChangesError;
pub(crate) use item::{Batch, Item, Items, Section};
pub(crate) use merged::Mark;
pub(crate) use message::FEED_REQUEST;
pub(crate) use scope::{Keys, Scope};
pub(crate) use source::answer_peer;
pub(crate) use start::Start;
pub(crate) use subscription::Subscription;
pub(crate) use token::Token;

/// The state that a node's subscriptions and sources share.
#[derive(Default)]
struct Feed {
    sources: source::Sources,
    shared: shared::SharedReader,
    unfinished: watch::kept::Unfinished,
}

impl Feed {
    fn of(node: &Node) -> &Feed {
        let state = node.change_feed.get_or_init(|| Box::new(Feed::default()));
        state.downcast_ref().expect("only this function sets it")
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
