//! The header of a top-k list in the log, and the whole list in RDB files.

use coterie_types::RdbField::{self, Double, Text, Unsigned};
use coterie_types::codec::{Reader, Writer};
use coterie_types::{Malformed, Tag};

use super::{Cell, TopK};
use crate::grid::Grid;
use crate::pages::{Pages, WORD};
use crate::rdb::{Fields, narrow};
use crate::sketch::{Header, Sketch};

/// An entry of Redis' heap: the fingerprint, the length of the name, two halves of a pointer, the count, and padding.
type RdbEntry = [[u8; 4]; 6];

impl Header for TopK {
    const TAG: Tag = Tag(5);
    const NAME: &'static str = "TopK-TYPE";
    const RDB_VERSION: u16 = 0;
    const MISSING: &'static str = "TopK: key does not exist";

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_number(self.k.into());
        self.grid.encode(out);
        out.put_double(self.decay);
        out.put_number(self.arena_used.into());
        out.put_number(self.arena_bytes.into());
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(TopK {
            k: reader.number()?,
            grid: Grid::decode(reader)?,
            decay: reader.double()?,
            arena_used: reader.number()?,
            arena_bytes: reader.number()?,
        })
    }

    fn is_valid(&self) -> bool {
        self.k > 0
            && self.grid.is_valid()
            && (self.decay > 0.0 && self.decay <= 1.0)
            && self.arena_used <= self.arena_bytes
    }

    fn array_bytes(&self) -> usize {
        self.arena_offset() + self.arena_bytes as usize
    }

    fn to_rdb(&self, array: &Pages) -> Vec<RdbField<'static>> {
        let (mut heap, mut names) = (Vec::new(), Vec::new());
        for (cell, mut name) in self.entries(array) {
            let entry: RdbEntry =
                [cell.fingerprint, name.len() as u32, 0, 0, cell.count, 0].map(u32::to_le_bytes);
            heap.extend_from_slice(entry.as_flattened());
            name.push(0);
            names.push(Text(name.into()));
        }
        let head = [
            Unsigned(self.k.into()),
            Unsigned(self.grid.width.into()),
            Unsigned(self.grid.depth.into()),
            Double(self.decay),
            Text(array.read(0..self.grid.cells() * WORD).into()),
            Text(heap.into()),
        ];
        head.into_iter().chain(names).collect()
    }

    fn read_rdb(fields: &mut Fields<'_>) -> Result<Sketch<Self>, Malformed> {
        let (k, width, depth) = (fields.number()?, fields.number()?, fields.number()?);
        let mut header = TopK::new(k, Grid { width, depth }, fields.double()?).checked()?;
        let cells = fields.text_of_length(header.grid.cells() * WORD)?;
        let heap = fields.text_of_length(k as usize * size_of::<RdbEntry>())?;
        let heap: &[RdbEntry] = heap.as_chunks().0.as_chunks().0;
        let mut entries = Vec::new();
        for entry in heap {
            // Redis saves a name only up to its first zero byte, so the length in the entry may be wrong.
            let [fingerprint, _, _, _, count, _] = entry.map(u32::from_le_bytes);
            let name = fields.text()?.strip_suffix(&[0]).ok_or(Malformed)?;
            entries.push((Cell { fingerprint, count }, name));
        }
        header.arena_bytes = narrow(entries.iter().map(|it| it.1.len() as u64).sum())?;
        let mut list = Sketch::new(header)?;
        list.array.write(0, cells);
        list.header.set_entries(&mut list.array, &entries);
        Ok(list)
    }
}
