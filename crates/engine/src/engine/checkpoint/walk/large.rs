//! Writes a list or stream that is partly on disk, or a large module value, from a snapshot and without a lock.

use coterie_protocol::{DatabaseId, Version};

use super::{BLOCK_BYTES, Interruption, Walk};
use crate::engine::checkpoint::blocks::{begin_plain, begin_shelves, encode_entry};
use crate::store::cold::UnreadableKey;
use crate::store::module::Transfer;
use crate::store::{ColdShelf, Entry, Shelves};

pub(super) struct Snapshot {
    /// Version and access bits.
    about: (Version, u32),
    shelves: Shelves,
    /// The effects for attributes and expiry.
    rest: Vec<u8>,
}

impl Snapshot {
    /// Returns `None` unless the entry has cold shelves.
    pub fn of(entry: &Entry) -> Option<Self> {
        let shelves = entry.has_cold_shelves().then(|| entry.shelves())??;
        let (about, mut rest) = ((entry.version(), entry.access()), Vec::new());
        entry.encode_attributes_and_expiry(entry.key(), &mut rest);
        Some(Snapshot {
            about,
            shelves,
            rest,
        })
    }
}

impl Walk<'_, '_> {
    /// Writes the parts of a module value. In a checkpoint, the addresses of its cold chunks follow them.
    pub(super) fn write_module(
        &mut self,
        database: DatabaseId,
        snapshot: &Entry,
        mut transfer: Transfer,
    ) -> Result<(), Interruption> {
        let (key, about) = (snapshot.key(), (snapshot.version(), snapshot.access()));
        if self.stubs.manifest.is_some() {
            transfer.skip_cold();
        }
        self.write_block()?;
        let mut has_more = true;
        while has_more {
            begin_plain(database, &mut self.block);
            let read = encode_entry(about, &mut self.block, |block| {
                transfer.encode_next(key, block)
            });
            has_more = read.map_err(|error| {
                self.stubs
                    .unreadable(UnreadableKey::new(database, key, error))
            })?;
            self.write_block()?;
            self.pause()?;
        }
        for cold in snapshot.cold_shelves() {
            let Some(manifest) = &mut self.stubs.manifest else {
                break;
            };
            if !cold.is_lost() {
                manifest.add(cold.address());
            }
            if self.block.is_empty() {
                begin_shelves(database, &mut self.block);
            }
            encode_entry(about, &mut self.block, |block| cold.encode_stub(block));
            if self.block.len() > BLOCK_BYTES.get() {
                self.pause()?;
            }
        }
        self.write_block()
    }

    /// Writes the shelves in their order. A checkpoint gets the addresses of cold ones, and a backup their elements.
    pub(super) fn write_shelves(
        &mut self,
        database: DatabaseId,
        key: &[u8],
        snapshot: Snapshot,
    ) -> Result<(), Interruption> {
        let Snapshot {
            about,
            mut shelves,
            rest,
        } = snapshot;
        self.write_block()?;
        let mut has_more = true;
        while has_more {
            match (&mut self.stubs.manifest, shelves.next_cold().is_some()) {
                (Some(manifest), true) => {
                    begin_shelves(database, &mut self.block);
                    while self.block.len() <= BLOCK_BYTES.get()
                        && let Some(cold) = shelves.next_cold()
                    {
                        if cold.address() != ColdShelf::LOST {
                            manifest.add(cold.address());
                        }
                        encode_entry(about, &mut self.block, |block| cold.encode_stub(block));
                        has_more = shelves.skip();
                    }
                }
                _ => {
                    begin_plain(database, &mut self.block);
                    let read = encode_entry(about, &mut self.block, |block| {
                        shelves.encode_next(key, true, block)
                    });
                    has_more = read.map_err(|error| {
                        self.stubs
                            .unreadable(UnreadableKey::new(database, key, error))
                    })?;
                }
            }
            self.write_block()?;
            self.pause()?;
        }
        begin_plain(database, &mut self.block);
        encode_entry(about, &mut self.block, |block| {
            block.extend_from_slice(&rest)
        });
        Ok(())
    }
}
