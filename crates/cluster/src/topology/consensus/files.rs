//! Small files that are written atomically: as a whole or not at all.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use coterie_disk::wal::durable::{self, Readers};

/// Only the owner has access, since the agreement holds hashes of passwords and the secret of a link between regions.
const MODE: u32 = 0o600;

/// Gives that mode to a file that an earlier version may have created.
pub(super) fn make_private(file: &File) {
    // Some file systems have no modes, and the file may belong to another user.
    let _ = file.set_permissions(fs::Permissions::from_mode(MODE));
}

/// Returns the CRC-32 of the concatenated parts.
pub(super) fn checksum(parts: &[&[u8]]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    parts.iter().for_each(|part| hasher.update(part));
    hasher.finalize()
}

/// Replaces a file atomically, and returns the new one with the position at its end. After a crash or an error there is
/// either the old file or the new one.
pub(super) fn replace(path: &Path, bytes: &[u8]) -> io::Result<File> {
    durable::replace(path, bytes, Readers::Owner)
}

/// Reads a file, and syncs it before its content is relied on: the process that wrote it may have died before the sync.
pub(super) fn read_synced(path: &Path) -> io::Result<Vec<u8>> {
    let mut file = File::open(path)?;
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes)?;
    file.sync_all()?;
    sync_directory(path)?;
    Ok(bytes)
}

/// Syncs the directory that contains a path.
pub(super) fn sync_directory(path: &Path) -> io::Result<()> {
    match path.parent() {
        Some(parent) => File::open(parent)?.sync_all(),
        None => Ok(()),
    }
}

/// Replaces a file with `head`, a checksum and `body`.
pub(super) fn save(path: &Path, head: &[u8; 8], body: &[u8]) -> io::Result<()> {
    let mut bytes = Vec::with_capacity(head.len() + 4 + body.len());
    bytes.extend_from_slice(head);
    bytes.extend_from_slice(&checksum(&[body]).to_le_bytes());
    bytes.extend_from_slice(body);
    replace(path, &bytes)?;
    Ok(())
}

/// Reads what [`save`] wrote; `None` if there is no file.
pub(super) fn load(path: &Path, head: &[u8; 8]) -> io::Result<Option<Vec<u8>>> {
    let bytes = match read_synced(path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let body = (bytes.strip_prefix(head))
        .and_then(|rest| rest.split_first_chunk::<4>())
        .filter(|(sum, body)| checksum(&[body]) == u32::from_le_bytes(**sum))
        .map(|(_, body)| body.to_vec());
    match body {
        Some(body) => Ok(Some(body)),
        None => Err(unreadable(path)),
    }
}

/// Returns the error for a file with unexpected content.
pub(super) fn unreadable(path: &Path) -> io::Error {
    let message = format!(
        "{} is damaged or was written by another version",
        path.display()
    );
    io::Error::new(io::ErrorKind::InvalidData, message)
}
