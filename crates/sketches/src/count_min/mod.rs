//! Count-min sketches (Cormode and Muthukrishnan, 2005). The array has their 32-bit counters by row.

pub mod commands;

use coterie_types::RdbField::{self, Text, Unsigned};
use coterie_types::codec::{Reader, Writer};
use coterie_types::{Malformed, Tag};

use crate::grid::Grid;
use crate::pages::{Pages, Words};
use crate::patch;
use crate::rdb::Fields;
use crate::sketch::{Header, Sketch, require};

const COUNTER_BYTES: usize = size_of::<u32>();
/// The encoding of Redis 8.12, which has the size of a counter before the counters.
const RDB_WITH_CELL_SIZE: u16 = 1;

#[derive(Clone, Copy, PartialEq)]
pub(crate) struct CountMin {
    grid: Grid,
    /// The sum of all increments.
    total: u64,
}

impl CountMin {
    /// Returns the word of each counter of an item, and its lowest bit there.
    #[inline]
    fn counters_of(self, item: &[u8]) -> impl Iterator<Item = (usize, u32)> {
        self.grid
            .cells_of(item)
            .map(|it| (it / 2, (it % 2) as u32 * u32::BITS))
    }

    fn estimate(self, array: &Pages, item: &[u8]) -> u32 {
        let counters = self
            .counters_of(item)
            .map(|(index, shift)| (array.word(index) >> shift) as u32);
        counters.fold(u32::MAX, u32::min)
    }

    /// Returns the new estimate. Counters saturate.
    #[inline]
    fn add(&mut self, array: &mut impl Words, item: &[u8], increment: u64) -> u32 {
        self.total = self.total.saturating_add(increment);
        let (increment, mut estimate) = (increment.try_into().unwrap_or(u32::MAX), u32::MAX);
        for (index, shift) in self.counters_of(item) {
            array.update(index, |word| {
                let old = (word >> shift) as u32;
                let new = old.saturating_add(increment);
                estimate = estimate.min(new);
                word ^ (u64::from(old ^ new) << shift)
            });
        }
        estimate
    }

    fn read_header(fields: &mut Fields<'_>) -> Result<Self, Malformed> {
        let (width, depth, total) = (fields.number()?, fields.number()?, fields.number()?);
        let grid = Grid { width, depth };
        Ok(CountMin { grid, total })
    }

    fn read_counters(self, fields: &mut Fields<'_>) -> Result<Sketch<Self>, Malformed> {
        let mut sketch = Sketch::new(self)?;
        let counters = fields.text_of_length(self.array_bytes())?;
        sketch.array.write(0, counters);
        Ok(sketch)
    }
}

impl Sketch<CountMin> {
    /// Makes it the weighted sum of sketches with its grid; `None` if a sum does not fit its counter.
    fn set_to_sum(&mut self, terms: &[(&Sketch<CountMin>, i64)]) -> Option<()> {
        let mut totals = terms
            .iter()
            .map(|(it, weight)| i128::from(it.header.total) * i128::from(*weight));
        let total = i64::try_from(totals.try_fold(0, i128::checked_add)?).ok()?;
        self.header.total = total.try_into().ok()?;
        for window in patch::windows(self.header.array_bytes()) {
            let mut sums = vec![0; window.len() / COUNTER_BYTES];
            for (sketch, weight) in terms {
                let counters = sketch.array.read(window.clone());
                for (sum, counter) in sums.iter_mut().zip(counters.as_chunks().0) {
                    *sum = weight
                        .checked_mul(u32::from_le_bytes(*counter).into())?
                        .checked_add(*sum)?;
                }
            }
            let counters = sums
                .into_iter()
                .map(|it| u32::try_from(it).ok().map(u32::to_le_bytes));
            let counters: Vec<_> = counters.collect::<Option<_>>()?;
            self.array.write(window.start, counters.as_flattened());
        }
        Some(())
    }
}

impl Header for CountMin {
    const TAG: Tag = Tag(4);
    const NAME: &'static str = "CMSk-TYPE";
    const RDB_VERSION: u16 = 0;
    const MISSING: &'static str = "CMS: key does not exist";

    fn encode(&self, out: &mut Vec<u8>) {
        self.grid.encode(out);
        out.put_number(self.total);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(CountMin {
            grid: Grid::decode(reader)?,
            total: reader.number()?,
        })
    }

    fn is_valid(&self) -> bool {
        self.grid.is_valid()
    }

    fn array_bytes(&self) -> usize {
        self.grid.cells() * COUNTER_BYTES
    }

    fn to_rdb(&self, array: &Pages) -> Vec<RdbField<'static>> {
        vec![
            Unsigned(self.grid.width.into()),
            Unsigned(self.grid.depth.into()),
            Unsigned(self.total),
            Text(array.read(0..self.array_bytes()).into()),
        ]
    }

    fn read_rdb(fields: &mut Fields<'_>) -> Result<Sketch<Self>, Malformed> {
        CountMin::read_header(fields)?.read_counters(fields)
    }

    fn read_other_rdb(version: u16, fields: &mut Fields<'_>) -> Result<Sketch<Self>, Malformed> {
        require(version == RDB_WITH_CELL_SIZE)?;
        let header = CountMin::read_header(fields)?;
        require(fields.number::<usize>()? == COUNTER_BYTES)?;
        header.read_counters(fields)
    }
}
