//! The list of value files that a checkpoint's addresses refer to.
//!
//! It is the only block of the partition [`MANY`]: whether the files are in the data directory `u8`, the number of the next
//! file `u32`, then the number `u32` and durable length `u32` of each file. A node that never spilled writes none.

use std::collections::BTreeMap;
use std::io;

use coterie_disk::tier::{Address, FileId, Tier};
use coterie_disk::wal::checkpoint::{Checkpoint, CheckpointError, CheckpointWriter};
use coterie_protocol::Version;

use crate::MANY;

#[derive(Default)]
pub(crate) struct Manifest {
    /// Whether the files are in the data directory, and not in a program's own `ValueStore`.
    pub is_local: bool,
    pub next_file: FileId,
    /// The length that each file must have.
    pub files: BTreeMap<FileId, u32>,
}

impl Manifest {
    pub(super) fn add(&mut self, address: Address) {
        let length = self.files.entry(address.file).or_default();
        *length = (address.offset + address.size).max(*length);
    }

    /// Makes the values at all added addresses durable.
    pub(super) fn sync(&mut self, tier: &Tier) -> io::Result<()> {
        let durable = BTreeMap::from_iter(tier.sync()?);
        for (file, length) in &mut self.files {
            let synced = durable.get(file).filter(|synced| **synced >= *length);
            *length = *synced.ok_or_else(|| {
                io::Error::other(format!(
                    "value file {file} failed to sync, and its values have yet to be moved"
                ))
            })?;
        }
        self.next_file = tier.next_file();
        Ok(())
    }

    pub(super) fn write(&self, writer: &mut CheckpointWriter) -> Result<(), CheckpointError> {
        if self.next_file <= 1 {
            return Ok(());
        }
        let mut block = vec![u8::from(self.is_local)];
        block.extend(self.next_file.to_le_bytes());
        for (file, length) in &self.files {
            block.extend(file.to_le_bytes());
            block.extend(length.to_le_bytes());
        }
        writer.begin_partition(MANY, Version::ZERO)?;
        writer.block(&block)?;
        writer.end_partition()
    }

    pub fn of(checkpoint: &Checkpoint) -> Result<Manifest, CheckpointError> {
        let Some(block) = checkpoint.blocks(MANY).next() else {
            return Ok(Manifest::default());
        };
        Manifest::decode(block?).ok_or_else(|| CheckpointError::Corrupt {
            path: checkpoint.path().to_owned(),
            reason: "its list of value files is malformed".to_owned(),
        })
    }

    fn decode(block: &[u8]) -> Option<Manifest> {
        let (&is_local, rest) = block.split_first()?;
        let (next_file, rest) = rest.split_first_chunk()?;
        let files = rest.chunks(8).map(|pair| {
            let (file, length) = pair.split_first_chunk()?;
            Some((
                u32::from_le_bytes(*file),
                u32::from_le_bytes(length.try_into().ok()?),
            ))
        });
        Some(Manifest {
            is_local: is_local != 0,
            next_file: u32::from_le_bytes(*next_file),
            files: files.collect::<Option<_>>()?,
        })
    }
}
