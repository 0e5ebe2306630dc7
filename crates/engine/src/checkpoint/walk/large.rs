//! Writes a large value in the parts that its reader returns.

use coterie_protocol::{DatabaseId, Version};
use coterie_store::effect::Effect;
use coterie_store::partition::pinned::UnreadableKey;
use coterie_store::partition::reader::{Origin, ValueReader};
use coterie_store::value::snapshot::ReadError;
use coterie_store::{Entry, PartitionGuard};

use super::{BLOCK_BYTES, Interruption, Walk, encode_whole, forget};
use crate::checkpoint::blocks::{begin_pages, encode_entry, encode_part};
use crate::spool::{Spool, can_spool};
use crate::transaction::long_commands::Needs;

/// A key with the version and access bits of its snapshot.
#[derive(Clone, Copy)]
struct Key<'k> {
    database: DatabaseId,
    name: &'k [u8],
    about: (Version, u32),
    has_cold_pages: bool,
}

impl<'k> Key<'k> {
    fn of(database: DatabaseId, name: &'k [u8], entry: &Entry) -> Self {
        Key {
            database,
            name,
            about: (entry.version(), entry.access()),
            has_cold_pages: entry.has_cold_pages(),
        }
    }
}

/// The state of a value after one of its parts.
#[derive(PartialEq, Eq)]
enum Written {
    Partly,
    Wholly,
    /// Its snapshot was lost, and its parts are deleted again.
    Void,
}

impl<'a> Walk<'a, '_> {
    /// Writes a key that was large in its slice, if it still exists.
    pub(super) fn write_large(
        &mut self,
        database: DatabaseId,
        name: &[u8],
    ) -> Result<(), Interruption> {
        let (derived, mut was_interrupted) = (self.derived(), false);
        loop {
            let partition = self.lock()?;
            let Some((entry, is_live)) = partition.known(database, name) else {
                return Ok(());
            };
            forget(&mut self.gone, database, name);
            let key = Key::of(database, name, entry);
            if entry.is_stub() {
                self.stubs.add(&partition, database, entry);
                return Ok(());
            } else if !partition.has_parts(entry) {
                self.begin_block(&partition, database);
                encode_whole(
                    &partition,
                    (database, entry, is_live),
                    derived,
                    &mut self.block,
                );
                return Ok(());
            } else if was_interrupted && can_spool(entry) {
                return self.write_spooled(partition, key);
            }
            let reader =
                partition.state_reader((database, entry), derived, &self.engine.working_memory);
            drop(partition);
            if self.write_parts(key, reader, Origin::Store(&self.engine.store, database))?
                == Written::Wholly
            {
                return Ok(());
            }
            was_interrupted = true;
        }
    }

    /// Writes a value that was read from disk, in a linearizable database.
    pub(super) fn write_loaded(
        &mut self,
        database: DatabaseId,
        entry: &Entry,
    ) -> Result<(), Interruption> {
        let key = Key::of(database, entry.key(), entry);
        let reader = ValueReader::of_unchanging(entry, self.derived());
        self.write_parts(key, reader, Origin::Entry(entry))
            .map(drop)
    }

    fn write_parts(
        &mut self,
        key: Key<'_>,
        mut reader: ValueReader,
        origin: Origin<'_>,
    ) -> Result<Written, Interruption> {
        let mut written = Written::Partly;
        self.write_addresses(key, &mut reader)?;
        while written == Written::Partly {
            written = self.write_part(key, |out| reader.encode_next(origin, key.name, out))?;
            if written != Written::Void {
                self.write_addresses(key, &mut reader)?;
            }
        }
        Ok(written)
    }

    fn write_spooled(
        &mut self,
        mut partition: PartitionGuard<'a>,
        key: Key<'_>,
    ) -> Result<(), Interruption> {
        let running = self
            .engine
            .long_commands
            .begin(Needs::Some(vec![self.partition]));
        running.enter();
        self.engine.narrow_to(&mut partition, &[key.name]);
        let entry = partition.entry(key.database, key.name);
        let spool = Spool::of(self.engine, entry.expect("a locked key stays"));
        drop((partition, running));
        let mut spool = spool.map_err(|error| self.unreadable(key, error))?;
        while self.write_part(key, |out| spool.read_next(out))? == Written::Partly {}
        Ok(())
    }

    fn write_part(
        &mut self,
        key: Key<'_>,
        read: impl FnOnce(&mut Vec<u8>) -> Result<bool, ReadError>,
    ) -> Result<Written, Interruption> {
        if self.block.is_empty() {
            let partition = self.lock()?;
            self.begin_block(&partition, key.database);
        }
        let has_more = match key.has_cold_pages {
            // Its last part may be an address, which does not set the key's version.
            true => encode_entry(key.about, &mut self.block, read),
            false => encode_part(key.about, &mut self.block, read),
        };
        let written = match has_more {
            Ok(true) => Written::Partly,
            Ok(false) => Written::Wholly,
            Err(ReadError::Interrupted) => {
                let deletion = Effect::Delete { key: key.name };
                encode_entry(key.about, &mut self.block, |block| deletion.encode(block));
                Written::Void
            }
            Err(error) => return Err(self.unreadable(key, error)),
        };
        self.pause()?;
        Ok(written)
    }

    /// In a checkpoint, writes the addresses of the next cold pages or chunks. A backup gets their contents instead.
    fn write_addresses(
        &mut self,
        key: Key<'_>,
        reader: &mut ValueReader,
    ) -> Result<(), Interruption> {
        if self.stubs.manifest.is_none() {
            return Ok(());
        }
        let mut is_begun = false;
        reader.skip_cold::<Interruption>(&mut |cold| {
            if !std::mem::replace(&mut is_begun, true) || self.block.len() > BLOCK_BYTES.get() {
                self.write_block()?;
                self.pause()?;
                begin_pages(key.database, &mut self.block);
            }
            if let Some(manifest) = self.stubs.manifest.as_mut().filter(|_| !cold.is_lost()) {
                manifest.add(cold.address());
            }
            encode_entry(key.about, &mut self.block, |block| cold.encode_stub(block));
            Ok(())
        })?;
        if is_begun { self.write_block() } else { Ok(()) }
    }

    fn unreadable(&self, key: Key<'_>, error: ReadError) -> Interruption {
        let key = UnreadableKey::of_reader(key.database, key.name, error);
        self.stubs.unreadable(key).into()
    }
}
