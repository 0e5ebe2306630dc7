//! Public interface of the log.

use std::io;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use coterie_base::cluster_version::ClusterVersion;
#[cfg(not(feature = "testing"))]
use std::thread::JoinHandle;
use tokio::time::Instant;

use super::directory::DirectoryLock;
use super::error::NoRoom;
use super::flusher::Flusher;
use super::format::Format;
use super::offset::LogOffset;
use super::options::Durability;
use super::preparer::{Preparer, capacity_for};
use super::record::{Class, Draft, MAX_PAYLOAD, RecordHeader};
#[cfg(feature = "testing")]
use super::scheduled::{JoinHandle, vital_thread};
use super::segment::LARGE_BYTES;
use super::shared::{Parts, Shared};
use super::tail::Tail;
use coterie_base::lock::{Mutex, MutexGuard};
#[cfg(not(feature = "testing"))]
use coterie_base::supervision::vital_thread;
use coterie_base::test_hooks::{self, watch};

/// The write-ahead log of a node, opened by [`Log::open`]. Shared by `Arc`. All methods may be called from any thread;
/// those that do I/O say so.
pub struct Log {
    shared: Arc<Shared>,
    /// Alive as long as a `Recovery` of this log exists.
    pub(super) readers: Weak<()>,
    threads: Mutex<Vec<JoinHandle<()>>>,
    /// Each append of a large record holds a clone.
    large_appends: Arc<()>,
    /// Held until the log is closed.
    lock: Mutex<Option<DirectoryLock>>,
}

impl Log {
    /// Starts the threads of a log.
    pub(crate) fn start(parts: Parts, readers: Weak<()>, lock: DirectoryLock) -> io::Result<Self> {
        let shared = Arc::new(Shared::new(parts));
        let log = Self {
            shared: shared.clone(),
            readers,
            threads: Mutex::default(),
            large_appends: Arc::default(),
            lock: Mutex::new(Some(lock)),
        };
        if !test_hooks::has_threads() {
            return Ok(log);
        }
        let spawn = |name: &'static str, work: Box<dyn FnOnce() + Send>| {
            let thread = vital_thread(name, work)?;
            log.threads.lock().push(thread);
            io::Result::Ok(())
        };
        let flusher = Flusher::new(shared.clone());
        spawn("wal-flush", Box::new(|| flusher.run()))?;
        let preparer = Preparer::new(shared);
        spawn("wal-prepare", Box::new(|| preparer.run()))?;
        Ok(log)
    }

    pub(super) fn shared(&self) -> &Arc<Shared> {
        &self.shared
    }

    /// The data directory.
    pub fn directory(&self) -> &std::path::Path {
        &self.shared.directory
    }

    /// The random id that the log got when its directory was created.
    pub fn id(&self) -> u128 {
        self.shared.log_id
    }

    /// Returns the format of the directory. Blocks while that is being raised.
    pub fn format(&self) -> Format {
        *self.shared.format.lock()
    }

    /// Keeps programs before a version out of the directory. Blocks on the disk.
    pub fn raise_format(&self, version: ClusterVersion) -> Result<(), super::OpenError> {
        let Shared {
            format,
            files,
            directory,
            ..
        } = &*self.shared;
        format.lock().raise(&**files, directory, version)
    }

    /// Appends a record and returns its end: it is durable when [`Log::durable`] has reached that.
    ///
    /// Takes a short lock and never waits for I/O. It can't fail if [`Log::room`] has approved a payload of this size
    /// before: if other threads have used up the prepared room meanwhile, the record waits in memory, and is not
    /// acknowledged before it is stored. Records of one thread keep their order.
    ///
    /// # Panics
    ///
    /// If the payload is larger than [`MAX_PAYLOAD`], which `room` refuses.
    #[inline]
    pub fn append(&self, header: RecordHeader, payload: &[u8]) -> LogOffset {
        self.append_parts(header, [payload, &[]])
    }

    /// The same for a payload in two parts, which spares a copy of a large one.
    pub fn append_parts(&self, header: RecordHeader, payload: [&[u8]; 2]) -> LogOffset {
        let shared = &*self.shared;
        let draft = Draft::of_parts(shared.seed, Class::Caller, header, payload);
        let large = payload
            .iter()
            .any(|part| part.len() >= LARGE_BYTES)
            .then(|| self.large_appends.clone());
        let mut tail = shared.tail.lock();
        let end = tail.append(draft, &shared.marks);
        // Under the lock, so that no wakeup is left to this append that comes after it.
        let was_large = large.is_some();
        drop(large);
        shared.appended(tail);
        if was_large {
            shared.growth.notify_waiters();
        }
        end
    }

    /// Returns whether an append would have to wait for a large one.
    pub fn is_appending_large(&self) -> bool {
        Arc::strong_count(&self.large_appends) > 1
    }

    /// Locks the tail; `None` if that may take as long as a large append, whose end notifies [`Shared::growth`].
    pub(super) fn lock_unless_large(&self) -> Option<MutexGuard<'_, Tail>> {
        match self.is_appending_large() {
            true => self.shared.tail.try_lock(),
            false => Some(self.shared.tail.lock()),
        }
    }

    /// Returns whether the log fails to make room. Does not wait for a large append, which has found some.
    pub fn has_room_failure(&self) -> bool {
        self.lock_unless_large()
            .is_some_and(|tail| tail.shortage.is_some() || tail.failure.is_some())
    }

    /// Blocks until the append that holds the log's lock has ended.
    pub fn block_for_append(&self) {
        drop(self.shared.tail.lock());
    }

    /// Checks that a record with a payload of `bytes` can be appended, together with what other threads may append at
    /// the same time (1 MiB, less for small segments). Costs one atomic load if so.
    #[inline]
    pub fn room(&self, bytes: usize) -> Result<(), NoRoom> {
        match self.has_room(bytes) {
            true => Ok(()),
            false => self.look_for_room(bytes),
        }
    }

    /// Returns `true` only if [`Log::room`] would approve. Never locks.
    #[inline]
    pub fn has_room(&self, bytes: usize) -> bool {
        (bytes as u64) < self.shared.marks.room()
    }

    #[cold]
    fn look_for_room(&self, bytes: usize) -> Result<(), NoRoom> {
        if bytes > MAX_PAYLOAD {
            return Err(NoRoom::TooLarge { bytes });
        }
        let mut tail = self.shared.tail.lock();
        tail.publish_room(&self.shared.marks);
        if (bytes as u64) < self.shared.marks.room() {
            return Ok(());
        }
        tail.is_room_awaited = true;
        match tail.refusal(bytes) {
            Some(reason) => {
                let refused = Err(NoRoom::Failed(reason));
                // A larger spare segment is not retried by itself: each refusal requests it for the next caller.
                let wanted = capacity_for(bytes, self.shared.margin);
                if wanted > self.shared.segment_bytes {
                    tail.wanted = tail.wanted.max(wanted);
                    drop(tail);
                    self.shared.prepare.notify_one();
                }
                refused
            }
            None if tail.stopping => {
                Err(NoRoom::Failed("the write-ahead log is closed".to_owned()))
            }
            None => Err(NoRoom::Preparing),
        }
    }

    /// Requests room for a payload of `bytes` and returns immediately. Needed only if [`Log::room`] has refused: a
    /// spare segment of normal size is always prepared without a request. If preparing fails, `room` returns the reason
    /// until the next request.
    pub fn make_room(&self, bytes: usize) {
        let wanted = capacity_for(bytes.min(MAX_PAYLOAD), self.shared.margin);
        let mut tail = self.shared.tail.lock();
        if let Some(spare) = &tail.spare
            && spare.capacity < wanted
        {
            tail.failure = None;
        }
        if wanted > self.shared.segment_bytes {
            tail.wanted = tail.wanted.max(wanted);
        }
        drop(tail);
        self.shared.prepare.notify_one();
    }

    /// Changes whenever there may be new room, or preparing it has failed. Check [`Log::room`] then.
    pub(crate) fn room_watch(&self) -> watch::Receiver<u64> {
        self.shared.room.subscribe()
    }

    /// Returns the end of the log when it was opened. Offsets after it belong to this run: an earlier run may have had
    /// other records there, which a reader saw and a crash lost before they were durable. So an offset remembered from
    /// an earlier run must count as no higher than this one.
    pub fn started_at(&self) -> LogOffset {
        self.shared.started_at
    }

    /// Returns the end of the last appended record.
    pub fn appended(&self) -> LogOffset {
        self.shared.marks.appended()
    }

    /// Returns the durable mark: records that end there or before survive a power loss.
    pub fn durable(&self) -> LogOffset {
        self.shared.marks.durable()
    }

    /// Follows [`Log::durable`].
    pub fn durable_watch(&self) -> watch::Receiver<LogOffset> {
        self.shared.durable.subscribe()
    }

    /// Returns the stored mark: records that end there or before are in the page cache, so that they survive `kill -9`.
    /// [`LogOffset::MAX`] while appending itself copies records there.
    pub fn stored(&self) -> LogOffset {
        self.shared.marks.stored()
    }

    /// Whether the record that ends at `offset` may be acknowledged: with `Always` when it is
    /// durable, else when it is in the page cache, which it usually is as soon as it is appended.
    #[inline]
    pub fn acknowledged_when(&self, offset: LogOffset) -> bool {
        match self.durability() {
            Durability::Always => self.durable() >= offset,
            Durability::Everysec | Durability::Os => {
                self.stored() >= offset || self.durable() >= offset
            }
        }
    }

    /// Changes whenever [`Log::acknowledged_when`] may have become true for more records.
    pub fn progress_watch(&self) -> watch::Receiver<u64> {
        self.shared.progress.subscribe()
    }

    /// Changes the durability, also for records that already wait for their acknowledgement.
    pub fn set_durability(&self, durability: Durability) {
        let mut tail = self.shared.tail.lock();
        self.shared
            .durability
            .store(durability as u8, Ordering::Release);
        if durability == Durability::Always {
            tail.stop_mapping(&self.shared.marks);
        }
        drop(tail);
        self.shared.flush.notify_one();
        self.shared.publish_progress();
    }

    /// When writes are acknowledged.
    pub fn durability(&self) -> Durability {
        self.shared.durability()
    }

    /// Sets whether direct I/O may be used, where the file system is known to do that well. At first it may not.
    pub fn allow_direct_io(&self, is_allowed: bool) {
        let has_it = is_allowed && self.shared.suits_direct_io;
        self.shared.has_direct_io.store(has_it, Ordering::Relaxed);
    }

    /// Returns whether direct I/O is allowed, and worth it in the log's directory.
    pub fn has_direct_io(&self) -> bool {
        self.shared.has_direct_io.load(Ordering::Relaxed)
    }

    /// Requests a sync of everything appended so far, at any durability, and returns immediately;
    /// [`Log::durable_watch`] signals when it is done.
    pub fn request_sync(&self) {
        self.shared.tail.lock().sync_requested = true;
        self.shared.flush.notify_one();
    }

    /// Requests a sync and blocks the thread until everything that ends at `offset` or before is durable. A checkpoint
    /// needs this before it is finished.
    ///
    /// # Errors
    ///
    /// If the log stops or is closed before that.
    pub fn wait_until_durable(&self, offset: LogOffset) -> io::Result<()> {
        let shared = &self.shared;
        let mut tail = shared.tail.lock();
        while shared.marks.durable() < offset {
            if let Some(reason) = &tail.stopped {
                return Err(io::Error::other(reason.clone()));
            }
            assert!(test_hooks::has_threads(), "no thread syncs a simulated log");
            tail.sync_requested = true;
            shared.flush.notify_one();
            shared.advanced.wait(&mut tail);
        }
        Ok(())
    }

    /// Returns the end of the log, its own records included.
    #[cfg(test)]
    pub(crate) fn tail_end(&self) -> LogOffset {
        self.shared.tail.lock().end()
    }

    /// Returns whether the next segment could be prepared. If not, the room that is left runs out.
    pub fn can_grow(&self) -> bool {
        self.shared.can_grow.load(Ordering::Relaxed)
    }

    /// Returns whether the log can't grow, and no longer waits for old segments to be removed.
    pub fn has_failed_to_grow(&self) -> bool {
        !self.can_grow() && self.has_room_failure()
    }

    /// Returns whether a write or a sync takes unusually long, or did so lately.
    pub fn is_slow(&self) -> bool {
        self.shared.pace.lock().is_slow(Instant::now())
    }

    /// Allows each write and sync this much more time before the log [is slow](Self::is_slow).
    pub fn set_tolerance(&self, time: std::time::Duration) {
        self.shared.pace.lock().tolerance = time;
    }

    /// Syncs everything, ends the log's threads and releases the directory. Idempotent, and also done on drop. Nothing
    /// may be appended afterwards. Does I/O.
    ///
    /// # Errors
    ///
    /// If some records could not be made durable. None of them was acknowledged with `Always`.
    pub fn close(&self) -> io::Result<()> {
        {
            let mut tail = self.shared.tail.lock();
            tail.stopping = true;
            tail.publish_room(&self.shared.marks);
        }
        self.shared.flush.notify_one();
        self.shared.prepare.notify_one();
        let threads = std::mem::take(&mut *self.threads.lock());
        for thread in threads {
            thread
                .join()
                .map_err(|_| io::Error::other("a write-ahead log thread panicked"))?;
        }
        self.shared.remove_hot_files();
        self.lock.lock().take();
        let mut tail = self.shared.tail.lock();
        let reason = tail.refusal(0);
        tail.stopped
            .get_or_insert("the write-ahead log is closed".to_owned());
        drop(tail);
        self.shared.growth.notify_waiters();
        self.shared.publish_progress();
        self.shared.room_changed();
        if self.durable() < self.appended() {
            let reason = reason.unwrap_or_else(|| "records were appended after close".to_owned());
            return Err(io::Error::other(reason));
        }
        Ok(())
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        if let Err(error) = self.close() {
            tracing::error!(%error, "the write-ahead log was closed with unsynced records");
        }
    }
}

impl std::fmt::Debug for Log {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Log")
            .field("status", &self.status())
            .finish_non_exhaustive()
    }
}
