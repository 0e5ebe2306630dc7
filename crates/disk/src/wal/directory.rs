//! The files in a log's directory, and handling of the small ones: the lock and the boot id.
//!
//! | file                        |                                                             |
//! |-----------------------------|-------------------------------------------------------------|
//! | `LOCK`                      | locked (`flock`) by the owner, holds its process id         |
//! | `FORMAT`                    | text: format version and log id (`format.rs`)               |
//! | `UNTIMED`                   | text: where and when the records of formats before 9 end    |
//! | `BOOT`                      | id of the machine's boot in which the log was last opened   |
//! | `REACHED`                   | how far the log went, and if it is clean (`reached.rs`)     |
//! | `LOSS`                      | why records may be missing (`loss.rs`)                      |
//! | `SYNC-FAILED`               | empty: the last run had a failed sync (`last_run.rs`)       |
//! | `segment-<20 digits>.log`   | the segments                                                |
//! | `free-<20 digits>.log`      | old segments to recycle                                     |
//! | `hot-<20 digits>.tmp`       | copy of a hot segment, or its former file (`hot.rs`)        |
//! | `prepare.tmp`               | a segment that is being prepared                            |
//! | `reserve.tmp`               | reserved disk space (`reserve.rs`)                          |

use std::fs;
use std::io::{Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use super::durable::replace_with;
use super::error::OpenError;
use super::files::{Files, write_all_at};

const LOCK_NAME: &str = "LOCK";
pub(crate) const FORMAT_NAME: &str = "FORMAT";
const BOOT_NAME: &str = "BOOT";
/// The small text files are read up to this many bytes.
const TEXT_LIMIT: u64 = 4096;

/// The lock of a log directory; released on drop, and by the operating system when the process dies.
#[derive(Debug)]
pub struct DirectoryLock {
    file: fs::File,
}

impl Drop for DirectoryLock {
    fn drop(&mut self) {
        // Closing the file is not enough: a child process that was just forked has it open until it calls `exec`. If
        // unlocking fails, closing has to suffice.
        let _ = self.file.unlock();
    }
}

impl DirectoryLock {
    pub fn acquire(directory: &Path) -> Result<Self, OpenError> {
        let path = directory.join(LOCK_NAME);
        let mut options = fs::OpenOptions::new();
        let mut file = options
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(&path)
            .map_err(OpenError::io("opening", &path))?;
        match file.try_lock() {
            Ok(()) => {}
            Err(fs::TryLockError::WouldBlock) => {
                let pid = owner(&mut file);
                return Err(OpenError::Locked { path, pid });
            }
            Err(fs::TryLockError::Error(source)) => {
                return Err(OpenError::Io {
                    action: "locking",
                    path,
                    source,
                });
            }
        }
        let written = file
            .set_len(0)
            .and_then(|()| file.seek(SeekFrom::Start(0)))
            .and_then(|_| writeln!(file, "{}", std::process::id()));
        written.map_err(OpenError::io("writing", &path))?;
        Ok(Self { file })
    }

    /// Whether a process holds the lock. Does not keep the lock.
    pub(crate) fn is_held(directory: &Path) -> Result<bool, OpenError> {
        let path = directory.join(LOCK_NAME);
        let file = match fs::File::open(&path) {
            Ok(file) => file,
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => return Ok(false),
            Err(e) => return Err(OpenError::io("opening", &path)(e)),
        };
        match file.try_lock_shared() {
            Ok(()) => Ok(false),
            Err(fs::TryLockError::WouldBlock) => Ok(true),
            Err(fs::TryLockError::Error(source)) => Err(OpenError::Io {
                action: "locking",
                path,
                source,
            }),
        }
    }
}

/// Returns whether no log was ever created in a directory.
pub fn is_unused(directory: &Path) -> bool {
    let is_ours = |entry: fs::DirEntry| {
        let name = entry.file_name();
        name == FORMAT_NAME || name.as_encoded_bytes().starts_with(b"segment-")
    };
    match fs::read_dir(directory) {
        Ok(entries) => !entries.flatten().any(is_ours),
        Err(error) => error.kind() == std::io::ErrorKind::NotFound,
    }
}

fn owner(file: &mut fs::File) -> Option<u32> {
    let mut text = String::new();
    file.take(TEXT_LIMIT).read_to_string(&mut text).ok()?;
    text.trim().parse().ok()
}

pub(crate) fn read_text(path: &Path) -> std::io::Result<Option<String>> {
    let mut bytes = Vec::new();
    match fs::File::open(path) {
        Ok(file) => file.take(TEXT_LIMIT).read_to_end(&mut bytes)?,
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(e),
    };
    Ok(Some(String::from_utf8_lossy(&bytes).into_owned()))
}

/// Replaces a small file atomically and durably.
pub fn replace(
    files: &dyn Files,
    directory: &Path,
    name: &str,
    text: &str,
) -> Result<(), OpenError> {
    let temporary = directory.join(format!("{name}.tmp"));
    let path = directory.join(name);
    let write = || {
        let file = files.create(&temporary)?;
        write_all_at(&*file, text.as_bytes(), 0)?;
        file.sync()
    };
    replace_with(files, &path, &temporary, write).map_err(OpenError::io("writing", &path))
}

/// Removes a small file durably, if it is there.
pub(crate) fn remove(files: &dyn Files, directory: &Path, name: &str) -> Result<(), OpenError> {
    let path = directory.join(name);
    match files.remove(&path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        removed => removed
            .and_then(|()| files.sync_directory(directory))
            .map_err(OpenError::io("removing", &path)),
    }
}

/// Returns the id of the boot in which the log was last opened; `None` if unknown.
pub(crate) fn read_boot(directory: &Path) -> Option<String> {
    let text = read_text(&directory.join(BOOT_NAME)).ok()??;
    Some(text.trim().to_owned()).filter(|text| !text.is_empty())
}

pub(crate) fn write_boot(files: &dyn Files, directory: &Path, boot: &str) -> Result<(), OpenError> {
    replace(files, directory, BOOT_NAME, &format!("{boot}\n"))
}

/// The segments of a directory by number, and its other files of interest.
#[derive(Debug, Default)]
pub(crate) struct Listing {
    pub(crate) segments: Vec<(u32, PathBuf)>,
    pub(crate) free: Vec<PathBuf>,
    pub(crate) temporary: Vec<PathBuf>,
}

pub(crate) fn list(files: &dyn Files, directory: &Path) -> Result<Listing, OpenError> {
    let mut listing = Listing::default();
    for name in files
        .list(directory)
        .map_err(OpenError::io("listing", directory))?
    {
        let path = directory.join(&name);
        if let Some(number) = super::segment::parse_segment_name(&name) {
            listing.segments.push((number, path));
        } else if name.starts_with("free-") && name.ends_with(".log") {
            listing.free.push(path);
        } else if name == super::segment::PREPARED_NAME
            || super::segment::is_hot_name(&path)
            || name == super::reserve::RESERVE_NAME
            || super::checkpoint::is_temporary(&name)
        {
            listing.temporary.push(path);
        }
    }
    listing.segments.sort_unstable();
    listing.free.sort_unstable();
    Ok(listing)
}
