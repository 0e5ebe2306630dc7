//! Retention of old segments: those that are held are not removed, and those that are being read are not overwritten.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use super::log::Log;
use super::offset::LogOffset;
use super::segment::{SEGMENT_HEADER_BYTES, free_name, segment_name};
use super::shared::Shared;

/// Holds and open readers, which keep segments from being removed or recycled.
pub(crate) struct Retention {
    /// Number of the oldest segment that was not given up for removal.
    oldest: u32,
    next: u64,
    /// Offset of each hold: nothing at or after any of these is removed.
    holds: BTreeMap<u64, LogOffset>,
    /// Segment that each reader has open: it may be unlinked, but not overwritten.
    open: BTreeMap<u64, u32>,
}

impl Retention {
    pub(crate) fn new(oldest: u32) -> Self {
        Self {
            oldest,
            next: 0,
            holds: BTreeMap::new(),
            open: BTreeMap::new(),
        }
    }

    fn next(&mut self) -> u64 {
        self.next += 1;
        self.next
    }

    /// Returns the id for a new reader.
    pub(crate) fn reader(&mut self) -> u64 {
        self.next()
    }

    /// Returns the start of the oldest segment that was not given up.
    pub(crate) fn oldest(&self) -> LogOffset {
        LogOffset::new(self.oldest, SEGMENT_HEADER_BYTES)
    }

    /// Gives up the segments before `segment` that are not held. Returns the first segment that must stay.
    pub(crate) fn give_up(&mut self, segment: u32) -> u32 {
        let held = self.holds.values().min().map(|offset| offset.segment());
        let limit = held.map_or(segment, |held| held.min(segment));
        self.oldest = self.oldest.max(limit);
        limit
    }

    /// Returns the first segment that is held or being read.
    pub(crate) fn first_needed(&self) -> Option<u32> {
        let held = self.holds.values().map(|offset| offset.segment());
        held.chain(self.open.values().copied()).min()
    }

    /// Whether a reader has this segment open. Readers can't open a segment that was given up.
    pub(crate) fn is_open(&self, segment: u32) -> bool {
        self.open.values().any(|&open| open == segment)
    }

    /// Records that a reader opens this segment and closes its previous one; returns `false` if the segment was given
    /// up.
    pub(crate) fn open(&mut self, reader: u64, segment: u32) -> bool {
        let kept = segment >= self.oldest;
        if kept {
            self.open.insert(reader, segment);
        }
        kept
    }

    pub(crate) fn close(&mut self, reader: u64) {
        self.open.remove(&reader);
    }
}

/// Keeps the log from an offset on from being removed, until it is dropped. Created by [`Log::hold`].
pub struct Hold {
    shared: Arc<Shared>,
    id: u64,
}

impl Hold {
    /// Moves the hold to `offset`. Segments that were already removed don't come back.
    pub fn set(&self, offset: LogOffset) {
        self.shared.retention.lock().holds.insert(self.id, offset);
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.shared.retention.lock().holds.remove(&self.id);
    }
}

impl Log {
    /// Keeps [`Log::remove_before`] from removing segments that hold anything at or after `offset`. Segments that were
    /// removed before don't come back: [`Log::tail`] tells whether they are still there.
    pub fn hold(&self, offset: LogOffset) -> Hold {
        let shared = self.shared().clone();
        let id = {
            let mut retention = shared.retention.lock();
            let id = retention.next();
            retention.holds.insert(id, offset);
            id
        };
        Hold { shared, id }
    }

    /// Removes the segments before `offset`, which a checkpoint covers, and keeps some of them for reuse. Segments that
    /// are not durable yet or that are held ([`Log::hold`]) stay. Returns the number of removed segments. Does I/O.
    ///
    /// # Errors
    ///
    /// An error from the file system; some segments may have been removed by then.
    pub fn remove_before(&self, offset: LogOffset) -> io::Result<usize> {
        let shared = self.shared();
        let limit = offset.segment().min(shared.marks.durable().segment());
        // The catalog is not locked during I/O, since the log's threads and `INFO` need it.
        let _one_at_a_time = shared.removal.lock();
        let limit = shared.retention.lock().give_up(limit);
        let old: Vec<_> = (shared.catalog.lock().segments)
            .range(..limit)
            .map(|(&n, &bytes)| (n, bytes))
            .collect();
        for &(number, bytes) in &old {
            let path = shared.directory.join(segment_name(number));
            // A segment that is still being read may be unlinked, but not overwritten.
            let read = self.readers.strong_count() > 0 || shared.retention.lock().is_open(number);
            let reusable = bytes == shared.segment_bytes && !read;
            let is_wanted = shared.catalog.lock().wants_free();
            if reusable && is_wanted && shared.leaves_enough().unwrap_or(true) {
                let free = shared.directory.join(free_name(number));
                shared.files.rename(&path, &free)?;
                shared.catalog.lock().segments.remove(&number);
                // Nothing may overwrite it while a power loss can bring its old name back.
                if let Err(error) = shared.files.sync_directory(&shared.directory) {
                    return shared.files.remove(&free).and(Err(error));
                }
                shared.catalog.lock().free.push_back(free);
            } else {
                shared.files.remove(&path)?;
                shared.catalog.lock().segments.remove(&number);
            }
        }
        if !old.is_empty() {
            shared.files.sync_directory(&shared.directory)?;
            // The preparer may have waited for space.
            shared.prepare.notify_one();
        }
        Ok(old.len())
    }

    /// Returns the start of the latest full segments that have this many bytes together, or of all.
    pub fn start_of_last(&self, mut bytes: u64) -> LogOffset {
        let catalog = self.shared().catalog.lock();
        let first = catalog
            .segments
            .range(..self.appended().segment())
            .rfind(|(_, size)| {
                bytes = bytes.saturating_sub(u64::from(**size));
                bytes == 0
            });
        LogOffset::new(first.map_or(0, |(number, _)| *number), 0)
    }

    /// Returns the start of the oldest segment that is kept.
    pub fn oldest(&self) -> LogOffset {
        self.shared().retention.lock().oldest()
    }
}
