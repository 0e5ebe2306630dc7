//! The *witness* of a log: a copy of `REACHED` in the machine's memory, followed by the log's path.
//!
//! It outlasts the process, but does not go back with the volume. So it shows whether a log has lost records although the machine
//! has kept running. A log works without one, and then has only its mount to go by (`last_run.rs`).

use std::ffi::OsStr;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use xxhash_rust::xxh3::xxh3_64;

use super::files::{Files, SystemFiles, write_all_at};
use super::reached::{NOTE_BYTES, Note};
use super::segment::Segment;

/// Age from which a witness is removed if its log is gone. Until then, the directory may only be being replaced.
const KEPT_FOR: Duration = Duration::from_secs(3600);
/// An empty file, whose time is that of the last search for such witnesses.
const CLEANED_NAME: &str = "cleaned";

/// The place of a log's witness, which may not exist.
pub(crate) struct Witness {
    folder: PathBuf,
    path: PathBuf,
    log: PathBuf,
}

impl Witness {
    /// Returns its place below a directory that all accounts may share. Copies of a log at other paths have their own.
    pub(crate) fn of(memory: &Path, directory: &Path, log_id: u128) -> Witness {
        let log = directory.canonicalize();
        let log = log.unwrap_or_else(|_| directory.to_owned());
        let folder = memory.join(format!("coterie-{}", account()));
        let hash = xxh3_64(log.as_os_str().as_bytes());
        Witness {
            path: folder.join(format!("{log_id:032x}-{hash:016x}")),
            folder,
            log,
        }
    }

    /// Fails if another account could have written it.
    fn check_folder(&self) -> io::Result<()> {
        let folder = self.folder.symlink_metadata()?;
        if folder.is_dir() && folder.uid() == account() && folder.mode() & 0o077 == 0 {
            return Ok(());
        }
        let reason = format!("{} is not private", self.folder.display());
        Err(io::Error::new(io::ErrorKind::PermissionDenied, reason))
    }

    /// Returns what it says; nothing but zeros if there is none.
    pub(crate) fn read(&self) -> Note {
        let bytes = self.check_folder().and_then(|()| fs::read(&self.path));
        Note::decode(&bytes.unwrap_or_default())
    }

    /// Replaces it, and maps the new file.
    pub(crate) fn create(&self, note: Note) -> io::Result<Segment> {
        // If this fails because the folder exists, the check decides.
        let made = DirBuilder::new().mode(0o700).create(&self.folder);
        made.or_else(|_| self.check_folder())?;
        self.remove_orphans();
        // Another container may have the old file mapped, for a copy of this log at the same path.
        let _ = fs::remove_file(&self.path);
        let file = SystemFiles.create(&self.path)?;
        let bytes = [&note.encode()[..], self.log.as_os_str().as_bytes()].concat();
        write_all_at(&*file, &bytes, 0)?;
        Segment::open(0, file)
    }

    /// Overwrites what it says.
    pub(crate) fn write(&self, note: Note) -> io::Result<()> {
        self.check_folder()?;
        write_all_at(&*SystemFiles.open(&self.path)?, &note.encode(), 0)
    }

    /// Removes the witnesses of logs that are gone, unless a start has done so lately: there may be thousands.
    fn remove_orphans(&self) {
        let age = |path: &Path| path.metadata().ok()?.modified().ok()?.elapsed().ok();
        let stamp = self.folder.join(CLEANED_NAME);
        if age(&stamp).is_some_and(|it| it < KEPT_FOR) {
            return;
        }
        // A failure only makes the next start slower.
        let _ = fs::write(stamp, "");
        let is_orphan = |entry: &fs::DirEntry| {
            let bytes = (age(&entry.path())? > KEPT_FOR)
                .then(|| fs::read(entry.path()))?
                .ok()?;
            let log = OsStr::from_bytes(bytes.get(NOTE_BYTES..).unwrap_or_default());
            Some(!Path::new(log).try_exists().ok()?)
        };
        for entry in fs::read_dir(&self.folder).into_iter().flatten().flatten() {
            if is_orphan(&entry) == Some(true) {
                let _ = fs::remove_file(entry.path());
            }
        }
    }
}

fn account() -> u32 {
    rustix::process::geteuid().as_raw()
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    #[test]
    fn old_witnesses_of_logs_that_are_gone_are_removed_once_an_hour() {
        let memory = tempfile::tempdir().unwrap();
        let logs = [memory.path(), &memory.path().join("gone")]
            .map(|it| Witness::of(memory.path(), it, 1));
        let make_old = |path: &Path| {
            let file = fs::File::open(path).unwrap();
            file.set_modified(SystemTime::now() - 2 * KEPT_FOR).unwrap();
        };
        for witness in &logs {
            witness.create(Note::default()).unwrap();
            make_old(&witness.path);
        }
        logs[0].remove_orphans();
        assert!(logs[1].path.exists());
        make_old(&logs[0].folder.join(CLEANED_NAME));
        logs[0].remove_orphans();
        assert_eq!(logs.map(|it| it.path.exists()), [true, false]);
    }
}
