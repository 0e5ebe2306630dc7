//! Siblings: the concurrent values of a string, stored as the fields of an eventually consistent hash.
//!
//! A field is named by the stamp of the write that added it, so concurrent writes never meet in one field, and a write
//! supersedes another by deleting its field. The names alone make a hash a string, so reads need no policy.

use coterie_protocol::{Incarnation, Stamp, Version};

use crate::value::collection::Collection;
use crate::{Entry, Kind, ValueType};

/// Start of every name. Stored data and backups contain it.
const PREFIX: &[u8] = b"\xff\0coterie.sib\0\xfe";
/// Length of an encoded stamp.
pub const STAMP_BYTES: usize = 10;

/// Encodes a stamp.
pub fn stamp_bytes(stamp: Stamp) -> [u8; STAMP_BYTES] {
    let mut bytes = [0; STAMP_BYTES];
    bytes[..8].copy_from_slice(&stamp.version.to_bits().to_be_bytes());
    bytes[8..].copy_from_slice(&stamp.incarnation.0.to_be_bytes());
    bytes
}

/// Decodes a stamp.
pub fn stamp_from(bytes: &[u8; STAMP_BYTES]) -> Stamp {
    let [version @ .., high, low] = *bytes;
    let version = Version::from_bits(u64::from_be_bytes(version));
    Stamp::new(version, Incarnation(u16::from_be_bytes([high, low])))
}

/// Returns the field of the sibling with this stamp.
pub fn field_of(stamp: Stamp) -> Vec<u8> {
    [PREFIX, &stamp_bytes(stamp)].concat()
}

/// Returns whether a field is that of a sibling.
pub(crate) fn is_sibling(field: &[u8]) -> bool {
    stamp_of(field).is_some()
}

/// Returns the stamp of a field that is a sibling.
pub fn stamp_of(field: &[u8]) -> Option<Stamp> {
    Some(stamp_from(field.strip_prefix(PREFIX)?.try_into().ok()?))
}

/// Returns the newest value among the fields of a hash; `None` unless all of them are siblings.
pub fn newest<'v>(fields: impl Iterator<Item = (&'v [u8], &'v [u8])>) -> Option<&'v [u8]> {
    let mut newest = None;
    for (field, value) in fields {
        newest = newest.max(Some((stamp_of(field)?, value)));
    }
    newest.map(|(_, value)| value)
}

impl Collection {
    /// Returns the newest value, if the collection consists of siblings.
    #[inline(never)]
    pub(crate) fn newest_sibling(&self) -> Option<&[u8]> {
        let may_be = self.history.as_ref()?.may_have_siblings && self.kind() == Kind::Hash;
        may_be.then(|| newest(self.iter()))?
    }
}

impl Entry {
    /// Returns the newest value of a string that is stored as siblings.
    #[inline]
    pub(crate) fn newest_sibling(&self) -> Option<&[u8]> {
        self.own_collection()?.newest_sibling()
    }

    /// Whether it is a string that is stored as siblings, be it only one.
    #[inline]
    pub fn has_siblings(&self) -> bool {
        self.newest_sibling().is_some()
    }

    /// Returns the values of a string with their stamps, newest first. A plain string has one, and other types none.
    pub fn siblings(&self) -> Vec<(Stamp, &[u8])> {
        if self.stored_type() == Kind::String {
            return vec![(self.written_stamp(), self.value())];
        }
        let collection = self.own_collection().filter(|_| self.has_siblings());
        let fields = collection.into_iter().flat_map(Collection::iter);
        let mut all: Vec<_> = fields
            .filter_map(|(field, value)| Some((stamp_of(field)?, value)))
            .collect();
        all.sort_unstable_by_key(|(stamp, _)| std::cmp::Reverse(*stamp));
        all
    }

    /// Returns only their stamps, which a cold string has in memory.
    pub fn sibling_stamps(&self) -> Vec<Stamp> {
        match self.stored_type() {
            ValueType::Core(Kind::String) => vec![self.written_stamp()],
            _ => self.siblings().into_iter().map(|it| it.0).collect(),
        }
    }

    /// The entry's own stamp also changes with the expiry.
    fn written_stamp(&self) -> Stamp {
        let written = self.metadata().and_then(|metadata| metadata.kind);
        written.map_or(self.stamp(), |(stamp, _)| stamp)
    }
}
