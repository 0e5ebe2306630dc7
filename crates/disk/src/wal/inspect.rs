//! Read-only inspection of a log, for tools.

use std::path::{Path, PathBuf};

use super::directory::{self, DirectoryLock};
use super::error::OpenError;
use super::files::SystemFiles;
use super::last_run::LastRun;
use super::offset::LogOffset;
use super::record;
use super::recovery::{Lease, Request, SegmentReader, TornTail};
use super::segment::SegmentHeader;

/// Contents of a log directory.
#[derive(Debug)]
pub struct Inspection {
    /// The id of the log.
    pub log_id: u128,
    /// Whether a process has it open; then its newest records may look torn, and segments may change
    /// while they are read.
    pub in_use: bool,
    /// Readable segments, oldest first: all of them, or those before the damage.
    pub segments: Vec<SegmentReader>,
    /// Segments that are older than where replay starts.
    pub older: Vec<PathBuf>,
    /// Segments after the end of the log, prepared for use.
    pub prepared: Vec<PathBuf>,
    /// End of the log, or the error that opening it would return.
    pub end: Result<LogOffset, OpenError>,
    /// Torn tail that opening the log would cut.
    pub torn_tail: Option<TornTail>,
}

/// Reads a log from `start` (as [`super::Log::open`] would), changing nothing and without its lock.
///
/// # Errors
///
/// If the directory holds no log or can't be read. Damaged records are reported in [`Inspection::end`] instead.
pub fn inspect(directory: &Path, start: LogOffset) -> Result<Inspection, OpenError> {
    let in_use = DirectoryLock::is_held(directory)?;
    let log_id = match super::Format::read(directory)?.map(|it| it.log_id) {
        Some(id) => id,
        None => {
            let id = id_of_segments(&directory::list(&SystemFiles, directory)?.segments);
            id.ok_or_else(|| OpenError::NotALog {
                path: directory.to_owned(),
                reason: "there is neither a FORMAT file nor a segment".to_owned(),
            })?
        }
    };
    // This is read before the segments, since a log in use grows.
    let last_run = LastRun::here(directory, log_id)?;
    let listing = directory::list(&SystemFiles, directory)?;
    let first = start.segment().max(1);
    let older = listing
        .segments
        .iter()
        .filter(|(number, _)| *number < first);
    let older = older.map(|(_, path)| path.clone()).collect();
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
    let (segments, end) = request.analyse(&listing.segments);
    let (end, torn_tail, prepared) = match end {
        Ok(end) => (Ok(end.offset), end.torn_tail, end.unused),
        Err(error) => (Err(error), None, Vec::new()),
    };
    let prepared = prepared.into_iter().map(|(_, path)| path).collect();
    Ok(Inspection {
        log_id,
        in_use,
        segments,
        older,
        prepared,
        end,
        torn_tail,
    })
}

/// Returns the log id from the first readable segment header.
pub(crate) fn id_of_segments(segments: &[(u32, PathBuf)]) -> Option<u128> {
    segments.iter().find_map(|(_, path)| {
        let mut bytes = [0; super::segment::SEGMENT_HEADER_BYTES as usize];
        let mut file = std::fs::File::open(path).ok()?;
        std::io::Read::read_exact(&mut file, &mut bytes).ok()?;
        SegmentHeader::decode(&bytes)
            .ok()
            .map(|header| header.log_id)
    })
}
