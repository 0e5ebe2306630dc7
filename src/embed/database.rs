//! Executes the commands of the program that embeds a node.

use std::sync::Arc;

use coterie_base::lock::Mutex;
use coterie_executor::node::Node;
use coterie_executor::reply::Replies;
use coterie_executor::session::{Consistency, Origin, Session};
use coterie_executor::{Pipeline, begin};
use coterie_protocol::api::{Batch, CallError, Commands, Level};
use coterie_protocol::{DatabaseId, Frame, OwnedRequest};
use tokio::sync::SetOnce;

/// Largest scratch space that an idle session keeps, in bytes.
const IDLE_BYTES_MAX: usize = 16 << 10;
/// Largest request that the executor borrows, in bytes. It has to copy such a request to offload it.
const BORROWED_BYTES_MAX: usize = 16 << 10;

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
    /// The state of an earlier call, since a new one costs more than a short command.
    idle: Mutex<Option<Box<CallState>>>,
}

struct CallState {
    session: Session,
    replies: Replies,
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

    fn take_state(&self) -> Box<CallState> {
        let idle = self.idle.lock().take();
        idle.unwrap_or_else(|| {
            let session = Session::of(Origin {
                database: self.number,
                consistency: self.consistency,
                ..Origin::of_caller(&self.node, "embedded:0")
            });
            let replies = Replies::default();
            Box::new(CallState { session, replies })
        })
    }

    /// Keeps the state for the next call, unless that call would inherit something such as an open `MULTI`.
    fn keep_state(&self, mut state: Box<CallState>) {
        if state.replies.allocated_bytes() > IDLE_BYTES_MAX {
            state.replies = Replies::default();
        }
        let session = &mut state.session;
        if session.can_pack() && session.payload.capacity() <= IDLE_BYTES_MAX {
            (session.last_write, session.writes_elsewhere) = (None, false);
            let _surplus = self.idle.lock().replace(state);
        }
    }

    /// Executes a pipeline, and returns the state with its replies.
    async fn call(&self, pipeline: Pipeline<'_>) -> Result<Box<CallState>, CallError> {
        // Most commands never wait, and a loop of them must not starve the node's expiry and checkpoints.
        tokio::task::coop::consume_budget().await;
        let mut state = self.take_state();
        if let Some(rest) = begin(&self.node, &mut state.session, pipeline, &mut state.replies) {
            tokio::select! {
                biased;
                () = rest => {}
                // Nothing else would end a blocking command.
                _ = self.stopped.wait() => return Err(CallError::Command(INTERRUPTED.into())),
            }
        }
        Ok(state)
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
        let state = match self.call(Pipeline::new(requests)).await {
            Ok(state) => state,
            Err(error) => return vec![Err(error); count],
        };
        let results = state
            .replies
            .iter()
            .map(|it| CallError::check(it.value()))
            .collect();
        self.keep_state(state);
        results
    }

    async fn execute_request(&self, request: OwnedRequest) -> Result<Frame, CallError> {
        let pipeline = match request.allocated_bytes() <= BORROWED_BYTES_MAX {
            true => Pipeline::new(std::slice::from_ref(&request)),
            false => Pipeline::new(vec![request]),
        };
        let state = self.call(pipeline).await?;
        let reply = state
            .replies
            .iter()
            .next()
            .map_or(Frame::Null, |it| it.value());
        self.keep_state(state);
        CallError::check(reply)
    }
}
