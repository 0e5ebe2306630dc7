//! The records of a value file, which cover all its bytes.
//!
//! | bytes | contents, little-endian |
//! | --- | --- |
//! | 4 | CRC-32 of the rest of the record, with the file's number as its initial value |
//! | 4 | the record's own offset in the low 28 bits, by which a scan finds it behind damage; its [`Kind`] above |
//! | 4 | size of the record |
//! | 4 | length of the key |
//! | | key, payload |

use zstd::zstd_safe::DDict;

use super::address::{Address, FILE_BYTES_MAX, FileId, OFFSET_BITS, RECORD_BYTES_MAX};
use super::compression::{BadFrame, decompress_after, decompressed_len};

pub(super) const HEADER_BYTES: usize = 16;

/// The meaning of a payload. None is 0, so zeros are never a record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    Plain = 1,
    Compressed = 2,
    CompressedWithDictionary = 3,
    Dictionary = 4,
    Padding = 5,
}

impl Kind {
    pub fn is_value(self) -> bool {
        !matches!(self, Kind::Dictionary | Kind::Padding)
    }
}

pub(super) struct Header {
    checksum: u32,
    kind: Kind,
    pub size: u32,
    key_end: usize,
}

impl Header {
    /// Returns the header at the start of `bytes`, if it is plausible at this offset.
    pub fn parse(bytes: &[u8], offset: u32) -> Option<Header> {
        let words: &[[u8; 4]; 4] = bytes.as_chunks::<4>().0.first_chunk()?;
        let [checksum, position, size, key_length] = words.map(u32::from_le_bytes);
        let kind = match position >> OFFSET_BITS {
            _ if position % FILE_BYTES_MAX != offset => return None,
            1 => Kind::Plain,
            2 => Kind::Compressed,
            3 => Kind::CompressedWithDictionary,
            4 => Kind::Dictionary,
            5 => Kind::Padding,
            _ => return None,
        };
        let key_end = HEADER_BYTES.checked_add(key_length as usize)?;
        let sizes = key_end..=HEADER_BYTES + RECORD_BYTES_MAX;
        sizes.contains(&(size as usize)).then_some(Header {
            checksum,
            kind,
            size,
            key_end,
        })
    }
}

/// A record whose checksum is right.
#[derive(Debug)]
pub struct Record {
    address: Address,
    pub(super) kind: Kind,
    key_end: usize,
    bytes: Vec<u8>,
}

impl Record {
    /// Accepts only the bytes that were written to this address.
    pub(super) fn parse(address: Address, bytes: Vec<u8>) -> Option<Record> {
        let header = Header::parse(&bytes, address.offset)?;
        let is_intact = header.size == address.size
            && bytes.len() == address.size as usize
            && header.checksum == checksum(address.file, &bytes);
        is_intact.then_some(Record {
            address,
            kind: header.kind,
            key_end: header.key_end,
            bytes,
        })
    }

    pub fn address(&self) -> Address {
        self.address
    }

    pub fn key(&self) -> &[u8] {
        &self.bytes[HEADER_BYTES..self.key_end]
    }

    pub(super) fn payload(&self) -> &[u8] {
        &self.bytes[self.key_end..]
    }

    pub(super) fn allocated_bytes(&self) -> usize {
        self.bytes.capacity()
    }

    /// Returns the length of the payload after decompression.
    pub(super) fn value_bytes(&self) -> usize {
        match self.kind {
            Kind::Plain => self.payload().len(),
            _ => decompressed_len(self.payload()).unwrap_or(0),
        }
    }

    /// Returns a plain copy of a compressed record.
    pub(super) fn decompress(&self, dictionary: Option<&DDict<'_>>) -> Result<Record, BadFrame> {
        let (prefix, frame) = self.bytes.split_at(self.key_end);
        Ok(Record {
            address: self.address,
            kind: Kind::Plain,
            key_end: self.key_end,
            bytes: decompress_after(prefix, frame, RECORD_BYTES_MAX, dictionary)?,
        })
    }
}

fn checksum(file: FileId, record: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new_with_initial(file);
    hasher.update(&record[4..]);
    hasher.finalize()
}

/// Encoded records that are to be appended to a file.
pub(super) struct Batch {
    pub file: FileId,
    pub offset: u32,
    pub bytes: Vec<u8>,
}

impl Batch {
    pub fn new(file: FileId, offset: u32) -> Batch {
        Batch {
            file,
            offset,
            bytes: Vec::new(),
        }
    }

    pub fn end(&self) -> u32 {
        self.offset + self.bytes.len() as u32
    }

    pub fn push(&mut self, kind: Kind, key: &[u8], payload: &[u8]) -> Address {
        let (file, offset, start) = (self.file, self.end(), self.bytes.len());
        let size = (HEADER_BYTES + key.len() + payload.len()) as u32;
        let header = [
            0,
            offset | ((kind as u32) << OFFSET_BITS),
            size,
            key.len() as u32,
        ];
        for part in [header.map(u32::to_le_bytes).as_flattened(), key, payload] {
            self.bytes.extend_from_slice(part);
        }
        let checksum = checksum(file, &self.bytes[start..]);
        self.bytes[start..start + 4].copy_from_slice(&checksum.to_le_bytes());
        Address { file, offset, size }
    }

    /// Fills up to a multiple of `unit`. Mere zeros could not be told from a block that the disk has lost.
    pub(crate) fn pad(&mut self, unit: usize) {
        let least = self.bytes.len() + HEADER_BYTES;
        let zeros = vec![0; least.next_multiple_of(unit) - least];
        self.bytes.reserve_exact(HEADER_BYTES + zeros.len());
        self.push(Kind::Padding, &[], &zeros);
    }
}
