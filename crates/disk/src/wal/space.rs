//! Free disk space, and whether overwriting a file takes new space (copy-on-write).
//!
//! Where files can share blocks (clones, snapshots), overwriting a shared block takes a new one, although the file was
//! allocated before. If the disk is full, a store into a mapped page then raises SIGBUS, which kills the process, while
//! a write returns an error. A clone can be made at any time, for example by `cp` in a backup; so what counts is
//! whether the file system supports clones.

use std::io;
use std::path::Path;

use rustix::fs::statvfs;

use super::error::NoRoom;
use super::log::Log;
use super::shared::Shared;

/// Size of a file system, and what this process may still use of it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Space {
    /// In bytes.
    pub total: u64,
    /// In bytes.
    pub free: u64,
}

pub(super) fn space(directory: &Path) -> io::Result<Space> {
    let answer = statvfs(directory)?;
    if answer.f_blocks == 0 {
        // There is no limit, or none is reported: ramfs and some FUSE file systems.
        return Ok(Space {
            total: u64::MAX,
            free: u64::MAX,
        });
    }
    let bytes = |blocks: u64| blocks.saturating_mul(answer.f_frsize);
    Ok(Space {
        total: bytes(answer.f_blocks),
        free: bytes(answer.f_bavail),
    })
}

/// A segment takes at most one part in this many of the file system, since the current one and the next always exist.
const SEGMENT_FRACTION: u64 = 32;
/// Segments are not made smaller than this for a small disk, only if the caller asks for it.
const LEAST_FITTED: u32 = 1 << 20;

/// Returns the size of segments: `wanted`, or less on a small disk, so that the log has more than a few of them there.
pub(super) fn fit_segments(wanted: u32, space: io::Result<Space>) -> u32 {
    let most = space.map_or(u64::MAX, |space| space.total / SEGMENT_FRACTION);
    let most = u32::try_from(most).unwrap_or(u32::MAX);
    wanted.min(most.max(LEAST_FITTED)) & !7
}

/// Returns the number of bytes that the log must leave free on the file system.
pub type KeptFree = Box<dyn Fn() -> u64 + Send + Sync>;

impl Log {
    /// Limits the growth of the log: from now on this much must stay free for the next checkpoint, which allows old
    /// segments to be removed. The callback runs on the log's own threads.
    pub fn keep_free(&self, bytes: KeptFree) {
        *self.shared().kept_free.lock() = bytes;
    }

    /// Sets whether a quarter of the last segment is kept for deletes. No other program can take that space.
    pub fn keep_room_for_deletes(&self, is_kept: bool) {
        let mut tail = self.shared().tail.lock();
        tail.kept_for_deletes = if is_kept { self.segment_bytes() / 4 } else { 0 };
        tail.publish_room(&self.shared().marks);
    }

    /// Like [`Log::room`] for a record that only deletes keys.
    pub fn room_for_deletes(&self, bytes: usize) -> Result<(), NoRoom> {
        match self.room(bytes) {
            Err(_) if (bytes as u64) < self.shared().tail.lock().certain_room(0) => Ok(()),
            room => room,
        }
    }

    /// Returns the free bytes of the file system, including those in recycled segments. Does I/O.
    ///
    /// # Errors
    ///
    /// An error from the file system.
    pub fn free_bytes(&self) -> io::Result<u64> {
        self.shared().available()
    }

    /// Returns the size and the free space of the file system. Does I/O.
    pub fn space(&self) -> io::Result<Space> {
        self.shared().files.space(&self.shared().directory)
    }

    /// Returns the bytes that can be used up before the log gets no more segments. Does I/O.
    pub fn headroom(&self) -> io::Result<u64> {
        let needed = self.shared().needed_for(self.segment_bytes());
        Ok(self.free_bytes()?.saturating_sub(needed))
    }

    /// Removes recycled segments until as much space is free as [`Log::keep_free`] demands. Does I/O.
    ///
    /// # Errors
    ///
    /// An error from the file system.
    pub fn give_back(&self) -> io::Result<()> {
        let shared = self.shared();
        while !shared.leaves_enough()? {
            let Some(path) = shared.take_free() else {
                break;
            };
            shared.files.remove(&path)?;
        }
        Ok(())
    }

    /// Waits until a segment could not be prepared for lack of space.
    pub async fn wait_until_short(&self) {
        self.shared().short.notified().await;
    }

    /// Returns the size of segments in use, in bytes.
    pub fn segment_bytes(&self) -> u32 {
        self.shared().segment_bytes
    }
}

impl Shared {
    /// Whether at least as much space is free as must be kept free.
    pub(super) fn leaves_enough(&self) -> io::Result<bool> {
        let space = self.files.space(&self.directory)?;
        Ok(space.free >= (self.kept_free.lock())())
    }

    /// Whether the log may use another segment, recycled or new. The space includes what the next checkpoint may grow
    /// by, as it gets larger with the data written to this segment and to the current one.
    pub(super) fn may_grow_by(&self, capacity: u32) -> io::Result<bool> {
        Ok(self.available()? >= self.needed_for(capacity))
    }

    fn needed_for(&self, capacity: u32) -> u64 {
        let kept = (self.kept_free.lock())();
        let taken = u64::from(capacity) + 2 * u64::from(self.segment_bytes);
        kept.saturating_add(taken)
    }

    /// Returns the bytes that are free or in recycled segments.
    fn available(&self) -> io::Result<u64> {
        let recycled = self.catalog.lock().recyclable();
        let space = self.files.space(&self.directory)?;
        let recycled = recycled * u64::from(self.segment_bytes);
        Ok(space.free.saturating_add(recycled))
    }
}
