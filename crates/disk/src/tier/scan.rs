//! Reads all records of a file in order, and finds those behind damage.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use super::address::{Address, FileId};
use super::dictionary::COPIES;
use super::files::{FilePin, Tier};
use super::record::{HEADER_BYTES, Header, Kind, Record};
use super::value_store::{BLOCK_BYTES, is_loss};

const READ_AHEAD: u32 = 1 << 20;
/// After this many failed reads without a record between them, the rest of the file is given up.
const FAILURES_MAX: u32 = 64;

#[derive(Debug)]
pub enum Scanned {
    Record(Record),
    /// No valid record begins at these offsets.
    Damaged(Range<u32>),
    /// Records that begin at these offsets may be readable later.
    Unreadable(Range<u32>, io::Error),
}

/// The values that a file had when the scan began. `next` blocks.
pub struct Scan {
    tier: Arc<Tier>,
    file: FilePin,
    position: u32,
    end: u32,
    buffer: Vec<u8>,
    buffer_start: u32,
    /// Reading ahead has failed up to here, perhaps for a single bad sector.
    suspect_until: u32,
    dictionary_copies: usize,
}

impl Tier {
    pub fn scan(self: &Arc<Self>, file: FileId) -> Option<Scan> {
        let file = self.pin(file)?;
        Some(Scan {
            tier: self.clone(),
            position: 0,
            end: file.info().bytes,
            file,
            buffer: Vec::new(),
            buffer_start: 0,
            suspect_until: 0,
            dictionary_copies: 0,
        })
    }
}

impl Scan {
    fn block_end(&self, offset: u32) -> u32 {
        offset.next_multiple_of(BLOCK_BYTES as u32).min(self.end)
    }

    fn fill_to(&mut self, end: u32) -> io::Result<()> {
        let length = (self.block_end(end) - self.position) as usize;
        self.buffer = self
            .tier
            .store
            .read(self.file.0.id, self.position.into(), length)?;
        self.buffer_start = self.position;
        Ok(())
    }

    /// Returns the next bytes, or none if the file has fewer.
    fn peek(&mut self, length: u32) -> io::Result<&[u8]> {
        let needed = self.position + length;
        if needed <= self.end && needed > self.buffer_start + self.buffer.len() as u32 {
            if self.position < self.suspect_until {
                self.fill_to(needed)?;
            } else if self.fill_to(needed + READ_AHEAD).is_err() {
                self.suspect_until = needed + READ_AHEAD;
                self.fill_to(needed)?;
            }
        }
        let start = (self.position - self.buffer_start) as usize;
        Ok(self
            .buffer
            .get(start..start + length as usize)
            .unwrap_or_default())
    }

    /// No stub addresses a dictionary, so its damage would otherwise show only when its values are lost.
    fn check_dictionary(&mut self, kind: Kind) {
        self.dictionary_copies += usize::from(kind == Kind::Dictionary);
        if kind == Kind::CompressedWithDictionary && self.dictionary_copies < COPIES {
            self.file.0.dictionary_is_damaged.store(true, SeqCst);
        }
    }

    fn record_here(&mut self) -> io::Result<Option<Record>> {
        let (file, offset) = (self.file.0.id, self.position);
        let Some(Header { size, .. }) = Header::parse(self.peek(HEADER_BYTES as u32)?, offset)
        else {
            return Ok(None);
        };
        Ok(Record::parse(
            Address { file, offset, size },
            self.peek(size)?.to_vec(),
        ))
    }
}

impl Iterator for Scan {
    type Item = Scanned;

    fn next(&mut self) -> Option<Scanned> {
        let (mut start, mut failures, mut transient) = (self.position, 0, None);
        while self.position < self.end {
            match self.record_here() {
                Ok(Some(_)) if self.position > start => break,
                Ok(Some(record)) => {
                    self.position += record.address().size;
                    self.check_dictionary(record.kind);
                    if record.kind.is_value() {
                        return Some(Scanned::Record(record));
                    }
                    start = self.position;
                }
                Ok(None) => self.position += 1,
                Err(error) => {
                    failures += 1;
                    self.position = match failures {
                        FAILURES_MAX => self.end,
                        _ => self.block_end(self.position + 1),
                    };
                    if !is_loss(&error) {
                        transient = Some(error);
                    }
                }
            }
        }
        let skipped = start..self.position;
        match transient {
            Some(error) => Some(Scanned::Unreadable(skipped, error)),
            None if skipped.is_empty() => None,
            None => Some(Scanned::Damaged(skipped)),
        }
    }
}
