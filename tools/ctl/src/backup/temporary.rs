//! Temporary directories. They may have the plaintext of an encrypted backup, so they must not outlast an interrupted run.

use std::fs::{self, File, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;

use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::low_level::{emulate_default_handler, pipe};

const PREFIX: &str = "coterie-temporary-";
/// The file that a run keeps locked. A directory without it may be in use by an earlier version.
const LOCK: &str = "IN-USE";
const FILES: &str = "files";

/// A directory that only its owner can read.
pub struct Temporary {
    root: PathBuf,
    files: PathBuf,
    _lock: File,
}

impl Temporary {
    pub fn create(parent: &Path) -> io::Result<Temporary> {
        let mut in_use = in_use();
        let mut builder = tempfile::Builder::new();
        builder
            .prefix(PREFIX)
            .permissions(Permissions::from_mode(0o700));
        let root = builder.tempdir_in(parent)?;
        let (files, unlocked) = (root.path().join(FILES), root.path().join("unlocked"));
        fs::create_dir(&files)?;
        // No other run may find it unlocked, not even on a file system without locks.
        let lock = File::create(&unlocked)?;
        if lock.try_lock().is_ok() {
            fs::rename(unlocked, root.path().join(LOCK))?;
        }
        in_use.push(root.path().to_owned());
        Ok(Temporary {
            root: root.keep(),
            files,
            _lock: lock,
        })
    }
}

impl AsRef<Path> for Temporary {
    fn as_ref(&self) -> &Path {
        &self.files
    }
}

impl Drop for Temporary {
    fn drop(&mut self) {
        let mut in_use = in_use();
        in_use.retain(|it| *it != self.root);
        remove(&self.root);
    }
}

/// Returns the directories of this process.
fn in_use() -> MutexGuard<'static, Vec<PathBuf>> {
    static ROOTS: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());
    ROOTS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The rename keeps other threads from adding files. The lock goes last, so that another run can finish the removal.
fn remove(root: &Path) {
    let removed = root.join("removed");
    let _ = fs::rename(root.join(FILES), &removed);
    let _ = fs::remove_dir_all(removed);
    let _ = fs::remove_dir_all(root);
}

/// Has the signals that end this process remove its directories first.
pub fn remove_on_signals() -> io::Result<()> {
    for signal in [SIGINT, SIGTERM] {
        let (mut receiver, sender) = UnixStream::pair()?;
        thread::Builder::new().spawn(move || {
            if receiver.read_exact(&mut [0]).is_ok() {
                // It stays locked, so the run can't finish with what is left of its files.
                let in_use = in_use();
                in_use.iter().for_each(|it| remove(it));
                let _ = emulate_default_handler(signal);
            }
        })?;
        pipe::register(signal, sender)?;
    }
    Ok(())
}

/// Removes the directories of this user's runs that were killed.
pub fn remove_leftovers(parent: &Path) {
    let user = rustix::process::geteuid().as_raw();
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        if entry.file_name().to_string_lossy().starts_with(PREFIX)
            && entry
                .metadata()
                .is_ok_and(|it| it.is_dir() && it.uid() == user)
            && let Ok(lock) = File::options().write(true).open(entry.path().join(LOCK))
            && lock.try_lock().is_ok()
        {
            remove(&entry.path());
        }
    }
}
