//! The indexes that have work, and the sum of the sizes of all, so that the indexer need not look at the others.

use std::sync::atomic::Ordering::{AcqRel, Relaxed};
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, Weak};

use coterie_base::lock::{Mutex, place};
use tokio::sync::Notify;

use crate::live::LiveIndex;

#[derive(Default)]
pub struct Agenda {
    /// Has each index at most once.
    pending: Mutex<Vec<Weak<LiveIndex>>, { place::RUN_QUEUE }>,
    /// Wakes the indexer.
    pub changed: Notify,
    pub bytes: AtomicUsize,
    pub garbage_bytes: AtomicUsize,
}

impl Agenda {
    /// Returns the indexes that have had new work since the last call.
    pub(crate) fn take_pending(&self) -> Vec<Arc<LiveIndex>> {
        let pending = std::mem::take(&mut *self.pending.lock());
        let live =
            (pending.iter().filter_map(Weak::upgrade)).filter(|it| !it.subscription.is_cancelled());
        Vec::from_iter(live.inspect(|it| _ = it.work.is_pending.swap(false, AcqRel)))
    }

    pub fn live_bytes(&self) -> usize {
        (self.bytes.load(Relaxed)).saturating_sub(self.garbage_bytes.load(Relaxed))
    }
}

/// Puts one index on the agenda.
pub struct Work {
    is_pending: AtomicBool,
    index: Weak<LiveIndex>,
    pub agenda: Arc<Agenda>,
}

impl Work {
    pub fn new(index: Weak<LiveIndex>, agenda: Arc<Agenda>) -> Work {
        Work {
            is_pending: false.into(),
            index,
            agenda,
        }
    }

    pub fn notify_one(&self) {
        if !self.is_pending.swap(true, AcqRel) {
            self.agenda.pending.lock().push(self.index.clone());
            self.agenda.changed.notify_one();
        }
    }
}
