//! Tracks the partitions that long commands hold, so that other requests can wait for them without blocking a thread.
//!
//! Only latency depends on this: the locks of the partitions still keep commands apart.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use coterie_protocol::PartitionId;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

use crate::lock::Mutex;

/// Number of requests that run beside the workers. All of them may pass the checks of memory and disk at the same time.
const THREADS_MAX: usize = 8;

/// Partitions that a request locks.
#[derive(Clone)]
pub enum Needs {
    /// These, in ascending order.
    Some(Vec<PartitionId>),
    /// All of them.
    All,
}

impl Needs {
    fn overlaps(&self, other: &Needs) -> bool {
        match (self, other) {
            (Needs::Some(own), Needs::Some(others)) => {
                own.iter().any(|id| others.binary_search(id).is_ok())
            }
            (Needs::Some(some), Needs::All) | (Needs::All, Needs::Some(some)) => !some.is_empty(),
            (Needs::All, Needs::All) => true,
        }
    }
}

/// See the module.
pub struct LongCommands {
    running: Mutex<Vec<(Needs, End)>>,
    is_any: AtomicBool,
    threads: Arc<Semaphore>,
}

impl Default for LongCommands {
    fn default() -> Self {
        LongCommands {
            running: Mutex::default(),
            is_any: AtomicBool::new(false),
            threads: Arc::new(Semaphore::new(THREADS_MAX)),
        }
    }
}

/// The end of a long command.
#[derive(Clone)]
pub struct End(watch::Receiver<()>);

impl End {
    /// Waits for it.
    pub async fn reached(mut self) {
        let _ = self.0.changed().await;
    }
}

/// A long command, until this is dropped.
pub struct Running {
    all: Arc<LongCommands>,
    end: watch::Sender<()>,
}

impl LongCommands {
    /// Returns whether any is running.
    #[inline]
    pub fn is_any(&self) -> bool {
        self.is_any.load(Ordering::Relaxed)
    }

    /// Waits until another request may have a thread of its own.
    pub async fn thread(&self) -> OwnedSemaphorePermit {
        self.threads
            .clone()
            .acquire_owned()
            .await
            .expect("it is never closed")
    }

    /// Notes that one begins.
    pub fn begin(self: &Arc<Self>, needs: Needs) -> Running {
        let (end, ended) = watch::channel(());
        let mut running = self.running.lock();
        running.push((needs, End(ended)));
        self.is_any.store(true, Ordering::Relaxed);
        Running {
            all: self.clone(),
            end,
        }
    }

    /// Returns the end of the latest one that holds any of these partitions.
    pub fn holding(&self, needs: &Needs) -> Option<End> {
        let running = self.running.lock();
        running
            .iter()
            .rfind(|(held, _)| needs.overlaps(held))
            .map(|(_, end)| end.clone())
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let (mut running, own) = (self.all.running.lock(), self.end.subscribe());
        running.retain(|(_, end)| !end.0.same_channel(&own));
        self.all
            .is_any
            .store(!running.is_empty(), Ordering::Relaxed);
    }
}
