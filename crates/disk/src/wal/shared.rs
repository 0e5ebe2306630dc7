//! The state that the log's threads share.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::time::Instant;

use tokio::sync::Notify;

use super::catalog::Catalog;
use super::files::Files;
use super::format::Format;
#[cfg(doc)]
use super::log::Log;
use coterie_base::lock::{Condvar, Mutex, place};
use coterie_base::test_hooks::watch;

use super::loss::Loss;
use super::marks::Marks;
use super::offset::LogOffset;
use super::options::{Durability, SyncFailureHook};
use super::pace::Pace;
use super::reached::Reached;
use super::retention::Retention;
use super::space::KeptFree;
use super::status::SyncStatistics;
use super::tail::Tail;
use super::waiting::Heralds;
use super::witness::Witness;

/// State that the log's threads share.
pub(crate) struct Shared {
    pub(crate) directory: PathBuf,
    pub(crate) files: Arc<dyn Files>,
    pub(crate) log_id: u128,
    /// Locked while its file is written.
    pub(super) format: Mutex<Format, { place::TABLE }>,
    pub(crate) seed: u32,
    pub(crate) segment_bytes: u32,
    pub(crate) margin: u32,
    /// Whether overwriting a prepared segment may take new disk space.
    pub(crate) takes_space: bool,
    /// Start of the records that were verified when the log was opened, or appended since.
    pub(crate) checked_from: LogOffset,
    /// End of the log when it was opened.
    pub(crate) started_at: LogOffset,
    /// See [`Log::loss`].
    pub(crate) loss: Option<Loss>,
    /// See [`Log::settle_loss`].
    pub(crate) loss_settled_at: Mutex<Option<LogOffset>>,
    pub(crate) reached: Arc<Reached>,
    pub(crate) witness: Option<Witness>,
    pub(crate) is_witnessed: bool,
    pub(crate) marks: Marks,
    pub(crate) tail: Mutex<Tail>,
    /// Wakes the flusher when there is something to write or sync.
    pub(crate) flush: Condvar,
    /// Wakes the preparer when a segment is needed.
    pub(crate) prepare: Condvar,
    pub(crate) durability: AtomicU8,
    pub(crate) catalog: Mutex<Catalog>,
    /// Held while old segments are removed.
    pub(super) removal: Mutex<(), { place::TABLE }>,
    pub(crate) retention: Mutex<Retention>,
    /// See [`Log::keep_free`].
    pub(crate) kept_free: Mutex<KeptFree, { place::ENTRY }>,
    /// Signals that the disk has no space for another segment.
    pub(crate) short: Notify,
    /// Wakes tasks in `Log::wait_for_growth`.
    pub(crate) growth: Notify,
    /// Set when `growth` has woken only one task, which then has to wake the others.
    pub(crate) must_relay_growth: AtomicBool,
    pub(super) heralds: Heralds,
    pub(crate) on_sync_failure: Mutex<SyncFailureHook>,
    pub(super) statistics: Mutex<SyncStatistics>,
    pub(crate) pace: Mutex<Pace>,
    /// See [`Log::can_grow`].
    pub(crate) can_grow: AtomicBool,
    /// See [`Files::has_direct_io`].
    pub(super) suits_direct_io: bool,
    /// See [`Log::has_direct_io`].
    pub(super) has_direct_io: AtomicBool,
    pub(super) durable: watch::Sender<LogOffset>,
    pub(super) progress: watch::Sender<u64>,
    /// Wakes threads in [`Log::wait_until_durable`] and [`Log::block_for_room`].
    pub(super) advanced: Condvar,
    pub(super) room: watch::Sender<u64>,
}

/// The parts of [`Shared`] that are determined by opening a log.
pub(crate) struct Parts {
    pub(crate) directory: PathBuf,
    pub(crate) files: Arc<dyn Files>,
    pub(crate) format: Format,
    pub(crate) seed: u32,
    pub(crate) segment_bytes: u32,
    pub(crate) margin: u32,
    pub(crate) takes_space: bool,
    pub(crate) checked_from: LogOffset,
    pub(crate) tail: Tail,
    pub(crate) reached: Arc<Reached>,
    pub(crate) witness: Option<Witness>,
    pub(crate) is_witnessed: bool,
    pub(crate) loss: Option<Loss>,
    pub(crate) durability: Durability,
    pub(crate) catalog: Catalog,
    pub(crate) on_sync_failure: SyncFailureHook,
}

impl Shared {
    pub(crate) fn new(parts: Parts) -> Self {
        let end = parts.tail.end();
        let marks = Marks::new(end);
        let mut tail = parts.tail;
        if parts.durability != Durability::Always {
            tail.start_mapping(&marks);
        }
        tail.publish_room(&marks);
        let oldest = parts.catalog.segments.keys().next().copied();
        let retention = Retention::new(oldest.unwrap_or_else(|| end.segment()));
        Self {
            suits_direct_io: parts.files.has_direct_io(&parts.directory),
            directory: parts.directory,
            files: parts.files,
            log_id: parts.format.log_id,
            format: Mutex::new(parts.format),
            seed: parts.seed,
            segment_bytes: parts.segment_bytes,
            margin: parts.margin,
            takes_space: parts.takes_space,
            checked_from: parts.checked_from,
            started_at: end,
            loss: parts.loss,
            loss_settled_at: Mutex::default(),
            reached: parts.reached,
            witness: parts.witness,
            is_witnessed: parts.is_witnessed,
            marks,
            tail: Mutex::new(tail),
            flush: Condvar::default(),
            prepare: Condvar::default(),
            durability: AtomicU8::new(parts.durability as u8),
            catalog: Mutex::new(parts.catalog),
            removal: Mutex::new(()),
            retention: Mutex::new(retention),
            kept_free: Mutex::new(Box::new(|| 0)),
            short: Notify::new(),
            growth: Notify::new(),
            must_relay_growth: AtomicBool::new(false),
            heralds: Heralds::default(),
            on_sync_failure: Mutex::new(parts.on_sync_failure),
            statistics: Mutex::default(),
            pace: Mutex::default(),
            can_grow: AtomicBool::new(true),
            has_direct_io: AtomicBool::new(false),
            durable: watch::Sender::new(end),
            progress: watch::Sender::new(0),
            advanced: Condvar::default(),
            room: watch::Sender::new(0),
        }
    }

    pub(crate) fn durability(&self) -> Durability {
        Durability::from_u8(self.durability.load(Ordering::Acquire))
    }

    /// Adds a prepared segment to the catalog.
    pub(crate) fn enter(&self, number: u32, bytes: u32) {
        self.catalog.lock().segments.insert(number, bytes);
    }

    /// Takes an old segment to recycle, if there is one.
    pub(crate) fn take_free(&self) -> Option<PathBuf> {
        let mut catalog = self.catalog.lock();
        catalog.hot.pop().or_else(|| catalog.free.pop_front())
    }

    /// Returns whether records may go to the disk without staying in the page cache, where readers would look for them.
    pub(super) fn may_bypass_cache(&self) -> bool {
        self.has_direct_io.load(Ordering::Relaxed)
            && !self.takes_space
            && self.retention.lock().first_needed().is_none()
    }

    /// Returns the number of completed syncs.
    pub(super) fn syncs(&self) -> u64 {
        self.statistics.lock().syncs
    }

    pub(crate) fn note_sync(&self, reached: LogOffset, started: Instant, ended: Instant) {
        self.statistics.lock().note(reached, started, ended);
    }

    /// Wakes everything that waits for the marks to move.
    pub(crate) fn publish_progress(&self) {
        let durable = self.marks.durable();
        // Usually there is no receiver, and one that comes now reads the new value.
        self.durable.send_if_modified(|last| {
            std::mem::replace(last, durable) != durable && self.durable.receiver_count() > 0
        });
        self.progress.send_modify(|count| *count += 1);
        self.advanced.notify_all();
    }

    pub(crate) fn room_changed(&self) {
        self.room.send_modify(|count| *count += 1);
        self.advanced.notify_all();
    }

    /// Stops the log after a failed write or sync: nothing is accepted or acknowledged any more.
    pub(crate) fn stop(&self, error: &io::Error) {
        let mut tail = self.tail.lock();
        tail.stop_mapping(&self.marks);
        tail.stopped = Some(format!(
            "the write-ahead log can't be synced to disk: {error}"
        ));
        tail.publish_room(&self.marks);
        drop(tail);
        self.prepare.notify_one();
        self.growth.notify_waiters();
        self.publish_progress();
        self.room_changed();
    }
}
