//! The rows of cells of a count-min sketch or top-k list, in each of which an item has one cell.

use coterie_types::Malformed;
use coterie_types::codec::{Reader, Writer};

use crate::command::PROBE_NS;
use crate::murmur::hash_32;

/// Bounds the work for one item.
const DEPTH_MAX: u32 = 1 << 16;

#[derive(Clone, Copy, PartialEq)]
pub struct Grid {
    pub width: u32,
    pub depth: u32,
}

impl Grid {
    pub fn is_valid(self) -> bool {
        self.width > 0 && (1..=DEPTH_MAX).contains(&self.depth)
    }

    pub fn encode(self, out: &mut Vec<u8>) {
        out.put_number(self.width.into());
        out.put_number(self.depth.into());
    }

    pub fn decode(reader: &mut Reader<'_>) -> Result<Grid, Malformed> {
        Ok(Grid {
            width: reader.number()?,
            depth: reader.number()?,
        })
    }

    pub fn cells(self) -> usize {
        self.width as usize * self.depth as usize
    }

    /// Returns the index of the item's cell in each row.
    #[inline]
    pub(crate) fn cells_of(self, item: &[u8]) -> impl Iterator<Item = usize> {
        (0..self.depth).map(move |row| {
            row as usize * self.width as usize + (hash_32(item, row) % self.width) as usize
        })
    }

    /// Returns the time to visit those cells, in nanoseconds.
    pub fn work(self, item: &[u8]) -> usize {
        self.depth as usize * (PROBE_NS + item.len())
    }
}
