//! Files of a backup, which are written and read with their checksums.

use std::fs::{self, File};
use std::io::{ErrorKind, Read, Seek, Write};
use std::path::{Path, PathBuf};

use coterie_engine::backup::whole_items;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::error::{BackupError, MALFORMED};

/// Size of the chunks in which large files are read and written.
pub const CHUNK_BYTES: usize = 256 << 10;

/// Size and checksum of a file.
#[derive(Clone, Serialize, Deserialize)]
pub struct Stored {
    pub bytes: u64,
    sha256: String,
    /// Size of the contents, if the file consists of Zstandard frames.
    uncompressed: Option<u64>,
}

impl Stored {
    pub fn uncompressed_bytes(&self) -> u64 {
        self.uncompressed.unwrap_or(self.bytes)
    }

    /// Checks that an open file is this one, and rewinds it.
    pub fn check(&self, path: &Path, file: &mut File) -> Result<(), BackupError> {
        let (mut bytes, mut hash) = (0, Sha256::new());
        read_chunks(path, file, &mut |chunk| {
            bytes += chunk.len() as u64;
            hash.update(chunk);
            Ok(chunk.len())
        })?;
        if bytes != self.bytes {
            return Err(BackupError::damaged(path, "has the wrong size"));
        }
        match hexadecimal(&hash.finalize()) == self.sha256 {
            true => file.rewind().map_err(BackupError::at(path)),
            false => Err(BackupError::damaged(path, "has the wrong checksum")),
        }
    }

    /// Checks and reads a small, uncompressed file.
    pub fn read(&self, path: &Path, mut file: File) -> Result<Vec<u8>, BackupError> {
        self.check(path, &mut file)?;
        read(path, file)
    }

    /// Checks the file of a history, and then hands it to `take`, some whole items at a time.
    pub fn read_items(
        &self,
        path: &Path,
        mut file: File,
        take: &mut dyn FnMut(&[u8]) -> Result<(), BackupError>,
    ) -> Result<(), BackupError> {
        self.check(path, &mut file)?;
        let mut contents: Box<dyn Read> = Box::new(file);
        if self.uncompressed.is_some() {
            contents = Box::new(zstd::Decoder::new(contents).map_err(BackupError::at(path))?);
        }
        read_chunks(path, &mut contents, &mut |chunk| {
            let items = whole_items(chunk);
            take(items).map(|()| items.len())
        })
    }
}

/// Returns how many of some bytes it has used.
type Consumer<'a> = dyn FnMut(&[u8]) -> Result<usize, BackupError> + 'a;

/// Hands the contents of a file to `take` in chunks. Each begins with the unused bytes of the one before.
pub fn read_chunks(
    path: &Path,
    contents: &mut dyn Read,
    take: &mut Consumer<'_>,
) -> Result<(), BackupError> {
    let mut chunk = Vec::new();
    loop {
        let read = Read::take(&mut *contents, CHUNK_BYTES as u64).read_to_end(&mut chunk);
        match read.map_err(BackupError::at(path))? {
            0 if chunk.is_empty() => return Ok(()),
            0 => return Err(BackupError::damaged(path, MALFORMED)),
            _ => {
                let used = take(&chunk)?;
                chunk.drain(..used);
            }
        }
    }
}

/// Opens a file that a backup must have.
pub fn open(path: &Path) -> Result<File, BackupError> {
    File::open(path).map_err(|error| match error.kind() {
        ErrorKind::NotFound => BackupError::missing(path),
        _ => BackupError::at(path)(error),
    })
}

/// Reads the rest of an open file.
pub fn read(path: &Path, mut file: File) -> Result<Vec<u8>, BackupError> {
    let mut bytes = Vec::new();
    let read = file.read_to_end(&mut bytes);
    read.map(|_| bytes).map_err(BackupError::at(path))
}

/// Returns the paths of all that a directory has.
pub fn in_directory(path: &Path) -> Result<Vec<PathBuf>, BackupError> {
    let paths = fs::read_dir(path).and_then(|it| it.map(|entry| Ok(entry?.path())).collect());
    paths.map_err(BackupError::at(path))
}

pub fn checksum(bytes: &[u8]) -> String {
    hexadecimal(&Sha256::digest(bytes))
}

fn hexadecimal(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Brings a file, or the names in a directory, to the disk.
pub fn sync(path: &Path) -> Result<(), BackupError> {
    let synced = File::open(path).and_then(|file| file.sync_all());
    synced.map_err(BackupError::at(path))
}

/// A file that grows. It is open only for each write, since there may be more partitions than descriptors.
pub struct Spool {
    path: PathBuf,
    bytes: u64,
    hash: Sha256,
    uncompressed: Option<u64>,
}

impl Spool {
    /// Begins a file in the place of an earlier try.
    pub fn new(path: PathBuf) -> Result<Spool, BackupError> {
        match fs::remove_file(&path) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(BackupError::at(&path)(error)),
            _ => Ok(Spool {
                path,
                bytes: 0,
                hash: Sha256::new(),
                uncompressed: None,
            }),
        }
    }

    /// The same for a file in which each write becomes a Zstandard frame.
    pub fn compressed(path: PathBuf) -> Result<Spool, BackupError> {
        Ok(Spool {
            uncompressed: Some(0),
            ..Spool::new(path)?
        })
    }

    pub fn append(&mut self, bytes: &[u8]) -> Result<(), BackupError> {
        match &mut self.uncompressed {
            None => self.write(bytes),
            Some(_) if bytes.is_empty() => Ok(()),
            Some(total) => {
                *total += bytes.len() as u64;
                let frame = zstd::bulk::compress(bytes, zstd::DEFAULT_COMPRESSION_LEVEL);
                let frame = frame.map_err(BackupError::at(&self.path))?;
                self.write(&frame)
            }
        }
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), BackupError> {
        let file = File::options().create(true).append(true).open(&self.path);
        let written = file.and_then(|mut file| file.write_all(bytes));
        written.map_err(BackupError::at(&self.path))?;
        self.bytes += bytes.len() as u64;
        self.hash.update(bytes);
        Ok(())
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Syncs the file; `None` if there is none, because nothing was appended.
    pub fn finish(self) -> Result<Option<Stored>, BackupError> {
        if self.bytes == 0 {
            return Ok(None);
        }
        sync(&self.path)?;
        let sha256 = hexadecimal(&self.hash.finalize());
        Ok(Some(Stored {
            bytes: self.bytes,
            sha256,
            uncompressed: self.uncompressed,
        }))
    }
}

/// Writes and syncs a whole file; `None` for no bytes.
pub fn write(path: PathBuf, bytes: &[u8]) -> Result<Option<Stored>, BackupError> {
    let mut spool = Spool::new(path)?;
    spool.append(bytes)?;
    spool.finish()
}
