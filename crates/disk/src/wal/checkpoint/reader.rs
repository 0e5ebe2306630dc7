//! Reader of checkpoint files, which several threads can share.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use coterie_protocol::{PartitionId, Version};

use super::{
    BLOCK_HEADER_BYTES, CheckpointError, END_MAGIC, FOOTER_BYTES, FORMAT_VERSION, HEADER_BYTES,
    INDEX_ENTRY_BYTES, MAGIC, block_checksum, file_name, ids, is_temporary, parse_file_name,
};
use crate::wal::files::{Files, SystemFiles};
use crate::wal::offset::LogOffset;
use crate::wal::resident::{Mapped, Passed};

struct Part {
    start: Version,
    /// Byte in the file at which the positions of its blocks start.
    positions: usize,
    blocks: usize,
}

/// A complete checkpoint, mapped for reading. Its header and index are checked when it is opened,
/// and every block when it is read.
pub struct Checkpoint {
    path: PathBuf,
    map: Mapped,
    id: u64,
    log_start: LogOffset,
    metadata: std::ops::Range<usize>,
    blocks_end: usize,
    parts: BTreeMap<PartitionId, Part>,
}

impl Checkpoint {
    /// Opens the newest checkpoint of a directory, and removes unfinished ones. Returns `None` if there is no
    /// checkpoint, or no such directory.
    ///
    /// # Errors
    ///
    /// If the newest one is damaged: an older one is never taken in its place silently.
    pub fn open_latest(directory: &Path) -> Result<Option<Self>, CheckpointError> {
        let Some(&id) = ids(directory)?.last() else {
            remove_temporary(directory)?;
            return Ok(None);
        };
        let checkpoint = Self::open(&directory.join(file_name(id)))?;
        remove_temporary(directory)?;
        Ok(Some(checkpoint))
    }

    /// The files of the complete checkpoints in a directory, oldest first.
    ///
    /// # Errors
    ///
    /// An error from the file system.
    pub fn list(directory: &Path) -> Result<Vec<PathBuf>, CheckpointError> {
        let ids = ids(directory)?;
        Ok(ids
            .into_iter()
            .map(|id| directory.join(file_name(id)))
            .collect())
    }

    /// Opens one checkpoint, changing nothing.
    ///
    /// # Errors
    ///
    /// If it can't be read, is of a newer format, or its header or index is damaged.
    pub fn open(path: &Path) -> Result<Self, CheckpointError> {
        let io = |action| CheckpointError::io(action, path);
        let file = SystemFiles.open_for_reading(path).map_err(io("opening"))?;
        let size = file.size().map_err(io("reading the size of"))?;
        let corrupt = |reason: &str| CheckpointError::Corrupt {
            path: path.to_owned(),
            reason: reason.to_owned(),
        };
        let size = usize::try_from(size).map_err(|_| corrupt("it is too long"))?;
        let map = Mapped::new(&*file, size).map_err(io("mapping"))?;
        match parse(&map) {
            Ok(parsed) => Ok(Self {
                path: path.to_owned(),
                id: parsed.id,
                log_start: parsed.log_start,
                metadata: parsed.metadata,
                blocks_end: parsed.blocks_end,
                parts: parsed.parts,
                map,
            }),
            Err(Invalid::Newer(found)) => Err(CheckpointError::NewerFormat {
                found,
                supported: FORMAT_VERSION,
                path: path.to_owned(),
            }),
            Err(Invalid::Damaged(reason)) => Err(corrupt(reason)),
        }
    }

    /// Returns the id that it was created with.
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Returns the id in the file's name, which decides whether it is the newest. It differs if the file was renamed.
    pub fn id_in_name(&self) -> Option<u64> {
        parse_file_name(self.path.file_name()?.to_str()?)
    }

    /// The file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The size of the file in bytes.
    pub fn size(&self) -> u64 {
        self.map.len() as u64
    }

    /// Where replay of the log has to start.
    pub fn log_start(&self) -> LogOffset {
        self.log_start
    }

    /// Returns the metadata that the caller gave when it was created.
    pub fn metadata(&self) -> &[u8] {
        &self.map[self.metadata.clone()]
    }

    /// The partitions, ascending.
    pub fn partitions(&self) -> impl Iterator<Item = PartitionId> {
        self.parts.keys().copied()
    }

    /// Returns the version that a partition was begun with; `None` if the checkpoint doesn't contain it.
    pub fn start(&self, partition: PartitionId) -> Option<Version> {
        self.parts.get(&partition).map(|part| part.start)
    }

    /// Iterates over the blocks of a partition in the order written; there are none if the checkpoint doesn't contain
    /// it. Each block is verified when it is reached, and the first error ends the iteration.
    pub fn blocks(&self, partition: PartitionId) -> Blocks<'_> {
        let (positions, left) = match self.parts.get(&partition) {
            Some(part) => (part.positions, part.blocks),
            None => (0, 0),
        };
        Blocks {
            checkpoint: self,
            partition,
            positions,
            left,
        }
    }

    /// Passes the blocks of a partition to `visit`, and keeps only the latest ones in memory.
    pub fn visit<E: From<CheckpointError>>(
        &self,
        partition: PartitionId,
        mut visit: impl FnMut(&[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut passed = None;
        for block in self.blocks(partition) {
            let block = block?;
            visit(block)?;
            let at = block.as_ptr().addr() - self.map.as_ptr().addr();
            passed
                .get_or_insert_with(|| Passed::new(&self.map, at))
                .reach(at + block.len());
        }
        Ok(())
    }

    /// Checks every block. Returns how many there are.
    ///
    /// # Errors
    ///
    /// The first damaged block.
    pub fn verify(&self) -> Result<u64, CheckpointError> {
        let mut count = 0;
        for partition in self.partitions() {
            self.visit(partition, |_| {
                count += 1;
                Ok::<(), CheckpointError>(())
            })?;
        }
        Ok(count)
    }

    /// Removes the complete checkpoints of a directory with an id lower than `id`. Returns their number.
    ///
    /// # Errors
    ///
    /// An error from the file system; some checkpoints may have been removed by then.
    pub fn remove_older_than(directory: &Path, id: u64) -> Result<usize, CheckpointError> {
        let mut old = ids(directory)?;
        old.retain(|old| *old < id);
        for id in &old {
            let path = directory.join(file_name(*id));
            SystemFiles
                .remove(&path)
                .map_err(CheckpointError::io("removing", &path))?;
        }
        if !old.is_empty() {
            let synced = SystemFiles.sync_directory(directory);
            synced.map_err(CheckpointError::io("syncing", directory))?;
        }
        Ok(old.len())
    }
}

/// The blocks of one partition.
pub struct Blocks<'a> {
    checkpoint: &'a Checkpoint,
    partition: PartitionId,
    positions: usize,
    left: usize,
}

impl<'a> Iterator for Blocks<'a> {
    type Item = Result<&'a [u8], CheckpointError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.left = self.left.checked_sub(1)?;
        let position = u64_at(&self.checkpoint.map, self.positions);
        self.positions += 8;
        match self.checkpoint.block(position) {
            Some(block) => Some(Ok(block)),
            None => {
                self.left = 0;
                Some(Err(CheckpointError::CorruptBlock {
                    path: self.checkpoint.path.clone(),
                    partition: self.partition,
                    position,
                }))
            }
        }
    }
}

impl Checkpoint {
    fn block(&self, position: u64) -> Option<&[u8]> {
        let bytes = &self.map[..self.blocks_end];
        let bytes = bytes.get(usize::try_from(position).ok()?..)?;
        let (header, rest) = bytes.split_first_chunk::<BLOCK_HEADER_BYTES>()?;
        let payload = rest.get(..u32_at(header, 0) as usize)?;
        let expected = block_checksum(self.id, position, payload);
        (u32_at(header, 4) == expected).then_some(payload)
    }
}

struct Parsed {
    id: u64,
    log_start: LogOffset,
    metadata: std::ops::Range<usize>,
    blocks_end: usize,
    parts: BTreeMap<PartitionId, Part>,
}

enum Invalid {
    Damaged(&'static str),
    Newer(u32),
}

fn parse(bytes: &[u8]) -> Result<Parsed, Invalid> {
    if bytes.len() < HEADER_BYTES || &bytes[..8] != MAGIC {
        return Err(Invalid::Damaged("it is not a checkpoint"));
    }
    // Checked before anything else, as another version may have another header.
    if u32_at(bytes, 8) > FORMAT_VERSION {
        return Err(Invalid::Newer(u32_at(bytes, 8)));
    }
    let metadata = HEADER_BYTES..HEADER_BYTES + u32_at(bytes, 12) as usize;
    let header_end = metadata.end;
    let mut checksum = crc32fast::Hasher::new();
    checksum.update(&bytes[..32]);
    checksum.update(
        bytes
            .get(metadata.clone())
            .ok_or(Invalid::Damaged("it is truncated"))?,
    );
    if checksum.finalize() != u32_at(bytes, 32) {
        return Err(Invalid::Damaged("the header has a wrong checksum"));
    }
    let footer = bytes.len() - FOOTER_BYTES.min(bytes.len());
    if footer < header_end || &bytes[footer + 24..] != END_MAGIC {
        return Err(Invalid::Damaged("it is truncated"));
    }
    let index = usize::try_from(u64_at(bytes, footer)).unwrap_or(usize::MAX);
    if index < header_end || index > footer || (footer - index) as u64 != u64_at(bytes, footer + 8)
    {
        return Err(Invalid::Damaged("the footer is wrong"));
    }
    if crc32fast::hash(&bytes[index..footer + 20]) != u32_at(bytes, footer + 20) {
        return Err(Invalid::Damaged("the index has a wrong checksum"));
    }
    let parts = parse_index(&bytes[..footer], index, u32_at(bytes, footer + 16))
        .ok_or(Invalid::Damaged("the index is wrong"))?;
    Ok(Parsed {
        id: u64_at(bytes, 16),
        log_start: LogOffset::from_u64(u64_at(bytes, 24)),
        metadata,
        blocks_end: index,
        parts,
    })
}

/// Reads the index, which goes from `at` to the end of `bytes`.
fn parse_index(bytes: &[u8], mut at: usize, count: u32) -> Option<BTreeMap<PartitionId, Part>> {
    let mut parts = BTreeMap::new();
    for _ in 0..count {
        let entry = bytes.get(at..at + INDEX_ENTRY_BYTES)?;
        let partition = PartitionId(u16::from_le_bytes([entry[0], entry[1]]));
        let blocks = u32_at(entry, 4) as usize;
        let positions = at + INDEX_ENTRY_BYTES;
        let part = Part {
            start: Version::from_bits(u64_at(entry, 8)),
            positions,
            blocks,
        };
        if parts.insert(partition, part).is_some() {
            return None;
        }
        at = positions.checked_add(blocks.checked_mul(8)?)?;
        if at > bytes.len() {
            return None;
        }
    }
    (at == bytes.len()).then_some(parts)
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]])
}

fn u64_at(bytes: &[u8], at: usize) -> u64 {
    (u64::from(u32_at(bytes, at + 4)) << 32) | u64::from(u32_at(bytes, at))
}

fn remove_temporary(directory: &Path) -> Result<(), CheckpointError> {
    let Ok(names) = SystemFiles.list(directory) else {
        return Ok(());
    };
    for name in names.iter().filter(|name| is_temporary(name)) {
        let path = directory.join(name);
        SystemFiles
            .remove(&path)
            .map_err(CheckpointError::io("removing", &path))?;
    }
    Ok(())
}
