//! Executes the commands of the program that embeds a node.

use std::sync::Arc;

use coterie_protocol::api::{Batch, CallError, Commands, Level};
use coterie_protocol::{DatabaseId, Frame};
use tokio::sync::SetOnce;

use crate::executor::session::{Consistency, Origin, Session};
use crate::executor::{Pipeline, execute};
use crate::lock::Mutex;
use crate::node::Node;

/// Largest scratch space that an idle session keeps, in bytes.
const IDLE_BYTES_MAX: usize = 16 << 10;

const INTERRUPTED: &str = "ERR The node has stopped during the call, which may have taken effect";

/// A database of a node in this process; [`Commands`] has its methods. It is cheap to clone, and tasks can share it.
///
/// There is no connection, so commands such as `SELECT` and `SUBSCRIBE` are refused, and `MULTI` and `WATCH` do not carry
/// over to the next call. Use a script to execute several commands atomically.
///
/// # Examples
/// ```
/// use coterie::{Batch, CallError, Commands, Frame};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let directory = tempfile::tempdir()?;
/// # let node = coterie::Node::builder().directory(directory.path()).listen(false).start()?;
/// let batch = Batch::new().command(&["RPUSH", "jobs", "a", "b"]).get("jobs");
/// let replies = node.database(0).batch(batch).await;
/// assert!(matches!(replies[0], Ok(Frame::Number { data: 2, .. })));
/// assert!(matches!(&replies[1], Err(CallError::Command(text)) if text.starts_with("WRONGTYPE")));
/// # node.stop().await?;
/// # Ok(())
/// # }
/// ```
pub struct Database {
    node: Arc<Node>,
    stopped: Arc<SetOnce<()>>,
    number: DatabaseId,
    consistency: Consistency,
    /// The session of an earlier call, since a new one costs more than a short command.
    idle: Mutex<Option<Box<Session>>>,
}

impl Clone for Database {
    fn clone(&self) -> Self {
        Database {
            consistency: self.consistency,
            ..Database::new(self.node.clone(), self.stopped.clone(), self.number)
        }
    }
}

impl Database {
    pub(super) fn new(node: Arc<Node>, stopped: Arc<SetOnce<()>>, number: DatabaseId) -> Self {
        Database {
            node,
            stopped,
            number,
            consistency: Consistency::default(),
            idle: Mutex::default(),
        }
    }

    fn take_session(&self) -> Box<Session> {
        let idle = self.idle.lock().take();
        idle.unwrap_or_else(|| {
            Box::new(Session::of(Origin {
                database: self.number,
                consistency: self.consistency,
                ..Origin::of_caller(&self.node, "embedded:0")
            }))
        })
    }

    /// Keeps a session for the next call, unless that call would inherit state such as an open `MULTI`.
    fn keep_session(&self, mut session: Box<Session>) {
        if session.can_pack() && session.payload.capacity() <= IDLE_BYTES_MAX {
            (session.last_write, session.writes_elsewhere) = (None, false);
            let _surplus = self.idle.lock().replace(session);
        }
    }
}

impl Commands for Database {
    type Error = CallError;

    fn reading(&self, level: Level) -> Self {
        let mut database = self.clone();
        database.consistency.read = Some(level.into());
        database
    }

    fn writing(&self, level: Level) -> Self {
        let mut database = self.clone();
        database.consistency.write = Some(level.into());
        database
    }

    async fn batch(&self, batch: Batch) -> Vec<Result<Frame, CallError>> {
        let requests = batch.into_requests();
        let count = requests.len();
        // Most commands never wait, and a loop of them must not starve the node's expiry and checkpoints.
        tokio::task::coop::consume_budget().await;
        let mut session = self.take_session();
        let replies = tokio::select! {
            biased;
            replies = execute(&self.node, &mut session, Pipeline::new(requests)) => replies,
            // Nothing else would end a blocking command.
            _ = self.stopped.wait() => return vec![Err(CallError::Command(INTERRUPTED.into())); count],
        };
        self.keep_session(session);
        replies
            .iter()
            .map(|it| CallError::check(it.value()))
            .collect()
    }
}
