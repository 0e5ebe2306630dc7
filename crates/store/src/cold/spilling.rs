//! Replaces values by stubs, and changes the addresses of stubs.

use bytes::Bytes;
use coterie_disk::tier::Address;
use coterie_protocol::{DatabaseId, Version};

use crate::value::cold::Wait;
use crate::value::register::Content;
use crate::value::stored::Value;
use crate::value::stub::{Stub, Summary};
use crate::{Entry, Partition, PartitionGuard, ValueType};

/// An encoded value, which is written or compressed while its partition is unlocked.
pub struct ValueCopy {
    pub database: DatabaseId,
    pub key: Box<[u8]>,
    pub bytes: Vec<u8>,
    value_type: ValueType,
    version: Version,
}

impl Entry {
    /// Returns [`Entry::value_bytes`] if the value takes memory, and a stub can stand in for it.
    pub fn spillable_bytes(&self) -> Option<usize> {
        let can_go = if self.is_stub() {
            self.loaded().is_some() || self.compressed().is_some()
        } else if self.stays_in_memory()
            || self.own_chunks().is_some_and(|it| it.cold_len() > 0)
            || self.is_being_read()
            || self.is_being_received()
        {
            false
        } else if let Some(metadata) = self.metadata() {
            // Counters and sketches are computed from the value at each merge.
            let register = &metadata.register;
            matches!(register.last, Some((_, Content::Shown)))
                && register.parts.is_empty()
                && register.sketches.is_empty()
        } else {
            self.next_lapse().is_none()
                && self.own_collection().is_none_or(|it| it.can_be_encoded())
        };
        can_go.then(|| self.value_bytes())
    }

    /// Whether further parts of a large value are to come, each of which would load it again. Only the last has a version.
    fn is_being_received(&self) -> bool {
        self.version() == coterie_protocol::Version::ZERO && self.is_large()
    }
}

impl Partition {
    fn find_spillable(&self, database: DatabaseId, key: &[u8]) -> Option<&Entry> {
        let found = self.keyspace(database)?.find(key, self.hash(key));
        found.filter(|entry| entry.spillable_bytes().is_some())
    }

    /// Drops the value of a loaded stub.
    pub fn unload(&mut self, database: DatabaseId, key: &[u8]) {
        let found = self.find_stub(database, key).filter(|it| !it.is_cold());
        if let Some(mut stub) = found.and_then(Entry::stub) {
            (stub.loaded, stub.summary.was_read) = (None, false);
            self.replace_by_stub(database, key, stub);
        }
    }

    /// Begins to spill a value. Returns `None` if it has to stay, or is on disk already and was only unloaded.
    pub fn copy_value(&mut self, database: DatabaseId, key: &[u8]) -> Option<ValueCopy> {
        self.unload(database, key);
        let entry = self.find_spillable(database, key)?;
        Some(ValueCopy {
            database,
            key: key.into(),
            bytes: entry.encode_value()?.into_owned(),
            value_type: entry.stored_type(),
            version: entry.version(),
        })
    }

    /// Replaces a value by the address of its copy, unless it has changed. Returns whether it did.
    pub fn install_stub(&mut self, copy: &ValueCopy, address: Address) -> bool {
        self.install(copy, Some(address), None)
    }

    /// The same, but the stub stays loaded.
    pub fn install_loaded(&mut self, copy: &ValueCopy, address: Address) -> bool {
        // The old value goes first, so that the new one can take its place in the allocator.
        let is_installed = self.install_stub(copy, address);
        if is_installed {
            let value = Value::decode(
                copy.value_type,
                Bytes::copy_from_slice(&copy.bytes),
                self.seed,
            );
            self.convert(copy.database, &copy.key, |entry| {
                entry.edit_stub(|stub| stub.loaded = value)
            });
        }
        is_installed
    }

    /// The same with the copy as a Zstandard frame.
    pub fn install_compressed(&mut self, copy: &ValueCopy, frame: Box<[u8]>) -> bool {
        self.install(copy, None, Some(frame.into()))
    }

    fn install(
        &mut self,
        copy: &ValueCopy,
        address: Option<Address>,
        compressed: Option<Bytes>,
    ) -> bool {
        // The version is not enough: recovery, resynchronization and `SWAPDB` bring other values with the same one.
        let unchanged = self
            .find_spillable(copy.database, &copy.key)
            .filter(|entry| {
                (entry.version(), entry.stored_type()) == (copy.version, copy.value_type)
                    && entry
                        .encode_value()
                        .is_some_and(|bytes| bytes[..] == copy.bytes[..])
            });
        let Some(entry) = unchanged else {
            return false;
        };
        let watched = entry.watched_version();
        let stub = Stub {
            summary: Summary {
                address,
                value_type: copy.value_type,
                encoding: entry.encoding(),
                value_bytes: entry.value_bytes().try_into().unwrap_or(u32::MAX),
                was_read: false,
            },
            compressed,
            loaded: None,
            only_polled: (watched != copy.version).then_some((watched, copy.version)),
        };
        self.replace_by_stub(copy.database, &copy.key, stub);
        true
    }

    /// Returns the database in which a key has this address. Records don't tell, since databases can be swapped.
    fn database_with(&self, key: &[u8], address: Address) -> Option<DatabaseId> {
        self.databases()
            .find(|&it| self.find_stub(it, key).and_then(Entry::cold_address) == Some(address))
    }
}

impl PartitionGuard<'_> {
    /// Whether a record is the value of its key in any database.
    pub fn refers_to(&self, key: &[u8], address: Address) -> bool {
        self.subpartitions.all().any(|subpartition| {
            subpartition.database_with(key, address).is_some()
                || subpartition.page_stored_at(key, address).is_some()
        })
    }

    fn owner_of(&mut self, key: &[u8], address: Address) -> Option<(DatabaseId, &mut Partition)> {
        self.subpartitions.all_mut().find_map(|subpartition| {
            Some((subpartition.database_with(key, address)?, subpartition))
        })
    }

    /// Points a stub to a copy of its record. Returns whether there is such a stub.
    pub fn relocate(&mut self, key: &[u8], from: Address, to: Address) -> bool {
        let Some((database, subpartition)) = self.owner_of(key, from) else {
            return self
                .subpartitions
                .all_mut()
                .any(|subpartition| subpartition.relocate_page(key, from, to));
        };
        subpartition.convert(database, key, |entry| {
            entry.edit_stub(|stub| stub.summary.address = Some(to))
        });
        true
    }

    /// Gives up a record that is unreadable for good. Returns whether that has left a key damaged: the value may still be in memory.
    pub fn mark_damaged(&mut self, key: &[u8], address: Address) -> bool {
        let Some((database, subpartition)) = self.owner_of(key, address) else {
            return self
                .subpartitions
                .all_mut()
                .any(|subpartition| subpartition.mark_page_damaged(key, address));
        };
        let is_lost = subpartition.promote(database, key, Wait::No).is_err();
        if is_lost {
            subpartition.convert(database, key, |entry| entry.edit_stub(Stub::damage));
        }
        is_lost
    }
}
