//! Copies a partition as the base of its history, in parts of bounded size.

use std::io;
use std::path::PathBuf;

use coterie_disk::wal::LogOffset;
use coterie_disk::wal::checkpoint::CheckpointError;
use coterie_protocol::{PartitionId, Version};

use super::{BLOCK, Item, WALKED};
use crate::checkpoint::{Pace, Sink, write_partition};
use crate::{CheckpointClaim, Engine};

/// The beginning of a partition's history.
#[derive(Default)]
pub struct Base {
    /// The history goes on with the records of the log after this offset.
    pub from: LogOffset,
    /// Time of the latest change that the base may have, Unix milliseconds.
    pub latest_ms: u64,
    /// Its items.
    pub items: Vec<u8>,
}

/// Some items of a base. Only the last part has its offset and time.
#[derive(Default)]
pub struct BasePart {
    pub base: Base,
    /// Whether the base begins here, which makes earlier parts void.
    pub is_first: bool,
    pub is_last: bool,
}

struct Parts<'a> {
    part: BasePart,
    part_bytes: usize,
    send: &'a mut dyn FnMut(BasePart) -> io::Result<()>,
    start: Version,
}

impl Sink for Parts<'_> {
    fn begin(&mut self, _: PartitionId, start: Version, _: bool) -> Result<(), CheckpointError> {
        self.start = start;
        self.part.base.items.clear();
        self.part.is_first = true;
        Ok(())
    }

    fn put(&mut self, block: &[u8]) -> Result<(), CheckpointError> {
        Item::of_base(BLOCK, Version::ZERO, block).encode(&mut self.part.base.items);
        if self.part.base.items.len() < self.part_bytes {
            return Ok(());
        }
        (self.send)(std::mem::take(&mut self.part)).map_err(|source| CheckpointError::Io {
            action: "sending a base",
            path: PathBuf::new(),
            source,
        })
    }
}

impl Engine {
    /// Copies a partition while it goes on changing, in parts of about this size. Hands them to `send` while nothing is locked,
    /// and returns the last one. Blocks.
    pub fn base_in_parts(
        &self,
        id: PartitionId,
        turn: CheckpointClaim,
        part_bytes: usize,
        send: &mut dyn FnMut(BasePart) -> io::Result<()>,
    ) -> Result<BasePart, CheckpointError> {
        let (from, mut pace) = (self.log.appended(), Pace::default());
        let mut parts = Parts {
            part: BasePart::default(),
            part_bytes,
            send,
            start: Version::ZERO,
        };
        write_partition(self, (id, turn.1), &mut parts, &mut || pace.rest())?;
        let base = &mut parts.part.base;
        base.from = from;
        Item::of_base(WALKED, parts.start, &[]).encode(&mut base.items);
        let mut partition = self.store.lock(id);
        for mode in partition.consistency_modes() {
            partition.show(mode);
            base.latest_ms = base.latest_ms.max(partition.version().millis());
        }
        parts.part.is_last = true;
        Ok(parts.part)
    }
}
