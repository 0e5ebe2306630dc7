//! `MAXCOUNT` and `MAXSIZE`: the limits of a read for all of its streams together.

use std::cell::Cell;

use coterie_executor::CommandError;
use coterie_protocol::text::parse_i64;

/// No entry takes fewer bytes in a reply.
const ENTRY_BYTES_MIN: usize = 16;

/// The limits, and the number of entries in the reply so far.
#[derive(Default)]
pub struct Budget {
    /// `MAXCOUNT`: the most entries.
    pub entries_max: Option<usize>,
    /// `MAXSIZE`: the size of the reply from which no entry is added. The first one always is.
    pub bytes_max: Option<usize>,
    taken: Cell<usize>,
}

impl Budget {
    /// Parses the value of one of the options.
    pub fn parse(option: &str, text: &[u8]) -> Result<usize, CommandError> {
        let number = parse_i64(text).ok_or(CommandError::NotInteger)?;
        let number = usize::try_from(number).ok().filter(|number| *number > 0);
        number.ok_or_else(|| CommandError::err(format_args!("{option} must be a positive integer")))
    }

    /// Returns whether a reply of this many bytes takes no more entries.
    pub fn is_spent(&self, bytes: usize) -> bool {
        let taken = self.taken.get();
        self.entries_max.is_some_and(|max| taken >= max)
            || taken > 0 && self.bytes_max.is_some_and(|max| bytes >= max)
    }

    /// Counts another entry for a reply of this many bytes, if there is room for it.
    pub fn take(&self, bytes: usize) -> bool {
        let has_room = !self.is_spent(bytes);
        self.taken.set(self.taken.get() + usize::from(has_room));
        has_room
    }

    /// Lowers the limit for the entries of one stream to those that could still fit.
    pub fn limit(&self, limit: usize) -> usize {
        let by_count = self.entries_max.map_or(limit, |max| max - self.taken.get());
        let by_size = self
            .bytes_max
            .map_or(limit, |max| max / ENTRY_BYTES_MIN + 1);
        limit.min(by_count).min(by_size)
    }
}
