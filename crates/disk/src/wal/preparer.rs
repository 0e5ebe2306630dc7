//! The preparer thread: keeps one segment ready ahead of use, and makes larger ones on request.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use coterie_base::lock::MutexGuard;

use super::files::is_out_of_space;
use super::hot::HOT_FILES;
use super::options::Durability;
use super::segment::{SEGMENT_HEADER_BYTES, Segment, Workshop, is_hot_name};
use super::shared::Shared;
use super::tail::Tail;

/// The first pause after a failure; it doubles up to [`LONGEST_PAUSE`].
const FIRST_PAUSE: Duration = Duration::from_millis(250);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);
/// How long a lack of space must last before writers are refused. Until then they wait, as a checkpoint may allow old
/// segments to be removed.
const PATIENCE: Duration = Duration::from_secs(2);
/// A log that uses a segment up within this time has few syncs for each byte.
pub(super) const FILLED_FAST: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Job {
    number: u32,
    capacity: u32,
    /// Whether records wait for it, or will soon. Otherwise it only replaces a spare segment with a larger one.
    urgent: bool,
    /// Whether records that were already appended have to be written to it.
    owed: bool,
}

/// Returns the next segment to prepare; `None` if none is needed.
pub(super) fn next_job(tail: &Tail, segment_bytes: u32) -> Option<Job> {
    let blocked = tail.pending.iter().find(|chunk| chunk.file.is_none());
    if let Some(chunk) = blocked {
        return Some(Job {
            number: chunk.segment,
            capacity: chunk.capacity,
            urgent: true,
            owed: true,
        });
    }
    if tail.file.is_none() {
        return Some(Job {
            number: tail.segment,
            capacity: tail.capacity,
            urgent: true,
            owed: true,
        });
    }
    if tail.stopping {
        return None;
    }
    let number = tail.segment + 1;
    match &tail.spare {
        None if tail.is_hot() && number > tail.synced_segment + HOT_FILES => None,
        None => Some(Job {
            number,
            capacity: segment_bytes.max(tail.wanted),
            urgent: true,
            owed: false,
        }),
        Some(spare) if spare.capacity < tail.wanted => Some(Job {
            number,
            capacity: tail.wanted,
            urgent: false,
            owed: false,
        }),
        Some(_) => None,
    }
}

pub(crate) struct Preparer {
    shared: Arc<Shared>,
    pause: Duration,
    /// Time of the first failure since the last success.
    short_since: Option<Instant>,
    last_prepared: Option<Instant>,
    /// Number of the log's syncs at that time.
    syncs_before: u64,
}

impl Preparer {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self {
            shared,
            pause: FIRST_PAUSE,
            short_since: None,
            last_prepared: None,
            syncs_before: 0,
        }
    }

    /// Prepares segments until the log is closed or stopped.
    pub(crate) fn run(mut self) {
        crate::wal::priority::give_way();
        while let Some(job) = self.next() {
            let prepared = self.prepare(job);
            self.shared
                .can_grow
                .store(prepared.is_ok() || !job.urgent, Ordering::Relaxed);
            match prepared {
                Ok(()) => {
                    self.pause = FIRST_PAUSE;
                    self.short_since = None;
                    self.last_prepared = Some(Instant::now());
                    self.syncs_before = self.shared.syncs();
                }
                Err(error) => {
                    if !self.failed(job, &error) {
                        return;
                    }
                }
            }
        }
    }

    fn next(&self) -> Option<Job> {
        let mut tail = self.shared.tail.lock();
        loop {
            if tail.stopped.is_some() {
                return None;
            }
            if let Some(stretch) = tail.next_to_warm() {
                MutexGuard::unlocked(&mut tail, || {
                    stretch.segment.warm(stretch.ahead);
                    stretch.segment.release(stretch.behind);
                });
                // Under load there is always more to prefault, and the next segment would begin only when writers need it.
                if tail.stopped.is_some() || next_job(&tail, self.shared.segment_bytes).is_none() {
                    continue;
                }
            }
            if let Some(job) = next_job(&tail, self.shared.segment_bytes) {
                return Some(job);
            }
            if tail.stopping {
                return None;
            }
            self.shared.prepare.wait(&mut tail);
        }
    }

    pub(super) fn prepare(&self, job: Job) -> io::Result<()> {
        let shared = &self.shared;
        let lasted = self.last_prepared.map_or(Duration::MAX, |at| at.elapsed());
        let workshop = Workshop {
            files: &*shared.files,
            directory: &shared.directory,
            log_id: shared.log_id,
            durability: shared.durability(),
            is_hot: job.capacity == shared.segment_bytes
                && shared.is_hot(lasted, shared.syncs() - self.syncs_before),
        };
        if !workshop.is_hot {
            shared.remove_hot_files();
        }
        // If the free space is unknown, the write itself reports a full disk.
        if !job.owed && !shared.may_grow_by(job.capacity).unwrap_or(true) {
            return Err(io::Error::new(io::ErrorKind::StorageFull, KEPT));
        }
        // Zeros double what the disk has to write, and writers would wait for them.
        let is_fast = lasted < FILLED_FAST && shared.durability() != Durability::Always;
        if job.capacity == shared.segment_bytes
            && let Some(old) = shared.take_free()
        {
            match workshop.reopen(&old) {
                Ok(file) => {
                    // Unless it was hot, its pages have left the cache (`cache.rs`), and would be read before they are overwritten.
                    if is_fast
                        && !shared.takes_space
                        && !(workshop.is_hot && is_hot_name(&old))
                        && let Err(error) = file.blank()
                        && error.kind() != io::ErrorKind::Unsupported
                    {
                        // It may have holes now.
                        workshop.discard();
                        return Err(error);
                    }
                    return self.finish(&workshop, job, file, true);
                }
                Err(error) => {
                    tracing::warn!(%error, path = %old.display(), "can't recycle a segment");
                }
            }
        }
        // Many servers, such as those of tests, never reach their first spare segment.
        let is_first = self.last_prepared.is_none() && shared.durability() != Durability::Always;
        let is_large = job.capacity > shared.segment_bytes;
        let file = match !shared.takes_space && (is_fast || is_first || is_large) {
            true => workshop.allocate(job.capacity)?,
            false => workshop.fill(job.capacity)?,
        };
        self.finish(&workshop, job, file, false)
    }

    /// Gives the prepared file its name and delivers it to the tail. A spare segment that it replaces is taken away
    /// first, so that nothing is appended to a file that loses its name.
    fn finish(
        &self,
        workshop: &Workshop<'_>,
        job: Job,
        file: Box<dyn super::files::File>,
        recycled: bool,
    ) -> io::Result<()> {
        let shared = &self.shared;
        let replaced = {
            let mut tail = shared.tail.lock();
            let needed = match tail.segment.cmp(&job.number) {
                std::cmp::Ordering::Less => true,
                std::cmp::Ordering::Equal => tail.file.is_none(),
                std::cmp::Ordering::Greater => tail
                    .pending
                    .iter()
                    .any(|c| c.segment == job.number && c.file.is_none()),
            };
            if !needed {
                drop(tail);
                workshop.discard();
                return Ok(());
            }
            let replaced = tail.spare.take_if(|spare| spare.number == job.number);
            tail.publish_room(&shared.marks);
            replaced
        };
        match workshop.finish(job.number, file, recycled) {
            Ok(segment) => {
                self.deliver(segment);
                Ok(())
            }
            Err(error) => {
                workshop.discard();
                if let Some(spare) = replaced {
                    shared.tail.lock().deliver(spare);
                }
                Err(error)
            }
        }
    }

    fn deliver(&self, segment: Segment) {
        let shared = &self.shared;
        shared.enter(segment.number, segment.capacity);
        {
            let mut tail = shared.tail.lock();
            tail.failure = None;
            tail.deliver(Arc::new(segment));
            tail.publish_room(&shared.marks);
        }
        shared.flush.notify_one();
        shared.room_changed();
    }

    /// Records a failure and pauses before the next attempt; returns `false` if there won't be one.
    fn failed(&mut self, job: Job, error: &io::Error) -> bool {
        let shared = &self.shared;
        let mut tail = shared.tail.lock();
        if is_out_of_space(error) {
            shared.short.notify_one();
        }
        let since = *self.short_since.get_or_insert_with(Instant::now);
        let may_pass = is_out_of_space(error) && job.urgent && job.capacity == shared.segment_bytes;
        if tail.stopping || !may_pass || since.elapsed() >= PATIENCE {
            if tail.failure.is_none() {
                tracing::warn!(%error, directory = %shared.directory.display(), "the write-ahead log can't grow");
            }
            tail.failure = Some(describe(&shared.directory, error));
        }
        // Room for a large record is prepared again only on the next request.
        if job.capacity > shared.segment_bytes {
            tail.wanted = 0;
        }
        tail.publish_room(&shared.marks);
        shared.room_changed();
        if tail.stopping {
            drop(tail);
            shared.flush.notify_one();
            return false;
        }
        if job.urgent {
            shared.prepare.wait_for(&mut tail, self.pause);
            self.pause = (self.pause * 2).min(LONGEST_PAUSE);
        }
        true
    }
}

/// Error when the remaining disk space is kept free for the next checkpoint.
const KEPT: &str = "no disk space left: the rest is kept free for the next checkpoint";

fn describe(directory: &Path, error: &io::Error) -> String {
    format!("preparing a segment in {}: {error}", directory.display())
}

/// Returns the size of a segment that holds a payload of `bytes` with `margin` to spare.
pub(crate) fn capacity_for(bytes: usize, margin: u32) -> u32 {
    let record = super::record::padded(super::record::HEADER_BYTES + bytes);
    let overhead = SEGMENT_HEADER_BYTES + super::segment::SEAL_BYTES + margin + 8;
    u32::try_from(record as u64 + u64::from(overhead)).unwrap_or(u32::MAX)
}
