//! Files of a backup, which are written and read with their checksums.

use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::error::BackupError;

/// Size and checksum of a file.
#[derive(Clone, Serialize, Deserialize)]
pub struct Stored {
    pub bytes: u64,
    sha256: String,
}

impl Stored {
    /// Reads the file, and checks that it is this one.
    pub fn read(&self, path: &Path) -> Result<Vec<u8>, BackupError> {
        let bytes = read(path)?;
        if bytes.len() as u64 != self.bytes {
            return Err(BackupError::damaged(path, "has the wrong size"));
        }
        match checksum(&bytes) == self.sha256 {
            true => Ok(bytes),
            false => Err(BackupError::damaged(path, "has the wrong checksum")),
        }
    }
}

/// Reads a file that a backup must have.
pub fn read(path: &Path) -> Result<Vec<u8>, BackupError> {
    fs::read(path).map_err(|error| match error.kind() {
        ErrorKind::NotFound => BackupError::damaged(path, "is missing"),
        _ => BackupError::at(path)(error),
    })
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
            }),
        }
    }

    pub fn append(&mut self, bytes: &[u8]) -> Result<(), BackupError> {
        let file = File::options().create(true).append(true).open(&self.path);
        let written = file.and_then(|mut file| file.write_all(bytes));
        written.map_err(BackupError::at(&self.path))?;
        self.bytes += bytes.len() as u64;
        self.hash.update(bytes);
        Ok(())
    }

    /// Returns what was appended.
    pub fn read(&self) -> Result<Vec<u8>, BackupError> {
        match self.bytes {
            0 => Ok(Vec::new()),
            _ => read(&self.path),
        }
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
        }))
    }
}

/// Writes and syncs a whole file; `None` for no bytes.
pub fn write(path: PathBuf, bytes: &[u8]) -> Result<Option<Stored>, BackupError> {
    let mut spool = Spool::new(path)?;
    spool.append(bytes)?;
    spool.finish()
}
