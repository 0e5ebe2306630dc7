//! Notices a start from a copy of the data directory, which may lack writes that other nodes or a standby have.
//!
//! Each start replaces the file `ORIGINAL` by one that holds its own time of creation. No copy of the file has that time. A snapshot of
//! a file system goes unnoticed, and so does a copy from after the last start that overwrites the files in place.

use std::fs::{self, Metadata};
use std::io::{self, Write};
use std::path::Path;
use std::time::UNIX_EPOCH;

use coterie_disk::wal::SystemFiles;
use coterie_disk::wal::durable::{Readers, create, replace_with};

const NAME: &str = "ORIGINAL";

/// Returns when a file was created, if its file system knows that.
fn created(file: &Metadata) -> Option<String> {
    let time = file.created().ok()?.duration_since(UNIX_EPOCH).ok()?;
    Some(format!("{}\n", time.as_nanos()))
}

/// Returns whether a directory is known to be a copy of the one that was last started.
pub(super) fn is_copy(directory: &Path) -> bool {
    let path = directory.join(NAME);
    let noted = fs::read_to_string(&path).ok().filter(|it| !it.is_empty());
    let actual = path.metadata().ok().as_ref().and_then(created);
    noted.is_some_and(|it| Some(it) != actual)
}

/// Makes a directory the original. The caller holds its lock.
pub(super) fn mark_original(directory: &Path) -> io::Result<()> {
    let (path, temporary) = (directory.join(NAME), directory.join("ORIGINAL.new"));
    replace_with(&SystemFiles, &path, &temporary, || {
        let mut file = create(&temporary, Readers::Usual)?;
        let time = created(&file.metadata()?).unwrap_or_default();
        file.write_all(time.as_bytes())?;
        file.sync_all()
    })?;
    // A file system that reports another time by now would make a copy of every restart.
    match is_copy(directory) {
        true => fs::remove_file(path),
        false => Ok(()),
    }
}
