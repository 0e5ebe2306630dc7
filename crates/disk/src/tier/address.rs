//! The position of a record in the value files.

use std::fmt;

/// The number of a value file. Numbers begin at 1.
pub type FileId = u32;

/// Bits of an offset or a size.
pub(super) const OFFSET_BITS: u32 = 28;
/// Highest length of a value file.
pub const FILE_BYTES_MAX: u32 = 1 << OFFSET_BITS;
/// Highest length of a key and its value together.
pub const RECORD_BYTES_MAX: usize = 64 << 20;

/// The position of a record. Its contents never change, since files only grow and their numbers are not reused.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
pub struct Address {
    pub file: FileId,
    pub offset: u32,
    /// Length of the whole record as it is stored.
    pub size: u32,
}

impl Address {
    /// Length of the encoding, which leaves a stub five bytes for the value's type and length.
    pub const BYTES: usize = 11;

    pub fn to_bytes(self) -> [u8; Self::BYTES] {
        debug_assert!(self.offset < FILE_BYTES_MAX && self.size < FILE_BYTES_MAX);
        let extent = u64::from(self.offset) | (u64::from(self.size) << OFFSET_BITS);
        let mut bytes = [0; Self::BYTES];
        bytes[..4].copy_from_slice(&self.file.to_le_bytes());
        bytes[4..].copy_from_slice(&extent.to_le_bytes()[..7]);
        bytes
    }

    pub fn from_bytes(bytes: [u8; Self::BYTES]) -> Address {
        let mut wide = [0; 16];
        wide[..Self::BYTES].copy_from_slice(&bytes);
        let bits = u128::from_le_bytes(wide);
        Address {
            file: bits as u32,
            offset: (bits >> 32) as u32 % FILE_BYTES_MAX,
            size: (bits >> (32 + OFFSET_BITS)) as u32,
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "offset {} of value file {}", self.offset, self.file)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_field_keeps_its_whole_range() {
        let most = FILE_BYTES_MAX - 1;
        for (file, offset, size) in [(u32::MAX, 0, 0), (0, most, 0), (0, 0, most), (1, 2, 3)] {
            let address = Address { file, offset, size };
            assert_eq!(Address::from_bytes(address.to_bytes()), address);
        }
    }
}
