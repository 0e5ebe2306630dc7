//! Tracks which files the log has, and which of them wait for reuse.

use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;

/// Segment files of the log.
pub(crate) struct Catalog {
    /// Size of each segment in bytes, by its number.
    pub(crate) segments: BTreeMap<u32, u32>,
    /// Old segments of normal size that wait for reuse. The oldest goes first, or it might keep deleted values for ever.
    pub(crate) free: VecDeque<PathBuf>,
    pub(crate) free_limit: usize,
    /// Former files of hot segments that wait for reuse (`hot.rs`).
    pub(crate) hot: Vec<PathBuf>,
}

impl Catalog {
    /// Returns whether another old segment is to be kept for reuse.
    pub(crate) fn wants_free(&self) -> bool {
        self.free.len() < self.free_limit
    }

    /// Returns the number of files that wait for reuse.
    pub(crate) fn recyclable(&self) -> u64 {
        (self.free.len() + self.hot.len()) as u64
    }

    /// Returns the size of all files, given that of a normal segment.
    pub(crate) fn bytes(&self, segment_bytes: u32) -> u64 {
        let used: u64 = self.segments.values().copied().map(u64::from).sum();
        used + self.recyclable() * u64::from(segment_bytes)
    }
}
