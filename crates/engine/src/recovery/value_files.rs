//! Checks and repairs the value files in a data directory without a node, for `coterie-ctl wal`.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use coterie_disk::tier::{FileId, LocalFiles, Scanned, Tier, ValueStore};
use coterie_disk::wal::DirectoryLock;
use coterie_disk::wal::checkpoint::Checkpoint;

use crate::checkpoint::Manifest;
use crate::tiering::VALUES_FOLDER;

/// A value file that a checkpoint needs.
#[derive(Debug)]
pub struct ValueFile {
    /// The file.
    pub path: PathBuf,
    /// The length that it must have.
    pub bytes: u32,
    /// A description of its first damage.
    pub damage: Option<String>,
}

pub(crate) fn local_files(directory: &Path) -> LocalFiles {
    LocalFiles::new(directory.join(VALUES_FOLDER), 1)
}

/// Returns whether a data directory has any value file.
pub fn exist(directory: &Path) -> bool {
    local_files(directory)
        .list()
        .is_ok_and(|files| !files.is_empty())
}

/// Checks the lengths of a checkpoint's value files, and their records if `reads_values`. Changes nothing.
///
/// # Errors
/// The files can't be listed.
pub fn check(
    directory: &Path,
    checkpoint: &Checkpoint,
    reads_values: bool,
) -> io::Result<Vec<ValueFile>> {
    let manifest = Manifest::of(checkpoint)?;
    if !manifest.is_local {
        return Ok(Vec::new());
    }
    let local = Arc::new(local_files(directory));
    let tier = Tier::open(local.clone())?;
    let check = |(file, bytes)| {
        let path = local.path(file);
        let damage = match path.metadata().map(|it| it.len()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Some("the file is missing".to_owned())
            }
            Err(error) => Some(error.to_string()),
            Ok(found) if found < u64::from(bytes) => {
                Some(format!("it has {found} of {bytes} bytes"))
            }
            Ok(_) if reads_values => first_damage(&tier, file, bytes),
            Ok(_) => None,
        };
        ValueFile {
            path,
            bytes,
            damage,
        }
    };
    Ok(manifest.files.into_iter().map(check).collect())
}

/// Reads a file. Bytes behind its listed length may be torn by a crash, and are never used.
fn first_damage(tier: &Arc<Tier>, file: FileId, bytes: u32) -> Option<String> {
    tier.scan(file)?.find_map(|scanned| match scanned {
        Scanned::Damaged(at) if at.start < bytes => {
            Some(format!("no valid record at byte {}", at.start))
        }
        Scanned::Unreadable(at, error) if at.start < bytes => {
            Some(format!("{error} at byte {}", at.start))
        }
        _ => None,
    })
}

/// Follows [`coterie_disk::wal::repair`], and describes each change. Missing files are replaced by empty ones, so that the node
/// starts and reports their values as damaged. If `keeps_unlisted`, as after the loss of a checkpoint, the files that a start
/// would delete are renamed.
///
/// # Errors
/// The directory is in use, or can't be changed.
pub fn repair(directory: &Path, keeps_unlisted: bool) -> io::Result<Vec<String>> {
    let _lock = DirectoryLock::acquire(directory).map_err(io::Error::other)?;
    let latest = Checkpoint::open_latest(directory)?;
    let manifest = latest
        .as_ref()
        .map(Manifest::of)
        .transpose()?
        .unwrap_or_default();
    let (local, folder, mut steps) = (
        local_files(directory),
        directory.join(VALUES_FOLDER),
        Vec::new(),
    );
    if keeps_unlisted {
        steps.extend(move_unlisted(directory, &manifest)?);
    }
    for path in manifest.files.keys().map(|file| local.path(*file)) {
        if manifest.is_local && !path.try_exists()? {
            fs::create_dir_all(&folder)?;
            File::create_new(&path)?;
            steps.push(format!(
                "replaced the missing {} by an empty file: its values are damaged",
                path.display()
            ));
        }
    }
    if !steps.is_empty() {
        File::open(&folder)?.sync_all()?;
        File::open(directory)?.sync_all()?;
    }
    Ok(steps)
}

/// Renames the files that a manifest does not list, and describes each change.
pub(crate) fn move_unlisted(directory: &Path, manifest: &Manifest) -> io::Result<Vec<String>> {
    let (local, mut steps) = (local_files(directory), Vec::new());
    for (file, _) in local.list()? {
        if !manifest.files.contains_key(&file) {
            let kept = coterie_disk::wal::move_away(&local.path(file)).map_err(io::Error::other)?;
            steps.push(kept.to_string());
        }
    }
    if !steps.is_empty() {
        File::open(directory.join(VALUES_FOLDER))?.sync_all()?;
    }
    Ok(steps)
}
