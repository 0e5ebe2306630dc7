//! The threads that serve connections: one single-threaded runtime each.

use std::future::Future;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use coterie_base::lock::Mutex;
use coterie_base::strand::Host;
use tokio::runtime::{Builder, Handle};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

/// Number of task polls after which a busy worker checks its sockets. Sooner would split its batches of I/O.
const EVENT_INTERVAL: u32 = 127;
/// Time within which a worker answers, unless a task blocks it.
const ANSWERS_WITHIN: Duration = Duration::from_millis(20);
/// Highest number of spare workers. Clients stay on their worker, where a later script may block them.
const SPARES_MAX: usize = 4;

/// The threads that serve connections. Connections are assigned to them in turn and stay there.
pub struct Workers {
    workers: Vec<Worker>,
    next: AtomicUsize,
    /// Started when all other workers are blocked, and kept for the next time.
    spares: Mutex<Vec<Worker>>,
}

/// A thread with a runtime of its own.
pub struct Worker {
    host: Host,
    stop: oneshot::Sender<()>,
    thread: JoinHandle<()>,
}

impl Workers {
    /// Starts this many threads.
    pub fn start(threads: usize) -> io::Result<Self> {
        let workers = (0..threads.max(1))
            .map(|number| Worker::start(format!("worker-{number}")))
            .collect::<io::Result<_>>()?;
        Ok(Workers {
            workers,
            next: AtomicUsize::new(0),
            spares: Mutex::default(),
        })
    }

    /// Returns the number of threads, without spare ones.
    pub fn count(&self) -> usize {
        self.workers.len()
    }

    pub(crate) fn hosts(&self) -> Vec<Host> {
        self.workers.iter().map(|it| it.host.clone()).collect()
    }

    /// Runs a task on the next thread in turn; if threads may be blocked, on the first that answers.
    pub async fn spawn(
        &self,
        may_be_held_up: bool,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        let free = match may_be_held_up {
            true => self.free_one().await,
            false => None,
        };
        let turn = self.next.fetch_add(1, Ordering::Relaxed) % self.workers.len();
        let in_turn = &self.workers[turn].host.runtime;
        free.as_ref().unwrap_or(in_turn).spawn(task);
    }

    async fn free_one(&self) -> Option<Handle> {
        let (answer, mut answers) = mpsc::channel(self.workers.len() + SPARES_MAX);
        for worker in self.workers.iter().chain(self.spares.lock().iter()) {
            let (answer, handle) = (answer.clone(), worker.host.runtime.clone());
            // An answer that comes too late is ignored.
            worker
                .host
                .runtime
                .spawn(async move { drop(answer.try_send(handle)) });
        }
        if let Ok(Some(first)) = timeout(ANSWERS_WITHIN, answers.recv()).await {
            return Some(first);
        }
        let mut spares = self.spares.lock();
        if spares.len() == SPARES_MAX {
            return None;
        }
        match Worker::start(format!("spare-{}", spares.len())) {
            Ok(worker) => {
                let handle = worker.host.runtime.clone();
                spares.push(worker);
                Some(handle)
            }
            Err(error) => {
                tracing::warn!(%error, "can't start a spare worker while scripts block the others");
                None
            }
        }
    }

    /// Ends all tasks at their next await point, and then the threads.
    pub fn stop(self) {
        let workers = self.workers.into_iter().chain(self.spares.into_inner());
        let threads: Vec<_> = workers.map(Worker::end).collect();
        threads.into_iter().for_each(join);
    }
}

impl Worker {
    /// Starts a thread with this name.
    pub fn start(name: String) -> io::Result<Worker> {
        Worker::start_with(name, coterie_base::wakeups::become_worker)
    }

    /// Starts one for the requests of other nodes. Some scripts that it offloads are short, so all keep their priority.
    pub(crate) fn start_for_peers(name: String) -> io::Result<Worker> {
        Worker::start_with(name, || {})
    }

    fn start_with(name: String, prepare: fn()) -> io::Result<Worker> {
        let (stop, stopped) = oneshot::channel();
        let (started, start) = std::sync::mpsc::sync_channel(1);
        let thread = thread::Builder::new().name(name).spawn(move || {
            // Created on the new thread: a runtime can't be dropped within another one, and this function may be called
            // within one.
            let mut builder = Builder::new_current_thread();
            let (runtime, host) =
                match Host::build(builder.enable_all().event_interval(EVENT_INTERVAL)) {
                    Ok(built) => built,
                    Err(error) => return drop(started.send(Err(error))),
                };
            if started.send(Ok(host)).is_ok() {
                prepare();
                coterie_disk::tier::allow_ring();
                coterie_base::allocator::arena::join();
                // Also ends when the sender is dropped.
                let _ = runtime.block_on(stopped);
            }
        })?;
        let host = start.recv().map_err(io::Error::other)??;
        Ok(Worker { host, stop, thread })
    }

    /// Returns the worker's runtime.
    pub fn handle(&self) -> &Handle {
        &self.host.runtime
    }

    /// Ends all tasks at their next await point, and then the thread.
    pub fn stop(self) {
        join(self.end());
    }

    fn end(self) -> JoinHandle<()> {
        // Fails if the thread has already ended, which is fine.
        let _ = self.stop.send(());
        self.thread
    }
}

fn join(thread: JoinHandle<()>) {
    if thread.join().is_err() {
        tracing::error!("a worker thread panicked");
    }
}
