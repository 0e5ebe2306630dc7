//! Keeps the changes of a partition that are fetched before its base has ended, since they must follow that in its file.

use std::fs::File;
use std::io::{Seek, Write};
use std::path::Path;

use coterie_engine::backup::Change;

use super::error::BackupError;
use super::files::read_chunks;

/// Changes in an unnamed file.
pub struct Pending<'a> {
    pub partition: u16,
    folder: &'a Path,
    file: File,
}

impl<'a> Pending<'a> {
    pub fn new(partition: u16, folder: &'a Path) -> Result<Self, BackupError> {
        let file = tempfile::tempfile_in(folder).map_err(BackupError::at(folder))?;
        Ok(Pending {
            partition,
            folder,
            file,
        })
    }

    /// Adds those of some changes that concern its partition.
    pub fn add(&mut self, changes: &[Change<'_>]) -> Result<(), BackupError> {
        let mut bytes = Vec::new();
        for change in changes.iter().filter(|it| it.partition.0 == self.partition) {
            change.encode(&mut bytes);
        }
        self.file
            .write_all(&bytes)
            .map_err(BackupError::at(self.folder))
    }

    /// Hands all of them to `take` in their order, some at a time.
    pub fn drain(
        mut self,
        mut take: impl FnMut(&[Change<'_>]) -> Result<(), BackupError>,
    ) -> Result<(), BackupError> {
        self.file.rewind().map_err(BackupError::at(self.folder))?;
        read_chunks(self.folder, &mut self.file, &mut |chunk| {
            let (mut changes, mut unread) = (Vec::new(), chunk);
            while let Some((change, rest)) = Change::split(unread) {
                changes.push(change);
                unread = rest;
            }
            take(&changes).map(|()| chunk.len() - unread.len())
        })
    }
}
