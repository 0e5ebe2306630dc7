//! The file `REACHED`, which tells how far the log went: a log that has lost its end looks just like a shorter one.
//!
//! It has two offsets, little-endian `u64`s: the end of what is in the page cache, and of what is synced. Each is noted
//! after the fact, without a sync. So it may say too little, but never too much, except that the first offset means
//! nothing after a reboot.
//!
//! While the log is *clean*, every acknowledged record is synced, so a reboot loses none. [`CLEAN`] then stands in place of
//! the first offset. Versions that don't know it overwrite and sync that place before they acknowledge anything.

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use super::error::OpenError;
use super::files::{Files, write_all_at};
use super::offset::LogOffset;
use super::segment::Segment;

pub(crate) const REACHED_NAME: &str = "REACHED";
const STORED_AT: u32 = 0;
const SYNCED_AT: u32 = 8;
/// No record ends there, and it is before all that do.
const CLEAN: LogOffset = LogOffset::from_u64(1);

/// The file of an open log. It is mapped like a segment, so that an append needs no system call.
pub(crate) struct Reached {
    file: Segment,
    /// Whether the disk may have [`CLEAN`]. Only the flusher changes it.
    is_clean: AtomicBool,
}

impl Reached {
    /// Opens or creates the file for a log that is synced up to its `end`.
    pub(crate) fn open(
        files: &dyn Files,
        directory: &Path,
        end: LogOffset,
        is_clean: bool,
    ) -> Result<Self, OpenError> {
        let path = directory.join(REACHED_NAME);
        let open = || {
            // The file keeps its block, because a full disk has no other.
            let file = files.open(&path).or_else(|_| files.create(&path))?;
            write_all_at(&*file, &encode(end, is_clean), 0)?;
            file.sync()?;
            Segment::open(0, file)
        };
        Ok(Self {
            file: open().map_err(OpenError::io("writing", &path))?,
            is_clean: is_clean.into(),
        })
    }

    /// Returns whether the file may say that the log is clean. No record may count as stored before its sync then.
    pub(crate) fn is_clean(&self) -> bool {
        self.is_clean.load(Relaxed)
    }

    /// Notes durably whether a log is clean, whose stored records are synced up to their `end`.
    pub(crate) fn set_clean(&self, end: LogOffset, is_clean: bool) {
        let written = self.file.write(&encode(end, is_clean), 0);
        // After a failure, the disk may have either state.
        let has_failed = written.and_then(|()| self.file.sync()).is_err();
        self.is_clean.store(is_clean || has_failed, Relaxed);
    }

    /// Notes the end of records that were copied into a mapped segment. The caller holds the lock of the log's tail.
    #[inline]
    pub(crate) fn note_mapped(&self, end: LogOffset) {
        // A kill must not find the note without its records.
        std::sync::atomic::compiler_fence(std::sync::atomic::Ordering::SeqCst);
        self.file.store(end.to_u64(), STORED_AT);
    }

    /// Notes the end of records that the flusher has synced. Not where a store to a map may take disk space.
    pub(crate) fn note_synced(&self, end: LogOffset) {
        self.file.store(end.to_u64(), SYNCED_AT);
    }

    /// Notes the end of records that the flusher has written, or synced, with a system call.
    pub(crate) fn note_flushed(&self, end: LogOffset, is_synced: bool) {
        let at = if is_synced { SYNCED_AT } else { STORED_AT };
        // A failure leaves an earlier offset, which is still true.
        let _ = self.file.write(&end.to_u64().to_le_bytes(), at);
    }
}

fn encode(end: LogOffset, is_clean: bool) -> Vec<u8> {
    let stored = if is_clean { CLEAN } else { end };
    [stored, end].map(|it| it.to_u64().to_le_bytes()).concat()
}

/// Returns how far the log of a directory has to go; zero if that is unknown.
pub(crate) fn read(directory: &Path, rebooted: bool) -> Result<LogOffset, OpenError> {
    let [stored, synced] = offsets(directory)?;
    Ok(if rebooted { synced } else { synced.max(stored) })
}

/// Returns whether the last run has left the log of a directory clean.
pub(crate) fn is_clean(directory: &Path) -> Result<bool, OpenError> {
    Ok(offsets(directory)?[0] == CLEAN)
}

fn offsets(directory: &Path) -> Result<[LogOffset; 2], OpenError> {
    let path = directory.join(REACHED_NAME);
    let bytes = match std::fs::read(&path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        Err(error) => return Err(OpenError::io("reading", &path)(error)),
    };
    let offset = |at: u32| {
        let bytes = bytes.get(at as usize..).and_then(<[u8]>::first_chunk);
        LogOffset::from_u64(bytes.map_or(0, |bytes| u64::from_le_bytes(*bytes)))
    };
    Ok([STORED_AT, SYNCED_AT].map(offset))
}
