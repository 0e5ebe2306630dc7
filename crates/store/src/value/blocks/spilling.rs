//! Moves the pages of a list or stream to disk, and tells which of them a read or a change needs.

use std::ops::Range;
use std::sync::Arc;

use coterie_disk::tier::Address;
use coterie_types::chunks::Chunk;

use super::cold::{PageStub, encode_record};
use super::page::{Contents, Page};
use super::{Block, Blocks, ColdPage, PageSource};
use crate::value::cold::{ColdError, Wait};

/// A larger page, which has a single element, stays in memory.
const SPILLED_BYTES_MAX: usize = 16 << 20;

/// A page on its way to disk. It shares the blocks, so any change gives the list other ones.
pub struct PageCopy {
    original: Original,
    /// Memory of the blocks.
    pub bytes: usize,
}

enum Original {
    Blocks(Arc<Vec<Block>>),
    Chunk(Chunk),
}

impl PageCopy {
    /// Returns `None` unless a chunk is resident, and has from `bytes_min` to as many bytes as a record takes.
    pub(crate) fn of_chunk(chunk: &Chunk, bytes_min: usize) -> Option<Self> {
        let fits =
            !chunk.is_cold() && (bytes_min.max(1)..=SPILLED_BYTES_MAX).contains(&chunk.length());
        fits.then(|| PageCopy {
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
    /// The cold pages with any of the elements at these indices.
    pub fn cold_at(&self, indices: Range<usize>) -> impl DoubleEndedIterator<Item = &ColdPage> {
        let ends = self.has_cold().then(|| self.ends_of(indices)).flatten();
        self.pages[ends.map_or(0..0, |[first, last]| first.0..last.0 + 1)]
            .iter()
            .filter_map(Page::cold)
    }

    /// The cold page that may have the element with a name.
    pub(crate) fn cold_with(&self, name: u128) -> Option<&ColdPage> {
        self.pages
            .get(self.page_with(name))
            .filter(|page| page.overlaps(name, name))?
            .cold()
    }

    /// The cold page that [`Blocks::count_below`] reads: it has elements both below a name and from it on.
    pub(crate) fn cold_across(&self, name: u128) -> Option<&ColdPage> {
        self.cold_with(name).filter(|cold| cold.stub.first < name)
    }

    /// The cold page that [`Blocks::name_at`] reads.
    pub fn cold_for_name_at(&self, index: usize) -> Option<&ColdPage> {
        let (number, within) = self.page_at(index)?;
        self.cold_page(number)
            .filter(|_| (1..self.pages[number].len - 1).contains(&within))
    }

    /// The page at a distance after or before another, if it is cold.
    pub fn cold_beside(&self, other: &ColdPage, distance: isize) -> Option<&Arc<ColdPage>> {
        let number = self
            .page_with(other.stub.first)
            .checked_add_signed(distance)?;
        match &self.pages.get(number)?.contents {
            Contents::Resident(_) => None,
            Contents::Cold(cold) => Some(cold),
        }
    }

    /// Numbers of the pages with any of the elements at these indices, each with the indices of those within it.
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
                        self.pages[number].len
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

    /// [`Blocks::page_at`] of the first and the last element at these indices.
    fn ends_of(&self, indices: Range<usize>) -> Option<[(usize, usize); 2]> {
        let last = indices
            .end
            .min(self.len())
            .checked_sub(1)
            .filter(|last| *last >= indices.start)?;
        Some([self.page_at(indices.start)?, self.page_at(last)?])
    }

    /// The page with a number, if it is cold.
    pub fn cold_page(&self, number: usize) -> Option<&ColdPage> {
        self.pages.get(number)?.cold()
    }

    /// Returns the elements of one page, in memory. A cold page does not keep them.
    pub fn read_page(&self, number: usize, wait: Wait) -> Result<Blocks, ColdError> {
        let page = match self.cold_page(number) {
            Some(cold) => Page::sharing(cold.read(wait)?),
            None => self.pages[number].clone(),
        };
        Ok(Blocks::of(self.kind(), vec![page]))
    }

    /// Copies of the resident pages, from the last to the first. Those at the ends must have `end_bytes_min`.
    pub(crate) fn copies(&self, end_bytes_min: usize) -> impl Iterator<Item = PageCopy> {
        self.pages
            .iter()
            .enumerate()
            .rev()
            .filter_map(move |(number, page)| {
                let Contents::Resident(blocks) = &page.contents else {
                    return None;
                };
                let is_end = number == 0 || number + 1 == self.pages.len();
                let (least, bytes) = (if is_end { end_bytes_min } else { 0 }, page.bytes);
                (least..=SPILLED_BYTES_MAX)
                    .contains(&bytes)
                    .then(|| PageCopy {
                        original: Original::Blocks(blocks.clone()),
                        bytes,
                    })
            })
    }

    /// Replaces a page with the address of its copy, unless it has changed. Returns whether it did.
    pub(crate) fn install(
        &mut self,
        copy: &PageCopy,
        address: Address,
        key: &[u8],
        source: &Arc<PageSource>,
    ) -> bool {
        let Original::Blocks(copied) = &copy.original else {
            return false;
        };
        let number = self.page_with(copied[0].first);
        let is_same = |page: &&Page| matches!(&page.contents, Contents::Resident(blocks) if Arc::ptr_eq(blocks, copied));
        let Some(page) = self.pages.get(number).filter(is_same) else {
            return false;
        };
        let stub = PageStub {
            kind: self.kind(),
            address,
            first: page.first(),
            last: page.last(),
            len: page.len as u32,
            bytes: page.bytes as u32,
        };
        self.replace_page(
            number,
            Page::on_disk(ColdPage::new(stub, source.list(key), source.clone())),
        );
        true
    }

    /// Appends a page from a checkpoint. Returns whether it is of this kind and follows all elements.
    pub(crate) fn push_cold(&mut self, cold: ColdPage) -> bool {
        if cold.kind() != self.kind() || self.end(false) >= Some(cold.stub.first) {
            return false;
        }
        self.insert_page(self.pages.len(), Page::on_disk(cold));
        true
    }

    /// Number of the page at an address. O(pages).
    pub(crate) fn page_stored_at(&self, address: Address) -> Option<usize> {
        self.pages
            .iter()
            .position(|page| page.cold().is_some_and(|cold| cold.address() == address))
    }

    /// Gives a cold page another address. Snapshots keep the former one.
    pub(crate) fn relocate(&mut self, number: usize, to: Address) {
        if let Some(moved) = self.cold_page(number).map(|cold| cold.at(to)) {
            self.replace_page(number, Page::on_disk(moved));
        }
    }

    /// Frees the blocks that reads have loaded. O(pages).
    pub(crate) fn unload(&mut self) {
        for page in &mut self.pages {
            if let Some(cold) = page.cold().filter(|cold| cold.is_loaded()) {
                *page = Page::on_disk(cold.at(cold.address()));
            }
        }
    }

    /// Makes the cold pages those of another key. O(pages).
    pub(crate) fn set_key(&mut self, key: &[u8]) {
        for page in &mut self.pages {
            if let Some(cold) = page.cold() {
                *page = Page::on_disk(cold.of_key(key));
            }
        }
    }

    /// Makes a cold page resident. Its record is garbage then.
    #[cold]
    pub(crate) fn promote(&mut self, number: usize) {
        let blocks = self.pages[number].blocks().clone();
        self.replace_page(number, Page::sharing(blocks));
    }
}
