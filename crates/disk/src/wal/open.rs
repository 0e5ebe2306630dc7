//! Opening a log: lock, format, recovery, and the first segment.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use coterie_base::cluster_version::ClusterVersion;

use super::catalog::Catalog;
use super::directory::{self, DirectoryLock, Listing};
use super::error::OpenError;
use super::files::{File, Files, fill_with_zeros};
use super::format::{Format, note_untimed};
use super::last_run::{LastRun, SYNCING, forget_failed_sync, note_failed_sync};
use super::log::Log;
use super::loss::Loss;
use super::offset::LogOffset;
use super::options::{Durability, MAX_SEGMENT_BYTES, MIN_SEGMENT_BYTES, Options};
use super::reached::Reached;
use super::record;
use super::recovery::{End, Lease, Recovery, Request};
use super::segment::{
    PREPARED_NAME, SEAL_BYTES, SEGMENT_HEADER_BYTES, Segment, Workshop, segment_name,
};
use super::shared::Parts;
use super::space::fit_segments;
use super::tail::{Limits, Tail};
use super::witness::Witness;

/// Upper limit of the room reserved for records that other threads append at the same time.
const MARGIN_BYTES: u32 = 1 << 20;

impl Log {
    /// Opens the log in `options.directory`, or creates it.
    ///
    /// `start` is the offset at which replay starts according to the newest checkpoint, or [`LogOffset::ZERO`] without
    /// one. All records from there on are verified, a torn tail is cut, and the returned [`Recovery`] reads the
    /// records. Segments before `start` stay until [`Log::remove_before`].
    ///
    /// # Errors
    ///
    /// See [`OpenError`]; none of these errors loses data.
    pub fn open(options: Options, start: LogOffset) -> Result<(Log, Recovery), OpenError> {
        let directory = options.directory.clone();
        let files = options.files.clone();
        files
            .create_directory(&directory)
            .map_err(OpenError::io("creating", &directory))?;
        let wanted = options
            .segment_bytes
            .clamp(MIN_SEGMENT_BYTES, MAX_SEGMENT_BYTES);
        let segment_bytes = fit_segments(wanted, files.space(&directory));
        let lock = DirectoryLock::acquire(&directory)?;
        let mut format = identify(&options, start)?;
        let log_id = format.log_id;
        let listing = directory::list(&*files, &directory)?;
        remove_temporary(&*files, &directory, &listing)?;
        let memory = options.shared_memory.as_deref();
        let witness = memory.map(|memory| Witness::of(memory, &directory, log_id));
        let last_run = LastRun::of(&directory, options.boot.as_deref(), witness.as_ref())?;
        let takes_space = files.takes_space_again(
            &directory.join(directory::FORMAT_NAME),
            &directory.join(PREPARED_NAME),
        );
        let seed = record::seed(log_id);
        let lease = Lease::new(());
        let readers = Arc::downgrade(&lease);
        let recovery = Opening {
            files: &*files,
            directory: &directory,
            segment_bytes,
            takes_space,
            workshop: Workshop {
                files: &*files,
                directory: &directory,
                log_id,
                durability: options.durability,
                is_hot: false,
            },
            last_run: &last_run,
            lease,
            seed,
        }
        .run(&listing, start)
        .inspect_err(|error| {
            if matches!(error, OpenError::Io { action, .. } if *action == SYNCING) {
                note_failed_sync(&*files, &directory, witness.as_ref());
            }
        })?;
        let (end, is_clean) = (
            recovery.recovery.end,
            options.durability == Durability::Always,
        );
        let found = last_run.loss(&directory, end);
        // The note comes first, since the next steps overwrite what it follows from.
        let loss = note_loss(&options, found)?;
        let reached = Reached::open(&*files, &directory, end, is_clean, witness.as_ref())?;
        let reached = Arc::new(reached);
        note_untimed(&*files, &directory, end)?;
        take_over(&options, &mut format)?;
        let margin = MARGIN_BYTES.min(segment_bytes / 8) & !7;
        let limits = Limits {
            segment_bytes,
            pending_bytes: options.pending_bytes,
            margin,
            takes_space,
        };
        let Opened {
            recovery,
            current,
            spare,
            segments,
        } = recovery;
        let tail = Tail::new(
            seed,
            limits,
            recovery.end,
            current.map(Arc::new),
            spare.map(Arc::new),
            reached.clone(),
        );
        let free = free_segments(&*files, &listing, segment_bytes, options.recycled_segments);
        let catalog = Catalog {
            segments,
            free: free.into(),
            free_limit: options.recycled_segments,
            hot: Vec::new(),
        };
        let parts = Parts {
            directory: directory.clone(),
            files,
            format,
            seed,
            segment_bytes,
            margin,
            takes_space,
            checked_from: start,
            tail,
            reached,
            witness,
            is_witnessed: last_run.is_witnessed(),
            loss,
            durability: options.durability,
            catalog,
            on_sync_failure: options.on_sync_failure,
        };
        let log = Log::start(parts, readers, lock)
            .map_err(OpenError::io("starting the threads of", &directory))?;
        Ok((log, recovery))
    }
}

/// Removes the files that the previous run had not finished with.
fn remove_temporary(
    files: &dyn Files,
    directory: &Path,
    listing: &Listing,
) -> Result<(), OpenError> {
    if !listing.temporary.is_empty() {
        // A power loss must not give the name of a segment back to its hot file, which was never synced.
        let synced = files.sync_directory(directory);
        synced.map_err(OpenError::io("syncing", directory))?;
    }
    let remove = |path: &PathBuf| files.remove(path).map_err(OpenError::io("removing", path));
    listing.temporary.iter().try_for_each(remove)
}

/// Returns why records may be missing, and makes sure that later starts know it too.
fn note_loss(options: &Options, found: Option<(Loss, &str)>) -> Result<Option<Loss>, OpenError> {
    let (files, directory) = (&*options.files, &options.directory);
    let mut loss = Loss::read(directory)?;
    if let Some((found, reason)) = found
        && loss < Some(found)
    {
        tracing::warn!("the write-ahead log may lack its last acknowledged writes: {reason}");
        loss.insert(found).write(files, directory)?;
    }
    forget_failed_sync(files, directory)?;
    Ok(loss)
}

/// Marks a directory with the oldest format that this program writes, and with this boot of the machine.
fn take_over(options: &Options, format: &mut Format) -> Result<(), OpenError> {
    let (files, directory) = (&*options.files, &options.directory);
    format.raise(files, directory, ClusterVersion::OLDEST_WRITTEN)?;
    if let Some(boot) = &options.boot
        && directory::read_boot(directory).as_ref() != Some(boot)
    {
        directory::write_boot(files, directory, boot)?;
    }
    Ok(())
}

/// Reads `FORMAT`, or creates it with a new id if there is no log yet.
fn identify(options: &Options, start: LogOffset) -> Result<Format, OpenError> {
    let directory = &options.directory;
    if let Some(format) = Format::read(directory)? {
        return Ok(format);
    }
    let listing = directory::list(&*options.files, directory)?;
    if let Some((_, path)) = listing.segments.first() {
        let reason = "there are segments, but no FORMAT file; restore it, or repair the log \
                      with `coterie-ctl wal repair DIR`";
        return Err(OpenError::NotALog {
            path: path.clone(),
            reason: reason.to_owned(),
        });
    }
    if start != LogOffset::ZERO {
        return Err(OpenError::MissingSegment {
            segment: start.segment(),
            start,
            directory: directory.clone(),
        });
    }
    // The directory may be new too: its entry in the parent has to be durable.
    let parent = directory
        .parent()
        .filter(|parent| !parent.as_os_str().is_empty());
    let parent = parent.unwrap_or(Path::new("."));
    options
        .files
        .sync_directory(parent)
        .map_err(OpenError::io("syncing", parent))?;
    let id = options.log_id.unwrap_or_else(rand::random);
    let format = Format::new(id, ClusterVersion::NEWEST);
    format.write(&*options.files, directory)?;
    Ok(format)
}

/// Returns the old segments to recycle: at most `limit`, all of the right size. Removes the others.
fn free_segments(
    files: &dyn Files,
    listing: &Listing,
    segment_bytes: u32,
    limit: usize,
) -> Vec<PathBuf> {
    let mut free = Vec::new();
    for path in &listing.free {
        let size = files.open_for_reading(path).and_then(|file| file.size());
        if free.len() < limit && size.is_ok_and(|size| size == u64::from(segment_bytes)) {
            free.push(path.clone());
        } else if let Err(error) = files.remove(path) {
            tracing::warn!(%error, path = %path.display(), "can't remove an old segment");
        }
    }
    free
}

struct Opening<'a> {
    files: &'a dyn Files,
    directory: &'a Path,
    segment_bytes: u32,
    takes_space: bool,
    workshop: Workshop<'a>,
    last_run: &'a LastRun,
    lease: Lease,
    seed: u32,
}

struct Opened {
    recovery: Recovery,
    current: Option<Segment>,
    spare: Option<Segment>,
    segments: std::collections::BTreeMap<u32, u32>,
}

impl Opening<'_> {
    fn run(self, listing: &Listing, start: LogOffset) -> Result<Opened, OpenError> {
        self.last_run.sync(self.files, listing)?;
        let reached = self.last_run.reached();
        let is_new = listing.segments.is_empty() && start.max(reached) == LogOffset::ZERO;
        let (readers, end) = if is_new {
            let offset = LogOffset::new(1, SEGMENT_HEADER_BYTES);
            (
                Vec::new(),
                End {
                    offset,
                    torn_tail: None,
                    unused: Vec::new(),
                },
            )
        } else {
            let request = Request {
                files: self.files,
                directory: self.directory,
                log_id: self.workshop.log_id,
                seed: self.seed,
                start,
                has_lost_cache: self.last_run.has_lost_cache(),
                reached,
                lease: self.lease.clone(),
            };
            let (readers, end) = request.analyse(&listing.segments);
            (readers, end?)
        };
        let mut segments = std::collections::BTreeMap::new();
        for (number, path) in &listing.segments {
            if end.unused.iter().all(|(unused, _)| unused != number) {
                let file = self.files.open_for_reading(path);
                let size = file.and_then(|file| file.size());
                let size = size.map_err(OpenError::io("reading the size of", path))?;
                segments.insert(*number, u32::try_from(size).unwrap_or(u32::MAX));
            }
        }
        let current = self.current(&end, segments.contains_key(&end.offset.segment()))?;
        segments.insert(current.number, current.capacity);
        let spare = self.spare(&end)?;
        segments.extend(spare.as_ref().map(|spare| (spare.number, spare.capacity)));
        let recovery = Recovery {
            segments: readers,
            end: end.offset,
            torn_tail: end.torn_tail,
        };
        Ok(Opened {
            recovery,
            current: Some(current),
            spare,
            segments,
        })
    }

    /// Opens or creates the segment in which appending continues, and cuts a torn tail.
    fn current(&self, end: &End, exists: bool) -> Result<Segment, OpenError> {
        let number = end.offset.segment();
        let path = self.directory.join(segment_name(number));
        let least = end
            .offset
            .position()
            .saturating_add(SEAL_BYTES)
            .next_multiple_of(8);
        let capacity = self.segment_bytes.max(least);
        let io = |action| OpenError::io(action, &path);
        if !exists {
            let made = match self.takes_space || self.workshop.durability == Durability::Always {
                true => self.workshop.fill(capacity),
                // Zeros would take most of the start's time.
                false => self.workshop.allocate(capacity),
            };
            return made
                .and_then(|file| self.workshop.finish(number, file, false))
                .map_err(io("preparing"));
        }
        let file = self.files.open(&path).map_err(io("opening"))?;
        self.cut(&*file, end, capacity)
            .map_err(io("truncating the torn tail of"))?;
        Segment::open(number, file).map_err(io("mapping"))
    }

    /// Overwrites the torn tail with zeros and extends the file to `capacity`.
    fn cut(&self, file: &dyn File, end: &End, capacity: u32) -> std::io::Result<()> {
        let size = file.size()?;
        if let Some(torn) = &end.torn_tail {
            let from = u64::from(end.offset.position());
            let to = (from + torn.bytes).min(size);
            tracing::warn!(
                offset = %torn.offset,
                bytes = torn.bytes,
                reason = %torn.reason,
                "truncated a torn tail of the write-ahead log"
            );
            fill_with_zeros(file, from, to)?;
        }
        if size < u64::from(capacity) {
            fill_with_zeros(file, size, u64::from(capacity))?;
        }
        Ok(())
    }

    /// Returns the next segment if it was already prepared, and removes all others after the end of the log.
    fn spare(&self, end: &End) -> Result<Option<Segment>, OpenError> {
        let clean = end
            .torn_tail
            .as_ref()
            .is_none_or(|torn| torn.later_records == 0);
        let mut spare = None;
        let mut removed = false;
        for (number, path) in &end.unused {
            if *number == end.offset.segment() {
                continue;
            }
            if clean && *number == end.offset.segment() + 1 {
                spare = self.reuse(*number, path);
                if spare.is_some() {
                    continue;
                }
            }
            self.files
                .remove(path)
                .map_err(OpenError::io("removing", path))?;
            removed = true;
        }
        if removed {
            let synced = self.files.sync_directory(self.directory);
            synced.map_err(OpenError::io("syncing", self.directory))?;
        }
        Ok(spare)
    }

    fn reuse(&self, number: u32, path: &Path) -> Option<Segment> {
        let file = self.files.open(path).ok()?;
        if file.size().ok()? < u64::from(self.segment_bytes) {
            return None;
        }
        let map = file.map_for_reading(SEGMENT_HEADER_BYTES as usize).ok()?;
        let header = super::segment::SegmentHeader::decode(&map).ok()?;
        let ours = header.number == number && header.log_id == self.workshop.log_id;
        if ours {
            Segment::open(number, file).ok()
        } else {
            None
        }
    }
}
