//! A shelf on disk: its stub, its record, and reading it.
//!
//! The record has the key that the list or stream had then. Its value is the blocks as they are in memory, each behind its length as
//! a varint.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

use super::{Block, BlockView, ShelfSource, varint};
use crate::store::cold::{ColdError, Wait};
use crate::store::effect::Kind;
use crate::tier::Address;

/// The facts about a cold shelf that need no read. Checkpoints store them.
#[derive(Clone, Copy)]
pub(super) struct ShelfStub {
    pub kind: Kind,
    pub address: Address,
    /// Names of the elements at the ends.
    pub first: u128,
    pub last: u128,
    /// Number of elements.
    pub len: u32,
    /// Memory of the blocks, in bytes.
    pub bytes: u32,
}

/// A shelf on disk. It keeps its file from being deleted.
pub struct ColdShelf {
    pub(super) stub: ShelfStub,
    key: Arc<[u8]>,
    source: Arc<ShelfSource>,
    /// Counted by the source, since readers can't update the memory account of the key.
    loaded: OnceLock<Arc<Vec<Block>>>,
    is_read_ahead: AtomicBool,
}

impl ColdShelf {
    /// The address of a shelf whose record was found damaged. There is no such file.
    pub const LOST: Address = Address {
        file: 0,
        offset: 0,
        size: 1,
    };

    pub(super) fn new(stub: ShelfStub, key: Arc<[u8]>, source: Arc<ShelfSource>) -> Self {
        source.add(&stub, &key);
        let loaded = OnceLock::new();
        ColdShelf {
            stub,
            key,
            source,
            loaded,
            is_read_ahead: AtomicBool::new(false),
        }
    }

    /// The same shelf at an address, not loaded.
    pub(super) fn at(&self, address: Address) -> Self {
        ColdShelf::new(
            ShelfStub {
                address,
                ..self.stub
            },
            self.key.clone(),
            self.source.clone(),
        )
    }

    /// The same shelf as a part of another key, not loaded.
    pub(super) fn of_key(&self, key: &[u8]) -> Self {
        ColdShelf::new(self.stub, self.source.list(key), self.source.clone())
    }

    pub fn address(&self) -> Address {
        self.stub.address
    }

    pub fn is_lost(&self) -> bool {
        self.address() == Self::LOST
    }

    /// Name of the first element.
    pub fn first(&self) -> u128 {
        self.stub.first
    }

    pub fn key(&self) -> &[u8] {
        &self.key
    }

    pub fn kind(&self) -> Kind {
        self.stub.kind
    }

    /// Memory of the blocks when they are loaded, in bytes.
    pub fn bytes(&self) -> usize {
        self.stub.bytes as usize
    }

    pub fn is_loaded(&self) -> bool {
        self.loaded.get().is_some()
    }

    pub fn is_read_ahead(&self) -> bool {
        self.is_read_ahead.load(Relaxed)
    }

    /// Returns whether the caller is the one to read it ahead.
    pub fn begin_read_ahead(&self) -> bool {
        !self.is_loaded() && !self.is_lost() && !self.is_read_ahead.swap(true, Relaxed)
    }

    /// Loads the blocks, which then stay at least as long as the key is locked.
    pub fn load(&self, wait: Wait) -> Result<(), ColdError> {
        self.try_blocks(wait).map(drop)
    }

    fn try_blocks(&self, wait: Wait) -> Result<&Arc<Vec<Block>>, ColdError> {
        if let Some(blocks) = self.loaded.get() {
            return Ok(blocks);
        }
        let blocks = self.read(wait)?;
        Ok(self.loaded.get_or_init(|| {
            self.source.add_loaded(self.bytes());
            blocks
        }))
    }

    /// The blocks, for code that can't fail.
    ///
    /// # Panics
    /// If the shelf is not [loaded](ColdShelf::load), and a blocking read fails.
    #[cold]
    pub(super) fn blocks(&self) -> &Arc<Vec<Block>> {
        (self.try_blocks(Wait::Block)).unwrap_or_else(|error| {
            panic!("the shelf at {} is unreadable: {error}", self.address())
        })
    }

    /// Returns the blocks without keeping them.
    pub(super) fn read(&self, wait: Wait) -> Result<Arc<Vec<Block>>, ColdError> {
        if let Some(blocks) = self.loaded.get() {
            return Ok(blocks.clone());
        }
        if self.is_lost() {
            return Err(ColdError::Damaged);
        }
        let record = self.source.values.read(self.address(), &self.key, wait)?;
        decode_record(&self.stub, &record)
            .map(Arc::new)
            .ok_or(ColdError::Damaged)
    }

    /// Appends the stub and the key, for a checkpoint.
    pub fn encode_stub(&self, out: &mut Vec<u8>) {
        out.push(self.stub.kind as u8);
        out.extend(self.stub.address.to_bytes());
        out.extend(self.stub.first.to_le_bytes());
        out.extend(self.stub.last.to_le_bytes());
        out.extend(self.stub.len.to_le_bytes());
        out.extend(self.stub.bytes.to_le_bytes());
        out.extend_from_slice(&self.key);
    }

    /// Reads the bytes of [`ColdShelf::encode_stub`]; `None` if they are malformed.
    pub fn decode_stub(mut bytes: &[u8], source: &Arc<ShelfSource>) -> Option<Self> {
        fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
            bytes.split_off(..N)?.try_into().ok()
        }
        let stub = ShelfStub {
            kind: Kind::from_u8(*bytes.split_off_first()?)?,
            address: Address::from_bytes(take(&mut bytes)?),
            first: u128::from_le_bytes(take(&mut bytes)?),
            last: u128::from_le_bytes(take(&mut bytes)?),
            len: u32::from_le_bytes(take(&mut bytes)?),
            bytes: u32::from_le_bytes(take(&mut bytes)?),
        };
        let has_elements = stub.first <= stub.last && stub.len > 0 && stub.bytes > 0;
        (has_elements && matches!(stub.kind, Kind::List | Kind::Stream))
            .then(|| ColdShelf::new(stub, source.list(bytes), source.clone()))
    }
}

impl Drop for ColdShelf {
    fn drop(&mut self) {
        self.source.remove(&self.stub, &self.key, self.is_loaded());
    }
}

pub(super) fn encode_record(blocks: &[Block]) -> Vec<u8> {
    let mut record = Vec::new();
    for block in blocks {
        let encoded = block.view().encoded(&[]);
        varint::put(&mut record, encoded.len() as u128);
        record.extend_from_slice(&encoded);
    }
    record
}

/// Returns `None` if the record is malformed, or that of another shelf.
fn decode_record(stub: &ShelfStub, mut record: &[u8]) -> Option<Vec<Block>> {
    let mut blocks = Vec::new();
    while !record.is_empty() {
        let mut at = 0;
        let length = varint::after(record, &mut at) as usize;
        let (encoded, rest) = record.get(at..)?.split_at_checked(length)?;
        blocks.push(Block::copy_of(&BlockView::checked(stub.kind, encoded)?, 0));
        record = rest;
    }
    blocks.shrink_to_fit();
    let len: usize = blocks.iter().map(Block::len).sum();
    let found = (blocks.first()?.first, blocks.last()?.last, len);
    (found == (stub.first, stub.last, stub.len as usize)).then_some(blocks)
}
