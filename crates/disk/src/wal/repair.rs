//! Repair of a damaged directory: gives up damaged checkpoints, and the log from its damage on, so that the rest can be
//! used. What is given up is kept in files that end in `.removed`, and the next start is told of it ([`Loss::Repair`]).

use std::fmt;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use coterie_base::cluster_version::ClusterVersion;

use super::checkpoint::{Checkpoint, CheckpointError};
use super::directory::{self, DirectoryLock};
use super::error::OpenError;
use super::files::{Files, SystemFiles, fill_with_zeros, write_all_at};
use super::format::Format;
use super::inspect::id_of_segments;
use super::last_run::LastRun;
use super::loss::Loss;
use super::offset::LogOffset;
use super::reached::REACHED_NAME;
use super::record::{self, Draft};
use super::recovery::{Lease, Request};
use super::scan::scan;
use super::segment::{SEGMENT_HEADER_BYTES, SegmentHeader, segment_name};

/// Why a repair failed. It can be repeated.
#[derive(Debug, thiserror::Error)]
pub enum RepairError {
    /// The log can't be read or changed.
    #[error(transparent)]
    Log(#[from] OpenError),
    /// A checkpoint can't be read, although it may be sound.
    #[error(transparent)]
    Checkpoint(#[from] CheckpointError),
}

/// A change made by a repair.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RepairStep {
    /// The missing `FORMAT` file was written.
    FormatWritten,
    /// The damaged header of a segment was rewritten; no record was lost by that.
    HeaderWritten {
        /// The file.
        segment: PathBuf,
    },
    /// The log was cut.
    Cut {
        /// The file.
        segment: PathBuf,
        /// Offset of the cut.
        offset: LogOffset,
        /// Number of bytes cut from this file.
        bytes: u64,
        /// File that holds the cut bytes.
        kept: PathBuf,
    },
    /// A damaged checkpoint, or a segment that is of no use any more, was renamed.
    Moved {
        /// Old path of the file.
        file: PathBuf,
        /// New path of the file.
        kept: PathBuf,
    },
    /// Everything from this offset on was given up.
    Ended(LogOffset),
}

impl fmt::Display for RepairStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::FormatWritten => write!(f, "wrote the missing FORMAT file"),
            Self::HeaderWritten { segment } => {
                write!(f, "rewrote the header of {}", segment.display())
            }
            Self::Cut {
                segment,
                offset,
                bytes,
                kept,
            } => {
                let (segment, kept) = (segment.display(), kept.display());
                write!(
                    f,
                    "cut {bytes} bytes from {segment} at log offset {offset}, kept in {kept}"
                )
            }
            Self::Moved { file, kept } => {
                write!(f, "moved {} to {}", file.display(), kept.display())
            }
            Self::Ended(offset) => write!(f, "the log ends at {offset} now"),
        }
    }
}

/// Makes a damaged directory usable again: it goes on from its newest sound checkpoint, with the log up to the first
/// invalid record. Returns the changes made; none if all is sound. A torn tail is left to [`super::Log::open`].
///
/// # Errors
///
/// If the log is in use, the directory holds no log or one of a newer format, or a file can't be written.
pub fn repair(directory: &Path) -> Result<Vec<RepairStep>, RepairError> {
    let _lock = DirectoryLock::acquire(directory)?;
    let mut steps = Vec::new();
    let log_id = identify(directory, &mut steps)?;
    let start = sound_checkpoint(directory, &mut steps)?;
    let last_run = LastRun::here(directory, log_id)?;
    let request = Request {
        files: &SystemFiles,
        directory,
        log_id,
        seed: record::seed(log_id),
        start,
        has_lost_cache: last_run.has_lost_cache(),
        reached: last_run.reached(),
        lease: Lease::new(()),
    };
    let listing = directory::list(&SystemFiles, directory)?;
    let Some(end) = find_damage(&request, &listing.segments, &mut steps)? else {
        return Ok(steps);
    };
    note_loss(directory, Loss::Repair)?;
    // Numbers of segments are used again, so their old records would be valid.
    for path in &listing.free {
        SystemFiles
            .remove(path)
            .map_err(OpenError::io("removing", path))?;
    }
    cut(directory, end, &listing.segments, &mut steps)?;
    let path = directory.join(segment_name(end.segment()));
    fill_up_to(&path, end, log_id).map_err(OpenError::io("writing", &path))?;
    write_header(&path, end.segment(), log_id)?;
    directory::remove(&SystemFiles, directory, REACHED_NAME)?;
    steps.push(RepairStep::Ended(end));
    Ok(steps)
}

/// Returns the id of the log. Writes `FORMAT` if it is missing.
fn identify(directory: &Path, steps: &mut Vec<RepairStep>) -> Result<u128, OpenError> {
    if let Some(format) = Format::read(directory)? {
        return Ok(format.log_id);
    }
    let listing = directory::list(&SystemFiles, directory)?;
    let id = id_of_segments(&listing.segments).ok_or_else(|| OpenError::NotALog {
        path: directory.to_owned(),
        reason: "there is neither a FORMAT file nor a segment".to_owned(),
    })?;
    Format::new(id, ClusterVersion::OLDEST_WRITTEN).write(&SystemFiles, directory)?;
    steps.push(RepairStep::FormatWritten);
    Ok(id)
}

/// Has the next start take a directory for repaired, because data outside its log is about to be given up.
pub fn note_repair(directory: &Path) -> Result<(), OpenError> {
    note_unopened(directory, Loss::Repair)
}

/// Has the next start take a directory for a copy, unless a worse loss is noted already.
pub fn note_copy(directory: &Path) -> Result<(), OpenError> {
    note_unopened(directory, Loss::Copy)
}

fn note_unopened(directory: &Path, loss: Loss) -> Result<(), OpenError> {
    let _lock = DirectoryLock::acquire(directory)?;
    identify(directory, &mut Vec::new())?;
    note_loss(
        directory,
        Loss::read(directory)?.map_or(loss, |it| it.max(loss)),
    )
}

/// Notes a loss before it happens. Older programs would overlook the note, so the format keeps them out.
fn note_loss(directory: &Path, loss: Loss) -> Result<(), OpenError> {
    if let Some(format) = Format::read(directory)? {
        format.raise_unopened(&SystemFiles, directory)?;
    }
    loss.write(&SystemFiles, directory)
}

/// Moves checkpoints away until the newest one is sound. Returns where replay starts then.
fn sound_checkpoint(
    directory: &Path,
    steps: &mut Vec<RepairStep>,
) -> Result<LogOffset, RepairError> {
    for path in Checkpoint::list(directory)?.iter().rev() {
        match Checkpoint::open(path).and_then(|it| it.verify().map(|_| it.log_start())) {
            Err(CheckpointError::Corrupt { .. } | CheckpointError::CorruptBlock { .. }) => {
                note_loss(directory, Loss::Repair)?;
                steps.push(move_away(path)?);
            }
            start => return Ok(start?),
        }
    }
    Ok(LogOffset::ZERO)
}

/// Returns where the log has to be cut; `None` if nowhere. Rewrites damaged headers on the way.
fn find_damage(
    request: &Request<'_>,
    segments: &[(u32, PathBuf)],
    steps: &mut Vec<RepairStep>,
) -> Result<Option<LogOffset>, OpenError> {
    let mut rewritten = None;
    loop {
        let (_, end) = request.analyse(segments);
        match end {
            Ok(_) => return Ok(None),
            Err(OpenError::Corrupt { offset, .. }) if offset.position() > 0 => {
                return Ok(Some(offset));
            }
            Err(OpenError::Corrupt {
                segment, offset, ..
            }) if rewritten < Some(offset) => {
                steps.push(write_header(&segment, offset.segment(), request.log_id)?);
                rewritten = Some(offset);
            }
            Err(OpenError::Truncated { end, .. }) => return Ok(Some(end)),
            Err(OpenError::MissingSegment { segment, start, .. }) => {
                return Ok(Some(
                    start.max(LogOffset::new(segment, SEGMENT_HEADER_BYTES)),
                ));
            }
            Err(error) => return Err(error),
        }
    }
}

/// Makes a segment readable up to `end`, and creates it if it is missing. Recovery does not need what lies before a
/// checkpoint, but readers of the log must get past it.
fn fill_up_to(path: &Path, end: LogOffset, log_id: u128) -> io::Result<()> {
    let file = match path.try_exists()? {
        true => SystemFiles.open(path)?,
        false => SystemFiles.create(path)?,
    };
    let seed = record::seed(log_id);
    let valid = scan(seed, end.segment(), &fs::read(path)?, SEGMENT_HEADER_BYTES).end;
    let hole = end.position().saturating_sub(valid) as usize;
    if let Some(length) = hole.checked_sub(record::HEADER_BYTES) {
        let zeros = vec![0; length];
        let header = Draft::filler(seed, &zeros).place(LogOffset::new(end.segment(), valid));
        write_all_at(&*file, &[&header[..], &zeros].concat(), u64::from(valid))?;
    }
    file.sync()
}

pub fn move_away(path: &Path) -> Result<RepairStep, OpenError> {
    let kept = unused_name(path);
    SystemFiles
        .rename(path, &kept)
        .map_err(OpenError::io("renaming", path))?;
    Ok(RepairStep::Moved {
        file: path.to_owned(),
        kept,
    })
}

fn write_header(path: &Path, number: u32, log_id: u128) -> Result<RepairStep, OpenError> {
    // Whether the file was recycled is unknown. `true` is the safe choice: readers then expect old bytes in it.
    let header = SegmentHeader {
        number,
        log_id,
        recycled: true,
    };
    let write = || {
        let file = SystemFiles.open(path)?;
        write_all_at(&*file, &header.encode(), 0)?;
        file.sync()
    };
    write().map_err(OpenError::io("writing", path))?;
    Ok(RepairStep::HeaderWritten {
        segment: path.to_owned(),
    })
}

/// Cuts the log at `offset` and keeps the cut part. Starts with the last segment, so that an interrupted repair can be
/// repeated.
fn cut(
    directory: &Path,
    offset: LogOffset,
    segments: &[(u32, PathBuf)],
    steps: &mut Vec<RepairStep>,
) -> Result<(), OpenError> {
    let after = segments
        .iter()
        .filter(|(number, _)| *number > offset.segment());
    for (_, path) in after.rev() {
        steps.push(move_away(path)?);
    }
    SystemFiles
        .sync_directory(directory)
        .map_err(OpenError::io("syncing", directory))?;
    if let Some((_, path)) = segments
        .iter()
        .find(|(number, _)| *number == offset.segment())
    {
        let kept = unused_name(path);
        let bytes = cut_file(directory, path, offset.position(), &kept)
            .map_err(OpenError::io("cutting", path))?;
        steps.push(RepairStep::Cut {
            segment: path.to_owned(),
            offset,
            bytes,
            kept,
        });
    }
    Ok(())
}

fn cut_file(directory: &Path, path: &Path, position: u32, kept: &Path) -> io::Result<u64> {
    debug_assert!(position >= SEGMENT_HEADER_BYTES);
    let mut source = fs::File::open(path)?;
    let size = source.metadata()?.len();
    io::Seek::seek(&mut source, io::SeekFrom::Start(u64::from(position)))?;
    let mut copy = fs::File::create_new(kept)?;
    let bytes = io::copy(&mut source, &mut copy)?;
    copy.sync_all()?;
    SystemFiles.sync_directory(directory)?;
    let file = SystemFiles.open(path)?;
    fill_with_zeros(&*file, u64::from(position), size)?;
    Ok(bytes)
}

/// Returns `path` with the suffix `.removed`, and a number if that file exists.
fn unused_name(path: &Path) -> PathBuf {
    let name = |suffix: String| {
        let mut name = path.as_os_str().to_owned();
        name.push(suffix);
        PathBuf::from(name)
    };
    let numbered = (2..=u32::MAX).map(|n| format!(".removed.{n}"));
    std::iter::once(".removed".to_owned())
        .chain(numbered)
        .map(name)
        .find(|path| !path.exists())
        .unwrap_or_else(|| name(".removed".to_owned()))
}
