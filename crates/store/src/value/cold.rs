//! Where cold values are read from, and why that can fail.

use bytes::Bytes;
use coterie_disk::tier::{Address, FileId, FilePin, Loaded};
use coterie_types::chunks::Chunk;

use crate::ColdPage;

/// How long a reader may wait for a value on disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Wait {
    /// Not at all: the value must have been preloaded.
    No,
    /// For one read, which may fail.
    Block,
    /// An effect has to be applied. Any error leaves the key damaged, so the source must not report a transient one.
    Required,
}

/// The reason why a cold value can't be had.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ColdError {
    #[error("the value at {0} is not loaded")]
    NotLoaded(Address),
    #[error("the value on disk is damaged")]
    Damaged,
    #[error("the value on disk can't be read: {0}")]
    Unavailable(String),
}

/// Reads values on disk. It is called under the locks of partitions.
pub trait ColdSource: Send + Sync {
    /// Returns the bytes of the [`ValueCopy`](crate::cold::ValueCopy) that was written at an address.
    fn read(&self, address: Address, key: &[u8], wait: Wait) -> Result<Bytes, ColdError>;

    /// Keeps a file from being deleted, if the source deletes any.
    fn pin(&self, _file: FileId) -> Option<FilePin> {
        None
    }

    /// Reads values concurrently, so that [`ColdSource::read`] finds them until the result is dropped. Blocks.
    fn preload(&self, _addresses: &[Address]) -> Vec<Loaded> {
        Vec::new()
    }
}

/// Returns resident copies of chunks. The cold ones don't stay loaded. Blocks.
pub(crate) fn read_chunks(chunks: &[&Chunk]) -> Result<Vec<Chunk>, ColdError> {
    let mut all = Vec::with_capacity(chunks.len());
    for batch in chunks.chunks(ColdPage::BATCH) {
        let cold = Vec::from_iter(batch.iter().copied().filter_map(ColdPage::of));
        let _loaded = ColdPage::preload_chunks(&cold);
        for &chunk in batch {
            all.push(match ColdPage::of(chunk) {
                Some(cold) => cold.read_chunk(Wait::Block)?,
                None => chunk.clone(),
            });
        }
    }
    Ok(all)
}
