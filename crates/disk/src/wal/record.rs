//! Binary format of a log record: encoding and decoding.
//!
//! All integers are little-endian; every record starts at a multiple of 8.
//!
//! | bytes  | field     |                                                                     |
//! |--------|-----------|---------------------------------------------------------------------|
//! | 0..4   | length    | header and payload in bytes, at least 32; 0 = nothing written here   |
//! | 4..8   | checksum  | CRC-32 (IEEE), see below                                            |
//! | 8..12  | position  | the byte in the segment's file at which this record starts           |
//! | 12..16 | segment   | the number of the segment                                           |
//! | 16..24 | version   | of the change; in a sync mark the offset that is known to be durable |
//! | 24..26 | partition |                                                                     |
//! | 26..28 | database  |                                                                     |
//! | 28     | kind      | chosen by the caller                                                |
//! | 29     | class     | 0 a caller's record, 1 end of segment, 2 sync mark                   |
//! | 30..32 | zero      |                                                                     |
//! | 32..   | payload   | then zeros up to the next multiple of 8, not checksummed             |
//!
//! The checksum covers the payload, then bytes 16..32, 0..4 and 8..16. The record's position comes last because it is
//! known only under the lock, where only these 8 bytes are left to checksum. The initial value is a seed derived from
//! the log's random id. Position and segment make the old records in a recycled file invalid; the seed keeps a client
//! from forging a valid record inside a payload.

use coterie_protocol::{DatabaseId, PartitionId, Version};
use crc32fast::Hasher;

use super::offset::LogOffset;

/// Bytes of a record before its payload.
pub(crate) const HEADER_BYTES: usize = 32;
/// Records start at multiples of this.
pub const ALIGNMENT: usize = 8;
/// The largest payload of one record: 2 GiB.
pub const MAX_PAYLOAD: usize = 1 << 31;

/// Metadata that the caller gives to a record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RecordHeader {
    /// The version of the change.
    pub version: Version,
    /// The partition it changes.
    pub partition: PartitionId,
    /// The database it changes.
    pub database: DatabaseId,
    /// Type of the payload, defined by the caller; the log ignores it.
    pub kind: u8,
}

/// A record read back from the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Record<'a> {
    /// Where the record starts.
    pub offset: LogOffset,
    /// The version of the change.
    pub version: Version,
    /// The partition it changes.
    pub partition: PartitionId,
    /// The database it changes.
    pub database: DatabaseId,
    /// Type of the payload, defined by the caller.
    pub kind: u8,
    /// The caller's bytes.
    pub payload: &'a [u8],
}

impl Record<'_> {
    /// Returns the end of the record, which `Log::append` also returned.
    pub fn end(&self) -> LogOffset {
        let size = padded(HEADER_BYTES + self.payload.len()) as u32;
        LogOffset::new(self.offset.segment(), self.offset.position() + size)
    }
}

/// Whether a record belongs to the caller or to the log itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Class {
    /// A record of the caller.
    Caller = 0,
    /// End of a segment: the log continues in the next one.
    Seal = 1,
    /// Everything before the offset in `version` was synced before this record was written.
    SyncMark = 2,
}

/// A valid record of any class.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ScannedRecord<'a> {
    pub(crate) class: Class,
    pub(crate) record: Record<'a>,
    /// The position after the record and its padding.
    pub(crate) end: u32,
}

/// Why there is no valid record at a position.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum Invalid {
    #[error("nothing is written here")]
    Unwritten,
    #[error("the length is invalid")]
    Length,
    #[error("the record belongs at another log offset")]
    Place,
    #[error("the checksum is wrong")]
    Checksum,
    #[error("the class is unknown")]
    Class,
}

/// Rounds `bytes` up to the alignment of records.
pub(crate) const fn padded(bytes: usize) -> usize {
    (bytes + ALIGNMENT - 1) & !(ALIGNMENT - 1)
}

/// Returns the initial value for all checksums of the log with this id.
pub(crate) fn seed(log_id: u128) -> u32 {
    crc32fast::hash(&log_id.to_le_bytes())
}

/// A record without its position: everything that can be computed before taking the lock.
pub(crate) struct Draft<'a> {
    // Numbers instead of bytes: a processor has to wait when it loads at once what it has just stored in pieces.
    length: u32,
    version: u64,
    /// Bytes 24..32 of the header.
    about: u64,
    checksum: Hasher,
    payload: [&'a [u8]; 2],
}

impl<'a> Draft<'a> {
    pub(crate) fn new(seed: u32, class: Class, header: RecordHeader, payload: &'a [u8]) -> Self {
        Self::of_parts(seed, class, header, [payload, &[]])
    }

    #[inline(always)]
    pub(crate) fn of_parts(
        seed: u32,
        class: Class,
        header: RecordHeader,
        payload: [&'a [u8]; 2],
    ) -> Self {
        let payload_bytes = payload[0].len() + payload[1].len();
        assert!(
            payload_bytes <= MAX_PAYLOAD,
            "the caller asked `room`, which refuses this"
        );
        let length = (HEADER_BYTES + payload_bytes) as u32;
        let version = header.version.to_bits();
        let about = u64::from(header.partition.0)
            | u64::from(header.database.0) << 16
            | u64::from(header.kind) << 32
            | (class as u64) << 40;
        // Each update has a fixed cost that is most of it at this size.
        let mut rest = [0; 20];
        rest[..8].copy_from_slice(&version.to_le_bytes());
        rest[8..16].copy_from_slice(&about.to_le_bytes());
        rest[16..].copy_from_slice(&length.to_le_bytes());
        let mut checksum = Hasher::new_with_initial(seed);
        payload
            .iter()
            .filter(|part| !part.is_empty())
            .for_each(|part| checksum.update(part));
        checksum.update(&rest);
        Self {
            length,
            version,
            about,
            checksum,
            payload,
        }
    }

    /// Creates a record of the log itself, without a payload.
    pub(crate) fn internal(seed: u32, class: Class, version: u64) -> Draft<'static> {
        Draft::new(seed, class, internal_header(version), &[])
    }

    /// Creates a record that only takes up space: a sync mark that proves nothing.
    pub(crate) fn filler(seed: u32, payload: &'a [u8]) -> Self {
        Draft::new(seed, Class::SyncMark, internal_header(0), payload)
    }

    /// Returns the size of the record in bytes, padding included.
    pub(crate) fn size(&self) -> usize {
        padded(self.length as usize)
    }

    pub(crate) fn payload(&self) -> [&'a [u8]; 2] {
        self.payload
    }

    /// Returns the complete header for a record at `place`.
    #[inline(always)]
    pub(crate) fn place(mut self, place: LogOffset) -> [u8; HEADER_BYTES] {
        self.checksum.update(&place.to_u64().to_le_bytes());
        let first = u64::from(self.length) | u64::from(self.checksum.finalize()) << 32;
        let words = [first, place.to_u64(), self.version, self.about].map(u64::to_le_bytes);
        let mut header = [0; HEADER_BYTES];
        header.copy_from_slice(words.as_flattened());
        header
    }
}

fn internal_header(version: u64) -> RecordHeader {
    RecordHeader {
        version: Version::from_bits(version),
        partition: PartitionId(0),
        database: DatabaseId(0),
        kind: 0,
    }
}

#[inline]
fn u16_at(bytes: &[u8], at: usize) -> u16 {
    u16::from_le_bytes([bytes[at], bytes[at + 1]])
}

#[inline]
fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(bytes[at..at + 4].try_into().expect("four bytes"))
}

#[inline]
fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes"))
}

/// Whether the bytes at `at` contain this place as their position, like a record. A cheap check, no proof.
#[inline]
pub(crate) fn claims_place(bytes: &[u8], segment: u32, at: usize) -> bool {
    at + HEADER_BYTES <= bytes.len()
        && u64_at(bytes, at + 8) == LogOffset::new(segment, at as u32).to_u64()
}

/// Returns the value of the length field at `at`, which includes the header; 0 if the field is cut off.
#[inline]
pub(crate) fn announced_length(bytes: &[u8], at: usize) -> usize {
    if at + 4 <= bytes.len() {
        u32_at(bytes, at) as usize
    } else {
        0
    }
}

/// Decodes and verifies the record at position `at` of a segment; `bytes` are the segment from its start.
pub(crate) fn parse(
    seed: u32,
    segment: u32,
    bytes: &[u8],
    at: usize,
) -> Result<ScannedRecord<'_>, Invalid> {
    let bytes = bytes.get(at..).unwrap_or_default();
    parse_at(seed, LogOffset::new(segment, at as u32), bytes)
}

/// Like [`parse`], but `bytes` start at the record.
pub(crate) fn parse_at(
    seed: u32,
    place: LogOffset,
    bytes: &[u8],
) -> Result<ScannedRecord<'_>, Invalid> {
    if bytes.len() < 4 || u32_at(bytes, 0) == 0 {
        return Err(Invalid::Unwritten);
    }
    let length = placed_length(place, bytes)?;
    let mut checksum = Hasher::new_with_initial(seed);
    checksum.update(&bytes[HEADER_BYTES..length]);
    checksum.update(&bytes[16..32]);
    checksum.update(&bytes[0..4]);
    checksum.update(&bytes[8..16]);
    if checksum.finalize() != u32_at(bytes, 4) {
        return Err(Invalid::Checksum);
    }
    read_checked(place, bytes, length)
}

/// Returns the length of the record at the start of `bytes`, if it is complete and contains `place` as its position.
#[inline]
fn placed_length(place: LogOffset, bytes: &[u8]) -> Result<usize, Invalid> {
    if bytes.len() < HEADER_BYTES {
        return Err(Invalid::Length);
    }
    if u64_at(bytes, 8) != place.to_u64() {
        return Err(Invalid::Place);
    }
    let length = announced_length(bytes, 0);
    if length < HEADER_BYTES || length > bytes.len() {
        return Err(Invalid::Length);
    }
    Ok(length)
}

/// Decodes a record of `length` bytes that `parse` has accepted before.
#[inline]
fn read_checked(
    place: LogOffset,
    bytes: &[u8],
    length: usize,
) -> Result<ScannedRecord<'_>, Invalid> {
    let class = match bytes[29] {
        0 => Class::Caller,
        1 => Class::Seal,
        2 => Class::SyncMark,
        _ => return Err(Invalid::Class),
    };
    let record = Record {
        offset: place,
        version: Version::from_bits(u64_at(bytes, 16)),
        partition: PartitionId(u16_at(bytes, 24)),
        database: DatabaseId(u16_at(bytes, 26)),
        kind: bytes[28],
        payload: &bytes[HEADER_BYTES..length],
    };
    Ok(ScannedRecord {
        class,
        record,
        end: place.position() + padded(length) as u32,
    })
}

/// Decodes a record whose checksum was already verified.
pub(crate) fn reread(segment: u32, bytes: &[u8], at: usize) -> Result<ScannedRecord<'_>, Invalid> {
    let bytes = bytes.get(at..).unwrap_or_default();
    reread_at(LogOffset::new(segment, at as u32), bytes)
}

/// Like [`reread`], but `bytes` start at the record.
#[inline]
pub(crate) fn reread_at(place: LogOffset, bytes: &[u8]) -> Result<ScannedRecord<'_>, Invalid> {
    let length = placed_length(place, bytes)?;
    read_checked(place, bytes, length)
}
