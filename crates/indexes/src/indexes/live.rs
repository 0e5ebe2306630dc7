//! One index on this node: its marks, the batches that wait to be applied, and its contents.
//!
//! Batches are queued under the locks of the partitions that they are copied from, so the copies of a key keep their
//! order. Whoever needs the contents applies them. No thread waits for a partition while it holds the contents.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};

use coterie_protocol::{DatabaseId, PartitionId};
use coterie_search::{Definition, Index};
use tokio::sync::Notify;

use super::contents::{Batch, Contents};
use super::cursors::Cursors;
use super::pace::{Interrupt, MOMENT, Pace};
use super::usage::Usage;
use crate::executor::CommandError;
use crate::lock::{Mutex, ReadGuard, RwLock, WriteGuard, place};
use crate::node::Node;
use crate::store::marks::Subscription;

/// The [weight](Batch::weight) of batches that are applied in about a millisecond.
const BRIEF_WEIGHT: usize = 32 << 10;

const BROKEN: CommandError = CommandError::line(
    "ERR The index is incomplete after an internal error. Create it again, or restart this node",
);

pub struct LiveIndex {
    /// The id of its definition in the catalog.
    pub id: u64,
    pub database: DatabaseId,
    pub definition: Arc<Definition>,
    pub subscription: Arc<Subscription>,
    pub queue: Mutex<Queue>,
    contents: RwLock<Contents, { place::TABLE }>,
    /// Whether some thread is applying a batch.
    pub is_applying: AtomicBool,
    pub cursors: Cursors,
    pub usage: Usage,
    pub sizes: Sizes,
    /// Wakes the indexer.
    pub work: Arc<Notify>,
}

#[derive(Default)]
pub struct Queue {
    /// The batches that have yet to be applied, each with its weight.
    batches: VecDeque<(Batch, usize)>,
    /// Number of batches so far.
    pushed: u64,
    /// Whether the last of them ends in a snapshot.
    is_snapshot: bool,
    /// The partitions with keys that are neither marked nor in a batch yet.
    pub unscanned: BTreeSet<PartitionId>,
}

impl Queue {
    /// Returns the number of the batch.
    pub fn push(&mut self, batch: Batch) -> u64 {
        self.is_snapshot = batch.is_snapshot;
        let weight = batch.weight();
        self.batches.push_back((batch, weight));
        self.pushed += 1;
        self.pushed
    }

    /// Returns the number of the last batch, if that ends in a snapshot.
    pub fn snapshot(&self) -> Option<u64> {
        self.is_snapshot.then_some(self.pushed)
    }

    pub fn pushed(&self) -> u64 {
        self.pushed
    }
}

/// Figures of the contents, which reports read without a lock.
#[derive(Default)]
pub struct Sizes {
    pub documents: AtomicUsize,
    pub bytes: AtomicUsize,
    pub garbage_bytes: AtomicUsize,
    pub failures: AtomicU64,
}

impl LiveIndex {
    pub fn new(
        node: &Node,
        id: u64,
        database: DatabaseId,
        definition: Definition,
        work: Arc<Notify>,
    ) -> LiveIndex {
        let (definition, waker) = (Arc::new(definition), work.clone());
        let (prefixes, layout) = (definition.prefixes().to_vec(), node.engine.store().layout());
        LiveIndex {
            id,
            database,
            subscription: Subscription::new(prefixes, layout, Box::new(move || waker.notify_one())),
            queue: Mutex::default(),
            contents: RwLock::new(Contents::new(Index::new(definition.clone()))),
            definition,
            is_applying: AtomicBool::new(false),
            cursors: Cursors::default(),
            usage: Usage::default(),
            sizes: Sizes::default(),
            work,
        }
    }

    /// Returns the number of partitions that have yet to be scanned.
    pub fn unscanned(&self) -> usize {
        self.queue.lock().unscanned.len()
    }

    /// Returns the contents once they have the batch with this number. They are a snapshot if that batch ends in one, unless
    /// another thread has applied later batches and none in the queue does.
    pub fn contents_from(
        &self,
        node: &Node,
        number: u64,
        pace: &Pace,
    ) -> Result<ReadGuard<'_, Contents>, Interrupt> {
        let is_ready = |it: &Contents| it.applied >= number && it.is_snapshot;
        let mut contents = pace.wait(|time| self.contents.read_within(time))?;
        if !is_ready(&contents) && self.has_batches() {
            drop(contents);
            let mut changed = pace.wait(|time| self.contents.write_within(time))?;
            while !is_ready(&changed) && self.apply_next(node, &mut changed, pace)? {
                pace.check()?;
            }
            contents = WriteGuard::downgrade(changed);
        }
        match contents.is_broken {
            true => Err(BROKEN.into()),
            false => Ok(contents),
        }
    }

    /// Returns whether there was a batch.
    fn apply_next(
        &self,
        node: &Node,
        contents: &mut Contents,
        pace: &Pace,
    ) -> Result<bool, Interrupt> {
        let mut queue = self.queue.lock();
        pace.allow((queue.batches.front()).is_none_or(|it| it.1 <= BRIEF_WEIGHT))?;
        let Some((batch, _)) = queue.batches.pop_front() else {
            return Ok(false);
        };
        drop(queue);
        self.is_applying.store(true, Relaxed);
        let (documents, began) = (batch.documents.len(), std::time::Instant::now());
        contents.apply(node.engine.store(), batch);
        self.usage.count_changes(documents, began.elapsed());
        self.is_applying.store(false, Relaxed);
        self.note_sizes(&contents.index);
        if contents.index.needs_maintenance() {
            self.work.notify_one();
        }
        Ok(true)
    }

    /// Returns the number of documents in the queue.
    pub fn queued(&self) -> usize {
        let queue = self.queue.lock();
        queue.batches.iter().map(|it| it.0.documents.len()).sum()
    }

    pub fn has_batches(&self) -> bool {
        !self.queue.lock().batches.is_empty()
    }

    /// Applies a batch, or else links some vectors and compacts a little. Returns whether more of that remains.
    pub fn work_a_little(&self, node: &Node, pace: &Pace) -> Result<bool, Interrupt> {
        let read = || pace.wait(|time| self.contents.read_within(time));
        if !self.has_batches() && !read()?.index.needs_maintenance() {
            return Ok(false);
        }
        // A writer that waits keeps other queries out, so it gives way to a long one at once.
        let contents = self.contents.write_within(MOMENT / 4);
        let mut contents = contents.ok_or(Interrupt::Timeout)?;
        if !self.apply_next(node, &mut contents, pace)? {
            contents.index.maintain();
            self.note_sizes(&contents.index);
        }
        Ok(self.has_batches() || contents.index.needs_maintenance())
    }

    fn note_sizes(&self, index: &Index) {
        self.sizes.documents.store(index.len(), Relaxed);
        self.sizes.bytes.store(index.memory(), Relaxed);
        self.sizes.garbage_bytes.store(index.garbage(), Relaxed);
        self.sizes.failures.store(index.failures(), Relaxed);
    }
}
