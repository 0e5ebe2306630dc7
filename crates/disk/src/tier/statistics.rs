//! Counters of the reads and writes of value files.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use coterie_base::histogram::Histogram;

use super::cache::Loaded;
use super::files::Tier;
use super::read::ReadError;

#[derive(Default)]
pub(super) struct Counters {
    read_bytes: AtomicU64,
    read_errors: AtomicU64,
    damaged_reads: AtomicU64,
    read_nanoseconds: AtomicU64,
    read_durations: Histogram,
    pub pool_reads: AtomicU64,
    pub written_bytes: AtomicU64,
    pub dictionaries: AtomicU64,
}

impl Counters {
    pub fn count_read(&self, outcome: &Result<Loaded, ReadError>, duration: Duration) {
        match outcome {
            Ok(loaded) => self
                .read_bytes
                .fetch_add(loaded.address().size.into(), Relaxed),
            Err(ReadError::Damaged(_)) => self.damaged_reads.fetch_add(1, Relaxed),
            Err(ReadError::Io(..)) => self.read_errors.fetch_add(1, Relaxed),
            Err(ReadError::Removed(_)) => return,
        };
        let nanoseconds = duration.as_nanos() as u64;
        self.read_nanoseconds.fetch_add(nanoseconds, Relaxed);
        self.read_durations.record(nanoseconds);
    }
}

/// The files at the moment, and counts since the start.
#[derive(Clone, Default, Debug)]
pub struct Statistics {
    pub files: u64,
    pub file_bytes: u64,
    /// Values that were not in the cache. Scans don't count.
    pub reads: u64,
    pub read_bytes: u64,
    pub read_errors: u64,
    pub damaged_reads: u64,
    /// Asynchronous reads that needed another thread.
    pub pool_reads: u64,
    /// Total duration of the reads, with queueing and decompression.
    pub read_micros: u64,
    /// Includes relocated records, headers and padding.
    pub written_bytes: u64,
    pub dictionaries: u64,
    read_durations: Vec<(u64, u64)>,
}

impl Statistics {
    /// Returns the duration that this fraction of the reads did not exceed.
    pub fn read_micros_at(&self, quantile: f64) -> u64 {
        Histogram::percentile_of(&self.read_durations, quantile * 100.0).div_ceil(1000)
    }
}

impl Tier {
    pub fn statistics(&self) -> Statistics {
        let (files, counters) = (self.files(), &self.counters);
        let read_durations = counters.read_durations.counts();
        Statistics {
            files: files.len() as u64,
            file_bytes: files.iter().map(|file| u64::from(file.bytes)).sum(),
            reads: read_durations.iter().map(|(_, count)| count).sum(),
            read_bytes: counters.read_bytes.load(Relaxed),
            read_errors: counters.read_errors.load(Relaxed),
            damaged_reads: counters.damaged_reads.load(Relaxed),
            pool_reads: counters.pool_reads.load(Relaxed),
            read_micros: counters.read_nanoseconds.load(Relaxed) / 1000,
            written_bytes: counters.written_bytes.load(Relaxed),
            dictionaries: counters.dictionaries.load(Relaxed),
            read_durations,
        }
    }
}
