//! Checkpoints: files with all entries, written in slices while writes go on. Older parts of the log can then be
//! deleted.
//!
//! `blocks.rs` documents the content of a file's blocks. The metadata of a file consists of the number of partitions and the
//! format, `u16` each, then pairs of an incarnation `u16` and the offset `u64` up to which its records were received: first the
//! pairs for eventually consistent databases, then a pair of zeros, then those for linearizable ones. While history is retained,
//! a pair of zero and `u64::MAX` and the state of that follow.

mod blocks;
mod cold;
mod manifest;
mod walk;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use coterie_base::lock::Mutex;
use coterie_disk::wal::LogOffset;
use coterie_disk::wal::checkpoint::{Checkpoint, CheckpointError as FileError, CheckpointWriter};
use coterie_protocol::{Incarnation, Partitions};
use coterie_store::{ConsistencyMode, Walker};
use tokio::sync::watch;

use crate::Engine;
use crate::space::Expected;

/// Ratio of rest to work while a checkpoint is written, so that commands on the same core go on.
const REST_FACTOR: u32 = 1;
/// Time that the writer works before it rests.
const WORK: Duration = Duration::from_micros(500);
/// Longest rest. A longer burst has mostly waited for the disk or the core.
const REST_MAX: Duration = Duration::from_millis(4);
/// Size of a [`layout_payload`], and of an incarnation with its offset, in bytes.
pub(crate) const LAYOUT_BYTES: usize = 4;
const MARK_BYTES: usize = 10;
const BEFORE_RETENTION: [u8; MARK_BYTES] = [0, 0, 255, 255, 255, 255, 255, 255, 255, 255];

pub(crate) use blocks::database_of;
pub(crate) use blocks::{
    DAMAGED, Saved, begin_plain, encode_entry, encode_part, entries_of, has_pages, into_effects,
    restore_block, restore_plain,
};
pub(crate) use manifest::Manifest;
pub(crate) use walk::{Sink, write_partition};

/// Why a checkpoint could not be made. The previous one stays in force, and the log since then is kept.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CheckpointError {
    /// Another checkpoint is being made.
    #[error("a checkpoint is already in progress")]
    UnderWay,
    /// It would replace the last complete state of a replica.
    #[error("checkpoints wait for the end of a resynchronization")]
    Held,
    /// The checkpoint could not be written.
    #[error("checkpoint failed: {0}")]
    Failed(Arc<str>),
}

/// Status of the running and the latest checkpoint.
#[derive(Clone, Debug)]
pub struct CheckpointStatus {
    /// Whether a checkpoint is being made.
    pub running: bool,
    /// Number of successful checkpoints since the start.
    pub made: u64,
    /// When the last successful one was finished, Unix milliseconds; the time of the start if there was none.
    pub last_ms: u64,
    /// When the running one began, Unix milliseconds.
    pub began_ms: Option<u64>,
    /// File size of the last successful one, in bytes; `None` if there was none since the start.
    pub last_bytes: Option<u64>,
    /// Duration of the last one, successful or not.
    pub last_duration: Option<Duration>,
    /// Why the last one failed; `None` if it was successful.
    pub last_error: Option<Arc<str>>,
    /// Number of failures since the last successful one.
    pub failures: u64,
    /// Number of entries that the running one has written.
    pub entries: u64,
    /// Position of the log when the last successful one began.
    pub log_start: LogOffset,
}

/// The exclusive right to make a checkpoint, released on drop.
#[derive(Debug)]
pub struct CheckpointClaim(Arc<Turn>, pub(crate) Walker);

/// Whether a checkpoint is being made, and the notification of its end.
#[derive(Debug, Default)]
struct Turn {
    running: AtomicBool,
    finished: watch::Sender<u64>,
}

impl Drop for CheckpointClaim {
    fn drop(&mut self) {
        self.0.running.store(false, Ordering::Release);
        self.0.finished.send_modify(|count| *count += 1);
    }
}

/// Status of checkpoints, and the right to make one.
pub struct Checkpoints {
    pub(crate) directory: PathBuf,
    /// See [`Manifest::is_local`].
    has_local_values: bool,
    /// The highest id so far. Recovery takes the file with the highest, so ids must never wrap around.
    last_id: AtomicU64,
    turn: Arc<Turn>,
    backup_turn: Arc<Turn>,
    entries: AtomicU64,
    status: Mutex<CheckpointStatus>,
    pub(crate) expected: Arc<Expected>,
}

impl Checkpoints {
    pub(crate) fn new(
        directory: PathBuf,
        has_local_values: bool,
        log_start: LogOffset,
        last_id: u64,
        expected: Arc<Expected>,
    ) -> Self {
        Checkpoints {
            directory,
            has_local_values,
            last_id: AtomicU64::new(last_id),
            turn: Arc::default(),
            backup_turn: Arc::default(),
            entries: AtomicU64::new(0),
            status: Mutex::new(CheckpointStatus {
                running: false,
                made: 0,
                last_ms: coterie_base::clock::Clock::System.now_ms(),
                began_ms: None,
                last_bytes: None,
                last_duration: None,
                last_error: None,
                failures: 0,
                entries: 0,
                log_start,
            }),
            expected,
        }
    }

    /// Claims the right to make a checkpoint.
    pub fn claim(&self) -> Result<CheckpointClaim, CheckpointError> {
        if self.turn.running.swap(true, Ordering::AcqRel) {
            return Err(CheckpointError::UnderWay);
        }
        self.entries.store(0, Ordering::Relaxed);
        self.status.lock().began_ms = Some(coterie_base::clock::Clock::System.now_ms());
        Ok(CheckpointClaim(self.turn.clone(), Walker::Checkpoint))
    }

    /// Claims the right to copy a partition for a backup, beside any checkpoint; `None` while another backup has it.
    pub fn claim_for_backup(&self) -> Option<CheckpointClaim> {
        let is_taken = self.backup_turn.running.swap(true, Ordering::AcqRel);
        (!is_taken).then(|| CheckpointClaim(self.backup_turn.clone(), Walker::Backup))
    }

    fn next_id(&self) -> Result<u64, FileError> {
        let last = (self.last_id)
            .try_update(Ordering::Relaxed, Ordering::Relaxed, |id| id.checked_add(1))
            .map_err(|_| FileError::Misuse("the ids of checkpoints are used up"))?;
        Ok(last + 1)
    }

    /// Returns the current status.
    pub fn status(&self) -> CheckpointStatus {
        let mut status = self.status.lock().clone();
        status.running = self.turn.running.load(Ordering::Relaxed);
        status.began_ms = status.began_ms.filter(|_| status.running);
        status.entries = self.entries.load(Ordering::Relaxed);
        status
    }

    /// Returns a receiver that changes whenever a checkpoint ends, successfully or not.
    pub fn finished(&self) -> watch::Receiver<u64> {
        self.turn.finished.subscribe()
    }
}

impl Engine {
    /// Makes a checkpoint on the calling thread, which should be a dedicated one, and deletes the log from before it.
    pub fn checkpoint(&self, claim: CheckpointClaim) -> Result<(), CheckpointError> {
        let mut pace = Pace::default();
        self.checkpoint_with(claim, &mut || {
            // Throttled writers wait for the space that this checkpoint frees.
            if !self.tiering.throttles_writers() {
                pace.rest();
            }
        })
    }

    /// Makes a checkpoint, and calls `rest` between slices and after the last one, when nothing is locked.
    pub fn checkpoint_with(
        &self,
        claim: CheckpointClaim,
        rest: &mut dyn FnMut(),
    ) -> Result<(), CheckpointError> {
        if self.holds_checkpoints() {
            return Err(CheckpointError::Held);
        }
        let checkpoints = &self.checkpoints;
        let began = Instant::now();
        let result = self
            .write_checkpoint(rest)
            .map_err(|error| Arc::<str>::from(error.to_string()));
        checkpoints.expected.note_stubs(self.store.may_have_stubs());
        checkpoints.expected.end(result.is_ok());
        let result = result.transpose().ok_or(CheckpointError::Held)?;
        let mut status = checkpoints.status.lock();
        status.last_duration = Some(began.elapsed());
        match &result {
            Ok((log_start, bytes)) => {
                status.last_bytes = Some(*bytes);
                status.made += 1;
                status.last_ms = coterie_base::clock::Clock::System.now_ms();
                status.last_error = None;
                status.failures = 0;
                status.log_start = *log_start;
                let entries = checkpoints.entries.load(Ordering::Relaxed);
                tracing::info!(entries, elapsed = ?began.elapsed(), "checkpoint written");
            }
            Err(error) => {
                status.last_error = Some(error.clone());
                status.failures += 1;
                tracing::error!(%error, "checkpoint failed; the write-ahead log is kept");
            }
        }
        drop(status);
        drop(claim);
        result.map(drop).map_err(CheckpointError::Failed)
    }

    /// Returns the position of the log when the checkpoint began, and the size of the file in bytes; `None` if it was
    /// abandoned for an old copy.
    fn write_checkpoint(
        &self,
        rest: &mut dyn FnMut(),
    ) -> Result<Option<(LogOffset, u64)>, FileError> {
        let id = self.checkpoints.next_id()?;
        // Everything in the log before this point is applied when its partition can be locked, so the walk will see it.
        let log_start = self.log.appended();
        let spared = match self.must_replace_old_copies() {
            true => log_start,
            false => LogOffset::ZERO,
        };
        self.renew_prior_votes();
        let metadata = self.checkpoint_metadata();
        let mut writer =
            CheckpointWriter::create(&self.checkpoints.directory, id, log_start, &metadata)?;
        if self.log.has_direct_io() {
            writer.use_direct_io();
        }
        let ticket = self.tiering().begin_checkpoint();
        let mut manifest = Manifest {
            is_local: self.checkpoints.has_local_values,
            ..Manifest::default()
        };
        let mut walked = Vec::new();
        for partition in self.store.ids() {
            self.trim_history();
            // Removes recycled segments if the checkpoint needs their space, since data may have grown meanwhile.
            if let Err(error) = self.log.give_back() {
                tracing::warn!(%error, "can't remove recycled segments");
            }
            self.write_back(partition);
            let own = (partition, Walker::Checkpoint);
            walk::write_listing(self, own, &mut writer, Some(&mut manifest), rest)?;
            walked.push(self.log.appended());
            writer.end_partition()?;
            self.checkpoints.expected.note_written(writer.position());
        }
        rest();
        if self.destroys_old_copy(&walked, spared) {
            return Ok(None);
        }
        let failed = |action| {
            let path = self.checkpoints.directory.clone();
            move |source| FileError::Io {
                action,
                path,
                source,
            }
        };
        // Once the log is gone, the value files have the only copy of a cold value.
        let synced = manifest.sync(self.tiering().tier());
        synced.map_err(failed("syncing the value files of"))?;
        manifest.write(&mut writer)?;
        // The walk saw changes that a power loss could still remove from the log. The checkpoint would then have only
        // some of the changes of a transaction.
        self.log
            .wait_until_durable(self.log.appended())
            .map_err(failed("syncing the log before"))?;
        let (_, bytes) = writer.finish()?;
        let partitions = self.give_up_old_copies(spared);
        if partitions > 0 {
            tracing::warn!(
                partitions,
                "the disk is full, so incomplete replicas have lost their last complete state"
            );
        }
        Checkpoint::remove_older_than(&self.checkpoints.directory, id)?;
        self.tiering()
            .checkpointed(ticket, manifest.files.into_keys());
        if let Err(error) = self.trim_log(log_start) {
            tracing::warn!(%error, "can't remove old log segments; trying again after the next checkpoint");
        }
        Ok(Some((log_start, bytes)))
    }

    fn checkpoint_metadata(&self) -> Vec<u8> {
        let mut metadata = layout_payload(self.store.layout());
        let eventual = self.marks.all(ConsistencyMode::Eventual);
        let between = (Incarnation::default(), LogOffset::ZERO);
        let linearizable = self.marks.all(ConsistencyMode::Linearizable);
        for (incarnation, offset) in eventual.into_iter().chain([between]).chain(linearizable) {
            metadata.extend_from_slice(&incarnation.0.to_le_bytes());
            metadata.extend_from_slice(&offset.to_u64().to_le_bytes());
        }
        if self.keeps_changes() {
            metadata.extend_from_slice(&BEFORE_RETENTION);
            self.retention.lock().encode(&mut metadata);
        }
        metadata
    }
}

/// Returns what every log and every checkpoint begins with: the number of partitions and the format.
pub(crate) fn layout_payload(layout: Partitions) -> Vec<u8> {
    let mut payload = layout.count().to_le_bytes().to_vec();
    payload.extend_from_slice(&crate::FORMAT.to_le_bytes());
    payload
}

/// Splits a checkpoint's metadata into the received offsets and the state of retention.
pub(crate) fn split_metadata(metadata: &[u8]) -> (&[u8], &[u8]) {
    let rest = metadata.get(LAYOUT_BYTES..).unwrap_or_default();
    let (marks, _) = rest.as_chunks::<MARK_BYTES>();
    let last = marks.iter().position(|mark| *mark == BEFORE_RETENTION);
    rest.split_at(last.map_or(rest.len(), |last| (last + 1) * MARK_BYTES))
}

/// Returns the received offsets in a checkpoint's metadata, by incarnation.
pub(crate) fn decode_received(
    metadata: &[u8],
) -> impl Iterator<Item = (ConsistencyMode, Incarnation, LogOffset)> {
    let (marks, _) = split_metadata(metadata).0.as_chunks::<MARK_BYTES>();
    let mut mode = ConsistencyMode::Eventual;
    marks.iter().filter_map(move |mark| {
        let (incarnation, offset) = mark.split_first_chunk()?;
        let offset = u64::from_le_bytes(*offset.first_chunk()?);
        let incarnation = Incarnation(u16::from_le_bytes(*incarnation));
        if incarnation == Incarnation::default() {
            mode = ConsistencyMode::Linearizable;
            return None;
        }
        Some((mode, incarnation, LogOffset::from_u64(offset)))
    })
}

/// Lets a background walk rest between bursts of work.
pub(crate) struct Pace {
    since: Instant,
}

impl Default for Pace {
    fn default() -> Self {
        Pace {
            since: Instant::now(),
        }
    }
}

impl Pace {
    pub(crate) fn rest(&mut self) {
        let worked = self.since.elapsed();
        if worked >= WORK {
            std::thread::sleep(REST_MAX.min(worked * REST_FACTOR));
            self.since = Instant::now();
        }
    }
}
