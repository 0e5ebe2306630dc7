//! Reads an RDB file from the disk in batches of items, for one thread or for several that take turns.

use std::fs::File;
use std::io::{Read, Seek};
use std::path::{Path, PathBuf};

use super::ImportError;
use crate::lock::{Mutex, place};
use crate::rdb::file::{FileError, FileReader, Item};

/// Number of bytes that are read at once. They stay in the processor's cache until their keys are stored.
pub(super) const PIECE_BYTES: usize = 256 << 10;

/// An RDB file that is being read.
pub struct Snapshot {
    path: PathBuf,
    is_in_parts: bool,
    /// Has the first rank, because it is held while the parts of a key are stored.
    reading: Mutex<Reading, { place::SETTINGS }>,
}

struct Reading {
    file: File,
    reader: FileReader,
    /// The beginning of the next record.
    unused: Vec<u8>,
    is_over: bool,
}

impl Snapshot {
    /// Opens a file.
    ///
    /// # Errors
    /// It can't be opened.
    pub fn open(path: &Path) -> Result<Snapshot, ImportError> {
        Snapshot::open_in_parts(path, false)
    }

    /// Opens a file for a [`FileReader::in_parts`]. Threads get the parts of a key one after another.
    ///
    /// # Errors
    /// It can't be opened.
    pub fn open_in_parts(path: &Path, is_in_parts: bool) -> Result<Snapshot, ImportError> {
        let reading = Reading {
            file: File::open(path).map_err(ImportError::at(path))?,
            reader: FileReader::in_parts(is_in_parts),
            unused: Vec::new(),
            is_over: false,
        };
        Ok(Snapshot {
            path: path.to_owned(),
            is_in_parts,
            reading: Mutex::new(reading),
        })
    }

    /// Goes back to the beginning of the same file, even if its name has been given to another.
    ///
    /// # Errors
    /// The file can be read only once.
    pub fn rewind(&self) -> Result<(), ImportError> {
        let mut reading = self.reading.lock();
        reading.reader = FileReader::in_parts(self.is_in_parts);
        reading.unused.clear();
        reading.is_over = false;
        reading.file.rewind().map_err(ImportError::at(&self.path))
    }

    /// Returns the number of bytes that have been handed out; in the end, the length of the RDB file. While a file
    /// is read in parts, use the offsets of its keys instead.
    pub fn offset(&self) -> u64 {
        self.reading.lock().reader.offset()
    }

    /// Names the file in an error of one of its values.
    pub fn damaged(&self, error: FileError) -> ImportError {
        let path = self.path.clone();
        ImportError::Snapshot { path, error }
    }

    /// Hands batches to `take` until the file ends. Threads that call this at the same time share the batches, and all stop
    /// when one fails.
    ///
    /// # Errors
    /// The file is damaged, or `take` has failed.
    pub fn read<E: From<ImportError>>(
        &self,
        take: impl FnMut(&[Item<'_>]) -> Result<(), E>,
    ) -> Result<(), E> {
        let outcome = self.take_turns(take);
        self.reading.lock().is_over = true;
        outcome
    }

    fn take_turns<E: From<ImportError>>(
        &self,
        mut take: impl FnMut(&[Item<'_>]) -> Result<(), E>,
    ) -> Result<(), E> {
        loop {
            let mut reading = self.reading.lock();
            // Stays set if this turn fails.
            if std::mem::replace(&mut reading.is_over, true) {
                return Ok(());
            }
            let mut bytes = std::mem::take(&mut reading.unused);
            bytes.reserve(PIECE_BYTES);
            let mut piece = (&reading.file).take(PIECE_BYTES as u64);
            let read = piece.read_to_end(&mut bytes);
            let read = read.map_err(ImportError::at(&self.path))?;
            let (used, items) = reading
                .reader
                .read_all(&bytes)
                .map_err(|it| self.damaged(it))?;
            if used == 0 && read == 0 {
                return Err(self.damaged(reading.reader.truncated(&bytes)).into());
            }
            let is_over = matches!(items.last(), Some(Item::End));
            if used == 0 {
                (reading.unused, reading.is_over) = (bytes, is_over);
                continue;
            }
            reading.unused = bytes[used..].to_vec();
            let is_part =
                |item: &Item<'_>| matches!(item, Item::Key(key) if key.preceding.is_some());
            if self.is_in_parts && items.iter().any(is_part) {
                take(&items)?;
                reading.is_over = is_over;
            } else {
                reading.is_over = is_over;
                drop(reading);
                take(&items)?;
            }
        }
    }
}
