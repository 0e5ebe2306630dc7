//! Keeps an intact value through a full resynchronization from a leader whose value of the same version is damaged.

use coterie_protocol::{DatabaseId, Version};

use super::{Partition, discard};
use crate::store::Entry;

/// Memory of a long list or stream that may stay beside its replacement until that is complete.
const KEPT_BYTES_MAX: usize = 32 << 20;

/// The former values of keys that are being replaced. It exists only while each value is the whole one of its version.
#[derive(Default)]
pub(super) struct Salvage(Vec<(DatabaseId, Entry)>);

impl Partition {
    /// Takes out a key whose replacement is damaged, or may turn out to be.
    pub(crate) fn hold_back(&mut self, database: DatabaseId, key: &[u8]) {
        let hash = self.hash(key);
        if self
            .find(database, key, 0)
            .is_some_and(|it| it.version() != Version::ZERO)
            && self.salvage().is_some()
            && let Some(Some(entry)) =
                self.change(database, |keyspace, _| keyspace.remove(key, hash))
            && let Some(salvage) = self.salvage()
        {
            salvage.0.push((database, entry));
        }
    }

    /// Puts those values back whose replacements are damaged. Keeps those whose replacements have no version yet.
    pub(crate) fn salvage_held(&mut self) {
        let held = self.salvage().map(std::mem::take).unwrap_or_default();
        for (database, old) in held.0 {
            let new = self.find(database, old.key(), 0);
            let about = |it: &Entry| (it.version(), it.kind(), it.expire_at());
            if new.is_some_and(|it| it.is_damaged() && about(it) == about(&old)) {
                let hash = self.hash(old.key());
                self.change(database, |keyspace, _| {
                    keyspace.remove(old.key(), hash);
                    keyspace.insert(hash, old);
                });
            } else if new.is_some_and(|it| it.version() == Version::ZERO)
                // Unlike a stub, shelves keep their files outside a keyspace.
                && old.goes_by_shelf()
                && old.allocated_bytes() <= KEPT_BYTES_MAX
                && let Some(salvage) = self.salvage()
            {
                salvage.0.push((database, old));
            } else {
                discard(&mut self.garbage, old);
            }
        }
    }
}
