//! Checks the checksum at the end of an RDB file without reading its records, which tells damage from unknown contents.

use crc::{Digest, Table};

use super::layout::opcodes;
use crate::CHECKSUM;

const CHECKSUM_BYTES: usize = 8;

/// The check of one file.
pub struct Trailer {
    checksum: Digest<'static, u64, Table<16>>,
    /// The last bytes so far, which may be the end and its checksum. They are not summed up yet.
    last: Vec<u8>,
}

impl Default for Trailer {
    fn default() -> Self {
        Trailer {
            checksum: CHECKSUM.digest(),
            last: Vec::new(),
        }
    }
}

impl Trailer {
    /// Takes the next bytes of the file.
    pub fn update(&mut self, bytes: &[u8]) {
        self.last.extend_from_slice(bytes);
        let before_end = self.last.len().saturating_sub(1 + CHECKSUM_BYTES);
        self.checksum
            .update(self.last.drain(..before_end).as_slice());
    }

    /// Returns whether the file is as it was written; `None` if it does not end with a checksum.
    pub fn is_intact(mut self) -> Option<bool> {
        let stored = self.last.strip_prefix(&[opcodes::END])?;
        self.checksum.update(&[opcodes::END]);
        if stored == self.checksum.finalize().to_le_bytes() {
            return Some(true);
        }
        // An append-only file goes on with commands.
        (stored != [0; CHECKSUM_BYTES] && !stored.ends_with(b"\r\n")).then_some(false)
    }
}
