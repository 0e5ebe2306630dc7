//! One index on this node: its marks, the batches that wait to be applied, and its contents.
//!
//! Batches are queued under the locks of the partitions that they are copied from, so the copies of a key keep their
//! order. Whoever needs the contents applies them. No thread waits for a partition while it holds the contents.

use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use arc_swap::ArcSwapOption;
use coterie_base::lock::{Mutex, ReadGuard, RwLock, WriteGuard, place};
use coterie_executor::CommandError;
use coterie_executor::metadata::indexes::IndexName;
use coterie_executor::node::Node;
use coterie_protocol::{DatabaseId, PartitionId};
use coterie_search::{Definition, Index, Source};
use coterie_store::Partition;
use coterie_store::keyspace::marks::Subscription;

use crate::agenda::{Agenda, Work};
use crate::contents::{Batch, Contents};
use crate::cursors::Cursors;
use crate::pace::{Interrupt, MOMENT, Pace};
use crate::usage::Usage;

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
    pub unsaved: Mutex<Unsaved>,
    pub work: Arc<Work>,
    /// The index of an earlier definition, which answers while this one is built.
    pub predecessor: ArcSwapOption<LiveIndex>,
}

#[derive(Default)]
pub struct Queue {
    /// The batches that have yet to be applied, each with its size.
    batches: VecDeque<(Batch, usize)>,
    /// Number of batches so far.
    pushed: u64,
    /// Whether the last of them ends in a snapshot.
    is_snapshot: bool,
    /// The partitions with keys that are neither marked nor in a batch yet.
    pub unscanned: BTreeSet<PartitionId>,
    /// Number of times that a partition has become one of those.
    pub scans: u64,
    /// Whether the contents come from a file, and may have documents whose keys are gone.
    is_recovering: bool,
}

impl Queue {
    /// Pushes a batch after which no key remains to be scanned or copied.
    pub(crate) fn push_last(&mut self, batch: Batch) -> u64 {
        let ends_recovery = std::mem::take(&mut self.is_recovering);
        self.push(Batch {
            ends_recovery,
            ..batch
        })
    }

    /// Returns the number of the batch.
    pub fn push(&mut self, batch: Batch) -> u64 {
        self.is_snapshot = batch.is_snapshot;
        let bytes = batch.bytes();
        self.batches.push_back((batch, bytes));
        self.pushed += 1;
        self.pushed
    }

    /// Returns the number of the last batch, after making that a snapshot. No mark and no scan may remain.
    pub(crate) fn end_in_snapshot(&mut self) -> u64 {
        match self.is_snapshot {
            true => self.pushed,
            false => self.push_last(Batch {
                is_snapshot: true,
                ..Batch::default()
            }),
        }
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
    pub request: Mutex<SizeRequest>,
    pub failures: AtomicU64,
    pub unlinked_vectors: AtomicUsize,
}

impl Sizes {
    pub fn live_bytes(&self) -> usize {
        (self.bytes.load(Relaxed)).saturating_sub(self.garbage_bytes.load(Relaxed))
    }

    pub fn advance(&self, from: SizeRequest, to: SizeRequest) {
        let mut request = self.request.lock();
        if *request == from {
            *request = to;
        }
    }
}

/// The progress of eviction's request for sizes that reflect the keys it has removed.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum SizeRequest {
    Open,
    Drained,
    Applied,
    #[default]
    Served,
}

/// The work on an index that its file lacks, and that a restart would have to do again.
#[derive(Default)]
pub struct Unsaved {
    pub has_changes: bool,
    work: Duration,
    /// The time that the last attempt to save it took.
    cost: Duration,
    /// Whether it is being saved, during which its graphs must not change.
    is_saving: bool,
}

impl Unsaved {
    const WORK_MIN: Duration = Duration::from_secs(2);
    /// Saving adds at most the inverse of this to the work of indexing.
    const WORK_PER_COST: u32 = 16;

    pub fn is_due(&self) -> bool {
        !self.is_saving && self.work >= Self::WORK_MIN.max(self.cost * Self::WORK_PER_COST)
    }

    pub fn begin(&mut self) {
        *self = Unsaved {
            is_saving: true,
            ..Unsaved::default()
        };
    }

    pub fn end(&mut self, cost: Duration, is_saved: bool) {
        (self.cost, self.is_saving) = (cost, false);
        self.has_changes |= !is_saved;
    }
}

impl LiveIndex {
    pub fn new(
        node: &Node,
        id: u64,
        database: DatabaseId,
        index: Index,
        agenda: &Arc<Agenda>,
    ) -> Arc<LiveIndex> {
        let work = |own: &Weak<LiveIndex>| Arc::new(Work::new(own.clone(), agenda.clone()));
        let index = Arc::new_cyclic(|own| LiveIndex::with(node, id, database, index, work(own)));
        index.work.notify_one();
        index
    }

    fn with(
        node: &Node,
        id: u64,
        database: DatabaseId,
        index: Index,
        work: Arc<Work>,
    ) -> LiveIndex {
        let (definition, waker) = (index.definition().clone(), work.clone());
        let (prefixes, layout) = (definition.prefixes().to_vec(), node.engine.store().layout());
        let is_for_items = definition.source() == Source::Item;
        let queue = Queue {
            is_recovering: !index.is_empty(),
            ..Queue::default()
        };
        LiveIndex {
            id,
            database,
            subscription: Subscription::new(
                crate::document::value_type(definition.source()),
                prefixes,
                is_for_items,
                layout,
                Box::new(move || waker.notify_one()),
            ),
            queue: Mutex::new(queue),
            contents: RwLock::new(Contents::new(index)),
            definition,
            is_applying: AtomicBool::new(false),
            cursors: Cursors::default(),
            usage: Usage::default(),
            sizes: Sizes::default(),
            unsaved: Mutex::default(),
            work,
            predecessor: ArcSwapOption::empty(),
        }
    }

    /// Returns its name in the catalog.
    pub fn name(&self) -> IndexName {
        (self.database, self.definition.name().to_vec())
    }

    /// Returns the number of partitions that have yet to be scanned.
    pub(crate) fn unscanned(&self) -> usize {
        self.queue.lock().unscanned.len()
    }

    /// Returns whether it has subscribed, and no partition remains to be scanned.
    pub(crate) fn is_built(&self) -> bool {
        let queue = self.queue.lock();
        queue.pushed > 0 && queue.unscanned.is_empty()
    }

    /// Returns `true` only if no covered key of a locked partition has changed since the batch with this number was copied.
    pub(crate) fn is_unchanged_since(&self, number: u64, partition: &Partition) -> bool {
        self.subscription.is_settled(partition) && self.queue.lock().pushed == number
    }

    /// Returns the contents as they are. Blocks.
    pub fn contents(&self) -> ReadGuard<'_, Contents> {
        self.contents.read()
    }

    /// The same, unless a long batch is being applied.
    pub(crate) fn try_contents(&self) -> Option<ReadGuard<'_, Contents>> {
        self.contents.read_within(MOMENT)
    }

    /// Locks the contents for background work. A writer that waits keeps other queries out, so it gives way to a long one at once.
    pub(crate) fn try_contents_mut(&self) -> Option<WriteGuard<'_, Contents>> {
        self.contents.write_within(MOMENT / 4)
    }

    /// Returns the contents once they have the batch with this number. They are a snapshot if that batch ends in one, unless
    /// another thread has applied later batches and none in the queue does.
    pub(crate) fn contents_from(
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
        let is_brief = |batch: &Batch| batch.is_brief(&self.definition) && !contents.is_pinned();
        pace.allow((queue.batches.front()).is_none_or(|it| is_brief(&it.0)))?;
        let Some((batch, _)) = queue.batches.pop_front() else {
            return Ok(false);
        };
        self.is_applying.store(true, Relaxed);
        drop(queue);
        let began = Instant::now();
        contents.apply(node.engine.store(), batch);
        self.usage.count_indexing(began.elapsed());
        self.note_work(contents, began);
        self.is_applying.store(false, Relaxed);
        if contents.index.needs_maintenance() {
            self.work.notify_one();
        }
        Ok(true)
    }

    /// Returns the size of the documents in the queue.
    pub fn queued(&self) -> usize {
        let queue = self.queue.lock();
        queue.batches.iter().map(|it| it.1).sum()
    }

    pub(crate) fn has_batches(&self) -> bool {
        !self.queue.lock().batches.is_empty()
    }

    /// Applies a batch, or else links some vectors and compacts a little. Returns whether more of that remains.
    pub(crate) fn work_a_little(&self, node: &Node, pace: &Pace) -> Result<bool, Interrupt> {
        let read = || pace.wait(|time| self.contents.read_within(time));
        if !self.has_batches() && !self.may_maintain(&*read()?) {
            return Ok(false);
        }
        let mut contents = self.try_contents_mut().ok_or(Interrupt::Timeout)?;
        if !self.apply_next(node, &mut contents, pace)? && self.may_maintain(&contents) {
            let began = Instant::now();
            contents.index_mut().maintain();
            self.note_work(&contents, began);
        }
        Ok(self.has_batches() || self.may_maintain(&contents))
    }

    fn may_maintain(&self, contents: &Contents) -> bool {
        contents.index.needs_maintenance() && !self.unsaved.lock().is_saving
    }

    fn note_work(&self, contents: &Contents, began: Instant) {
        let (index, mut unsaved) = (&contents.index, self.unsaved.lock());
        unsaved.has_changes = true;
        unsaved.work += began.elapsed();
        self.sizes.unlinked_vectors.store(index.unlinked(), Relaxed);
        self.sizes.documents.store(index.len(), Relaxed);
        self.sizes.failures.store(index.failures(), Relaxed);
        self.set_bytes(contents.memory(), index.garbage());
    }

    fn set_bytes(&self, all: usize, garbage: usize) {
        let (sizes, agenda) = (&self.sizes, &self.work.agenda);
        for (own, sum, bytes) in [
            (&sizes.bytes, &agenda.bytes, all),
            (&sizes.garbage_bytes, &agenda.garbage_bytes, garbage),
        ] {
            sum.fetch_add(bytes.wrapping_sub(own.swap(bytes, Relaxed)), Relaxed);
        }
    }
}

impl Drop for LiveIndex {
    fn drop(&mut self) {
        self.subscription.cancel();
        self.set_bytes(0, 0);
        self.work.agenda.changed.notify_one();
    }
}
