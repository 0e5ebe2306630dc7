//! Links two regions and changes their roles. `crates/feeds/docs/regions.md` has the rules.
//!
//! [`transitions`](coterie_executor::feeds::region::transitions) decides and [`storage`] records. An operator's [`operations`] and each node's [`upkeep`] send
//! [`message`]s to the [`peer`], which has [`answer`] respond to them.

pub mod answer;
mod message;
pub mod metadata;
pub mod operations;
mod peer;
mod roles;
pub mod storage;
pub mod upkeep;
pub mod users;
pub mod wait;

use std::sync::Arc;

use coterie_executor::node::Node;
use coterie_executor::session::{Origin, Session};
use coterie_executor::{CommandError, execute_one};
use coterie_protocol::OwnedRequest;

use super::apply::ApplyError;
use crate::redis_replication::inbound::trouble::Trouble;
pub use coterie_executor::feeds::region::transitions::Refusal;
pub(crate) use coterie_executor::feeds::region::transitions::Step;
pub use roles::catch_up;
pub(crate) use storage::change;

/// The failure of an operation.
#[derive(Debug, thiserror::Error)]
pub enum ControlError {
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The other side can't be reached, or has failed.
    #[error(transparent)]
    Peer(#[from] Trouble),
    #[error(transparent)]
    Apply(#[from] ApplyError),
    /// An error of this side, with its code.
    #[error("{0}")]
    Command(String),
}

impl From<CommandError> for ControlError {
    fn from(error: CommandError) -> Self {
        ControlError::Command(String::from_utf8_lossy(&error.to_line()).into_owned())
    }
}

impl From<ControlError> for CommandError {
    fn from(error: ControlError) -> Self {
        let line = match error {
            ControlError::Refused(_) | ControlError::Peer(_) => format!("ERR {error}"),
            ControlError::Apply(_) => format!(
                "NOQUORUM The change of roles is unfinished, so repeat the command: {error}"
            ),
            ControlError::Command(line) => line,
        };
        CommandError::Line(line.into())
    }
}

/// Executes a command on behalf of the server.
async fn run(node: &Arc<Node>, words: &[&[u8]]) -> Result<(), ControlError> {
    let mut session = Session::of(Origin::of_caller(node, "region:0").internal());
    let reply = execute_one(node, &mut session, &OwnedRequest::new(words)).await;
    match reply.error() {
        Some(line) => Err(CommandError::Bytes(line.to_vec()).into()),
        None => Ok(()),
    }
}
