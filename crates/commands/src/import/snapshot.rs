//! Reads an RDB file from the disk in batches of items, for one thread or for several that take turns.

use std::fs::File;
use std::io::{self, Read, Seek};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use coterie_base::lock::{Mutex, place};
use coterie_rdb::file::{FileError, FileReader, Item, Problem};

use super::ImportError;
use super::error::CANNOT_BE_SKIPPED;
use super::input::{Input, is_intact};

/// Number of bytes that are read at once. They stay in the processor's cache until their keys are stored.
pub(super) const PIECE_BYTES: usize = 256 << 10;

/// An RDB file that is being read.
pub struct Snapshot {
    path: PathBuf,
    file: Arc<File>,
    is_compressed: bool,
    is_in_parts: bool,
    /// Has the first rank, because it is held while the parts of a key are stored.
    reading: Mutex<Reading, { place::SETTINGS }>,
}

struct Reading {
    input: Input<Arc<File>>,
    reader: FileReader,
    /// The beginning of the next record.
    unused: Vec<u8>,
    is_over: bool,
}

impl Reading {
    fn new(file: &Arc<File>, is_in_parts: bool) -> io::Result<Reading> {
        Ok(Reading {
            input: Input::new(file.clone())?,
            reader: FileReader::in_parts(is_in_parts),
            unused: Vec::new(),
            is_over: false,
        })
    }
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
        let file = Arc::new(File::open(path).map_err(ImportError::at(path))?);
        let reading = Reading::new(&file, is_in_parts).map_err(ImportError::at(path))?;
        Ok(Snapshot {
            path: path.to_owned(),
            file,
            is_compressed: reading.input.is_compressed(),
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
        let anew = (&*self.file)
            .rewind()
            .and_then(|()| Reading::new(&self.file, self.is_in_parts));
        *reading = anew.map_err(ImportError::at(&self.path))?;
        Ok(())
    }

    /// Returns the number of bytes that have been handed out; in the end, the length of the RDB file. While a file
    /// is read in parts, use the offsets of its keys instead.
    pub fn offset(&self) -> u64 {
        let offset = self.reading.lock().reader.offset();
        self.progress(offset)
    }

    /// Returns how much of the file is done with the key at an offset. In a compressed file, offsets count unpacked bytes.
    pub fn progress(&self, offset: u64) -> u64 {
        let position = self.is_compressed.then(|| (&*self.file).stream_position());
        position.and_then(Result::ok).unwrap_or(offset)
    }

    /// Names the file in an error of one of its records. The file's checksum decides whether that is damage.
    pub fn damaged(&self, mut error: FileError) -> ImportError {
        let is_unknown = matches!(error.problem, Problem::Version(_) | Problem::UnknownType(_));
        let is_clear = matches!(error.problem, Problem::NotRdb);
        match (!is_clear).then(|| is_intact(&self.file)).flatten() {
            Some(false) if is_unknown => error.problem = Problem::Malformed,
            Some(true) if !is_unknown && error.problem != Problem::TooLarge => {
                let place = error.place();
                let text = format!(
                    "the file is intact, but the record {place} is not supported. {CANNOT_BE_SKIPPED}"
                );
                return ImportError::at(&self.path)(io::Error::new(
                    io::ErrorKind::Unsupported,
                    text,
                ));
            }
            _ => {}
        }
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
        let is_part = |item: &Item<'_>| matches!(item, Item::Key(key) if key.preceding.is_some());
        self.read_with(
            |item| item.command().is_some() || self.is_in_parts && is_part(item),
            take,
        )
    }

    /// The same, but a batch with an item that `needs_order` is taken before any thread gets a later one.
    pub(super) fn read_with<E: From<ImportError>>(
        &self,
        needs_order: impl Fn(&Item<'_>) -> bool,
        take: impl FnMut(&[Item<'_>]) -> Result<(), E>,
    ) -> Result<(), E> {
        let outcome = self.take_turns(needs_order, take);
        self.reading.lock().is_over = true;
        outcome
    }

    /// Adds the next bytes. Returns their number.
    fn fill(&self, reading: &mut Reading, bytes: &mut Vec<u8>) -> Result<usize, ImportError> {
        bytes.reserve(PIECE_BYTES);
        let mut piece = reading.input.by_ref().take(PIECE_BYTES as u64);
        piece.read_to_end(bytes).map_err(|error| {
            let problem = match error.kind() {
                _ if error.raw_os_error().is_some() => return ImportError::at(&self.path)(error),
                io::ErrorKind::UnexpectedEof => Problem::Truncated,
                _ => Problem::Malformed,
            };
            let error = FileError {
                offset: reading.reader.offset(),
                key: None,
                problem,
            };
            ImportError::Snapshot {
                path: self.path.clone(),
                error,
            }
        })
    }

    fn take_turns<E: From<ImportError>>(
        &self,
        needs_order: impl Fn(&Item<'_>) -> bool,
        mut take: impl FnMut(&[Item<'_>]) -> Result<(), E>,
    ) -> Result<(), E> {
        loop {
            let mut reading = self.reading.lock();
            // Stays set if this turn fails.
            if std::mem::replace(&mut reading.is_over, true) {
                return Ok(());
            }
            let mut bytes = std::mem::take(&mut reading.unused);
            let read = self.fill(&mut reading, &mut bytes)?;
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
            // The frame has a checksum of its own, at its end.
            while is_over && self.is_compressed && self.fill(&mut reading, &mut Vec::new())? > 0 {}
            reading.unused = bytes[used..].to_vec();
            if items.iter().any(&needs_order) {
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
