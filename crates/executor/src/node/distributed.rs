//! What the distributed transactions of a node share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Weak};
use std::time::Duration;

use coterie_base::atomic_bits::AtomicBits;
use coterie_base::lock::Mutex;
use coterie_protocol::{DatabaseId, PartitionId};
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// Number of distributed transactions with scripts that a node coordinates at once. Each needs a thread.
const SCRIPTS_MAX: usize = 64;

/// How long after a conflict in a partition its locks are not expected to be free.
const CONTENDED_FOR: Duration = Duration::from_secs(10);

/// A leader's term, and a version of its partition.
pub(crate) type Progress = (u64, u64);

/// What is left to do for a committed attempt.
pub(crate) struct Cleanup {
    pub id: u64,
    /// Recovery leaves it alone while this is held.
    pub attempt: Option<Arc<Running>>,
    /// A key of its home, and of each participant that waits for the home's decision.
    pub home: Vec<u8>,
    pub unfinished: Vec<Vec<u8>>,
}

pub struct Distributed {
    /// The attempts that this node coordinates.
    pub running: Arc<Mutex<BTreeSet<u64>>>,
    pub scripts: Semaphore,
    /// The partitions in which this node may have intents as their leader.
    pub has_intents: AtomicBits,
    /// For each partition, how far it had come at the last snapshot read.
    pub progress: Mutex<Vec<Progress>>,
    /// For each partition, the term in which this node has last searched it for intents as its leader.
    pub(crate) searched_terms: Box<[AtomicU64]>,
    /// For each partition, when a step of this node has last met a lock there.
    conflicts: Mutex<Vec<Option<Instant>>>,
    /// The committed attempts whose intents will be ended together, by database.
    pub(crate) cleanups: Mutex<BTreeMap<DatabaseId, Vec<Cleanup>>>,
    /// The queues of blocked clients, by a hash of what they wait for.
    pub queues: Mutex<BTreeMap<u128, Weak<Semaphore>>>,
    /// Attempts that have succeeded, and that were aborted.
    pub commits: AtomicU64,
    pub aborts: AtomicU64,
    /// The next transaction pauses in this phase for as long as the owner lives.
    pub breakpoint: Mutex<Option<(Breakpoint, Weak<dyn Send + Sync>)>>,
}

/// While this lives, the node says that it still works on an attempt.
pub(crate) struct Running {
    pub id: u64,
    all: Arc<Mutex<BTreeSet<u64>>>,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.all.lock().remove(&self.id);
    }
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
            running: Arc::default(),
            scripts: Semaphore::new(SCRIPTS_MAX),
            has_intents: AtomicBits::new(partitions.into()),
            progress: Mutex::new(vec![(0, 0); partitions.into()]),
            searched_terms: (0..partitions).map(|_| AtomicU64::new(0)).collect(),
            conflicts: Mutex::new(vec![None; partitions.into()]),
            cleanups: Mutex::default(),
            queues: Mutex::default(),
            commits: AtomicU64::new(0),
            aborts: AtomicU64::new(0),
            breakpoint: Mutex::default(),
        }
    }

    pub(crate) fn run(&self, id: u64) -> Arc<Running> {
        let all = self.running.clone();
        all.lock().insert(id);
        Arc::new(Running { id, all })
    }

    pub(crate) fn is_running(&self, id: u64) -> bool {
        self.running.lock().contains(&id)
    }

    /// Returns whether requests may have to wait for key locks on this node. It is only a hint: a new leader does not know of the
    /// locks that it has inherited until it has searched for them.
    pub fn may_hold_locks(&self) -> bool {
        !self.has_intents.is_empty()
    }

    /// Returns whether a step has lately met a lock in one of these partitions.
    pub(crate) fn is_contended(&self, partitions: &[PartitionId]) -> bool {
        let conflicts = self.conflicts.lock();
        let latest = partitions
            .iter()
            .filter_map(|it| conflicts[it.index()])
            .max();
        latest.is_some_and(|at| at.elapsed() < CONTENDED_FOR)
    }

    pub(crate) fn note_conflict(&self, partition: PartitionId) {
        self.conflicts.lock()[partition.index()] = Some(Instant::now());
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

    pub(crate) fn pauses_at(&self, point: Breakpoint) -> bool {
        (self.breakpoint.lock().as_ref()).is_some_and(|it| it.0 == point)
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
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
}
