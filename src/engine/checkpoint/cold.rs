//! The stubs that a walk meets. A checkpoint gets their addresses, and a backup their values.

use std::io;

use coterie_protocol::DatabaseId;

use super::blocks::{begin_stubs, encode_entry};
use super::manifest::Manifest;
use crate::engine::Engine;
use crate::store::cold::{ColdSource, Wait};
use crate::store::{Entry, Partition};
use crate::tier::FilePin;
use crate::wal::checkpoint::CheckpointError;

/// Size of the values that are read at once, unless one is larger.
const READ_BYTES: usize = 1 << 20;

pub(super) struct Stubs<'a> {
    engine: &'a Engine,
    /// `None` if values are written instead of addresses.
    pub manifest: Option<&'a mut Manifest>,
    /// Block of the current database's stubs; empty if it is not begun.
    pub block: Vec<u8>,
    /// Copies of stubs whose values are read or decompressed after the unlock.
    unread: Vec<(Entry, Option<FilePin>)>,
}

impl<'a> Stubs<'a> {
    pub fn new(engine: &'a Engine, manifest: Option<&'a mut Manifest>) -> Self {
        Stubs {
            engine,
            manifest,
            block: Vec::new(),
            unread: Vec::new(),
        }
    }

    pub fn clear(&mut self) {
        self.block.clear();
        self.unread.clear();
    }

    /// Takes a stub of a locked partition.
    pub fn add(&mut self, partition: &Partition, database: DatabaseId, stub: &Entry) {
        let address = stub.cold_address();
        match &mut self.manifest {
            Some(manifest) => {
                address
                    .into_iter()
                    .for_each(|address| manifest.add(address));
                if self.block.is_empty() {
                    begin_stubs(partition, database, &mut self.block);
                }
                encode_entry((stub.version(), stub.access()), &mut self.block, |block| {
                    partition.encode_stub(database, stub, block);
                });
            }
            None => {
                let pin = address.and_then(|it| self.engine.tiering().tier().pin(it.file));
                self.unread.push((stub.duplicate(), pin));
            }
        }
    }

    pub fn has_unread(&self) -> bool {
        !self.unread.is_empty()
    }

    /// Returns some of the unread stubs as entries with values. Blocks on the disk.
    pub fn read_some(
        &mut self,
        source: Option<&dyn ColdSource>,
    ) -> Result<Vec<Entry>, CheckpointError> {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while bytes < READ_BYTES
            && let Some(next) = self.unread.pop()
        {
            bytes += next.0.value_bytes();
            batch.push(next);
        }
        let addresses = Vec::from_iter(batch.iter().filter_map(|(stub, _)| stub.missing()));
        let _loaded = self.engine.tiering().preload_blocking(&addresses);
        let read = batch.iter().map(|(stub, _)| {
            let entry = stub.to_resident(source, self.engine.store.seed(), Wait::Block);
            entry.map_err(|error| self.unreadable(stub.key(), &error))
        });
        read.collect()
    }

    pub fn unreadable(&self, key: &[u8], error: &dyn std::error::Error) -> CheckpointError {
        let key = key[..key.len().min(100)].escape_ascii();
        CheckpointError::Io {
            action: "reading a cold value in",
            path: self.engine.checkpoints.directory.clone(),
            source: io::Error::other(format!("key \"{key}\": {error}")),
        }
    }
}
