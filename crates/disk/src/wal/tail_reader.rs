//! Reading the log while it is being written, for streams to other nodes.
//!
//! A record is where [`Log::append`] has put it: in the page cache, or in memory until the flusher has written it.
//! Everything before `Marks::stored` is read through a map of the reader's own, without a lock: nobody writes there any
//! more, and a segment that a reader has open is not recycled (see `retention.rs`). The rest is read from the buffers:
//! those that are being written are shared, those that still grow are copied in pieces of limited size.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::log::Log;
use super::offset::LogOffset;
use super::record::{self, Class, HEADER_BYTES, Record, ScannedRecord};
use super::segment::{SEGMENT_HEADER_BYTES, Segment, segment_name};
use super::shared::Shared;
use super::tail::{Chunk, Tail};

/// Number of bytes copied from a growing buffer at a time, unless one record is larger.
const COPIED_BYTES: usize = 256 << 10;
/// Largest copy buffer that is kept for reuse.
const KEPT_BYTES: usize = 4 << 20;
/// Pages are unmapped after this many bytes were read: otherwise they would count as memory of the process.
const UNMAPPED_BYTES: u32 = 1 << 20;

/// Reason why the log can't be read from an offset on.
#[derive(Debug, thiserror::Error)]
pub enum TailError {
    /// That part of the log was removed.
    #[error("the log before {oldest} was removed")]
    Removed {
        /// Start of the remaining log.
        oldest: LogOffset,
    },
    /// The offset is after the end of the log.
    #[error("the log ends at {end}")]
    Beyond {
        /// The end of the log.
        end: LogOffset,
    },
    /// No record starts at the offset: it was not the end of one, or the file is damaged.
    #[error("there is no valid record at {0}")]
    NoRecord(LogOffset),
    /// The file system failed.
    #[error("reading segment {segment}: {source}")]
    Io {
        /// The number of the segment.
        segment: u32,
        /// Error from the operating system.
        source: io::Error,
    },
}

impl Log {
    /// Reads records while the log is written, starting at `from`: the end of a record, [`Log::oldest`], or
    /// [`LogOffset::ZERO`] for the very first record.
    ///
    /// A reader does not keep segments from being removed: see [`Log::hold`]. It may outlive the log.
    ///
    /// # Errors
    ///
    /// [`TailError::Removed`] or [`TailError::Beyond`]. Whether `from` is the end of a record is checked only when the
    /// first record is read.
    pub fn tail(&self, from: LogOffset) -> Result<TailReader, TailError> {
        let shared = self.shared().clone();
        let first = LogOffset::new(1, SEGMENT_HEADER_BYTES);
        let start = LogOffset::new(from.segment(), SEGMENT_HEADER_BYTES);
        let position = from.max(start).max(first);
        let end = shared.tail.lock().end();
        if position > end {
            return Err(TailError::Beyond { end });
        }
        let mut retention = shared.retention.lock();
        if position < retention.oldest() {
            let oldest = retention.oldest();
            return Err(TailError::Removed { oldest });
        }
        let id = retention.reader();
        drop(retention);
        Ok(TailReader {
            shared,
            id,
            position,
            proven: false,
            backlog_end: end,
            open: None,
            copy: Vec::new(),
            limit: LogOffset::MAX,
        })
    }

    /// Waits until [`Log::appended`] is beyond this offset; returns `false` if the log stopped or was closed before.
    /// While nobody waits, this costs an appender only one check of a flag under the lock that it holds anyway.
    pub async fn wait_for_growth(&self, beyond: LogOffset) -> bool {
        let shared = self.shared();
        loop {
            let grown = shared.growth.notified();
            if let Some(mut tail) = self.lock_unless_large() {
                if shared.marks.appended() > beyond {
                    return true;
                }
                if tail.stopped.is_some() {
                    return false;
                }
                tail.wake_followers = true;
            } else if shared.marks.appended() > beyond {
                return true;
            }
            grown.await;
            // The appender wakes one task, which wakes the others: they most likely run on its thread, where waking
            // them is cheap.
            if shared.must_relay_growth.swap(false, Ordering::AcqRel) {
                shared.growth.notify_waiters();
            }
        }
    }
}

/// Reads the records of a log in order, also while more are appended. Created by [`Log::tail`].
pub struct TailReader {
    shared: Arc<Shared>,
    id: u64,
    position: LogOffset,
    /// Whether a record was read, so that the position is known to be the end of one.
    proven: bool,
    /// End of the log when the reader was made.
    backlog_end: LogOffset,
    open: Option<Open>,
    copy: Vec<u8>,
    /// Records that end after this are left for later.
    limit: LogOffset,
}

/// A segment, mapped.
struct Open {
    segment: Segment,
    /// End of the part that was read and unmapped.
    unmapped: u32,
}

/// Location of the next records.
enum Place {
    /// In the file, at least up to this offset.
    File(LogOffset),
    Shared(Arc<Chunk>),
    /// In the reader's copy.
    Copied,
}

impl TailReader {
    /// Returns the memory of its buffer.
    pub fn held_bytes(&self) -> usize {
        self.copy.capacity()
    }

    /// Returns the offset at which the next record is expected: at least the end of the last visited one.
    pub fn position(&self) -> LogOffset {
        self.position
    }

    /// Passes over the records up to the end of a later one, without waiting for an append.
    pub fn skip_to(&mut self, end: LogOffset) {
        debug_assert!(self.position <= end && end <= self.shared.marks.appended());
        self.position = end;
        // The map goes first, since the file may be overwritten once it is closed.
        if self.open.take().is_some() {
            self.shared.retention.lock().close(self.id);
        }
    }

    /// Calls `visit` for each record until it returns `false` or the end of the log is reached. Records need not be
    /// durable yet, nor even in the page cache: a crash may lose records that were visited here, and the next run may
    /// put others in their place (see [`Log::started_at`]). Returns [`TailReader::position`].
    ///
    /// No lock is held while visiting. Opening the next segment does I/O, and so does reading pages that have left the
    /// page cache.
    ///
    /// # Errors
    ///
    /// See [`TailError`]. Records visited before the error are not visited again.
    pub fn read(
        &mut self,
        mut visit: impl FnMut(&Record<'_>) -> bool,
    ) -> Result<LogOffset, TailError> {
        let mut more = true;
        // `appended` is read first: only records appended before that are certain to be before `stored`, or in a
        // buffer.
        while more && self.position < self.shared.marks.appended() {
            more = match self.locate()? {
                Place::File(limit) => self.read_file(limit, &mut visit)?,
                Place::Shared(chunk) => {
                    let skip = (self.position.position() - chunk.position) as usize;
                    self.walk(&chunk.bytes[skip..], &mut visit)?
                }
                Place::Copied => {
                    let mut copy = std::mem::take(&mut self.copy);
                    let walked = self.walk(&copy, &mut visit);
                    if copy.capacity() <= KEPT_BYTES {
                        copy.clear();
                        self.copy = copy;
                    }
                    walked?
                }
            };
        }
        Ok(self.position)
    }

    /// Like [`TailReader::read`], but leaves records for later that end after a limit.
    ///
    /// # Errors
    ///
    /// See [`TailError`].
    pub fn read_up_to(
        &mut self,
        limit: LogOffset,
        visit: impl FnMut(&Record<'_>) -> bool,
    ) -> Result<LogOffset, TailError> {
        self.limit = limit;
        let read = self.read(visit);
        self.limit = LogOffset::MAX;
        read
    }

    /// Finds the record at the position, which is before the end of the log.
    fn locate(&mut self) -> Result<Place, TailError> {
        let shared = self.shared.clone();
        let appended = shared.marks.appended();
        let in_files = shared.marks.stored().min(appended);
        if self.position < in_files {
            return Ok(Place::File(in_files));
        }
        let tail = shared.tail.lock();
        let in_files = shared.marks.stored().min(shared.marks.appended());
        if self.position < in_files {
            return Ok(Place::File(in_files));
        }
        if let Some(chunk) = tail.writing.iter().find(|c| c.contains(self.position)) {
            return Ok(Place::Shared(chunk.clone()));
        }
        self.copy_pending(&tail)
    }

    /// Copies records from the buffer that still grows.
    fn copy_pending(&mut self, tail: &Tail) -> Result<Place, TailError> {
        let chunk = tail.pending.iter().find(|c| c.contains(self.position));
        let chunk = chunk.ok_or(TailError::NoRecord(self.position))?;
        let bytes = &chunk.bytes[(self.position.position() - chunk.position) as usize..];
        let whole = record::padded(record::announced_length(bytes, 0));
        let length = bytes.len().min(whole.max(COPIED_BYTES));
        self.copy.clear();
        self.copy.extend_from_slice(&bytes[..length]);
        Ok(Place::Copied)
    }

    fn read_file(
        &mut self,
        limit: LogOffset,
        visit: &mut impl FnMut(&Record<'_>) -> bool,
    ) -> Result<bool, TailError> {
        let number = self.position.segment();
        let mut open = match self.open.take() {
            Some(open) if open.segment.number == number => open,
            _ => self.open_segment(number)?,
        };
        let range = self.position.position()..if limit.segment() == number {
            limit.position()
        } else {
            open.segment.capacity
        };
        if range.start > range.end {
            // A client that makes a backup can name any offset.
            return Err(TailError::NoRecord(self.position));
        }
        let walked = self.walk(written(&open.segment, range), visit);
        if self.position.segment() == number {
            let read = self.position.position();
            if read - open.unmapped >= UNMAPPED_BYTES {
                open.segment.release(open.unmapped..read);
                open.unmapped = read;
            }
            self.open = Some(open);
        }
        walked
    }

    fn open_segment(&self, number: u32) -> Result<Open, TailError> {
        let shared = &self.shared;
        let removed = || TailError::Removed {
            oldest: shared.retention.lock().oldest(),
        };
        if !shared.retention.lock().open(self.id, number) {
            return Err(removed());
        }
        let path = shared.directory.join(segment_name(number));
        let segment = shared
            .files
            .open(&path)
            .and_then(|file| Segment::open(number, file));
        match segment {
            Ok(segment) => Ok(Open {
                segment,
                unmapped: self.position.position(),
            }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Err(removed()),
            Err(source) => Err(TailError::Io {
                segment: number,
                source,
            }),
        }
    }

    /// Visits the complete records in `bytes`, which start at the position and are of one segment; `false`
    /// when told to stop. At least one record of any class must be there.
    fn walk(
        &mut self,
        mut bytes: &[u8],
        visit: &mut impl FnMut(&Record<'_>) -> bool,
    ) -> Result<bool, TailError> {
        let segment = self.position.segment();
        let mut walked = false;
        while bytes.len() >= HEADER_BYTES {
            let length = record::padded(record::announced_length(bytes, 0));
            if walked && length > bytes.len() {
                break;
            }
            let ScannedRecord { class, record, end } = self.entry(bytes)?;
            let next = match class {
                Class::Seal => LogOffset::new(segment + 1, SEGMENT_HEADER_BYTES),
                Class::Caller | Class::SyncMark => LogOffset::new(segment, end),
            };
            if next > self.limit {
                return Ok(false);
            }
            bytes = &bytes[length..];
            walked = true;
            self.proven = true;
            self.position = next;
            match class {
                Class::Seal => return Ok(true),
                Class::Caller if !visit(&record) => return Ok(false),
                Class::Caller | Class::SyncMark => {}
            }
        }
        if walked {
            Ok(true)
        } else {
            Err(TailError::NoRecord(self.position))
        }
    }

    /// Decodes the record at the start of `bytes`. Verifies its checksum if it is the first record read, or if that was
    /// not done lately in this process.
    fn entry<'a>(&self, bytes: &'a [u8]) -> Result<ScannedRecord<'a>, TailError> {
        // Older records may come from the disk, and damage must not reach a peer under a new checksum.
        let is_recent = self.position >= self.backlog_end
            && self.position.segment() >= self.shared.marks.appended().segment();
        let known = is_recent && self.proven && self.position >= self.shared.checked_from;
        let entry = if known {
            record::reread_at(self.position, bytes)
        } else {
            record::parse_at(self.shared.seed, self.position, bytes)
        };
        entry.map_err(|_| TailError::NoRecord(self.position))
    }
}

impl Drop for TailReader {
    fn drop(&mut self) {
        // Unmap first: after `close`, the file may be overwritten.
        self.open = None;
        self.shared.retention.lock().close(self.id);
    }
}

impl std::fmt::Debug for TailReader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TailReader")
            .field("position", &self.position)
            .finish_non_exhaustive()
    }
}

/// The bytes of a range that is before `Marks::stored`, or in a segment that was sealed before that.
#[allow(unsafe_code)]
fn written(segment: &Segment, range: Range<u32>) -> &[u8] {
    // SAFETY: nobody changes these bytes while the segment is open here: appending and flushing change bytes
    // only at or after `stored`, which was read after the end of the log, and a segment that is entered in
    // `Retention::open` is not recycled. No file of the log is truncated while it has its name.
    unsafe { segment.bytes(range) }
}
