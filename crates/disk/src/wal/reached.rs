//! The file `REACHED`, which tells how far the log went: a log that has lost its end looks just like a shorter one.
//!
//! It has two offsets, little-endian `u64`s: the end of what is in the page cache, and of what is synced. Each is noted
//! after the fact, and the file is only synced when the log is opened. So it may say too little, but never too much,
//! except that the first offset means nothing after a reboot.

use std::io;
use std::path::Path;

use super::error::OpenError;
use super::files::{Files, write_all_at};
use super::offset::LogOffset;
use super::segment::Segment;

pub(crate) const REACHED_NAME: &str = "REACHED";
const STORED_AT: u32 = 0;
const SYNCED_AT: u32 = 8;

/// The file of an open log. It is mapped like a segment, so that an append needs no system call.
pub(crate) struct Reached(Segment);

impl Reached {
    /// Opens or creates the file for a log that is synced up to its `end`.
    pub(crate) fn open(
        files: &dyn Files,
        directory: &Path,
        end: LogOffset,
    ) -> Result<Self, OpenError> {
        let path = directory.join(REACHED_NAME);
        let open = || {
            // The file keeps its block, because a full disk has no other.
            let file = files.open(&path).or_else(|_| files.create(&path))?;
            write_all_at(&*file, &end.to_u64().to_le_bytes().repeat(2), 0)?;
            file.sync()?;
            Segment::open(0, file)
        };
        open().map(Self).map_err(OpenError::io("writing", &path))
    }

    /// Notes the end of records that were copied into a mapped segment. The caller holds the lock of the log's tail.
    #[inline]
    pub(crate) fn note_mapped(&self, end: LogOffset) {
        // A kill must not find the note without its records.
        std::sync::atomic::compiler_fence(std::sync::atomic::Ordering::SeqCst);
        self.0.store(end.to_u64(), STORED_AT);
    }

    /// Notes the end of records that the flusher has synced. Not where a store to a map may take disk space.
    pub(crate) fn note_synced(&self, end: LogOffset) {
        self.0.store(end.to_u64(), SYNCED_AT);
    }

    /// Notes the end of records that the flusher has written, or synced, with a system call.
    pub(crate) fn note_flushed(&self, end: LogOffset, is_synced: bool) {
        let at = if is_synced { SYNCED_AT } else { STORED_AT };
        // A failure leaves an earlier offset, which is still true.
        let _ = self.0.write(&end.to_u64().to_le_bytes(), at);
    }
}

/// Returns how far the log of a directory has to go; zero if that is unknown.
pub(crate) fn read(directory: &Path, rebooted: bool) -> Result<LogOffset, OpenError> {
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
    Ok(match rebooted {
        true => offset(SYNCED_AT),
        false => offset(SYNCED_AT).max(offset(STORED_AT)),
    })
}
