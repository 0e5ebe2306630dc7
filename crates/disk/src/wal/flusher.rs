//! The flusher thread: writes buffered records, syncs them, and moves the durable mark. All writers that appended while
//! one sync was under way share the next one (group commit).

use std::io;
use std::sync::Arc;
use std::time::Duration;

use coterie_base::lock::MutexGuard;
use tokio::time::Instant;

use super::LogOffset;
use super::cache::Cache;
use super::direct::LastBlock;
use super::files::is_out_of_space;
use super::folios::Folios;
use super::last_run::note_failed_sync;
use super::options::Durability;
use super::reserve::Reserve;
use super::segment::{SEGMENT_HEADER_BYTES, Segment};
use super::shared::Shared;
use super::tail::{Chunk, Tail, Taken};

/// Time between syncs with [`Durability::Everysec`]: a power loss loses at most the writes of this time and of the sync
/// itself.
const SYNC_INTERVAL: Duration = Duration::from_secs(1);
/// Time between attempts to write to a file system that is full.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// Where overwriting takes new disk space, the free space is checked at this interval, and whenever one part in
/// `LOOK_FRACTION` of it was written.
const LOOK_INTERVAL: Duration = Duration::from_millis(200);
const LOOK_FRACTION: u64 = 16;

pub(super) struct Batch {
    taken: Taken,
    sync: bool,
    /// Whether the sync leaves out the current segment.
    is_partial: bool,
    is_mapped: bool,
}

pub(super) enum Step {
    Work(Batch),
    Wait(Option<Duration>),
    Stop,
}

pub(crate) struct Flusher {
    shared: Arc<Shared>,
    last_sync: Instant,
    /// Segments that were written to or filled since the last sync. The next one syncs them and the current segment.
    unsynced: Vec<Arc<Segment>>,
    /// Number of the last segment of which anything was synced. Only later ones are replaced by copies.
    last_synced: u32,
    reserve: Reserve,
    cache: Cache,
    folios: Folios,
    last_block: LastBlock,
    last_look: Option<Instant>,
    /// Free bytes of the file system at the last check.
    free_bytes: u64,
    /// Bytes written since the last check.
    written: u64,
}

/// Returns whether a durability asks for a sync this long after the last one.
fn is_due(durability: Durability, elapsed: Duration) -> bool {
    match durability {
        Durability::Always => true,
        Durability::Everysec => elapsed >= SYNC_INTERVAL,
        Durability::Os => false,
    }
}

impl Flusher {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self {
            reserve: Reserve::new(&shared.directory),
            cache: Cache::default(),
            folios: Folios::new(),
            last_block: LastBlock::new(),
            shared,
            last_sync: Instant::now(),
            unsynced: Vec::new(),
            last_synced: 0,
            last_look: None,
            free_bytes: 0,
            written: 0,
        }
    }

    /// Writes and syncs until the log is closed or a sync fails.
    pub(crate) fn run(mut self) {
        while let Some(batch) = self.next_batch() {
            let bytes = self.bytes_of(&batch);
            self.shared.pace.lock().begin(bytes, Instant::now());
            let done = self.work(batch);
            self.shared.pace.lock().end(Instant::now());
            if let Err(error) = done {
                self.shared.stop(&error);
                // Records that a full disk leaves unwritten at the end were never acknowledged: `Log::close` reports
                // them.
                if !(is_out_of_space(&error) && self.shared.tail.lock().stopping) {
                    (self.shared.on_sync_failure.lock())(error);
                }
                return;
            }
        }
        self.close();
    }

    /// Marks the log as clean after its last sync.
    pub(super) fn close(&self) {
        let mut tail = self.shared.tail.lock();
        tail.stop_mapping(&self.shared.marks);
        self.set_clean(&mut tail, true);
        drop(tail);
        if self.shared.reached.is_clean() {
            self.shared.reached.close();
        }
    }

    /// Changes whether the log is marked as clean, once all stored records are synced. Only this thread stores further ones,
    /// or lets appends do so.
    fn set_clean(&self, tail: &mut MutexGuard<'_, Tail>, is_clean: bool) {
        let Shared { marks, reached, .. } = &*self.shared;
        let is_synced =
            || !tail.is_mapped() && marks.durable() >= marks.stored().min(marks.appended());
        if reached.is_clean() != is_clean && (!is_clean || is_synced()) {
            MutexGuard::unlocked(tail, || reached.set_clean(marks.durable(), is_clean));
        }
    }

    /// Returns the durability in effect. A weaker one begins only once the log is no longer marked as clean.
    fn durability(&self) -> Durability {
        match self.shared.reached.is_clean() {
            true => Durability::Always,
            false => self.shared.durability(),
        }
    }

    /// Returns about how many bytes a batch brings to the disk. Mapped records are in none of its chunks.
    fn bytes_of(&self, batch: &Batch) -> usize {
        let bytes = |at: LogOffset| {
            at.segment() as usize * self.shared.segment_bytes as usize + at.position() as usize
        };
        let unsynced = bytes(batch.taken.target).saturating_sub(bytes(self.shared.marks.durable()));
        unsynced.max(
            batch
                .taken
                .chunks
                .iter()
                .map(|chunk| chunk.bytes.len())
                .sum(),
        )
    }

    /// Waits for work; returns `None` when the log is closed.
    fn next_batch(&mut self) -> Option<Batch> {
        let shared = self.shared.clone();
        let mut tail = shared.tail.lock();
        loop {
            self.look_at_space(&mut tail);
            match self.step(&mut tail) {
                Step::Work(batch) => return Some(batch),
                Step::Stop => return None,
                Step::Wait(time) => {
                    // Mapped records need no write, so only the first one has to wake the flusher, to start the timer.
                    let clock = shared.durability() == Durability::Everysec && time.is_none();
                    tail.wake_flusher = !tail.is_mapped() || clock;
                    let look = match tail.shortage {
                        Some(_) => RETRY_INTERVAL,
                        None => SYNC_INTERVAL,
                    };
                    let look = shared.takes_space.then_some(look);
                    match time.into_iter().chain(look).min() {
                        Some(time) => shared.flush.wait_for(&mut tail, time),
                        None => shared.flush.wait(&mut tail),
                    }
                    tail.wake_flusher = false;
                }
            }
        }
    }

    pub(super) fn step(&mut self, tail: &mut MutexGuard<'_, Tail>) -> Step {
        self.set_clean(tail, self.shared.durability() == Durability::Always);
        let (marks, durability) = (&self.shared.marks, self.durability());
        if durability != Durability::Always && !tail.is_mapped() && tail.pending.is_empty() {
            tail.start_mapping(marks);
        }
        self.unsynced.append(&mut tail.sealed);
        let elapsed = self.last_sync.elapsed();
        let has_only_sync_mark = !tail.pending.is_empty() && marks.durable() >= marks.appended();
        if durability == Durability::Always
            && has_only_sync_mark
            && !tail.stopping
            && elapsed < SYNC_INTERVAL
        {
            // It goes with the next write, if one comes soon.
            return Step::Wait(Some(SYNC_INTERVAL - elapsed));
        }
        let mut taken = tail.take_chunks(marks);
        let behind = taken.target > marks.durable();
        let has_full = self.unsynced.iter().any(|it| it.number < tail.segment);
        let due = tail.sync_requested || tail.stopping || is_due(durability, elapsed);
        let sync = behind && (due || has_full);
        let is_partial = sync && !due && tail.is_hot();
        if is_partial {
            let start = LogOffset::new(tail.segment, SEGMENT_HEADER_BYTES);
            taken.target = start.clamp(marks.durable(), taken.target);
        } else if sync {
            // Must happen under the same lock as reading `target`: the log may continue in the next segment any time
            // after.
            self.note_unsynced(tail.file.clone());
        }
        if sync || !taken.chunks.is_empty() {
            if tail.pending.is_empty() {
                tail.sync_requested = false;
            }
            return Step::Work(Batch {
                taken,
                sync,
                is_partial,
                is_mapped: tail.is_mapped(),
            });
        }
        // Records that wait for their segment still need the sync.
        if !behind && tail.pending.is_empty() {
            tail.sync_requested = false;
        }
        // The last sync mark may have begun a segment that nobody prepares any more.
        let is_done = self.shared.marks.durable() >= self.shared.marks.appended();
        // If the disk is full, the remaining records have no file to go to. They were never acknowledged.
        if tail.stopping && (is_done || tail.failure.is_some()) {
            return Step::Stop;
        }
        match durability {
            Durability::Everysec if behind => Step::Wait(Some(SYNC_INTERVAL - elapsed)),
            _ => Step::Wait(None),
        }
    }

    /// Where overwriting takes new disk space, reports the free space to the tail from time to time.
    fn look_at_space(&mut self, tail: &mut MutexGuard<'_, Tail>) {
        let shared = &self.shared;
        let is_recent = |last: Instant| last.elapsed() < LOOK_INTERVAL;
        let is_known =
            self.last_look.is_some_and(is_recent) && self.written < self.free_bytes / LOOK_FRACTION;
        if !shared.takes_space || is_known {
            return;
        }
        let reserve = &mut self.reserve;
        self.free_bytes = MutexGuard::unlocked(tail, || {
            if !reserve.hold() {
                return 0;
            }
            let space = shared.files.space(&shared.directory);
            // If the free space is unknown, the write itself reports a full disk.
            space.map_or(u64::MAX, |space| space.free)
        });
        self.last_look = Some(Instant::now());
        self.written = 0;
        let was_short = tail.shortage.is_some();
        tail.set_free_bytes(self.free_bytes);
        tail.publish_room(&shared.marks);
        if was_short != tail.shortage.is_some() {
            shared.room_changed();
        }
    }

    pub(super) fn work(&mut self, batch: Batch) -> io::Result<()> {
        for chunk in &batch.taken.chunks {
            if let Some(file) = &chunk.file {
                self.write(file, chunk)?;
                self.written += chunk.bytes.len() as u64;
                self.note_unsynced(Some(file.clone()));
            }
        }
        if batch.sync
            && let Err(error) = self.sync(&batch)
        {
            let shared = &self.shared;
            note_failed_sync(&*shared.files, &shared.directory, shared.witness.as_ref());
            return Err(error);
        }
        // A sync mark alone reaches no further than the note of its sync.
        if batch.taken.target > self.shared.marks.durable() {
            let reached = &self.shared.reached;
            match batch.sync && !self.shared.takes_space {
                true => reached.note_synced(batch.taken.target),
                false => reached.note_flushed(batch.taken.target, batch.sync),
            }
        }
        if batch.sync {
            self.shared.marks.set_durable(batch.taken.target);
            self.shared.drop_settled_loss();
        }
        let is_synced = batch.sync;
        self.settle(batch);
        if is_synced {
            self.cache.trim(&self.shared);
        }
        Ok(())
    }

    fn note_unsynced(&mut self, segment: Option<Arc<Segment>>) {
        let last = self.unsynced.last().map(|last| last.number);
        self.unsynced
            .extend(segment.filter(|segment| Some(segment.number) != last));
    }

    /// Writes a chunk. Retries while the file system is full; other errors are final.
    fn write(&mut self, file: &Segment, chunk: &Chunk) -> io::Result<()> {
        let mut failed = false;
        loop {
            match self.write_once(file, chunk) {
                Err(error) if is_out_of_space(&error) => {
                    let mut tail = self.shared.tail.lock();
                    if tail.stopping {
                        return Err(error);
                    }
                    tail.shortage = Some(error.to_string());
                    tail.publish_room(&self.shared.marks);
                    if !failed {
                        // Tasks that wait for room are to be refused now, instead of waiting for disk space.
                        self.shared.room_changed();
                    }
                    failed = true;
                    if MutexGuard::unlocked(&mut tail, || self.reserve.give()) {
                        continue;
                    }
                    self.shared.flush.wait_for(&mut tail, RETRY_INTERVAL);
                }
                result => {
                    if failed && !self.shared.takes_space {
                        let mut tail = self.shared.tail.lock();
                        tail.shortage = None;
                        tail.publish_room(&self.shared.marks);
                        drop(tail);
                        self.shared.room_changed();
                    }
                    if failed {
                        // This may have been the last free space: check it again next time.
                        self.last_look = None;
                    }
                    return result;
                }
            }
        }
    }

    fn write_once(&mut self, file: &Segment, chunk: &Chunk) -> io::Result<()> {
        let is_always = self.shared.durability() == Durability::Always;
        match is_always && !chunk.was_mapped && self.shared.may_bypass_cache() {
            true => self.last_block.write(file, &chunk.bytes, chunk.position),
            false => file.write(&chunk.bytes, chunk.position),
        }
    }

    fn sync(&mut self, batch: &Batch) -> io::Result<()> {
        let (started, written) = (Instant::now(), batch.taken.written);
        self.unsynced.sort_unstable_by_key(|segment| segment.number);
        self.unsynced.dedup_by(|one, other| Arc::ptr_eq(one, other));
        for segment in self.unsynced.drain(..) {
            if segment.number == written.segment() {
                segment.sync_before(written.position())?;
                if batch.is_mapped {
                    let appended = self.shared.marks.appended();
                    self.folios.split_if_slow(&segment, written, appended);
                }
            } else if segment.is_hot
                && (self.last_synced + 1..written.segment()).contains(&segment.number)
            {
                self.shared.replace_by_copy(&segment)?;
            } else {
                segment.sync()?;
            }
            self.last_synced = self.last_synced.max(segment.number);
            if segment.number < written.segment() {
                self.shared.tail.lock().synced_segment = segment.number;
                self.shared.prepare.notify_one();
            }
        }
        let ended = Instant::now();
        // The records that were left out may have waited for the sync before this one already.
        self.last_sync = if batch.is_partial { started } else { ended };
        self.shared
            .note_sync(batch.taken.target, started.into_std(), ended.into_std());
        Ok(())
    }

    /// Finishes a batch: moves the marks and wakes everything that waits for them.
    fn settle(&mut self, Batch { taken, sync, .. }: Batch) {
        let shared = &self.shared;
        let grew;
        let wrote = !taken.chunks.is_empty();
        {
            let mut tail = shared.tail.lock();
            if !tail.is_mapped() {
                let stored = shared.marks.stored();
                shared.marks.set_stored(taken.written.max(stored));
            }
            tail.finish_writing(taken.chunks);
            if self.durability() != Durability::Always {
                tail.start_mapping(&shared.marks);
            }
            if sync {
                tail.cool();
                tail.append_sync_mark(taken.target, &shared.marks);
            }
            // `Log::room` may have published already that the buffer is empty, without waking those that wait.
            let is_awaited = wrote && std::mem::take(&mut tail.is_room_awaited);
            grew = tail.publish_room(&shared.marks) || is_awaited;
        }
        shared.publish_progress();
        if grew {
            shared.room_changed();
        }
    }
}
