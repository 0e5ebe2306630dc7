//! Scanning the bytes of a segment: where the valid records end, and whether more follow.

use super::offset::LogOffset;
use super::record::{self, ALIGNMENT, Class, Invalid, ScannedRecord};
use super::resident::{FileBytes, Passed};

const PAGE: usize = 4096;

/// Result of a scan from record to record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Scan {
    /// Number of the caller's records.
    pub(crate) records: u64,
    /// Total size of their payloads.
    pub(crate) payload_bytes: u64,
    /// The position after the last valid record.
    pub(crate) end: u32,
    /// Reason why there is no valid record at `end`; `None` if the segment ends there with a seal.
    pub(crate) stop: Option<Invalid>,
}

/// Scans the valid records from `from` on, and verifies each of them completely.
pub(crate) fn scan(seed: u32, segment: u32, bytes: &impl FileBytes, from: u32) -> Scan {
    let mut scan = Scan {
        records: 0,
        payload_bytes: 0,
        end: from,
        stop: None,
    };
    let mut passed = Passed::new(bytes, from as usize);
    loop {
        passed.reach(scan.end as usize);
        match record::parse(seed, segment, bytes, scan.end as usize) {
            Ok(entry) => {
                scan.end = entry.end;
                match entry.class {
                    Class::Caller => {
                        scan.records += 1;
                        scan.payload_bytes += entry.record.payload.len() as u64;
                    }
                    Class::Seal => return scan,
                    Class::SyncMark => {}
                }
            }
            Err(reason) => {
                scan.stop = Some(reason);
                return scan;
            }
        }
    }
}

/// Valid records found after an invalid one.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Later {
    /// Offset of the first one.
    pub(crate) first: Option<LogOffset>,
    /// Number of them, the log's own included.
    pub(crate) records: u64,
    /// The highest offset that one of them proves to have been synced.
    pub(crate) synced: LogOffset,
}

/// Searches every aligned position from `from` on for valid records.
///
/// Clients choose payloads, so a segment may be full of bytes that look like long records. The
/// bytes checksummed in vain are limited to 16 times the segment: after that, whatever looks like a
/// record counts as valid, which errs on the side of refusing to start.
pub(crate) fn find_later(
    seed: u32,
    segment: u32,
    bytes: &impl FileBytes,
    from: u32,
    later: &mut Later,
) {
    let mut at = record::padded(from as usize);
    let mut budget = bytes.len().saturating_mul(16);
    let mut passed = Passed::new(bytes, at);
    while at + record::HEADER_BYTES <= bytes.len() {
        passed.reach(at);
        if at.is_multiple_of(PAGE) && is_zero(&bytes[at..bytes.len().min(at + PAGE)]) {
            at += PAGE;
            continue;
        }
        let mut next = at + ALIGNMENT;
        if record::claims_place(bytes, segment, at) {
            let found = record::parse(seed, segment, bytes, at);
            if found.is_ok() || budget == 0 {
                later
                    .first
                    .get_or_insert(LogOffset::new(segment, at as u32));
                later.records += 1;
            }
            match found {
                Ok(entry) => {
                    if entry.class == Class::SyncMark {
                        later.synced = later.synced.max(synced_offset(&entry));
                    }
                    next = entry.end as usize;
                }
                Err(_) if budget == 0 => return,
                Err(_) => {
                    budget = budget.saturating_sub(record::announced_length(bytes, at));
                }
            }
        }
        at = next;
    }
}

fn synced_offset(mark: &ScannedRecord<'_>) -> LogOffset {
    LogOffset::from_u64(mark.record.version.to_bits())
}

/// Returns how many bytes of the invalid record at `from` were written. In a `recycled` file, only
/// a record that contains its own position counts, as the rest may be from the file's previous use.
pub(crate) fn remains(segment: u32, bytes: &impl FileBytes, from: u32, recycled: bool) -> u32 {
    let from = from as usize;
    if from >= bytes.len() {
        return 0;
    }
    if recycled {
        let claimed = record::claims_place(bytes, segment, from);
        let length = if claimed {
            record::announced_length(bytes, from)
        } else {
            0
        };
        return length.min(bytes.len() - from) as u32;
    }
    let mut end = bytes.len();
    let mut passed = Passed::new(bytes, end);
    while end > from {
        passed.reach(end);
        let start = end.saturating_sub(PAGE).max(from);
        if let Some(last) = bytes[start..end].iter().rposition(|&byte| byte != 0) {
            return (start + last + 1 - from) as u32;
        }
        end = start;
    }
    0
}

fn is_zero(bytes: &[u8]) -> bool {
    bytes.iter().all(|&byte| byte == 0)
}

/// The records between two positions that `scan` has found valid.
pub(crate) struct Entries<'a> {
    segment: u32,
    bytes: &'a [u8],
    at: u32,
    end: u32,
}

impl<'a> Entries<'a> {
    pub(crate) fn new(segment: u32, bytes: &'a [u8], at: u32, end: u32) -> Self {
        Self {
            segment,
            bytes,
            at,
            end,
        }
    }
}

impl<'a> Iterator for Entries<'a> {
    type Item = ScannedRecord<'a>;

    fn next(&mut self) -> Option<ScannedRecord<'a>> {
        if self.at >= self.end {
            return None;
        }
        let entry = record::reread(self.segment, self.bytes, self.at as usize).ok()?;
        self.at = entry.end;
        Some(entry)
    }
}
