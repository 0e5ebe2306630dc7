//! Disk space reserved for records that were appended before the disk was found to be full, on file systems where
//! overwriting allocated blocks takes new space (`space.rs`).

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;

/// Name of the reserve file, which is unlinked right after it was created.
pub(super) const RESERVE_NAME: &str = "reserve.tmp";
/// Size of the reserve: more than threads usually append at the same time. Further records wait for space.
const RESERVE_BYTES: u64 = 4 << 20;

/// Disk space held by an unlinked file.
pub(super) struct Reserve {
    path: PathBuf,
    /// Unlinked, so that no copy of the directory can share its blocks.
    file: Option<File>,
}

impl Reserve {
    pub(super) fn new(directory: &Path) -> Self {
        Self {
            path: directory.join(RESERVE_NAME),
            file: None,
        }
    }

    /// Reserves the space unless that was already done; returns whether it is reserved. A file system without
    /// `fallocate` counts as having reserved it.
    pub(super) fn hold(&mut self) -> bool {
        if self.file.is_none() {
            self.file = self.allocate().ok();
        }
        self.file.is_some()
    }

    fn allocate(&self) -> io::Result<File> {
        let file = File::create(&self.path)?;
        std::fs::remove_file(&self.path)?;
        match fallocate(&file, FallocateFlags::empty(), 0, RESERVE_BYTES) {
            Ok(()) | Err(Errno::OPNOTSUPP) => Ok(file),
            Err(error) => Err(error.into()),
        }
    }

    /// Frees the space for the next write; returns whether any was reserved.
    pub(super) fn give(&mut self) -> bool {
        // Truncated first: some file systems free the space of removed files later.
        self.file.take().is_some_and(|file| file.set_len(0).is_ok())
    }
}
