//! The disk under a log without threads: a simulation decides when a sync ends, and what a power loss leaves.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use coterie_base::test_hooks::random_range;
use tokio::time::Instant;

use super::flusher::{Batch, Flusher, Step};
use super::last_run::note_failed_sync;
use super::preparer::{Preparer, next_job};
use super::reached::{Note, REACHED_NAME};
use super::segment::{SEGMENT_HEADER_BYTES, segment_name};
use super::shared::Shared;
use super::{Log, LogOffset};

/// Does the work of a log's threads, step by step.
pub struct Disk {
    shared: Arc<Shared>,
    flusher: Flusher,
    preparer: Preparer,
    under_way: Option<Batch>,
}

impl Disk {
    pub fn of(log: &Log) -> Disk {
        let shared = log.shared().clone();
        Disk {
            flusher: Flusher::new(shared.clone()),
            preparer: Preparer::new(shared.clone()),
            shared,
            under_way: None,
        }
    }

    /// Prepares a segment if one is needed, and begins the next write or sync. Returns whether one is under way.
    pub fn begin(&mut self) -> bool {
        let job = next_job(&self.shared.tail.lock(), self.shared.segment_bytes);
        if let Some(job) = job {
            self.preparer.prepare(job).expect("room for a segment");
        }
        if self.under_way.is_none() {
            let Step::Work(batch) = self.flusher.step(&mut self.shared.tail.lock()) else {
                return false;
            };
            self.shared.pace.lock().begin(0, Instant::now());
            self.under_way = Some(batch);
        }
        true
    }

    /// Ends the write or sync that is under way.
    pub fn finish(&mut self) {
        if let Some(batch) = self.under_way.take() {
            self.flusher.work(batch).expect("a file that takes writes");
            self.shared.pace.lock().end(Instant::now());
        }
    }

    /// Has the next sync fail, as far as the next start can tell. The caller ends the process.
    pub fn fail(&self) {
        let shared = &self.shared;
        note_failed_sync(&*shared.files, &shared.directory, shared.witness.as_ref());
    }

    /// Ends the work as a clean shutdown does, after the last sync.
    pub fn close(&self) {
        self.flusher.close();
    }

    /// Returns the part of the log that is not synced.
    pub fn unsynced(&self) -> Unsynced {
        Unsynced {
            directory: self.shared.directory.clone(),
            from: self.shared.marks.durable(),
            to: self.shared.tail.lock().end(),
        }
    }
}

/// The part of a log that is in the page cache at best.
pub struct Unsynced {
    directory: PathBuf,
    from: LogOffset,
    to: LogOffset,
}

impl Unsynced {
    /// Loses it like [`Unsynced::lose`], and the note of how far it went too. Nothing in the directory shows the loss then.
    pub fn lose_without_trace(self) {
        let mut note = Note::read(&self.directory).expect("a readable file");
        note.stored = note.stored.min(note.synced);
        let written = fs::write(self.directory.join(REACHED_NAME), note.encode());
        written.expect("a file that takes writes");
        self.lose();
    }

    /// Loses all of it, or all behind some byte, which may be in the middle of a record. The log is closed by now.
    pub fn lose(self) {
        let written = self.to.position().saturating_sub(self.from.position());
        let mut kept = self.from.position() + random_range(0..2) * random_range(0..written + 1);
        for number in self.from.segment()..=self.to.segment() {
            let path = self.directory.join(segment_name(number));
            // The last segment may not have been prepared yet.
            if let Ok(mut bytes) = fs::read(&path) {
                bytes[kept as usize..].fill(0);
                fs::write(&path, bytes).expect("a file that takes writes");
            }
            kept = SEGMENT_HEADER_BYTES;
        }
    }
}
