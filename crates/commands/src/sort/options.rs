//! The options of `SORT`.

use std::ops::Range;

use coterie_executor::CommandError;
use coterie_protocol::Request;
use coterie_protocol::text::parse_i64;

use super::pattern::stays_in_slot;

/// Parsed options of `SORT`.
#[derive(Default)]
pub struct Options<'a> {
    /// `BY`: pattern of the keys that hold the sort keys.
    pub by: Option<&'a [u8]>,
    /// Whether the elements stay unsorted, because the pattern of `BY` is the same for all of them.
    pub keeps_order: bool,
    /// `GET`: patterns of the keys that hold the values to return. If empty, the elements themselves are returned.
    pub get: Vec<&'a [u8]>,
    limit: Option<(i64, i64)>,
    /// `DESC`: sorts from the highest to the lowest.
    pub is_descending: bool,
    /// `ALPHA`: sorts by text instead of number.
    pub is_alphabetic: bool,
    /// `STORE`: key at which the result is stored.
    pub store: Option<&'a [u8]>,
}

impl<'a> Options<'a> {
    /// Parses the arguments after the key.
    ///
    /// # Errors
    /// The options are invalid, or in a cluster name keys that may be on another node.
    pub fn parse(
        request: Request<'a>,
        may_store: bool,
        is_clustered: bool,
    ) -> Result<Self, CommandError> {
        let local = |option: &str, pattern: &'a [u8]| {
            if is_clustered && !stays_in_slot(pattern, request.arg(1)) {
                return Err(CommandError::err(format_args!(
                    "{option} option of SORT denied in Cluster mode when keys formed by the pattern may be in different slots. With 'layout single', it can use any key."
                )));
            }
            Ok(pattern)
        };
        let mut options = Options::default();
        let mut index = 2;
        while let Some(word) = request.get(index) {
            let is = |name: &[u8]| word.eq_ignore_ascii_case(name);
            let (one, two) = (request.get(index + 1), request.get(index + 2));
            match (one, two) {
                _ if is(b"asc") => options.is_descending = false,
                _ if is(b"desc") => options.is_descending = true,
                _ if is(b"alpha") => options.is_alphabetic = true,
                (Some(start), Some(count)) if is(b"limit") => {
                    let number = |text| parse_i64(text).ok_or(CommandError::NotInteger);
                    options.limit = Some((number(start)?, number(count)?));
                    index += 2;
                }
                (Some(key), _) if is(b"store") && may_store => {
                    options.store = Some(key);
                    index += 1;
                }
                (Some(pattern), _) if is(b"by") => {
                    options.by = Some(local("BY", pattern)?);
                    options.keeps_order |= !pattern.contains(&b'*');
                    index += 1;
                }
                (Some(pattern), _) if is(b"get") => {
                    options.get.push(local("GET", pattern)?);
                    index += 1;
                }
                _ => return Err(CommandError::Syntax),
            }
            index += 1;
        }
        Ok(options)
    }

    /// Returns the range of wanted elements out of `length` (`LIMIT`). A negative count means all that remain.
    pub fn range(&self, length: usize) -> Range<usize> {
        let Some((start, count)) = self.limit else {
            return 0..length;
        };
        let start = usize::try_from(start.max(0)).unwrap_or(usize::MAX);
        let start = start.min(length);
        let count = usize::try_from(count).unwrap_or(usize::MAX);
        start..start.saturating_add(count).min(length)
    }
}
