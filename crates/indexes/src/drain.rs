//! Turns the marks of an index into batches.
//!
//! A drain holds all partitions that have marks at once. No transaction that has marked a key is under way then, so a
//! batch that takes the last mark ends in a snapshot. It copies the present values, so a rollback needs nothing more.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use coterie_base::test_hooks::{Limit, inject_bug};
use coterie_executor::node::Node;
use coterie_protocol::PartitionId;
use coterie_search::Source;
use coterie_store::keyspace::marks::{Mark, Marks, Part};
use coterie_store::{Partition, PartitionGuard, Store};
use hashbrown::HashSet;

use crate::contents::{Batch, Document, logged};
use crate::document::stamp;
use crate::items::Items;
use crate::live::LiveIndex;
use crate::pace::{Interrupt, Pace};
use crate::{Search, scan};

/// Number of keys that are copied or scanned under one lock, and that a thread with other clients copies.
pub const BATCH_KEYS: Limit = Limit::new(256).in_unit_tests(2);
const BRIEF_KEYS: usize = 32;
/// Size of the documents after which a batch ends early.
pub const BATCH_BYTES: usize = 256 << 10;

/// The state of an index after a drain.
pub enum Drained {
    /// The batch with this number ends in a snapshot, with every write that had been made before the drain.
    Snapshot(u64),
    /// Marks remain, whose documents have about this size.
    Behind(usize),
    /// No mark remains, but a scan does.
    Building,
}

/// Returns the time by which keys and fields count as expired.
pub fn now_ms(node: &Node) -> u64 {
    node.engine.held(node.now_ms())
}

/// The limit is well above `maxmemory`, because an index that did fit before a restart must be built again even at that.
pub fn has_memory_for(node: &Node, bytes: u64) -> bool {
    let limit = node.config.load().maxmemory;
    limit == 0 || used_memory(node) + bytes <= limit.saturating_add(limit / 4)
}

pub fn fits_in_maxmemory(node: &Node, bytes: u64) -> bool {
    let limit = node.config.load().maxmemory;
    limit == 0 || used_memory(node) + bytes <= limit
}

fn used_memory(node: &Node) -> u64 {
    // A query may be building an index faster than the indexer publishes the sizes.
    let built = Search::of(node).agenda.live_bytes() as u64;
    let keys = node.engine.store().allocated_bytes() as u64;
    keys + node.index_bytes().max(built) + node.memory_reserve(&node.config.load())
}

impl LiveIndex {
    /// Queues the oldest marks as one batch.
    pub fn drain(&self, node: &Node, pace: &Pace) -> Result<Drained, Interrupt> {
        let mut queue = self.queue.lock();
        // Flags are cleared only after their batch is queued, and a scan sets them before it ends. One that ends after this
        // may have seen half of a later transaction.
        let (ids, was_built) = (
            Vec::from_iter(self.subscription.changed()),
            queue.unscanned.is_empty(),
        );
        if ids.is_empty() {
            return Ok(match was_built {
                true => Drained::Snapshot(queue.end_in_snapshot()),
                false => Drained::Building,
            });
        }
        let scans = queue.scans;
        drop(queue);
        let mut guards = self.lock_changed(node.engine.store(), ids, pace)?;
        let mut batch = self.subscribe(&mut guards, now_ms(node));
        let is_built = was_built && self.queue.lock().scans == scans;
        let allowed = pace.allow(self.count_marks(&mut guards) <= BRIEF_KEYS);
        if allowed.is_ok() {
            self.copy_marked(node.engine.store(), &mut guards, pace, &mut batch);
        }
        let left = self.count_marks(&mut guards);
        let average = batch.bytes() / batch.documents.len().max(1);
        batch.is_snapshot = is_built && left == 0;
        let number = match batch.is_snapshot {
            true => self.queue.lock().push_last(batch),
            false => self.queue.lock().push(batch),
        };
        for guard in &mut guards {
            if self.marks(guard).is_some_and(|it| it.is_empty()) {
                self.subscription.settle(guard);
            }
        }
        allowed.map(|()| match (left, is_built) {
            (0, true) => Drained::Snapshot(number),
            (0, false) => Drained::Building,
            _ => Drained::Behind(left * average),
        })
    }

    /// Locks at least the partitions that have changed, which were these a moment ago.
    fn lock_changed<'s>(
        &self,
        store: &'s Store,
        mut ids: Vec<PartitionId>,
        pace: &Pace,
    ) -> Result<Vec<PartitionGuard<'s>>, Interrupt> {
        let has_marked_keys = |rest: &PartitionGuard<'_>| {
            let marks = rest.marks_of(self.database, &self.subscription);
            marks.is_some_and(|it| !it.keys().any(|key| rest.lacks(key)))
        };
        loop {
            let mut guards = pace.lock_all(store, &ids, has_marked_keys)?;
            if (self.subscription.changed()).all(|id| ids.binary_search(&id).is_ok()) {
                guards
                    .iter_mut()
                    .for_each(|it| it.show(it.mode_of(self.database)));
                return Ok(guards);
            }
            ids = store.ids().collect();
        }
    }

    fn count_marks(&self, guards: &mut [PartitionGuard<'_>]) -> usize {
        let marks = guards.iter_mut().filter_map(|it| self.marks(it));
        marks.map(|it| it.len()).sum()
    }

    /// Queues all that the index lacks, for a transaction that holds every partition (Q5). Returns the number of the last
    /// batch. That is no snapshot, and the flags stay set, so any other query first waits for the transaction's end.
    pub(crate) fn drain_in_transaction(
        &self,
        node: &Node,
        guards: &mut [PartitionGuard<'_>],
        now_ms: u64,
        pace: &Pace,
    ) -> Result<u64, Interrupt> {
        inject_bug!(MissesOwnWrites, return Ok(self.queue.lock().pushed()));
        let batch = self.subscribe(guards, now_ms);
        self.queue.lock().push(batch);
        for guard in &mut *guards {
            while self.unscanned_from(guard).is_some() {
                scan::slice(node, &[self], guard, now_ms);
                self.check_memory(node)?;
                let number = self.queue.lock().pushed();
                drop(self.contents_from(node, number, pace)?);
            }
        }
        loop {
            let mut batch = Batch {
                now_ms,
                ..Batch::default()
            };
            self.copy_marked(node.engine.store(), guards, pace, &mut batch);
            if self.count_marks(guards) == 0 {
                return Ok(self.queue.lock().push_last(batch));
            }
            let number = self.queue.lock().push(batch);
            drop(self.contents_from(node, number, pace)?);
        }
    }

    pub fn marks<'p>(&self, partition: &'p mut Partition) -> Option<&'p mut Marks> {
        partition.marks(self.database, &self.subscription)
    }

    /// Begins a batch, in which the index starts over wherever it has no marks: in a new or replaced keyspace.
    fn subscribe(&self, guards: &mut [PartitionGuard<'_>], now_ms: u64) -> Batch {
        let mut batch = Batch {
            now_ms,
            ..Batch::default()
        };
        for guard in guards {
            let id = guard.id();
            batch.logged.extend(logged(guard).map(|it| (id, it)));
            if self.marks(guard).is_some() {
                continue;
            }
            let has_keys = guard.subscribe(self.database, &self.subscription);
            let mut queue = self.queue.lock();
            batch.resets.extend((queue.pushed() > 0).then_some(id));
            queue.scans += u64::from(has_keys);
            match has_keys {
                true => queue.unscanned.insert(id),
                false => queue.unscanned.remove(&id),
            };
        }
        batch
    }

    /// Takes the oldest marks, each with the place of its partition and its number. Of equal ones, it returns only the last.
    fn take_oldest(
        &self,
        store: &Store,
        guards: &mut [PartitionGuard<'_>],
    ) -> Vec<(usize, u64, Mark)> {
        let oldest = |(place, guard): (usize, &mut PartitionGuard<'_>)| {
            Some(Reverse((self.marks(guard)?.oldest()?, place)))
        };
        let mut heads = BinaryHeap::from_iter(guards.iter_mut().enumerate().filter_map(oldest));
        let mut taken = Vec::new();
        while taken.len() < BATCH_KEYS.get()
            && let Some(Reverse((number, place))) = heads.pop()
        {
            let mark = self.marks(&mut guards[place]).and_then(Marks::take);
            taken.extend(mark.map(|mark| (place, number, mark)));
            heads.extend(oldest((place, &mut guards[place])));
        }
        // A distributed transaction has had its copies of other partitions' keys here, whose absence says nothing.
        taken.retain(|(place, _, mark)| store.partition_of(&mark.key) == guards[*place].id());
        let mut seen = HashSet::new();
        let mut is_last = Vec::from_iter(taken.iter().rev().map(|it| seen.insert(&it.2)));
        drop(seen);
        taken.retain(|_| is_last.pop() == Some(true));
        taken
    }

    /// Copies the keys of the oldest marks, in the order of their last marks. Ties among results keep that order.
    fn copy_marked(
        &self,
        store: &Store,
        guards: &mut [PartitionGuard<'_>],
        pace: &Pace,
        batch: &mut Batch,
    ) {
        let (mut bytes, mut pinned) = (0, HashSet::new());
        let mut taken = self.take_oldest(store, guards).into_iter();
        while bytes < BATCH_BYTES
            && let Some((place, _, mark)) = taken.next()
        {
            let partition = &mut *guards[place];
            let document = match self.copy_items(partition, &mark, pace) {
                Some(items) => Document::Items(items),
                None => {
                    let entry = partition.entry(self.database, &mark.key);
                    Document::of(
                        &self.definition,
                        (partition, self.database),
                        entry,
                        batch.now_ms,
                    )
                }
            };
            // A cold hash is read whole, for all of its marked items.
            let has_items =
                self.definition.source() == Source::Item && matches!(document, Document::Cold(..));
            if !has_items || pinned.insert((place, mark.key.clone())) {
                bytes += document.bytes();
                batch.documents.push((mark.key, document));
            }
        }
        for (place, number, mark) in taken.rev() {
            if let Some(marks) = self.marks(&mut guards[place]) {
                marks.put_back(number, mark);
            }
        }
        for (place, key) in pinned {
            self.marks(&mut guards[place])
                .into_iter()
                .for_each(|it| it.forget(&key));
        }
    }

    /// Copies the marked part of a hash; `None` unless that is in memory, and this is an index of items.
    fn copy_items(
        &self,
        partition: &mut Partition,
        Mark { key, part }: &Mark,
        pace: &Pace,
    ) -> Option<Items> {
        if self.definition.source() != Source::Item {
            return None;
        }
        let cursor = match part {
            Part::Whole | Part::Rest => self.marks(partition)?.cursors.remove(key),
            Part::Field(_) | Part::Expiry => None,
        };
        let entry = partition
            .entry(self.database, key)
            .filter(|it| !it.is_cold())?;
        let (hash, stamp) = (entry.hash()?, stamp(partition.id(), entry));
        let count = (BATCH_BYTES * hash.len() / entry.allocated_bytes()).clamp(1, BATCH_KEYS.get());
        let (items, next) = match (part, cursor) {
            (Part::Field(field), _) => (Items::field(hash, stamp, field), None),
            (Part::Expiry, _) => (Items::expiry(stamp), None),
            (Part::Rest, None) => (Items::none(stamp), None),
            (Part::Rest, Some(_)) => Items::slice(hash, stamp, cursor, count),
            // Slices would never reach the end of a hash that keeps being replaced.
            (Part::Whole, Some(_)) if !pace.is_brief() => {
                Items::slice(hash, stamp, None, usize::MAX)
            }
            (Part::Whole, _) => Items::slice(hash, stamp, None, count),
        };
        if let Some(next) = next {
            let marks = self.marks(partition)?;
            marks.cursors.insert(key.clone(), next);
            marks.add(key, Part::Rest);
        }
        Some(items)
    }

    /// Marks keys that have not changed, so that they are copied again.
    pub fn mark(&self, partition: &mut Partition, key: &[u8], part: Part) {
        if let Some(marks) = self.marks(partition) {
            marks.add(key, part);
        }
    }

    /// Stops a scan that has taken too much memory.
    pub fn check_memory(&self, node: &Node) -> Result<(), Interrupt> {
        if has_memory_for(node, 0) {
            return Ok(());
        }
        Err(Interrupt::Failed(coterie_executor::CommandError::quoting(
            "OOM The index ",
            self.definition.name(),
            " does not fit in 'maxmemory'. Raise that, delete keys, or drop the index",
        )))
    }
}
