//! The temporary directory of an ephemeral node.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

const PREFIX: &str = "coterie-ephemeral-";
const DATA: &str = "data";

/// A private directory that is locked while it is in use, and removed when it is dropped.
pub(super) struct Temporary {
    path: PathBuf,
    _lock: File,
}

impl Temporary {
    /// Creates a directory in `parent`, and removes those that killed processes have left there.
    pub fn create(parent: &Path) -> io::Result<Self> {
        for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
            // Another process may be removing it, too.
            let _ = remove_if_abandoned(&entry);
        }
        let path = parent.join(format!("{PREFIX}{:016x}", rand::random::<u64>()));
        let created = DirBuilder::new().mode(0o700).create(&path);
        created.map_err(|error| {
            io::Error::new(
                error.kind(),
                format!("can't create {}: {error}", path.display()),
            )
        })?;
        let lock = File::open(&path)?;
        lock.lock()?;
        Ok(Temporary { path, _lock: lock })
    }

    /// Returns the path for the node's data directory.
    pub fn data(&self) -> PathBuf {
        self.path.join(DATA)
    }
}

impl Drop for Temporary {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.path) {
            tracing::warn!(path = ?self.path, %error, "can't remove the directory of an ephemeral node");
        }
    }
}

fn remove_if_abandoned(entry: &fs::DirEntry) -> io::Result<()> {
    if !entry
        .file_name()
        .as_encoded_bytes()
        .starts_with(PREFIX.as_bytes())
    {
        return Ok(());
    }
    let (path, metadata) = (entry.path(), entry.metadata()?);
    let is_own = metadata.is_dir() && metadata.uid() == rustix::process::geteuid().as_raw();
    // A directory without data may be so new that it is not locked yet.
    if is_own && path.join(DATA).exists() && File::open(&path)?.try_lock().is_ok() {
        fs::remove_dir_all(path)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_abandoned_directories_are_removed() {
        let parent = tempfile::tempdir().unwrap();
        let in_use = Temporary::create(parent.path()).unwrap();
        let path = |name: &str| parent.path().join(name);
        let directories = [
            path("coterie-ephemeral-killed/data"),
            path("coterie-ephemeral-starting"),
            path("other/data"),
            in_use.data(),
        ];
        directories
            .iter()
            .for_each(|it| fs::create_dir_all(it).unwrap());
        std::os::unix::fs::symlink(path("other"), path("coterie-ephemeral-link")).unwrap();
        drop(Temporary::create(parent.path()).unwrap());
        assert_eq!(directories.map(|it| it.exists()), [false, true, true, true]);
    }
}
