//! What the distributed transactions of a node share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use tokio::sync::Semaphore;

use crate::lock::Mutex;

/// Number of distributed transactions with scripts that a node coordinates at once. Each needs a thread.
const SCRIPTS_MAX: usize = 64;

/// A leader's term, and a version of its partition.
pub(crate) type Progress = (u64, u64);

pub struct Distributed {
    /// The attempts that this node coordinates.
    pub running: Mutex<BTreeSet<u64>>,
    pub scripts: Semaphore,
    /// For each partition, whether this node may have intents there as its leader.
    pub has_intents: Box<[AtomicBool]>,
    /// For each partition, how far it had come at the last snapshot read.
    pub progress: Mutex<Vec<Progress>>,
    /// The queues of blocked clients, by a hash of what they wait for.
    pub queues: Mutex<BTreeMap<u128, Weak<Semaphore>>>,
    /// Attempts that have succeeded, and that were aborted.
    pub commits: AtomicU64,
    pub aborts: AtomicU64,
    /// The next transaction pauses in this phase for as long as the owner lives.
    pub breakpoint: Mutex<Option<(Breakpoint, Weak<dyn Send + Sync>)>>,
}

/// A point at which a test can pause a coordinator.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Breakpoint {
    Executed,
    Prepared,
    Decided,
}

impl Distributed {
    pub fn new(partitions: u16) -> Self {
        Distributed {
            running: Mutex::default(),
            scripts: Semaphore::new(SCRIPTS_MAX),
            has_intents: (0..partitions).map(|_| AtomicBool::new(false)).collect(),
            progress: Mutex::new(vec![(0, 0); partitions.into()]),
            queues: Mutex::default(),
            commits: AtomicU64::new(0),
            aborts: AtomicU64::new(0),
            breakpoint: Mutex::default(),
        }
    }

    /// Returns whether requests may have to wait for key locks on this node.
    pub fn may_hold_locks(&self) -> bool {
        self.has_intents.iter().any(|it| it.load(Ordering::Relaxed))
    }

    /// Returns the queue of the clients that wait for the same keys. It has one permit.
    pub fn queue(&self, hash: u128) -> Arc<Semaphore> {
        let mut queues = self.queues.lock();
        queues
            .get(&hash)
            .and_then(Weak::upgrade)
            .unwrap_or_else(|| {
                let queue = Arc::new(Semaphore::new(1));
                queues.insert(hash, Arc::downgrade(&queue));
                queue
            })
    }

    /// Pauses at a breakpoint, if that is set.
    pub async fn pass(&self, point: Breakpoint) {
        let Some((_, owner)) = self.breakpoint.lock().take_if(|it| it.0 == point) else {
            return;
        };
        tracing::info!(
            ?point,
            "a distributed transaction has reached the breakpoint"
        );
        while owner.strong_count() > 0 {
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
    }
}
