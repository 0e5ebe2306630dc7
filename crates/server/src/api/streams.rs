//! Responses without an end: watches and subscriptions.
//!
//! Each is a client of its own, so that limits on memory, `CLIENT KILL` and changes of its user apply to it alone. It also has a
//! task, since hyper doesn't poll the body of a client that has stopped reading, which must give up its memory all the same.

use std::sync::Arc;

use coterie_executor::clients::Client;
use coterie_executor::session::Session;
use coterie_protocol::OwnedRequest;
use futures_util::{Stream, stream};
use tokio::sync::mpsc;

use super::connection::{InProgress, Waiting};
use super::{ApiError, Caller, ErrorKind};
use crate::admission::Registered;

/// The client of one stream.
pub struct Listener {
    caller: Caller,
    /// The command whose permission it needs for as long as it lasts.
    command: OwnedRequest,
    pub session: Session,
    _held: (Registered, InProgress, Waiting),
}

impl Listener {
    pub fn register(caller: Caller, command: OwnedRequest) -> Result<Listener, ApiError> {
        let connection = caller.connection();
        let (in_progress, waiting) = (connection.begin_request()?, connection.begin_wait()?);
        let registered = Registered::new(caller.node().clone(), connection.another_client());
        let registered = registered.ok_or_else(ApiError::too_many_clients)?;
        // Otherwise `timeout` would close it as idle.
        registered.client.details.lock().is_busy = true;
        let mut session = registered.session();
        caller.prepare(&mut session);
        Ok(Listener {
            caller,
            command,
            session,
            _held: (registered, in_progress, waiting),
        })
    }

    pub fn client(&self) -> &Arc<Client> {
        &self.session.origin.client
    }

    /// Waits for the next data of the stream.
    ///
    /// # Errors
    /// The stream must end without that data: its login would not work any more, it was killed, or its connection closes.
    pub async fn receive<T>(&mut self, next: impl Future<Output = T>) -> Result<T, ApiError> {
        let client = &self.session.origin.client;
        let next = tokio::select! {
            biased;
            () = client.killed() => None,
            () = self.caller.connection().stopping.cancelled() => None,
            next = next => Some(next),
        };
        // This comes first, since deleting a user also kills its clients.
        self.caller.verify(&self.command)?;
        next.ok_or_else(closed)
    }

    /// Starts the task that sends the stream's items. The stream ends with that task, however it ends.
    pub fn spawn<T: Send + 'static, F: Future<Output = Option<()>> + Send + 'static>(
        self,
        send: impl FnOnce(Listener, Outlet<T>) -> F,
    ) -> impl Stream<Item = T> + Send + 'static {
        self.session.publish(self.caller.node().now_ms());
        let ((sender, mut receiver), client) = (mpsc::channel(1), self.client().clone());
        let response = sender.clone();
        let sending = send(self, Outlet { sender, client });
        tokio::spawn(async move {
            tokio::select! {
                () = response.closed() => {}
                _ = sending => {}
            }
        });
        stream::poll_fn(move |context| receiver.poll_recv(context))
    }
}

/// Returns the reason of a stream that the node has ended.
pub fn closed() -> ApiError {
    let message = "The node is closing this stream. Resume a watch with its last cursor.";
    ApiError::new(ErrorKind::Unavailable, message)
}

/// Where the task of a stream sends its items.
pub struct Outlet<T> {
    sender: mpsc::Sender<T>,
    client: Arc<Client>,
}

impl<T> Outlet<T> {
    /// Waits until hyper has taken an item, from when it counts against the connection. Returns `None` if the stream must end.
    pub async fn send(&self, item: T) -> Option<()> {
        self.sender.send(item).await.ok()?;
        tokio::select! {
            biased;
            room = self.sender.reserve() => room.ok().map(drop),
            () = self.client.killed() => None,
        }
    }
}
