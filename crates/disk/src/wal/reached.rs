//! The file `REACHED`, which tells how far the log went: a log that has lost its end looks just like a shorter one.
//!
//! It has the four little-endian `u64`s of a [`Note`]. Each offset is noted after the fact, without a sync. So it may say too
//! little, but never too much, except that the first offset means nothing once the page cache is lost.
//!
//! While the log is *clean*, every acknowledged record is synced, so a reboot loses none. [`CLEAN`] then stands in place of
//! the first offset. Versions that don't know it overwrite and sync that place before they acknowledge anything.

use std::io;
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use coterie_base::system::calls;

use super::error::OpenError;
use super::files::{Files, write_all_at};
use super::offset::LogOffset;
use super::segment::Segment;
use super::witness::Witness;

pub(crate) const REACHED_NAME: &str = "REACHED";
const STORED_AT: u32 = 0;
const SYNCED_AT: u32 = 8;
const RUN_AT: u32 = 16;
const MOUNT_AT: u32 = 24;
pub(crate) const NOTE_BYTES: usize = 32;
/// No record ends there, and it is before all that do.
const CLEAN: LogOffset = LogOffset::from_u64(1);

/// The contents of the file, with zeros for what is unknown.
#[derive(Clone, Copy, Default)]
pub(crate) struct Note {
    /// The end of what is in the page cache.
    pub(crate) stored: LogOffset,
    /// The end of what is synced.
    pub(crate) synced: LogOffset,
    /// A random odd number for each time that the log is opened, until it is closed.
    pub(crate) run: u64,
    /// The id of the file system's mount during that run.
    pub(crate) mount: u64,
}

impl Note {
    /// Returns that of a log which is synced up to its `end`, outside a run.
    fn at(end: LogOffset, is_clean: bool) -> Note {
        Note {
            stored: if is_clean { CLEAN } else { end },
            synced: end,
            ..Note::default()
        }
    }

    pub(crate) fn read(directory: &Path) -> Result<Note, OpenError> {
        let path = directory.join(REACHED_NAME);
        match std::fs::read(&path) {
            Ok(bytes) => Ok(Note::decode(&bytes)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Note::default()),
            Err(error) => Err(OpenError::io("reading", &path)(error)),
        }
    }

    pub(crate) fn decode(bytes: &[u8]) -> Note {
        let number = |at: u32| {
            let bytes = bytes.get(at as usize..).and_then(<[u8]>::first_chunk);
            bytes.map_or(0, |bytes| u64::from_le_bytes(*bytes))
        };
        Note {
            stored: LogOffset::from_u64(number(STORED_AT)),
            synced: LogOffset::from_u64(number(SYNCED_AT)),
            run: number(RUN_AT),
            mount: number(MOUNT_AT),
        }
    }

    pub(crate) fn encode(self) -> Vec<u8> {
        let (stored, synced) = (self.stored.to_u64(), self.synced.to_u64());
        let numbers = [stored, synced, self.run, self.mount];
        numbers.map(u64::to_le_bytes).concat()
    }

    pub(crate) fn end(self) -> LogOffset {
        self.stored.max(self.synced)
    }

    pub(crate) fn is_clean(self) -> bool {
        self.stored == CLEAN
    }

    /// Returns whether the run has ended with a successful sync.
    pub(crate) fn is_closed(self) -> bool {
        self.is_clean() && self.run == 0
    }
}

/// The file of an open log. It is mapped like a segment, so that an append needs no system call.
pub(crate) struct Reached {
    file: Segment,
    /// It gets each offset first, so that it is never behind the file.
    witness: Option<Segment>,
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
        witness: Option<&Witness>,
    ) -> Result<Self, OpenError> {
        let mount = witness.and_then(|_| calls().mount_id(directory));
        let note = Note {
            run: rand::random::<u64>() | 1,
            mount: mount.unwrap_or(0),
            ..Note::at(end, is_clean)
        };
        let path = directory.join(REACHED_NAME);
        let open = || {
            // The file keeps its block, because a full disk has no other.
            let file = files.open(&path).or_else(|_| files.create(&path))?;
            write_all_at(&*file, &note.encode(), 0)?;
            file.sync()?;
            Segment::open(0, file)
        };
        let file = open().map_err(OpenError::io("writing", &path))?;
        let witness = witness.map(|it| it.create(note)).transpose();
        let witness = witness.unwrap_or_else(|error| {
            tracing::warn!(%error, "can't use shared memory: after a crash, this node may have to assume that it has lost writes");
            None
        });
        Ok(Self {
            file,
            witness,
            is_clean: is_clean.into(),
        })
    }

    /// Returns whether the file may say that the log is clean. No record may count as stored before its sync then.
    pub(crate) fn is_clean(&self) -> bool {
        self.is_clean.load(Relaxed)
    }

    /// Notes durably whether a log is clean, whose stored records are synced up to their `end`.
    pub(crate) fn set_clean(&self, end: LogOffset, is_clean: bool) {
        let bytes = Note::at(end, is_clean).encode();
        let written = self.file.write(&bytes[..RUN_AT as usize], 0);
        // After a failure, the disk may have either state.
        let has_failed = written.and_then(|()| self.file.sync()).is_err();
        self.is_clean.store(is_clean || has_failed, Relaxed);
    }

    /// Notes that the run has ended.
    pub(crate) fn close(&self) {
        // A failure only makes the next start slower.
        let _ = self.file.write(&[0; NOTE_BYTES - RUN_AT as usize], RUN_AT);
    }

    #[inline]
    fn store(&self, end: LogOffset, at: u32) {
        if let Some(witness) = &self.witness {
            witness.store(end.to_u64(), at);
        }
        self.file.store(end.to_u64(), at);
    }

    /// Notes the end of records that were copied into a mapped segment. The caller holds the lock of the log's tail.
    #[inline]
    pub(crate) fn note_mapped(&self, end: LogOffset) {
        // A kill must not find the note without its records.
        std::sync::atomic::compiler_fence(std::sync::atomic::Ordering::SeqCst);
        self.store(end, STORED_AT);
    }

    /// Notes the end of records that the flusher has synced. Not where a store to a map may take disk space.
    pub(crate) fn note_synced(&self, end: LogOffset) {
        self.store(end, SYNCED_AT);
    }

    /// Notes the end of records that the flusher has written, or synced, with a system call.
    pub(crate) fn note_flushed(&self, end: LogOffset, is_synced: bool) {
        let at = if is_synced { SYNCED_AT } else { STORED_AT };
        if let Some(witness) = &self.witness {
            // This can't fail silently, as a write could.
            witness.store(end.to_u64(), at);
        }
        // A failure leaves an earlier offset, which is still true.
        let _ = self.file.write(&end.to_u64().to_le_bytes(), at);
    }
}
