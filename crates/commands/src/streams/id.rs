//! Stream ids and ranges of ids, as clients write them.

use std::ops::Bound;

use coterie_executor::CommandError;
use coterie_protocol::text::parse_u64_lenient;
use coterie_store::StreamId;

use super::c_text;

/// Maximum length of an id in bytes; longer ones are rejected.
const ID_BYTES_MAX: usize = 127;

const INVALID: CommandError =
    CommandError::line("ERR Invalid stream ID specified as stream command argument");

/// Id argument of `XADD`, other than `*`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum GivenId {
    /// Complete id: `ms-sequence`, or only `ms` for sequence number 0.
    Whole(StreamId),
    /// `ms-*`: the next free sequence number in this millisecond.
    Milliseconds(u64),
}

/// Parses an id. A missing sequence number is 0.
///
/// # Errors
/// The text is not an id.
pub fn id(text: &[u8]) -> Result<StreamId, CommandError> {
    match c_text(text) {
        b"-" | b"+" => Err(INVALID),
        _ => id_or_end(text, 0),
    }
}

/// Parses an id, or `-` for the lowest and `+` for the highest one. `sequence` replaces a missing sequence number.
///
/// # Errors
/// The text is neither.
pub fn id_or_end(text: &[u8], sequence: u64) -> Result<StreamId, CommandError> {
    if text.len() > ID_BYTES_MAX {
        return Err(INVALID);
    }
    match c_text(text) {
        b"-" => Ok(StreamId::MIN),
        b"+" => Ok(StreamId::MAX),
        text => numbers(text, sequence).ok_or(INVALID),
    }
}

/// Parses the id of a new entry. The caller handles `*`.
///
/// # Errors
/// The text is not an id.
pub fn new_id(text: &[u8]) -> Result<GivenId, CommandError> {
    let before = c_text(text).strip_suffix(b"-*");
    match before.filter(|before| text.len() <= ID_BYTES_MAX && !before.contains(&b'-')) {
        Some(before) => parse_u64_lenient(before)
            .map(GivenId::Milliseconds)
            .ok_or(INVALID),
        None => id(text).map(GivenId::Whole),
    }
}

fn numbers(text: &[u8], sequence: u64) -> Option<StreamId> {
    let mut parts = text.splitn(2, |&byte| byte == b'-');
    let ms = parse_u64_lenient(parts.next()?)?;
    let sequence = match parts.next() {
        Some(part) => parse_u64_lenient(part)?,
        None => sequence,
    };
    Some(StreamId::new(ms, sequence))
}

/// Returns the first id of a range. A leading `(` excludes the given id.
///
/// # Errors
/// The text is not an id, or no id comes after the excluded one.
pub fn first_of_range(text: &[u8]) -> Result<StreamId, CommandError> {
    match exclusive(text) {
        Some(text) => id(text)?
            .next()
            .ok_or(CommandError::line("ERR invalid start ID for the interval")),
        None => id_or_end(text, 0),
    }
}

/// Returns the last id of a range. A leading `(` excludes the given id.
///
/// # Errors
/// The text is not an id, or no id comes before the excluded one.
pub fn last_of_range(text: &[u8]) -> Result<StreamId, CommandError> {
    match exclusive(text) {
        Some(text) => {
            let end = match c_text(text) {
                b"-" | b"+" => return Err(INVALID),
                _ => id_or_end(text, u64::MAX)?,
            };
            end.previous()
                .ok_or(CommandError::line("ERR invalid end ID for the interval"))
        }
        None => id_or_end(text, u64::MAX),
    }
}

fn exclusive(text: &[u8]) -> Option<&[u8]> {
    text.strip_prefix(b"(").filter(|rest| !rest.is_empty())
}

/// Returns the range from `first` to `last`, both included.
pub fn between(first: StreamId, last: StreamId) -> (Bound<StreamId>, Bound<StreamId>) {
    (Bound::Included(first), Bound::Included(last))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_read_as_leniently_as_redis_does() {
        let of = |text: &str| id(text.as_bytes()).ok();
        assert_eq!(of("5"), Some(StreamId::new(5, 0)));
        assert_eq!(of("5-7"), Some(StreamId::new(5, 7)));
        assert_eq!(of("05-007"), Some(StreamId::new(5, 7)));
        assert_eq!(of("5\0rest"), Some(StreamId::new(5, 0)));
        for text in ["", "-", "+", "5-", "-5", "a", "5-a", "5-*", "5-6-7", "(5"] {
            assert_eq!(of(text), None, "{text}");
        }
        assert_eq!(of(&"0".repeat(128)), None);
        let new = |text: &str| new_id(text.as_bytes()).ok();
        assert_eq!(new("5-*"), Some(GivenId::Milliseconds(5)));
        assert_eq!(new("5-5"), Some(GivenId::Whole(StreamId::new(5, 5))));
        assert_eq!((new("*"), new("-*"), new("5-5-*")), (None, None, None));
    }

    #[test]
    fn ranges_may_leave_out_their_ends() {
        let first = |text: &str| first_of_range(text.as_bytes()).ok();
        let last = |text: &str| last_of_range(text.as_bytes()).ok();
        assert_eq!(first("-"), Some(StreamId::MIN));
        assert_eq!(first("(5-1"), Some(StreamId::new(5, 2)));
        assert_eq!(first("(18446744073709551615-18446744073709551615"), None);
        assert_eq!(last("5"), Some(StreamId::new(5, u64::MAX)));
        assert_eq!(last("(5"), Some(StreamId::new(5, u64::MAX - 1)));
        assert_eq!(last("(5-0"), Some(StreamId::new(4, u64::MAX)));
        assert_eq!((last("(0-0"), last("("), first("(-")), (None, None, None));
    }
}
