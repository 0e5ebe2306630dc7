//! The `COUNT` argument of commands that pop or move several elements.

use coterie_executor::CommandError;
use coterie_protocol::text::parse_i64;

/// Parses a number of elements, which must be at least 1.
pub(crate) fn positive_count(text: &[u8]) -> Result<usize, CommandError> {
    let count = parse_i64(text).filter(|count| *count > 0);
    let count = count.ok_or(CommandError::line("ERR count should be greater than 0"))?;
    Ok(usize::try_from(count).unwrap_or(usize::MAX))
}
