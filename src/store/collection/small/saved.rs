//! Undoes the change of a field in a packed hash that is too long to copy for each transaction.

use coterie_protocol::Version;

use super::{COPIED_BYTES_MAX, LEN_MAX, SmallMut};
use crate::store::collection::Extent;
use crate::store::effect::{Effect, Kind};
use crate::store::entry::Entry;

/// A field and its key before a change.
pub struct SavedField {
    name: Vec<u8>,
    /// Value and expiry; `None` if the field was missing.
    state: Option<(Vec<u8>, Option<u64>)>,
    extent: Extent,
    version: Version,
    access: u32,
}

impl SavedField {
    /// Saves the field that an effect changes; `None` if the whole key has to be saved, or that is cheap.
    pub fn of(entry: &Entry, effect: &Effect<'_>) -> Option<Self> {
        let small = entry.small().filter(|small| small.kind() == Kind::Hash)?;
        let (Effect::ElementSet {
            kind: Kind::Hash,
            element,
            ..
        }
        | Effect::ElementDelete {
            kind: Kind::Hash,
            element,
            ..
        }
        | Effect::FieldUntil { field: element, .. }) = *effect
        else {
            return None;
        };
        (small.len() >= LEN_MAX || small.0.len() > COPIED_BYTES_MAX).then(|| SavedField {
            name: element.to_vec(),
            state: small
                .get(element)
                .map(|old| (old.value().to_vec(), old.expire_at())),
            extent: small.extent(),
            version: entry.version(),
            access: entry.access(),
        })
    }

    /// Restores the field. The change may have unpacked the hash.
    pub fn put_back(self, entry: &mut Entry, seed: u64) {
        match self.state {
            Some((value, at)) => entry.set_until(&self.name, &value, at, seed),
            None => entry.remove_element(&self.name),
        }
        match entry.collection_mut() {
            Some(collection) => collection.extent = self.extent,
            None => SmallMut(entry).set_extent(self.extent),
        }
        entry.set_version(self.version);
        entry.set_access(self.access);
    }
}
