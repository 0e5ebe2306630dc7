//! Remembers the keys whose module values may need maintenance, and hands them out in turn.
//!
//! A name stands for its keys in all databases, so it stays right after `SWAPDB` and `MOVE`. It is added and removed only under the
//! lock of its key, so no change can be missed.

use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::thread::Thread;

use coterie_base::lock::Mutex;
use coterie_protocol::DatabaseId;

use crate::value::module::{MERGED_BYTES_MAX, Value};
use crate::{Entry, Partition, Store};

/// The notes of all partitions of a store about their module values.
#[derive(Default)]
pub(crate) struct Notes {
    names: Mutex<Names>,
    thread: OnceLock<Thread>,
    has_had_unmergeable: AtomicBool,
}

#[derive(Default)]
struct Names {
    waiting: BTreeSet<Arc<[u8]>>,
    /// The one that has had the last turn.
    last: Arc<[u8]>,
}

impl Drop for Notes {
    fn drop(&mut self) {
        self.thread.get().inspect(|it| it.unpark());
    }
}

/// The next thing to do for the thread that maintains values.
pub enum Turn {
    /// Nothing, until it is unparked.
    Idle,
    /// The key whose turn it was is locked.
    Busy,
    /// Those values of one name that still need it.
    Values(Vec<Arc<dyn Value>>),
}

/// Returns whether [`Partition::note_module`] would note anything.
#[inline]
pub(crate) fn is_notable(value: &dyn Value) -> bool {
    value.needs_maintenance() || value.encoded_bytes_max() > MERGED_BYTES_MAX
}

impl Partition {
    /// Must follow whatever may have given a key another module value.
    pub(crate) fn note_module(&self, database: DatabaseId, key: &[u8]) {
        let Some(value) = self.find(database, key, 0).and_then(Entry::own_module) else {
            return;
        };
        let notes = &self.cold.shared.modules;
        if value.encoded_bytes_max() > MERGED_BYTES_MAX {
            notes.has_had_unmergeable.store(true, Relaxed);
        }
        if value.needs_maintenance() {
            let waiting = &mut notes.names.lock().waiting;
            if !waiting.contains(key) {
                waiting.insert(key.into());
                notes.thread.get().inspect(|it| it.unpark());
            }
        }
    }
}

impl Store {
    /// Has a thread unparked when a value begins to need maintenance, and when the store is dropped.
    pub fn attach_maintainer(&self, thread: &Thread) {
        self.cold
            .modules
            .thread
            .get_or_init(|| thread.clone())
            .unpark();
    }

    /// Returns the number of names that wait for maintenance.
    pub fn unmaintained_keys(&self) -> usize {
        self.cold.modules.names.lock().waiting.len()
    }

    /// Returns whether a module value has ever exceeded [`MERGED_BYTES_MAX`].
    pub fn may_have_unmergeable(&self) -> bool {
        self.cold.modules.has_had_unmergeable.load(Relaxed)
    }

    /// Gives the next name its turn. No lock may be held.
    pub fn next_maintenance(&self) -> Turn {
        let names = &self.cold.modules.names;
        let Some(key) = names.lock().advance() else {
            return Turn::Idle;
        };
        let Some(guard) = self
            .lock_briefly(self.partition_of(&key))
            .filter(|it| !it.lacks(&key))
        else {
            return Turn::Busy;
        };
        let mut values = Vec::new();
        for subpartition in guard.subpartitions.all() {
            let all = subpartition
                .databases()
                .filter_map(|it| subpartition.find(it, &key, 0)?.own_module());
            values.extend(all.filter(|it| it.needs_maintenance()).cloned());
        }
        if values.is_empty() {
            names.lock().waiting.remove(&key);
        }
        Turn::Values(values)
    }
}

impl Names {
    fn advance(&mut self) -> Option<Arc<[u8]>> {
        let mut later = self
            .waiting
            .range::<[u8], _>((Excluded(&*self.last), Unbounded));
        self.last = later.next().or(self.waiting.first())?.clone();
        Some(self.last.clone())
    }
}
