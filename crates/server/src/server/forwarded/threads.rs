//! The threads that execute forwarded requests, away from the one that renews leases.

use tokio::runtime::Handle;

use crate::seams::has_threads;
use crate::server::workers::Worker;

/// Threads that are started when they are first needed.
#[derive(Default)]
pub(super) struct Threads {
    started: Vec<Handle>,
    turn: usize,
}

/// Stops a thread when it is dropped.
struct Stopping(Option<Worker>);

impl Drop for Stopping {
    fn drop(&mut self) {
        self.0.take().into_iter().for_each(Worker::stop);
    }
}

impl Threads {
    /// Returns the next of at most `count` threads in turn, or the current one if there is none. They end with the current
    /// runtime, so that nothing is executed once the transport has stopped.
    pub fn next(&mut self, count: usize) -> Handle {
        if self.started.len() < count && has_threads() {
            match Worker::start_for_peers(format!("forwarded-{}", self.started.len())) {
                Ok(worker) => {
                    self.started.push(worker.handle().clone());
                    let stopping = Stopping(Some(worker));
                    tokio::spawn(async move {
                        let _stopping = stopping;
                        std::future::pending::<()>().await;
                    });
                }
                Err(error) => tracing::warn!(%error, "can't start a thread for forwarded requests"),
            }
        }
        let index = self.turn.checked_rem(self.started.len());
        self.turn += 1;
        index.map_or_else(Handle::current, |index| self.started[index].clone())
    }
}
