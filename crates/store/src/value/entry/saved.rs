//! Undoes a change of a string that is too long to copy for each transaction.

use coterie_protocol::Version;

use super::{Entry, INLINE_VALUE_BYTES_MAX};
use crate::effect::{Effect, StringEncoding};

/// Some bytes of a string and its key before a change.
pub(crate) struct SavedText {
    offset: usize,
    bytes: Vec<u8>,
    /// Length of the whole string.
    length: usize,
    expire_at: Option<u64>,
    version: Version,
    access: u32,
}

impl SavedText {
    /// Saves what an effect overwrites; `None` if the whole key has to be saved, or that is cheap.
    pub fn of(entry: &Entry, effect: &Effect<'_>) -> Option<Self> {
        let text = entry.value();
        if text.len() <= INLINE_VALUE_BYTES_MAX || entry.encoding() != StringEncoding::Raw {
            return None;
        }
        let (offset, count) = match *effect {
            Effect::Splice { offset, bytes, .. } => (text.len().min(offset as usize), bytes.len()),
            Effect::ExpireAt { .. } => (0, 0),
            _ => return None,
        };
        Some(SavedText {
            offset,
            bytes: text[offset..text.len().min(offset + count)].to_vec(),
            length: text.len(),
            expire_at: entry.expire_at(),
            version: entry.version(),
            access: entry.access(),
        })
    }

    /// Restores the key.
    pub fn put_back(self, entry: &mut Entry) {
        if !self.bytes.is_empty() {
            entry.splice(self.offset, &self.bytes);
        }
        if entry.value().len() > self.length {
            entry.truncate(self.length);
        }
        entry.set_expire_at(self.expire_at);
        entry.set_version(self.version);
        entry.set_access(self.access);
    }
}
