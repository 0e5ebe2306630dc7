//! Decides when a value file that no stub addresses may be deleted.
//!
//! Recovery may read any value that its checkpoint addresses, to replay a change of it. So a file stays while a checkpoint that
//! could be recovered from may list it: the last successful one, and all that began since, even those that failed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::Relaxed;

use coterie_disk::tier::FileId;

use super::Tiering;

/// The number of a checkpoint that has begun.
pub struct CheckpointTicket(u64);

pub(super) struct Retired {
    /// The files without stubs, each with the last checkpoint that may have seen one.
    files: BTreeMap<FileId, u64>,
    begun: u64,
    pub succeeded: u64,
    /// The files of the last successful checkpoint.
    listed: BTreeSet<FileId>,
}

impl Retired {
    pub fn new(listed: impl Iterator<Item = FileId>) -> Self {
        Retired {
            files: BTreeMap::new(),
            begun: 0,
            succeeded: 0,
            listed: listed.collect(),
        }
    }

    /// Notes that no stub addresses a file, or ever will.
    pub fn add(&mut self, file: FileId) {
        self.files.entry(file).or_insert(self.begun);
    }

    pub fn contains(&self, file: FileId) -> bool {
        self.files.contains_key(&file)
    }

    pub(crate) fn may_delete(&self, file: FileId) -> bool {
        let seen_by = self.files.get(&file);
        seen_by.is_some_and(|it| *it <= self.succeeded) && !self.listed.contains(&file)
    }

    pub fn forget(&mut self, file: FileId) {
        self.files.remove(&file);
    }
}

impl Tiering {
    /// To be called before a checkpoint looks at the first partition.
    pub(crate) fn begin_checkpoint(&self) -> CheckpointTicket {
        self.has_unsaved_repairs.store(false, Relaxed);
        let mut retired = self.retired.lock();
        retired.begun += 1;
        CheckpointTicket(retired.begun)
    }

    /// To be called when a checkpoint that addresses these files is durable, and the older ones are gone.
    pub(crate) fn checkpointed(
        &self,
        ticket: CheckpointTicket,
        listed: impl IntoIterator<Item = FileId>,
    ) {
        let listed = listed.into_iter().collect();
        let mut retired = self.retired.lock();
        (retired.succeeded, retired.listed) = (ticket.0, listed);
        drop(retired);
        self.wants_checkpoint.store(false, Relaxed);
        self.collector_waker().wake();
    }

    /// Sets whether a checkpoint is wanted. Returns whether it is, and was not before.
    pub(super) fn set_wants_checkpoint(&self, is_wanted: bool) -> bool {
        let is_newly_wanted = !self.wants_checkpoint.swap(is_wanted, Relaxed) && is_wanted;
        if is_newly_wanted {
            self.checkpoint_wanted.notify_one();
        }
        is_newly_wanted
    }

    /// Returns whether a checkpoint should be made for the space that it frees, or to save repairs.
    pub fn wants_checkpoint(&self) -> bool {
        self.wants_checkpoint.load(Relaxed) || self.has_unsaved_repairs.load(Relaxed)
    }

    /// Waits until that may be so. The caller has to make such checkpoints from now on, since writers will wait for them.
    pub async fn checkpoint_wanted(&self) {
        self.gets_checkpoints.store(true, Relaxed);
        self.checkpoint_wanted.notified().await;
    }
}
