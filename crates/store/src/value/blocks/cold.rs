//! A page on disk: its stub, its record, and reading it.
//!
//! The record has the key that the list or stream had then. Its value is the blocks as they are in memory, each behind its length as
//! a varint. A chunk of a module value is a page too, of [`Kind::String`], and its record has just its bytes.

use std::any::Any;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};

use coterie_disk::tier::{Address, Loaded};
use coterie_types::chunks::{Chunk, ChunkBytes, ColdBytes};

use super::{Block, BlockView, PageSource, varint};
use crate::effect::Kind;
use crate::value::cold::{ColdError, Wait};

/// The facts about a cold page that need no read. Checkpoints store them.
#[derive(Clone, Copy)]
pub(super) struct PageStub {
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

/// The decoded record of a page.
#[derive(Clone)]
enum Decoded {
    Blocks(Arc<Vec<Block>>),
    Chunk(Arc<[u8]>),
}

/// A page on disk. It keeps its file from being deleted.
pub struct ColdPage {
    pub(super) stub: PageStub,
    key: Arc<[u8]>,
    source: Arc<PageSource>,
    /// Counted by the source, since readers can't update the memory account of the key.
    loaded: OnceLock<Decoded>,
    is_read_ahead: AtomicBool,
}

impl ColdPage {
    /// Number of pages that should be given to [`ColdPage::preload_chunks`] at once.
    pub const BATCH: usize = 64;

    /// The address of a page whose record was found damaged. There is no such file.
    pub const LOST: Address = Address {
        file: 0,
        offset: 0,
        size: 1,
    };

    pub(super) fn new(stub: PageStub, key: Arc<[u8]>, source: Arc<PageSource>) -> Self {
        source.add(&stub, &key);
        let loaded = OnceLock::new();
        ColdPage {
            stub,
            key,
            source,
            loaded,
            is_read_ahead: AtomicBool::new(false),
        }
    }

    /// The same page at an address, not loaded.
    pub(crate) fn at(&self, address: Address) -> Self {
        ColdPage::new(
            PageStub {
                address,
                ..self.stub
            },
            self.key.clone(),
            self.source.clone(),
        )
    }

    /// The same page as a part of another key, not loaded.
    pub(crate) fn of_key(&self, key: &[u8]) -> Self {
        ColdPage::new(self.stub, self.source.list(key), self.source.clone())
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
        self.loaded(wait).map(drop)
    }

    fn loaded(&self, wait: Wait) -> Result<&Decoded, ColdError> {
        if let Some(decoded) = self.loaded.get() {
            return Ok(decoded);
        }
        let decoded = self.decoded(wait)?;
        Ok(self.loaded.get_or_init(|| {
            self.source.add_loaded(self.bytes());
            decoded
        }))
    }

    /// The contents, for code that can't fail.
    ///
    /// # Panics
    /// If the page is not [loaded](ColdPage::load), and a blocking read fails.
    #[cold]
    fn contents(&self) -> &Decoded {
        (self.loaded(Wait::Block))
            .unwrap_or_else(|error| panic!("the page at {} is unreadable: {error}", self.address()))
    }

    /// The same for a page of a list or stream.
    pub(super) fn blocks(&self) -> &Arc<Vec<Block>> {
        match self.contents() {
            Decoded::Blocks(blocks) => blocks,
            Decoded::Chunk(_) => unreachable!("a collection has no chunks"),
        }
    }

    /// Returns the blocks without keeping them.
    pub(super) fn read(&self, wait: Wait) -> Result<Arc<Vec<Block>>, ColdError> {
        match self.decoded(wait)? {
            Decoded::Blocks(blocks) => Ok(blocks),
            Decoded::Chunk(_) => Err(ColdError::Damaged),
        }
    }

    fn decoded(&self, wait: Wait) -> Result<Decoded, ColdError> {
        if let Some(decoded) = self.loaded.get() {
            return Ok(decoded.clone());
        }
        if self.is_lost() {
            return Err(ColdError::Damaged);
        }
        let record = self.source.values.read(self.address(), &self.key, wait)?;
        let decoded = match self.is_chunk() {
            true => (record.len() == self.bytes()).then(|| Decoded::Chunk(record[..].into())),
            false => decode_record(&self.stub, &record).map(|it| Decoded::Blocks(Arc::new(it))),
        };
        decoded.ok_or(ColdError::Damaged)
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

    /// Reads the bytes of [`ColdPage::encode_stub`]; `None` if they are malformed.
    pub(crate) fn decode_stub(mut bytes: &[u8], source: &Arc<PageSource>) -> Option<Self> {
        fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
            bytes.split_off(..N)?.try_into().ok()
        }
        let stub = PageStub {
            kind: Kind::from_u8(*bytes.split_off_first()?)?,
            address: Address::from_bytes(take(&mut bytes)?),
            first: u128::from_le_bytes(take(&mut bytes)?),
            last: u128::from_le_bytes(take(&mut bytes)?),
            len: u32::from_le_bytes(take(&mut bytes)?),
            bytes: u32::from_le_bytes(take(&mut bytes)?),
        };
        let fits_kind = match stub.kind {
            Kind::List | Kind::Stream => stub.len > 0,
            Kind::String => u64::try_from(stub.last).is_ok(),
            _ => false,
        };
        (fits_kind && stub.first <= stub.last && stub.bytes > 0)
            .then(|| ColdPage::new(stub, source.list(bytes), source.clone()))
    }
}

/// Pages that are chunks.
impl ColdPage {
    pub(crate) fn for_chunk(
        chunk: &Chunk,
        address: Address,
        key: &[u8],
        source: &Arc<PageSource>,
    ) -> Self {
        let stub = PageStub {
            kind: Kind::String,
            address,
            first: chunk.first.into(),
            last: chunk.last.into(),
            len: chunk.count,
            bytes: chunk.length() as u32,
        };
        ColdPage::new(stub, source.list(key), source.clone())
    }

    /// Returns the page of a chunk that is on disk.
    pub fn of(chunk: &Chunk) -> Option<&ColdPage> {
        match &chunk.bytes {
            ChunkBytes::Resident(_) => None,
            ChunkBytes::Cold(stub) => (&**stub as &dyn Any).downcast_ref(),
        }
    }

    pub(crate) fn is_chunk(&self) -> bool {
        self.kind() == Kind::String
    }

    pub(crate) fn into_chunk(self) -> Chunk {
        self.stub.chunk(ChunkBytes::Cold(Arc::new(self)))
    }

    /// Returns its chunk as a resident one, without keeping the bytes.
    pub(crate) fn read_chunk(&self, wait: Wait) -> Result<Chunk, ColdError> {
        match self.decoded(wait)? {
            Decoded::Chunk(bytes) => Ok(self.stub.chunk(ChunkBytes::Resident(bytes))),
            Decoded::Blocks(_) => Err(ColdError::Damaged),
        }
    }

    /// Reads the chunks among some pages concurrently, since they are small. Loads find them until the result is dropped. Blocks.
    pub fn preload_chunks(pages: &[&ColdPage]) -> Vec<Loaded> {
        let missing = pages
            .iter()
            .filter(|it| it.is_chunk() && !it.is_loaded() && !it.is_lost());
        match &Vec::from_iter(missing.map(|it| it.address()))[..] {
            [] | [_] => Vec::new(),
            addresses => pages[0].source.values.preload(addresses),
        }
    }
}

impl PageStub {
    fn chunk(self, bytes: ChunkBytes) -> Chunk {
        Chunk {
            first: self.first as u64,
            last: self.last as u64,
            count: self.len,
            bytes,
        }
    }
}

impl ColdBytes for ColdPage {
    fn length(&self) -> usize {
        self.stub.bytes as usize
    }

    fn bytes(&self) -> &[u8] {
        match self.contents() {
            Decoded::Chunk(bytes) => bytes,
            Decoded::Blocks(_) => unreachable!("a module value has no blocks"),
        }
    }
}

impl Drop for ColdPage {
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

/// Returns `None` if the record is malformed, or that of another page.
fn decode_record(stub: &PageStub, mut record: &[u8]) -> Option<Vec<Block>> {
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
