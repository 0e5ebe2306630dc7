//! Replaces a file atomically and durably: after a crash or an error, there is either the old file or the new one.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use super::{Files, SystemFiles};

/// The read permissions of a new file.
#[derive(Clone, Copy)]
pub enum Readers {
    /// Only its owner.
    Owner,
    /// Those that the umask allows.
    Usual,
}

/// Replaces a file, by way of one with the extension `new`. Returns it with the position at its end.
pub fn replace(path: &Path, bytes: &[u8], readers: Readers) -> io::Result<File> {
    let temporary = path.with_extension("new");
    replace_with(&SystemFiles, path, &temporary, || {
        let mut file = create(&temporary, readers)?;
        file.write_all(bytes)?;
        file.sync_all()?;
        Ok(file)
    })
}

/// Creates or truncates a file.
pub fn create(path: &Path, readers: Readers) -> io::Result<File> {
    let mode = match readers {
        Readers::Owner => 0o600,
        Readers::Usual => 0o666,
    };
    let mut options = File::options();
    options.write(true).create(true).truncate(true).mode(mode);
    options.open(path)
}

/// Replaces a file by `temporary` in the same directory, which `write` must create and sync.
pub fn replace_with<T>(
    files: &dyn Files,
    path: &Path,
    temporary: &Path,
    write: impl FnOnce() -> io::Result<T>,
) -> io::Result<T> {
    let renamed = write().and_then(|written| files.rename(temporary, path).map(|()| written));
    // This frees the space, which matters on a full disk. If it fails, the next attempt overwrites the file.
    let written = renamed.inspect_err(|_| drop(files.remove(temporary)))?;
    let directory = path.parent().filter(|it| !it.as_os_str().is_empty());
    files.sync_directory(directory.unwrap_or(Path::new(".")))?;
    Ok(written)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_failed_write_leaves_the_old_file_and_no_other() {
        let directory = tempfile::tempdir().unwrap();
        let [path, temporary] = ["file", "begun"].map(|name| directory.path().join(name));
        let file = replace(&path, b"old", Readers::Owner).unwrap();
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o077, 0);
        let replaced = replace_with(&SystemFiles, &path, &temporary, || {
            fs::write(&temporary, "ne")?;
            Err::<(), _>(io::ErrorKind::StorageFull.into())
        });
        assert_eq!(replaced.unwrap_err().kind(), io::ErrorKind::StorageFull);
        assert_eq!(fs::read(&path).unwrap(), b"old");
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
    }
}
