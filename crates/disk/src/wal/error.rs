//! Errors of opening a log and of appending to it.

use std::io;
use std::path::{Path, PathBuf};

use super::offset::LogOffset;

/// Error from opening a log. The log is unchanged, except that a torn tail may already have been cut.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// A file operation failed.
    #[error("{action} {}: {source}", path.display())]
    Io {
        /// Operation that failed, such as `opening`.
        action: &'static str,
        /// File or directory of the operation.
        path: PathBuf,
        /// Error from the operating system.
        source: io::Error,
    },
    /// The directory can't be written.
    #[error(
        "{} can't be written ({source}); the write-ahead log needs a directory that this user can write",
        path.display()
    )]
    NotWritable {
        /// The directory or file.
        path: PathBuf,
        /// Error from the operating system.
        source: io::Error,
    },
    /// Another process has the log open.
    #[error(
        "{} is in use by process {}; only one process can open a data directory",
        path.display(),
        pid.map_or_else(|| "(unknown)".to_owned(), |pid| pid.to_string())
    )]
    Locked {
        /// The lock file.
        path: PathBuf,
        /// Id of the process that holds the lock, if the lock file has it.
        pid: Option<u32>,
    },
    /// The log was written by a newer version of the software.
    #[error(
        "{} has format version {found}, this program knows versions up to {supported}; \
         start the newer version that wrote it",
        path.display()
    )]
    NewerFormat {
        /// The version found.
        found: u32,
        /// The newest version this program reads.
        supported: u32,
        /// File that contains the version.
        path: PathBuf,
    },
    /// A file that describes the log is damaged or belongs to something else.
    #[error("{}: {reason}", path.display())]
    NotALog {
        /// The file.
        path: PathBuf,
        /// Description of the problem.
        reason: String,
    },
    /// A segment that replay needs is missing.
    #[error(
        "segment {segment} is missing in {}, but replay from {start} needs it; put the file back, or a checkpoint \
         that doesn't need it, or discard everything from there with `coterie-ctl wal repair DIR`",
        directory.display()
    )]
    MissingSegment {
        /// The number of the segment.
        segment: u32,
        /// Offset at which replay starts.
        start: LogOffset,
        /// The directory of the log.
        directory: PathBuf,
    },
    /// The log ends before a place that it had reached.
    #[error(
        "the write-ahead log in {} is damaged: it ends at {end}, but had reached {reached}. A segment was \
         truncated, overwritten or removed; restore it, or accept the loss with `coterie-ctl wal repair DIR`",
        directory.display()
    )]
    Truncated {
        /// The directory of the log.
        directory: PathBuf,
        /// End of its valid records.
        end: LogOffset,
        /// End of the records that it had.
        reached: LogOffset,
    },
    /// An invalid record is followed by valid ones: the log is damaged in the middle.
    #[error(
        "{} is damaged at byte {} (log offset {offset}): {reason}, but valid records follow at {later}. Nothing was \
         dropped. `coterie-ctl wal check DIR` shows the extent; restore the file, or discard everything from \
         {offset} with `coterie-ctl wal repair DIR` (it keeps the discarded data in a .removed file)",
        segment.display(), offset.position()
    )]
    Corrupt {
        /// The file.
        segment: PathBuf,
        /// Offset of the invalid record.
        offset: LogOffset,
        /// Description of the problem.
        reason: String,
        /// The first valid record after it.
        later: LogOffset,
    },
}

impl OpenError {
    /// Wraps a failed file operation, recognising the errors of a directory that can't be written.
    pub(crate) fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self + use<> {
        let path = path.to_owned();
        move |source| match source.kind() {
            io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => {
                Self::NotWritable { path, source }
            }
            _ => Self::Io {
                action,
                path,
                source,
            },
        }
    }
}

/// Reason why a record can't be appended now.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NoRoom {
    /// Room is being prepared: wait for `Log::room_watch`, after `Log::make_room` for a large record.
    #[error("the write-ahead log is allocating space")]
    Preparing,
    /// Room can't be prepared, for example because the disk is full. The log retries in the background, and
    /// `Log::room_watch` signals when there is room.
    #[error("the write-ahead log can't grow: {0}")]
    Failed(String),
    /// The payload is larger than `MAX_PAYLOAD`.
    #[error("a record of {bytes} bytes is larger than the write-ahead log allows")]
    TooLarge {
        /// Size of the payload that room was requested for.
        bytes: usize,
    },
}
