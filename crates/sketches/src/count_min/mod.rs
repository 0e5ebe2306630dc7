//! Count-min sketches (Cormode and Muthukrishnan, 2005). The array has their counters by row.

pub mod commands;

use coterie_protocol::internal::Capability;
use coterie_types::RdbField::{self, Text, Unsigned};
use coterie_types::codec::{Reader, Writer};
use coterie_types::{Malformed, Tag};

use crate::grid::Grid;
use crate::pages::{Pages, WORD, Words};
use crate::patch;
use crate::rdb::Fields;
use crate::sketch::{Header, Sketch, require};

/// The size of a counter by default, and the only one before Redis 8.12.
const USUAL_CELL_BYTES: u8 = 4;
const CELL_BYTES: [u8; 4] = [1, 2, 4, 8];
/// The encoding of Redis before 8.12, which lacks the size of a counter.
const RDB_WITHOUT_CELL_SIZE: u16 = 0;
/// Begins a header that has the size of a counter. Any other header begins with its width, which is positive.
const WITH_CELL_SIZE: u8 = 0;
/// Counts are replied as signed integers.
const COUNT_MAX: u64 = i64::MAX as u64;

#[derive(Clone, Copy, PartialEq)]
pub(crate) struct CountMin {
    grid: Grid,
    cell_bytes: u8,
    /// The sum of all increments.
    total: u64,
}

impl CountMin {
    fn has_usual_cells(self) -> bool {
        self.cell_bytes == USUAL_CELL_BYTES
    }

    /// Returns the largest count, which is also the mask of a counter.
    #[inline]
    fn cell_max(self) -> u64 {
        (u64::MAX >> (u64::BITS - 8 * u32::from(self.cell_bytes))).min(COUNT_MAX)
    }

    /// Returns the word of each counter of an item, and its lowest bit there.
    #[inline]
    fn counters_of(self, item: &[u8]) -> impl Iterator<Item = (usize, usize)> {
        self.grid.cells_of(item).map(move |cell| {
            let offset = cell * usize::from(self.cell_bytes);
            (offset / WORD, offset % WORD * 8)
        })
    }

    fn counts(self, array: &impl Words, item: &[u8]) -> impl Iterator<Item = u64> {
        self.counters_of(item)
            .map(move |(index, shift)| (array.word(index) >> shift) & self.cell_max())
    }

    fn estimate(self, array: &Pages, item: &[u8]) -> u64 {
        self.counts(array, item).fold(u64::MAX, u64::min)
    }

    /// Returns whether the total and all counters of an item have room for an increment.
    fn has_room(self, array: &impl Words, item: &[u8], increment: i64) -> bool {
        let fits = |old: u64, max: u64| {
            old.checked_add_signed(increment)
                .is_some_and(|new| new <= max || increment <= 0)
        };
        fits(self.total, COUNT_MAX) && self.counts(array, item).all(|it| fits(it, self.cell_max()))
    }

    /// Returns the new estimate, and whether all sums were within their limits. Counters saturate.
    #[inline]
    fn add(&mut self, array: &mut impl Words, item: &[u8], increment: i64) -> (u64, bool) {
        self.total = self.total.saturating_add_signed(increment);
        let (max, mut estimate, mut is_exact) =
            (self.cell_max(), u64::MAX, self.total <= COUNT_MAX);
        for (index, shift) in self.counters_of(item) {
            array.update(index, |word| {
                let old = (word >> shift) & max;
                let sum = old.saturating_add_signed(increment);
                let new = sum.min(max);
                (estimate, is_exact) = (estimate.min(new), is_exact & (new == sum));
                word ^ ((old ^ new) << shift)
            });
        }
        (estimate, is_exact)
    }

    /// Returns the counters in some bytes of the array.
    fn counters_in(self, bytes: &[u8]) -> impl Iterator<Item = u64> {
        let cells = bytes.chunks_exact(self.cell_bytes.into());
        cells.map(|cell| (cell.iter().rev()).fold(0, |count, byte| count << 8 | u64::from(*byte)))
    }

    fn read(fields: &mut Fields<'_>, has_cell_size: bool) -> Result<Sketch<Self>, Malformed> {
        let (width, depth, total) = (fields.number()?, fields.number()?, fields.number()?);
        let header = CountMin {
            grid: Grid { width, depth },
            cell_bytes: match has_cell_size {
                true => fields.number()?,
                false => USUAL_CELL_BYTES,
            },
            total,
        };
        let mut sketch = Sketch::new(header)?;
        let counters = fields.text_of_length(header.array_bytes())?;
        // Only counters of a whole word can exceed the limit.
        require(
            usize::from(header.cell_bytes) < WORD
                || header.counters_in(counters).all(|it| it <= COUNT_MAX),
        )?;
        sketch.array.write(0, counters);
        Ok(sketch)
    }
}

impl Sketch<CountMin> {
    /// Makes it the weighted sum of sketches with its grid and cell size; `None` if a sum does not fit its counter.
    fn set_to_sum(&mut self, terms: &[(&Sketch<CountMin>, i64)]) -> Option<()> {
        let mut totals = terms
            .iter()
            .map(|(it, weight)| i128::from(it.header.total) * i128::from(*weight));
        let total = i64::try_from(totals.try_fold(0, i128::checked_add)?).ok()?;
        self.header.total = total.try_into().ok()?;
        let (header, cell_bytes) = (self.header, usize::from(self.header.cell_bytes));
        for window in patch::windows(header.array_bytes()) {
            let mut sums = vec![0; window.len() / cell_bytes];
            for (sketch, weight) in terms {
                let counters = sketch.array.read(window.clone());
                for (sum, counter) in sums.iter_mut().zip(header.counters_in(&counters)) {
                    *sum = weight
                        .checked_mul(counter.try_into().ok()?)?
                        .checked_add(*sum)?;
                }
            }
            let mut counters = Vec::with_capacity(window.len());
            for sum in sums {
                let count = u64::try_from(sum)
                    .ok()
                    .filter(|it| *it <= header.cell_max())?;
                counters.extend_from_slice(&count.to_le_bytes()[..cell_bytes]);
            }
            self.array.write(window.start, &counters);
        }
        Some(())
    }
}

impl Header for CountMin {
    const TAG: Tag = Tag(4);
    const NAME: &'static str = "CMSk-TYPE";
    const RDB_VERSION: u16 = 1;
    const MISSING: &'static str = "CMS: key does not exist";

    fn encode(&self, out: &mut Vec<u8>) {
        if !self.has_usual_cells() {
            out.extend([WITH_CELL_SIZE, self.cell_bytes]);
        }
        self.grid.encode(out);
        out.put_number(self.total);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let cell_bytes = match reader.0 {
            [WITH_CELL_SIZE, ..] => reader.array::<2>()?[1],
            _ => USUAL_CELL_BYTES,
        };
        Ok(CountMin {
            grid: Grid::decode(reader)?,
            cell_bytes,
            total: reader.number()?,
        })
    }

    fn is_valid(&self) -> bool {
        self.grid.is_valid() && CELL_BYTES.contains(&self.cell_bytes)
    }

    fn array_bytes(&self) -> usize {
        self.grid.cells() * usize::from(self.cell_bytes)
    }

    fn capability(&self) -> Option<Capability> {
        (!self.has_usual_cells()).then_some(Capability::NewerRedis)
    }

    fn oldest_rdb(&self) -> (u16, (u8, u8)) {
        match self.has_usual_cells() {
            true => (RDB_WITHOUT_CELL_SIZE, (7, 0)),
            false => (Self::RDB_VERSION, (8, 12)),
        }
    }

    fn to_rdb(&self, array: &Pages) -> Vec<RdbField<'static>> {
        let mut fields = vec![
            Unsigned(self.grid.width.into()),
            Unsigned(self.grid.depth.into()),
            Unsigned(self.total),
        ];
        fields.extend((!self.has_usual_cells()).then(|| Unsigned(self.cell_bytes.into())));
        fields.push(Text(array.read(0..self.array_bytes()).into()));
        fields
    }

    fn read_rdb(fields: &mut Fields<'_>) -> Result<Sketch<Self>, Malformed> {
        CountMin::read(fields, true)
    }

    fn read_other_rdb(version: u16, fields: &mut Fields<'_>) -> Result<Sketch<Self>, Malformed> {
        require(version == RDB_WITHOUT_CELL_SIZE)?;
        CountMin::read(fields, false)
    }
}
