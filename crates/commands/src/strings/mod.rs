//! Strings: values that are read and set as a whole, edited by byte ranges, and used as counters.

mod bounded;
mod compare;
mod conditional_table;
mod lcs;
mod many;
mod number;
mod range;
mod set;
mod siblings;
mod table;

pub(crate) use compare::digest_of;
pub use conditional_table::COMMANDS as CONDITIONAL_COMMANDS;
pub(crate) use lcs::compare_replies;
pub(crate) use siblings::COMMANDS as SIBLING_COMMANDS;
pub use table::COMMANDS;

use coterie_executor::CommandError;

/// Error for an edit that would make a string longer than `proto-max-bulk-len`.
const TOO_LONG: &str = "ERR string exceeds maximum allowed size (proto-max-bulk-len)";

/// Returns the position after an edit of `length` bytes at `offset`, if it does not exceed `limit`.
fn checked_length(offset: u64, length: usize, limit: u64) -> Result<u64, CommandError> {
    offset
        .checked_add(length as u64)
        .filter(|end| *end <= limit)
        .ok_or(CommandError::line(TOO_LONG))
}
