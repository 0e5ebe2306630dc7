//! Keeps the numbers of value files from being used again after a crash.
//!
//! A start knows the numbers in its checkpoint and those of existing files. The file `NEXT_VALUE_FILE` covers the files that
//! were created and deleted since. No address refers to those, so no data depends on it.

use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;

use coterie_disk::tier::{FileId, Tier};
use coterie_disk::wal::{self, SystemFiles};

const NAME: &str = "NEXT_VALUE_FILE";

pub(crate) struct Numbers {
    directory: PathBuf,
    /// No start will use a lower number.
    durable: AtomicU32,
}

impl Numbers {
    pub fn new(directory: &Path) -> Self {
        Numbers {
            directory: directory.to_owned(),
            durable: AtomicU32::new(0),
        }
    }

    /// Returns the lowest number that may be used, given that of the checkpoint.
    pub fn recover(&self, of_checkpoint: FileId) -> FileId {
        let text = std::fs::read_to_string(self.directory.join(NAME)).unwrap_or_default();
        let next = text
            .trim()
            .parse::<FileId>()
            .unwrap_or(0)
            .max(of_checkpoint);
        self.durable.store(next, Relaxed);
        next
    }

    /// Records the used numbers if they would be forgotten with a file. A full disk must not prevent the deletion.
    pub(crate) fn before_deleting(&self, file: FileId, tier: &Tier) {
        if file >= self.durable.load(Relaxed) {
            let next = tier.next_file();
            match wal::replace_file(&SystemFiles, &self.directory, NAME, &format!("{next}\n")) {
                Ok(()) => self.durable.store(next, Relaxed),
                Err(error) => {
                    tracing::warn!(%error, "can't record the number of the next value file")
                }
            }
        }
    }
}
