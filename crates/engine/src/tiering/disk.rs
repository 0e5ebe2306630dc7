//! Disk space for value files: their size, and how much they may still grow.

use std::io;
use std::sync::atomic::Ordering::Relaxed;

use coterie_disk::tier::{Address, FILE_BYTES_MAX, FileId, Writer};
use coterie_store::Entry;

use super::{Spilled, Tiering};
use crate::Engine;
use crate::space::SEGMENTS_AHEAD;

/// Number of files whose space only garbage collection may use.
const RESERVED_FILES: u64 = 2;
/// A file has about one part in this many of all values, so that space comes back in small steps.
const FILE_FRACTION: u64 = 128;
/// Smallest size of a file under a low `disk-tier-max-size`.
const FILE_BYTES_LEAST: u64 = 64 << 10;

/// The file that values are appended to.
#[derive(Default)]
pub(super) struct Output {
    /// With the size of its files.
    writer: Option<(Writer, u64)>,
    last_file: FileId,
}

impl Output {
    pub fn writer(&mut self, tiering: &Tiering) -> &mut Writer {
        let wanted = tiering.file_bytes();
        (self.writer).take_if(|(_, bytes)| wanted >= *bytes * 2 || wanted <= *bytes / 2);
        let begin = || (tiering.tier.writer(wanted as u32), wanted);
        &mut self.writer.get_or_insert_with(begin).0
    }

    /// Returns whether an append has reached another file than the one before.
    pub(crate) fn is_new_file(&mut self, addresses: &[Address]) -> bool {
        let file = addresses.last().map_or(self.last_file, |it| it.file);
        std::mem::replace(&mut self.last_file, file) != file
    }

    pub fn close(&mut self) {
        if let Some((writer, _)) = &mut self.writer {
            writer.close();
        }
    }
}

/// Returns by how much `bytes` exceeds `taken`.
fn excess(bytes: u64, taken: u64) -> i64 {
    // Leaves room to add a reserve to "no limit".
    bytes.min(1 << 62).cast_signed() - taken.cast_signed()
}

impl Tiering {
    fn disk_bytes(&self) -> u64 {
        self.tier.files().iter().map(|it| u64::from(it.bytes)).sum()
    }

    /// Returns the size of new files.
    pub(super) fn file_bytes(&self) -> u64 {
        let least = self.settings().file_bytes_min.min(self.cap() / 32);
        let bytes = (self.disk_bytes() / FILE_FRACTION).max(least);
        bytes.clamp(FILE_BYTES_LEAST, FILE_BYTES_MAX.into())
    }

    /// Returns the space that only garbage collection may use.
    pub(super) fn reserve(&self) -> u64 {
        RESERVED_FILES * self.file_bytes()
    }

    fn cap(&self) -> u64 {
        match self.settings().disk_bytes {
            0 => u64::MAX,
            bytes => bytes,
        }
    }

    /// Returns the bytes that `disk-tier-max-size` leaves for spilling.
    pub(super) fn room_below_cap(&self) -> i64 {
        excess(self.cap(), self.disk_bytes() + self.reserve())
    }

    /// Notes that values can't be written.
    pub fn note_full(&self, error: &io::Error) -> Spilled {
        self.evictable_bytes.store(self.file_bytes(), Relaxed);
        if !self.is_full.swap(true, Relaxed) {
            tracing::warn!(%error, "values can't be moved to disk; maxmemory-policy applies");
        }
        Spilled::Stuck
    }

    /// Notes that an entry is being evicted. A cold one frees almost no memory, but garbage collection can turn it into room
    /// for spilling. After about a file of these, writers therefore wait for that instead of evicting more.
    pub(crate) fn note_evicted(&self, entry: &Entry) {
        if !self.is_full() {
            return;
        }
        let cold = entry.value_bytes().saturating_sub(entry.allocated_bytes()) as u64;
        let take = |left: u64| Some(left.saturating_sub(cold));
        if cold > 0
            && self
                .evictable_bytes
                .try_update(Relaxed, Relaxed, take)
                .is_ok_and(|left| left <= cold)
        {
            self.pressure.set_stuck(None);
            self.spiller_waker().wake();
        }
    }
}

impl Engine {
    /// Returns the bytes that may be spilled; negative if reserves are in use. Asks the file system.
    pub(super) fn room_for_values(&self) -> i64 {
        self.room_on_disk().min(self.tiering.room_below_cap())
    }

    fn room_on_disk(&self) -> i64 {
        let in_store = excess(self.free_in_store(), self.tiering.reserve());
        in_store.min(self.room_beside_log())
    }

    fn room_beside_log(&self) -> i64 {
        // Deletes need the WAL, which must not need a checkpoint for each segment.
        let for_log = SEGMENTS_AHEAD * u64::from(self.segment_bytes);
        // Memory fills up once spilling stops. Larger checkpoints must not take the space of the WAL and of garbage collection.
        let limit = self.tiering.settings().memory_bytes;
        let growth = self.checkpoints.expected.growth_until(limit);
        excess(
            self.free_beside_log(),
            for_log + growth + self.tiering.reserve(),
        )
    }

    /// Returns the bytes that garbage collection can use. If that is unknown, a write itself reports a full disk.
    pub(super) fn free_for_values(&self) -> u64 {
        self.free_beside_log().min(self.free_in_store())
    }

    fn free_in_store(&self) -> u64 {
        self.tiering.tier.free_bytes().unwrap_or(u64::MAX)
    }

    /// Returns the bytes that can be used without stopping the WAL or the next checkpoint. This limits local files even on
    /// another mount, since mounts can share a pool.
    fn free_beside_log(&self) -> u64 {
        if self.tiering.local_files.is_none() {
            return u64::MAX;
        }
        let free = self.log.give_back().and_then(|()| self.log.headroom());
        free.unwrap_or(u64::MAX)
    }

    /// Returns whether the WAL has segments that a checkpoint would free, and values need their space.
    pub(super) fn needs_log_space(&self) -> bool {
        self.tiering.pressure.is_high()
            && self.checkpoints.status().log_start.segment() < self.log.appended().segment()
            && self.room_beside_log() <= 0
    }

    /// Returns whether values are about to run out of the space that they share with the WAL.
    pub(crate) fn is_tier_short_of_space(&self) -> bool {
        self.tiering.is_on() && self.room_beside_log() < 2 * self.tiering.reserve().cast_signed()
    }

    /// Works for space on a full disk. Returns whether some is coming, so that writers should wait for it.
    pub(super) fn reclaims_space(&self) -> bool {
        let tiering = &self.tiering;
        // A checkpoint that ends meanwhile frees its files too late for this step.
        let checkpoint = tiering.retired.lock().succeeded;
        let has_collected = self.collect_some().unwrap_or(false);
        let gets_checkpoint = tiering.wants_checkpoint()
            && tiering.gets_checkpoints.load(Relaxed)
            && !self.holds_checkpoints()
            && self.checkpoints.status().last_error.is_none();
        let got_checkpoint = tiering.retired.lock().succeeded != checkpoint;
        has_collected || gets_checkpoint || got_checkpoint || self.room_for_values() > 0
    }
}
