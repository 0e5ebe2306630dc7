//! Turns the marks of an index, and the keys that were there before it, into batches.
//!
//! A drain holds all partitions that have marks at once. No transaction that has marked a key is under way then, so a
//! batch that takes the last mark ends in a snapshot. It copies the present values, so a rollback needs nothing more.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use coterie_protocol::PartitionId;
use hashbrown::HashSet;

use super::contents::{Batch, Document, Key, logged};
use super::live::LiveIndex;
use super::pace::{Interrupt, Pace};
use crate::node::Node;
use crate::store::marks::Marks;
use crate::store::{Partition, PartitionGuard};

/// Number of keys that are copied or scanned under one lock, and that a thread with other clients copies.
const BATCH_KEYS: usize = 256;
const BRIEF_KEYS: usize = 32;
/// Number of copied bytes after which a batch ends early.
const BATCH_BYTES: usize = 4 << 20;

/// The state of an index after a drain.
pub enum Drained {
    /// The batch with this number ends in a snapshot, with every write that had been made before the drain.
    Snapshot(u64),
    /// This many marks remain.
    Behind(usize),
    /// No mark remains, but a scan does.
    Building,
}

/// Returns the time by which keys and fields count as expired.
pub fn now_ms(node: &Node) -> u64 {
    node.engine.held(node.now_ms())
}

impl LiveIndex {
    /// Queues the oldest marks as one batch.
    pub fn drain(&self, node: &Node, pace: &Pace) -> Result<Drained, Interrupt> {
        let store = node.engine.store();
        let mut ids: Vec<PartitionId> = {
            // Flags are cleared only after their batch is queued.
            let mut queue = self.queue.lock();
            let ids = Vec::from_iter(self.subscription.changed());
            if ids.is_empty() && !queue.unscanned.is_empty() {
                return Ok(Drained::Building);
            } else if ids.is_empty() {
                let last = queue.snapshot();
                let push = || {
                    queue.push(Batch {
                        is_snapshot: true,
                        ..Batch::default()
                    })
                };
                return Ok(Drained::Snapshot(last.unwrap_or_else(push)));
            }
            ids
        };
        let mut guards = loop {
            let guards = pace.lock_all(store, &ids)?;
            if (self.subscription.changed()).all(|id| ids.binary_search(&id).is_ok()) {
                break guards;
            }
            ids = store.ids().collect();
        };
        for guard in &mut guards {
            guard.show(guard.half_of(self.database));
        }
        let mut batch = self.subscribe(&mut guards, now_ms(node));
        // This is asked before any copy: a scan that ends meanwhile may have seen half of a later transaction.
        let is_built = self.unscanned() == 0;
        let marks = guards
            .iter_mut()
            .filter_map(|it| self.marks(it).map(|it| it.len()));
        let count: usize = marks.sum();
        let allowed = pace.allow(count <= BRIEF_KEYS);
        let limit = if allowed.is_ok() { BATCH_KEYS } else { 0 };
        let put_back = self.copy_marked(&mut guards, (limit, BATCH_BYTES), &mut batch);
        let left = count.saturating_sub(limit) + put_back;
        batch.is_snapshot = is_built && left == 0;
        let number = self.queue.lock().push(batch);
        for guard in &mut guards {
            if self.marks(guard).is_some_and(|it| it.is_empty()) {
                self.subscription.settle(guard);
            }
        }
        allowed.map(|()| match (left, is_built) {
            (0, true) => Drained::Snapshot(number),
            (0, false) => Drained::Building,
            _ => Drained::Behind(left),
        })
    }

    /// Queues all that the index lacks, for a transaction that holds every partition (Q5). Returns the number of the last
    /// batch. That is no snapshot, and the flags stay set, so any other query first waits for the transaction's end.
    pub fn drain_in_transaction(
        &self,
        node: &Node,
        guards: &mut [PartitionGuard<'_>],
        now_ms: u64,
        pace: &Pace,
    ) -> Result<u64, Interrupt> {
        let mut batch = self.subscribe(guards, now_ms);
        self.copy_marked(guards, (usize::MAX, usize::MAX), &mut batch);
        let mut number = self.queue.lock().push(batch);
        for guard in guards {
            while let Some(scanned) = self.scan(guard, now_ms) {
                number = scanned;
                self.check_memory(node)?;
                drop(self.contents_from(node, number, pace)?);
            }
        }
        Ok(number)
    }

    fn marks<'p>(&self, partition: &'p mut Partition) -> Option<&'p mut Marks> {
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
            match has_keys {
                true => queue.unscanned.insert(id),
                false => queue.unscanned.remove(&id),
            };
        }
        batch
    }

    /// Copies the keys of the oldest marks, in the order of their last marks. Ties among results keep that order.
    /// Returns the number of keys that it has marked again because the batch was full.
    fn copy_marked(
        &self,
        guards: &mut [PartitionGuard<'_>],
        (limit, bytes_max): (usize, usize),
        batch: &mut Batch,
    ) -> usize {
        let oldest = |(place, guard): (usize, &mut PartitionGuard<'_>)| {
            Some(Reverse((self.marks(guard)?.oldest()?, place)))
        };
        let mut heads = BinaryHeap::from_iter(guards.iter_mut().enumerate().filter_map(oldest));
        let mut keys: Vec<(usize, Key)> = Vec::new();
        while keys.len() < limit
            && let Some(Reverse((_, place))) = heads.pop()
        {
            let key = self.marks(&mut guards[place]).and_then(Marks::take);
            keys.extend(key.map(|key| (place, key)));
            heads.extend(oldest((place, &mut guards[place])));
        }
        let mut seen = HashSet::new();
        let mut is_last = Vec::from_iter(keys.iter().rev().map(|it| seen.insert(&it.1[..])));
        drop(seen);
        let (mut bytes, mut put_back) = (0, 0);
        for (place, key) in keys.into_iter().filter(|_| is_last.pop() == Some(true)) {
            if bytes >= bytes_max {
                self.mark(&mut guards[place], &key);
                put_back += 1;
                continue;
            }
            let place = (&*guards[place], self.database);
            let entry = place.0.entry(self.database, &key);
            let document = Document::of(&self.definition, place, entry, batch.now_ms);
            bytes += document.copied_bytes();
            batch.documents.push((key, document));
        }
        put_back
    }

    /// Queues the next keys of the first partition that has yet to be scanned.
    pub fn scan_next(&self, node: &Node, pace: &Pace) -> Result<(), Interrupt> {
        self.check_memory(node)?;
        let first = self.queue.lock().unscanned.first().copied();
        if let Some(id) = first {
            let mut guard = pace.wait(|time| node.engine.store().lock_within(id, time))?;
            let half = guard.half_of(self.database);
            guard.show(half);
            self.scan(&mut guard, now_ms(node));
        }
        Ok(())
    }

    /// Returns the number of the batch; `None` if nothing remains to be scanned.
    fn scan(&self, partition: &mut Partition, now_ms: u64) -> Option<u64> {
        let from = self.marks(partition)?.unscanned?;
        let (id, mut documents, mut visited, mut bytes) = (partition.id(), Vec::new(), 0, 0);
        let next = partition.scan_entries(self.database, from, |entry| {
            if self.subscription.covers(entry.key()) {
                let place = (&*partition, self.database);
                match Document::of(&self.definition, place, Some(entry), now_ms) {
                    Document::Absent => {}
                    document => {
                        bytes += document.copied_bytes();
                        documents.push((entry.key().into(), document));
                    }
                }
            }
            visited += 1;
            visited >= BATCH_KEYS || bytes >= BATCH_BYTES
        });
        self.marks(partition)?.unscanned = next;
        let batch = Batch {
            documents,
            logged: Vec::from_iter(logged(partition).map(|it| (id, it))),
            now_ms,
            ..Batch::default()
        };
        let mut queue = self.queue.lock();
        if next.is_none() {
            queue.unscanned.remove(&id);
        }
        Some(queue.push(batch))
    }

    /// Marks keys that have not changed, so that they are copied again.
    pub fn mark(&self, partition: &mut Partition, key: &[u8]) {
        if let Some(marks) = self.marks(partition) {
            marks.add(key);
        }
    }

    /// Stops a scan well above `maxmemory`. An index that did fit before a restart must be built again even at the limit.
    pub fn check_memory(&self, node: &Node) -> Result<(), Interrupt> {
        let limit = node.config.load().maxmemory;
        let used = node.engine.store().allocated_bytes() as u64 + node.lasting_overhead();
        if limit == 0 || used <= limit.saturating_add(limit / 4) {
            return Ok(());
        }
        Err(Interrupt::Failed(crate::executor::CommandError::quoting(
            "OOM The index ",
            self.definition.name(),
            " does not fit in 'maxmemory'. Raise that, delete keys, or drop the index",
        )))
    }
}
