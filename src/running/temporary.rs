//! The temporary directory of an ephemeral node.

use std::fs::{self, DirBuilder, File};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::{env, io};

use coterie_config::Config;

const PREFIX: &str = "coterie-ephemeral-";
const DATA: &str = "data";

/// A private directory that is locked while it is in use, and removed when it is dropped.
pub struct Temporary {
    path: PathBuf,
    /// A process that removes the directory when this one has ended, even by `kill -9`.
    remover: Option<Child>,
    _lock: File,
}

impl Temporary {
    /// Gives the settings of the server program a temporary directory, if it is to be ephemeral.
    pub fn for_server(config: &mut Config) -> io::Result<Option<Self>> {
        if !config.ephemeral && !config.implies_ephemeral() {
            return Ok(None);
        }
        let mut temporary = Temporary::create(&env::temp_dir())?;
        match spawn_remover(&temporary.path) {
            Ok(remover) => temporary.remover = Some(remover),
            Err(error) => {
                tracing::warn!(%error, "can't run /bin/sh: after a kill, the temporary directory stays until the next start");
            }
        }
        config.make_ephemeral(temporary.data());
        tracing::info!(directory = ?config.dir, "this server is ephemeral: its data ends with it");
        Ok(Some(temporary))
    }

    /// Creates a directory in `parent`, and removes those that killed processes have left there.
    pub(crate) fn create(parent: &Path) -> io::Result<Self> {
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
        Ok(Temporary {
            path,
            remover: None,
            _lock: lock,
        })
    }

    /// Returns the path for the node's data directory.
    pub(crate) fn data(&self) -> PathBuf {
        self.path.join(DATA)
    }
}

impl Drop for Temporary {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.path) {
            tracing::warn!(path = ?self.path, %error, "can't remove the directory of an ephemeral node");
        }
        if let Some(remover) = &mut self.remover {
            // This closes its input, which ends it.
            let _ = remover.wait();
        }
    }
}

/// Starts a shell that removes a directory at the end of its input, a pipe that only this process has open.
fn spawn_remover(path: &Path) -> io::Result<Child> {
    Command::new("/bin/sh")
        .args([
            "-c",
            r#"read -r line; exec rm -rf -- "$1""#,
            "coterie-remover",
        ])
        .arg(path)
        // Test fixtures kill a server's process group, and all processes that have inherited its environment.
        .process_group(0)
        .env_clear()
        .envs(env::var_os("PATH").map(|it| ("PATH", it)))
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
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
