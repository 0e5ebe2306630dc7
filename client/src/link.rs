//! A link: keeps a connection to one node open.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use coterie_protocol::NodeId;
use coterie_protocol::internal::{Reason, Refusal};
use tokio_util::task::AbortOnDropHandle;

use crate::connection::Connection;
use crate::error::ConnectError;
use crate::handshake::dial;
use crate::options::Options;

/// Maintained connection to a node. Dropping the link closes the connection.
pub(crate) struct Link {
    pub(crate) address: SocketAddr,
    state: Arc<State>,
    _task: AbortOnDropHandle<()>,
}

#[derive(Default)]
struct State {
    connection: Mutex<Option<Arc<Connection>>>,
    error: Mutex<Option<String>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // Poisoning is harmless: a panic can't leave the data half updated.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Link {
    /// Connects to a node, again and again until the link is dropped. `changed` is called whenever the connection
    /// opens, breaks or fails to open.
    pub(crate) fn new(
        node: NodeId,
        address: SocketAddr,
        options: Arc<Options>,
        changed: impl Fn(Change) + Send + 'static,
    ) -> Link {
        let state = Arc::<State>::default();
        let maintained = maintain(node, address, options, state.clone(), changed);
        Link {
            address,
            state,
            _task: AbortOnDropHandle::new(tokio::spawn(maintained)),
        }
    }

    /// Returns the current connection, if there is one.
    pub(crate) fn connection(&self) -> Option<Arc<Connection>> {
        lock(&self.state.connection).clone()
    }

    /// Returns why the last connection failed; `None` while connected.
    pub(crate) fn error(&self) -> Option<String> {
        lock(&self.state.error).clone()
    }
}

/// Change in the state of a link.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Change {
    Up,
    Down,
}

/// Guard that removes the connection from the link however it ends.
struct Connected<'a>(&'a State);

impl Drop for Connected<'_> {
    fn drop(&mut self) {
        *lock(&self.0.connection) = None;
    }
}

async fn maintain(
    node: NodeId,
    address: SocketAddr,
    options: Arc<Options>,
    state: Arc<State>,
    changed: impl Fn(Change) + Send + 'static,
) {
    let mut pause = Backoff::new(&options);
    loop {
        let ended = match dial(address, &options).await {
            Ok(opened) if opened.node != node => {
                let detail = format!("node {} answers where {node} was expected", opened.node);
                ConnectError::Refusing(Refusal::new(Reason::Unexpected, detail))
            }
            Ok(opened) => {
                pause = Backoff::new(&options);
                let connection = Connection::new(&options);
                let connected = Connected(&state);
                *lock(&state.connection) = Some(connection.clone());
                *lock(&state.error) = None;
                changed(Change::Up);
                let ended = connection.run(opened, &options).await;
                drop(connected);
                ended
            }
            Err(error) => error,
        };
        *lock(&state.error) = Some(format!("{address}: {ended}"));
        changed(Change::Down);
        tokio::time::sleep(pause.next()).await;
    }
}

/// Randomized exponential backoff.
pub(crate) struct Backoff {
    pause: Duration,
    limit: Duration,
}

impl Backoff {
    pub(crate) fn new(options: &Options) -> Backoff {
        Backoff {
            pause: options.backoff,
            limit: options.backoff_limit,
        }
    }

    /// Returns the next pause: a random time between half and all of a limit that doubles each time.
    pub(crate) fn next(&mut self) -> Duration {
        let pause = self.pause.mul_f64(rand::random_range(0.5..1.0));
        self.pause = (self.pause * 2).min(self.limit);
        pause
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_up_to_the_limit() {
        let options = Options::new([""; 0]);
        let mut backoff = Backoff::new(&options);
        let mut most = options.backoff;
        for _ in 0..20 {
            let pause = backoff.next();
            assert!(pause >= most / 2 && pause <= most, "{pause:?} of {most:?}");
            most = (most * 2).min(options.backoff_limit);
        }
    }
}
