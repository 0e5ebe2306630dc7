//! Lets a very fast log go round in the same few files, whose pages stay in the page cache.
//!
//! For each new page of a mapped file, the kernel allocates, zeroes, writes back and frees it, which costs several times
//! as much as filling it. So a full *hot* segment is not synced. It is copied to another file by direct I/O, that file is
//! synced, and the two exchange their names. The hot file is then recycled with its pages as they are.
//!
//! Either file has all records under the segment's name, so a crash at any point leaves an ordinary log.

use std::io;
use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use coterie_base::test_hooks::Limit;

use super::files::{DIRECT_ALIGNMENT, File};
use super::options::Durability;
use super::segment::{SEGMENT_HEADER_BYTES, Segment, hot_name, segment_name};
use super::shared::Shared;

/// Segments are hot after one was filled within this time, so that they are full before `everysec` syncs them.
const FILLED_WITHIN: Duration = Duration::from_millis(500);
/// They are not after more syncs than this: each would write a whole huge page.
const SYNCS_MAX: u64 = 2;
/// A smaller segment is not worth the additional syncs. Debug builds take any, so that tests with faults get here.
const SEGMENT_BYTES_MIN: Limit =
    Limit::new(if cfg!(debug_assertions) { 0 } else { 16 << 20 }).in_unit_tests(0);
/// Number of files that go round: the current segment, the spare, and those that wait for their copy or for reuse. When all
/// are in use, writers wait for the disk.
pub(super) const HOT_FILES: u32 = 4;
/// Bytes that are copied with one write, and mapped meanwhile.
const PIECE_BYTES: u32 = 4 << 20;

impl Shared {
    /// Returns whether the next segment is to be hot, after one that took this time and this many syncs.
    pub(super) fn is_hot(&self, time: Duration, syncs: u64) -> bool {
        time < FILLED_WITHIN
            && syncs <= SYNCS_MAX
            && self.durability() != Durability::Always
            && self.segment_bytes as usize >= SEGMENT_BYTES_MIN.get()
            && (self.segment_bytes as usize).is_multiple_of(DIRECT_ALIGNMENT)
            && self.may_bypass_cache()
    }

    /// Makes a full hot segment durable: as a copy, or else in place. All its records must be in its file, and it must not
    /// have been replaced before. Earlier segments must be durable: a power loss may leave the copy under the name of a free
    /// file, whose records would be valid again if the log was cut before them.
    pub(super) fn replace_by_copy(&self, segment: &Segment) -> io::Result<()> {
        if !self.has_direct_io.load(Relaxed) || !self.may_grow_by(segment.capacity).unwrap_or(true)
        {
            return segment.sync();
        }
        let other = self.directory.join(hot_name(segment.number));
        let copied = self.copy(segment, &other);
        // Reports a failed writeback of any of its pages, after which the copy may have read old bytes from the disk.
        segment.sync_before(SEGMENT_HEADER_BYTES)?;
        let own = self.directory.join(segment_name(segment.number));
        let replaced = copied
            .and_then(|()| self.files.exchange(&own, &other))
            .and_then(|()| self.files.sync_directory(&self.directory));
        match replaced {
            Ok(()) if self.keep(segment, &other) => return Ok(()),
            Ok(()) => {}
            Err(error) => {
                tracing::warn!(%error, "can't copy a segment; syncing it in place");
                if let io::ErrorKind::Unsupported | io::ErrorKind::InvalidInput = error.kind() {
                    self.has_direct_io.store(false, Relaxed);
                }
                // If the names were exchanged, both files are durable after this.
                segment.sync()?;
            }
        }
        // Otherwise the next start removes it.
        let _ = self.files.remove(&other);
        Ok(())
    }

    #[allow(unsafe_code)]
    fn copy(&self, segment: &Segment, path: &Path) -> io::Result<()> {
        let file = self.file_for_copy(path)?;
        for start in (0..segment.capacity).step_by(PIECE_BYTES as usize) {
            let piece = start..segment.capacity.min(start + PIECE_BYTES);
            // SAFETY: the segment is full and written, and is not recycled before this function returns.
            file.write_direct(unsafe { segment.bytes(piece.clone()) }, start.into())?;
            segment.release(piece);
        }
        file.sync()
    }

    fn file_for_copy(&self, path: &Path) -> io::Result<Box<dyn File>> {
        let old = self.catalog.lock().free.pop_front();
        if old.is_some_and(|old| self.files.rename(&old, path).is_ok()) {
            return self.files.open(path);
        }
        let file = self.files.create(path)?;
        file.allocate(self.segment_bytes.into())?;
        Ok(file)
    }

    /// Keeps the former file of a segment to be recycled; returns `false` if it is being read or not needed.
    fn keep(&self, segment: &Segment, path: &Path) -> bool {
        // A reader that comes later opens the copy.
        let is_read = segment.is_inspected() || self.retention.lock().is_open(segment.number);
        let mut catalog = self.catalog.lock();
        let is_kept = !is_read && catalog.hot.len() < HOT_FILES as usize - 2;
        catalog.hot.extend(is_kept.then(|| path.to_owned()));
        is_kept
    }

    /// Removes the hot files that wait for reuse.
    pub(super) fn remove_hot_files(&self) {
        let paths = std::mem::take(&mut self.catalog.lock().hot);
        for path in paths {
            // Otherwise the next start removes it.
            let _ = self.files.remove(&path);
        }
    }
}
