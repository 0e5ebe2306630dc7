//! The stubs that a walk meets. A checkpoint gets their addresses, and a backup their values.

use std::io;

use coterie_disk::wal::checkpoint::CheckpointError;
use coterie_protocol::DatabaseId;
use coterie_store::partition::pinned::{PinnedQueue, UnreadableKey};
use coterie_store::{Entry, Partition};

use super::blocks::{begin_stubs, encode_entry};
use super::manifest::Manifest;
use crate::Engine;

pub(super) struct Stubs<'a> {
    engine: &'a Engine,
    /// `None` if values are written instead of addresses.
    pub manifest: Option<&'a mut Manifest>,
    /// Block of the current database's stubs; empty if it is not begun.
    pub block: Vec<u8>,
    /// Copies of stubs whose values are read or decompressed after the unlock.
    unread: PinnedQueue,
}

impl<'a> Stubs<'a> {
    pub fn new(engine: &'a Engine, manifest: Option<&'a mut Manifest>) -> Self {
        Stubs {
            engine,
            manifest,
            block: Vec::new(),
            unread: PinnedQueue::default(),
        }
    }

    pub fn clear(&mut self) {
        self.block.clear();
        self.unread = PinnedQueue::default();
    }

    /// Takes a stub of a locked partition.
    pub fn add(&mut self, partition: &Partition, database: DatabaseId, stub: &Entry) {
        let Some(manifest) = &mut self.manifest else {
            return self.unread.push(partition.pin(database, stub));
        };
        if let Some(address) = stub.cold_address() {
            manifest.add(address);
        }
        if self.block.is_empty() {
            begin_stubs(partition, database, &mut self.block);
        }
        encode_entry((stub.version(), stub.access()), &mut self.block, |block| {
            partition.encode_stub(database, stub, block);
        });
    }

    /// Returns the next unread stub as an entry with its value. Blocks on the disk.
    pub fn read(&mut self) -> Result<Option<(DatabaseId, Entry)>, CheckpointError> {
        let read = self.unread.read(&self.engine.store);
        read.map_err(|key| self.unreadable(key))
    }

    pub fn unreadable(&self, key: UnreadableKey) -> CheckpointError {
        CheckpointError::Io {
            action: "reading a cold value in",
            path: self.engine.checkpoints.directory.clone(),
            source: io::Error::other(key),
        }
    }
}
