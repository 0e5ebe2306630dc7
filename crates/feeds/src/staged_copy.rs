//! The file in which a new copy waits until it is whole, so that the data that it replaces stays usable meanwhile.
//!
//! It has records, each with a length `u32` and a CRC-32 `u32` in little-endian. It gets its name only once it is whole
//! and synced, so a crash while it is loaded leaves one whole copy too.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use coterie_base::offload::offload;
use coterie_disk::wal::{SystemFiles, durable};
use coterie_engine::Engine;
use coterie_executor::node::Node;
use serde::{Deserialize, Serialize};

const HEAD_BYTES: usize = 8;
const UNFINISHED: &str = "unfinished";
/// A value that is no string is assumed to take at least one part in this many of its encoded size in memory.
pub(crate) const PACKED_FRACTION: u64 = 4;

/// Why a new copy can't be staged or read.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error, Serialize, Deserialize)]
pub enum StagingError {
    #[error(
        "the disk has no room for the new copy beside the old one, which is kept. Free some space"
    )]
    Disk,
    #[error(
        "the new copy does not fit in 'maxmemory', so the old one is kept. Raise it, or turn on the disk tier"
    )]
    Memory,
    #[error("the file of the new copy is damaged")]
    Damaged,
    #[error("the file of the new copy failed: {0}")]
    File(String),
}

impl From<io::Error> for StagingError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => StagingError::Disk,
            _ => StagingError::File(error.to_string()),
        }
    }
}

/// Refuses a copy that takes at least this much memory in the whole cluster, if this node has no room for its share.
pub fn check_memory(node: &Node, least_bytes: u64) -> Result<(), StagingError> {
    let (config, store) = (node.config.load(), node.engine.store());
    let Some(eviction) = node.eviction(&config) else {
        return Ok(());
    };
    if node.engine.tiering().is_on() || config.compress_values_above > 0 {
        return Ok(());
    }
    let is_held = |id: &_| node.others().is_none_or(|it| it.holds(*id));
    let share = least_bytes / u64::from(store.layout().count())
        * store.ids().filter(is_held).count() as u64;
    match share > eviction.limit_bytes {
        true => Err(StagingError::Memory),
        false => Ok(()),
    }
}

/// The place of such a file in a node's data directory.
#[derive(Clone)]
pub struct StagedCopy {
    engine: Arc<Engine>,
    path: PathBuf,
}

impl StagedCopy {
    pub fn of(node: &Node, name: &str) -> Self {
        StagedCopy {
            engine: node.engine.clone(),
            path: node.config.load().dir.join(name),
        }
    }

    /// Begins a file in place of any earlier one.
    pub async fn create(&self) -> Result<Writer, StagingError> {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        self.remove_unfinished().await;
        self.remove().await;
        // The thread of a cancelled attempt may still use its name.
        let extension = format!("{}.{UNFINISHED}", COUNT.fetch_add(1, Relaxed));
        let (copy, temporary) = (self.clone(), self.path.with_extension(extension));
        offload(move || {
            Ok(Writer(Arc::new(Unfinished {
                file: File::create_new(&temporary)?,
                length: AtomicU64::new(0),
                copy,
                temporary,
            })))
        })
        .await
    }

    /// Opens the file, if a whole one is there.
    pub async fn open(&self) -> Result<Option<Reader>, StagingError> {
        let path = self.path.clone();
        offload(move || match File::open(path) {
            Ok(file) => Ok(Some(Reader {
                length: file.metadata()?.len(),
                file: Arc::new(file),
                offset: 0,
            })),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error.into()),
        })
        .await
    }

    /// Deletes the whole file, if there is one.
    pub async fn remove(&self) {
        let path = self.path.clone();
        offload(move || remove(&path)).await;
    }

    /// Deletes what a crash has left of a file that was not whole.
    pub(crate) async fn remove_unfinished(&self) {
        let path = self.path.clone();
        offload(move || {
            let entries = path.parent().and_then(|it| fs::read_dir(it).ok());
            for other in entries.into_iter().flatten().flatten().map(|it| it.path()) {
                let is_unfinished = other.extension().is_some_and(|it| it == UNFINISHED);
                if is_unfinished && other.file_prefix() == path.file_name() {
                    remove(&other);
                }
            }
        })
        .await;
    }
}

fn remove(path: &Path) {
    if let Err(error) = fs::remove_file(path)
        && error.kind() != io::ErrorKind::NotFound
    {
        tracing::warn!(%error, "could not delete {}", path.display());
    }
}

struct Unfinished {
    copy: StagedCopy,
    temporary: PathBuf,
    file: File,
    length: AtomicU64,
}

impl Unfinished {
    /// Leaves room for loading the file: its size for the WAL, and for what it exceeds the present data, a checkpoint and
    /// the larger reserve for the next one. Blocks.
    fn append(&self, parts: &[&[u8]]) -> Result<(), StagingError> {
        let bytes: u64 = parts.iter().map(|it| it.len() as u64).sum();
        let mut offset = self.length.fetch_add(bytes, Relaxed);
        let log = self.copy.engine.log();
        let headroom = log.headroom()?;
        let growth = offset.saturating_sub(log.free_bytes()?.saturating_sub(headroom));
        if headroom < offset + 3 * growth + 2 * bytes {
            return Err(StagingError::Disk);
        }
        for part in parts {
            self.file.write_all_at(part, offset)?;
            offset += part.len() as u64;
        }
        Ok(())
    }
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        remove(&self.temporary);
    }
}

/// Writes a file, which is deleted unless it is finished. Several tasks may share it. After an error, it is of no use.
pub struct Writer(Arc<Unfinished>);

impl Writer {
    pub async fn push(&self, record: Vec<u8>) -> Result<(), StagingError> {
        let this = self.0.clone();
        offload(move || {
            let length = u32::try_from(record.len()).map_err(io::Error::other)?;
            let checksum = crc32fast::hash(&record);
            this.append(&[&length.to_le_bytes(), &checksum.to_le_bytes(), &record])
        })
        .await
    }

    /// Appends [bytes of another such file](Reader::bytes_at).
    pub(crate) async fn push_bytes(&self, bytes: Vec<u8>) -> Result<(), StagingError> {
        let this = self.0.clone();
        offload(move || this.append(&[&bytes])).await
    }

    /// Makes the file whole and durable.
    pub async fn finish(&self) -> Result<(), StagingError> {
        let this = self.0.clone();
        offload(move || {
            let sync = || this.file.sync_all();
            Ok(durable::replace_with(
                &SystemFiles,
                &this.copy.path,
                &this.temporary,
                sync,
            )?)
        })
        .await
    }
}

/// Reads a whole file. A clone goes on from the same record.
#[derive(Clone)]
pub struct Reader {
    file: Arc<File>,
    length: u64,
    offset: u64,
}

impl Reader {
    /// Returns the next record; `None` after the last.
    pub(crate) async fn next_record(&mut self) -> Result<Option<Vec<u8>>, StagingError> {
        if self.offset == self.length {
            return Ok(None);
        }
        let this = self.clone();
        let record = offload(move || this.read_record()).await?;
        self.offset += (HEAD_BYTES + record.len()) as u64;
        Ok(Some(record))
    }

    /// Returns up to `count` bytes of the file as they are; none at its end.
    pub async fn bytes_at(&self, offset: u64, count: usize) -> Result<Vec<u8>, StagingError> {
        let this = self.clone();
        Ok(offload(move || this.read(offset, count)).await?)
    }

    fn read_record(&self) -> Result<Vec<u8>, StagingError> {
        let head = self.read(self.offset, HEAD_BYTES)?;
        let (&[length, checksum], _) = head.as_chunks() else {
            return Err(StagingError::Damaged);
        };
        let [length, checksum] = [length, checksum].map(u32::from_le_bytes);
        let record = self.read(self.offset + HEAD_BYTES as u64, length as usize)?;
        // No record is empty, and zeros would pass for one.
        let is_intact = !record.is_empty() && crc32fast::hash(&record) == checksum;
        is_intact.then_some(record).ok_or(StagingError::Damaged)
    }

    fn read(&self, offset: u64, count: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; self.length.saturating_sub(offset).min(count as u64) as usize];
        self.file.read_exact_at(&mut bytes, offset)?;
        Ok(bytes)
    }
}
