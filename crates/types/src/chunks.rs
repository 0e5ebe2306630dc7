//! Immutable parts of a value, which the store can move to the disk tier while the rest stays in memory.
//!
//! [`Value::apply`](crate::Value::apply) may insert and remove chunks but never reads one, so replicas and recovery need no disk.

use std::any::Any;
use std::ops::RangeInclusive;
use std::sync::Arc;

use coterie_base::allocator::defragment::{Defragment, Defragmenter, Progress};

use crate::codec::{Reader, Writer};
use crate::{CowMap, Malformed, shared_bytes};

/// Some items, such as samples, whose numbers lie in a range.
#[derive(Clone)]
pub struct Chunk {
    pub first: u64,
    pub last: u64,
    pub count: u32,
    pub bytes: ChunkBytes,
}

#[derive(Clone)]
pub enum ChunkBytes {
    Resident(Arc<[u8]>),
    Cold(Arc<dyn ColdBytes>),
}

/// The store's stub for the bytes of a chunk.
pub trait ColdBytes: Any + Send + Sync {
    fn length(&self) -> usize;

    /// Returns the bytes, which must have been loaded.
    fn bytes(&self) -> &[u8];
}

impl Chunk {
    /// The first byte of an edit that inserts a chunk. A type with chunks must apply it.
    pub const INSERT: u8 = 0;

    /// Returns the length of its bytes, without loading them.
    pub fn length(&self) -> usize {
        match &self.bytes {
            ChunkBytes::Resident(bytes) => bytes.len(),
            ChunkBytes::Cold(stub) => stub.length(),
        }
    }

    pub fn is_cold(&self) -> bool {
        matches!(self.bytes, ChunkBytes::Cold(_))
    }

    /// A command must [load](crate::command::Resources::load) them first.
    pub fn bytes(&self) -> &[u8] {
        match &self.bytes {
            ChunkBytes::Resident(bytes) => bytes,
            ChunkBytes::Cold(stub) => stub.bytes(),
        }
    }

    /// Appends the edit that inserts it.
    pub fn encode_insert(&self, out: &mut Vec<u8>) {
        out.push(Chunk::INSERT);
        out.put_number(self.first);
        out.put_number(self.last - self.first);
        out.put_number(self.count.into());
        out.put_bytes(self.bytes());
    }

    /// Reads what follows [`Chunk::INSERT`].
    pub fn decode(reader: &mut Reader<'_>) -> Result<Chunk, Malformed> {
        let first: u64 = reader.number()?;
        Ok(Chunk {
            first,
            last: first.checked_add(reader.number()?).ok_or(Malformed)?,
            count: reader.number()?,
            bytes: ChunkBytes::Resident(reader.bytes()?.into()),
        })
    }

    fn allocated_bytes(&self) -> usize {
        shared_bytes(match &self.bytes {
            ChunkBytes::Resident(bytes) => bytes.len(),
            ChunkBytes::Cold(stub) => size_of_val(&**stub),
        })
    }
}

/// Chunks whose ranges don't overlap. A clone takes constant time.
#[derive(Clone, Default)]
pub struct Chunks {
    by_first: CowMap<u64, Chunk>,
    count: u64,
    length: usize,
    cold_len: usize,
    cold_length: usize,
    allocated_bytes: usize,
}

impl Chunks {
    pub fn len(&self) -> usize {
        self.by_first.len()
    }

    pub fn is_empty(&self) -> bool {
        self.by_first.is_empty()
    }

    /// Returns the number of items in all chunks.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Returns the length of all their bytes, wherever those are.
    pub fn length(&self) -> usize {
        self.length
    }

    /// Returns the number of chunks on disk.
    pub fn cold_len(&self) -> usize {
        self.cold_len
    }

    /// Returns the length of their bytes.
    pub fn cold_length(&self) -> usize {
        self.cold_length
    }

    /// Returns the chunks from a rank on.
    pub fn starting_at(&self, rank: usize) -> impl DoubleEndedIterator<Item = &Chunk> + Clone {
        self.by_first.between(rank..self.len()).map(|it| &it.1)
    }

    pub fn allocated_bytes(&self) -> usize {
        self.allocated_bytes + self.by_first.allocated_bytes()
    }

    pub fn at(&self, rank: usize) -> Option<&Chunk> {
        self.by_first.at(rank).map(|it| &it.1)
    }

    pub fn overlapping(
        &self,
        range: RangeInclusive<u64>,
    ) -> impl DoubleEndedIterator<Item = &Chunk> + Clone {
        let (from, to) = range.into_inner();
        let around = self
            .by_first
            .floor(&from)
            .filter(|it| it.1.last >= from && from <= to);
        let from = around.map_or(from, |it| it.0);
        let ranks = self.by_first.partition_point(|it| *it < from)
            ..self.by_first.partition_point(|it| *it <= to);
        self.by_first.between(ranks).map(|it| &it.1)
    }

    /// Inserts a chunk in place of all that it overlaps.
    pub fn insert(&mut self, chunk: Chunk) {
        self.remove(chunk.first..=chunk.last, |_| true);
        self.count += u64::from(chunk.count);
        self.length += chunk.length();
        if chunk.is_cold() {
            self.cold_len += 1;
            self.cold_length += chunk.length();
        }
        self.allocated_bytes += chunk.allocated_bytes();
        self.by_first.insert(chunk.first, chunk);
    }

    /// Removes the chunks that lie in a range as a whole.
    pub fn remove_within(&mut self, range: RangeInclusive<u64>) {
        self.remove(range.clone(), |it| {
            range.contains(&it.first) && range.contains(&it.last)
        });
    }

    fn remove(&mut self, range: RangeInclusive<u64>, is_removed: impl Fn(&&Chunk) -> bool) {
        let firsts = Vec::from_iter(
            self.overlapping(range)
                .filter(is_removed)
                .map(|it| it.first),
        );
        for (_, chunk) in firsts.iter().filter_map(|it| self.by_first.remove(it)) {
            self.count -= u64::from(chunk.count);
            self.length -= chunk.length();
            if chunk.is_cold() {
                self.cold_len -= 1;
                self.cold_length -= chunk.length();
            }
            self.allocated_bytes -= chunk.allocated_bytes();
        }
    }
}

impl Defragment for Chunk {
    fn defragment(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        match &mut self.bytes {
            ChunkBytes::Resident(bytes) => bytes.defragment(defragmenter),
            ChunkBytes::Cold(_) => Ok(()),
        }
    }
}

coterie_base::defragment_fields!(Chunks: by_first);
