//! Bitmaps: strings as rows of bits. Bit 0 is the most significant bit of the first byte.

mod bit;
mod count;
mod field;
mod operation;
mod table;

pub use table::COMMANDS;

use coterie_executor::CommandError;
use coterie_protocol::text::parse_i64;

/// Checks the position of a bit. A string can't be longer than `limit` bytes.
fn check_offset(offset: Option<i64>, limit: u64) -> Result<u64, CommandError> {
    offset
        .and_then(|offset| u64::try_from(offset).ok())
        .filter(|offset| offset / 8 < limit)
        .ok_or(CommandError::line(
            "ERR bit offset is not an integer or out of range",
        ))
}

/// Parses the position of a bit.
fn parse_offset(text: &[u8], limit: u64) -> Result<u64, CommandError> {
    check_offset(parse_i64(text), limit)
}
