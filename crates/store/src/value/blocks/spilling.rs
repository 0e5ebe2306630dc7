//! Moves the shelves of a list or stream to disk, and tells which of them a read or a change needs.

use std::ops::Range;
use std::sync::Arc;

use coterie_disk::tier::Address;
use coterie_types::chunks::Chunk;

use super::cold::{ShelfStub, encode_record};
use super::shelf::{Contents, Shelf};
use super::{Block, Blocks, ColdShelf, ShelfSource};
use crate::value::cold::{ColdError, Wait};

/// A larger shelf, which has a single element, stays in memory.
const SPILLED_BYTES_MAX: usize = 16 << 20;

/// A shelf on its way to disk. It shares the blocks, so any change gives the list other ones.
pub struct ShelfCopy {
    original: Original,
    /// Memory of the blocks.
    pub bytes: usize,
}

enum Original {
    Blocks(Arc<Vec<Block>>),
    Chunk(Chunk),
}

impl ShelfCopy {
    /// Returns `None` unless a chunk is resident, and has from `bytes_min` to as many bytes as a record takes.
    pub(crate) fn of_chunk(chunk: &Chunk, bytes_min: usize) -> Option<Self> {
        let fits =
            !chunk.is_cold() && (bytes_min.max(1)..=SPILLED_BYTES_MAX).contains(&chunk.length());
        fits.then(|| ShelfCopy {
            original: Original::Chunk(chunk.clone()),
            bytes: chunk.length(),
        })
    }

    pub(crate) fn chunk(&self) -> Option<&Chunk> {
        match &self.original {
            Original::Blocks(_) => None,
            Original::Chunk(chunk) => Some(chunk),
        }
    }

    /// Returns the value of its record.
    pub fn encode(&self) -> Vec<u8> {
        match &self.original {
            Original::Blocks(blocks) => encode_record(blocks),
            Original::Chunk(chunk) => chunk.bytes().to_vec(),
        }
    }
}

impl Blocks {
    /// The cold shelves with any of the elements at these indices.
    pub fn cold_at(&self, indices: Range<usize>) -> impl DoubleEndedIterator<Item = &ColdShelf> {
        let ends = self.has_cold().then(|| self.ends_of(indices)).flatten();
        self.shelves[ends.map_or(0..0, |[first, last]| first.0..last.0 + 1)]
            .iter()
            .filter_map(Shelf::cold)
    }

    /// The cold shelf that may have the element with a name.
    pub(crate) fn cold_with(&self, name: u128) -> Option<&ColdShelf> {
        self.shelves
            .get(self.shelf_with(name))
            .filter(|shelf| shelf.overlaps(name, name))?
            .cold()
    }

    /// The cold shelf that [`Blocks::count_below`] reads: it has elements both below a name and from it on.
    pub(crate) fn cold_across(&self, name: u128) -> Option<&ColdShelf> {
        self.cold_with(name).filter(|cold| cold.stub.first < name)
    }

    /// The cold shelf that [`Blocks::name_at`] reads.
    pub fn cold_for_name_at(&self, index: usize) -> Option<&ColdShelf> {
        let (number, within) = self.shelf_at(index)?;
        self.cold_shelf(number)
            .filter(|_| (1..self.shelves[number].len - 1).contains(&within))
    }

    /// The shelf at a distance after or before another, if it is cold.
    pub fn cold_beside(&self, other: &ColdShelf, distance: isize) -> Option<&Arc<ColdShelf>> {
        let number = self
            .shelf_with(other.stub.first)
            .checked_add_signed(distance)?;
        match &self.shelves.get(number)?.contents {
            Contents::Resident(_) => None,
            Contents::Cold(cold) => Some(cold),
        }
    }

    /// Numbers of the shelves with any of the elements at these indices, each with the indices of those within it.
    pub fn spans(
        &self,
        indices: Range<usize>,
        is_reversed: bool,
    ) -> impl Iterator<Item = (usize, Range<usize>)> {
        let mut all = self
            .ends_of(indices)
            .into_iter()
            .flat_map(move |[first, last]| {
                (first.0..=last.0).map(move |number| {
                    let start = if number == first.0 { first.1 } else { 0 };
                    let end = if number == last.0 {
                        last.1 + 1
                    } else {
                        self.shelves[number].len
                    };
                    (number, start..end)
                })
            });
        std::iter::from_fn(move || {
            if is_reversed {
                all.next_back()
            } else {
                all.next()
            }
        })
    }

    /// [`Blocks::shelf_at`] of the first and the last element at these indices.
    fn ends_of(&self, indices: Range<usize>) -> Option<[(usize, usize); 2]> {
        let last = indices
            .end
            .min(self.len())
            .checked_sub(1)
            .filter(|last| *last >= indices.start)?;
        Some([self.shelf_at(indices.start)?, self.shelf_at(last)?])
    }

    /// The shelf with a number, if it is cold.
    pub fn cold_shelf(&self, number: usize) -> Option<&ColdShelf> {
        self.shelves.get(number)?.cold()
    }

    /// Returns the elements of one shelf, in memory. A cold shelf does not keep them.
    pub fn read_shelf(&self, number: usize, wait: Wait) -> Result<Blocks, ColdError> {
        let shelf = match self.cold_shelf(number) {
            Some(cold) => Shelf::sharing(cold.read(wait)?),
            None => self.shelves[number].clone(),
        };
        Ok(Blocks::of(self.kind(), vec![shelf]))
    }

    /// Copies of the resident shelves, from the last to the first. Those at the ends must have `end_bytes_min`.
    pub(crate) fn copies(&self, end_bytes_min: usize) -> impl Iterator<Item = ShelfCopy> {
        self.shelves
            .iter()
            .enumerate()
            .rev()
            .filter_map(move |(number, shelf)| {
                let Contents::Resident(blocks) = &shelf.contents else {
                    return None;
                };
                let is_end = number == 0 || number + 1 == self.shelves.len();
                let (least, bytes) = (if is_end { end_bytes_min } else { 0 }, shelf.bytes);
                (least..=SPILLED_BYTES_MAX)
                    .contains(&bytes)
                    .then(|| ShelfCopy {
                        original: Original::Blocks(blocks.clone()),
                        bytes,
                    })
            })
    }

    /// Replaces a shelf with the address of its copy, unless it has changed. Returns whether it did.
    pub(crate) fn install(
        &mut self,
        copy: &ShelfCopy,
        address: Address,
        key: &[u8],
        source: &Arc<ShelfSource>,
    ) -> bool {
        let Original::Blocks(copied) = &copy.original else {
            return false;
        };
        let number = self.shelf_with(copied[0].first);
        let is_same = |shelf: &&Shelf| matches!(&shelf.contents, Contents::Resident(blocks) if Arc::ptr_eq(blocks, copied));
        let Some(shelf) = self.shelves.get(number).filter(is_same) else {
            return false;
        };
        let stub = ShelfStub {
            kind: self.kind(),
            address,
            first: shelf.first(),
            last: shelf.last(),
            len: shelf.len as u32,
            bytes: shelf.bytes as u32,
        };
        self.replace_shelf(
            number,
            Shelf::on_disk(ColdShelf::new(stub, source.list(key), source.clone())),
        );
        true
    }

    /// Appends a shelf from a checkpoint. Returns whether it is of this kind and follows all elements.
    pub(crate) fn push_cold(&mut self, cold: ColdShelf) -> bool {
        if cold.kind() != self.kind() || self.end(false) >= Some(cold.stub.first) {
            return false;
        }
        self.insert_shelf(self.shelves.len(), Shelf::on_disk(cold));
        true
    }

    /// Number of the shelf at an address. O(shelves).
    pub(crate) fn shelf_stored_at(&self, address: Address) -> Option<usize> {
        self.shelves
            .iter()
            .position(|shelf| shelf.cold().is_some_and(|cold| cold.address() == address))
    }

    /// Gives a cold shelf another address. Snapshots keep the former one.
    pub(crate) fn relocate(&mut self, number: usize, to: Address) {
        if let Some(moved) = self.cold_shelf(number).map(|cold| cold.at(to)) {
            self.replace_shelf(number, Shelf::on_disk(moved));
        }
    }

    /// Frees the blocks that reads have loaded. O(shelves).
    pub(crate) fn unload(&mut self) {
        for shelf in &mut self.shelves {
            if let Some(cold) = shelf.cold().filter(|cold| cold.is_loaded()) {
                *shelf = Shelf::on_disk(cold.at(cold.address()));
            }
        }
    }

    /// Makes the cold shelves those of another key. O(shelves).
    pub(crate) fn set_key(&mut self, key: &[u8]) {
        for shelf in &mut self.shelves {
            if let Some(cold) = shelf.cold() {
                *shelf = Shelf::on_disk(cold.of_key(key));
            }
        }
    }

    /// Makes a cold shelf resident. Its record is garbage then.
    #[cold]
    pub(crate) fn promote(&mut self, number: usize) {
        let blocks = self.shelves[number].blocks().clone();
        self.replace_shelf(number, Shelf::sharing(blocks));
    }
}
