//! Top-k lists by HeavyKeeper (Gong and others, 2018): an item wears down the counts of others that hold its cells.
//!
//! The array has a word for each cell, and then the heap of the heaviest items.

pub mod commands;
mod formats;
mod heap;

use coterie_types::command::{Host, Outcome};

use crate::command::ensure;
use crate::grid::Grid;
use crate::murmur::{hash_32, hash_64};
use crate::pages::{Pages, Words};

const FINGERPRINT_SEED: u32 = 1919;
/// Bounds the time for which one command holds its key. With a decay near 1, an increment takes a draw for each unit in each row.
const REDRAWS_MAX: usize = if cfg!(test) { 1 << 18 } else { 1 << 25 };
const TOO_MANY_DRAWS: &str =
    "ERR the increments are too large for the depth and decay of this top-k list";

#[derive(Clone, Copy, PartialEq)]
pub(crate) struct TopK {
    k: u32,
    grid: Grid,
    decay: f64,
    /// The bytes of the arena of names that have been given out.
    arena_used: u32,
    arena_bytes: u32,
}

/// A word of the grid or the heap.
#[derive(Clone, Copy, PartialEq, Default)]
struct Cell {
    fingerprint: u32,
    count: u32,
}

impl From<u64> for Cell {
    fn from(word: u64) -> Cell {
        Cell {
            fingerprint: word as u32,
            count: (word >> u32::BITS) as u32,
        }
    }
}

impl From<Cell> for u64 {
    fn from(cell: Cell) -> u64 {
        u64::from(cell.count) << u32::BITS | u64::from(cell.fingerprint)
    }
}

fn fingerprint(item: &[u8]) -> u32 {
    hash_32(item, FINGERPRINT_SEED)
}

/// Draws whether counts decay, which one of `n` does with the probability `decay` to the power of `n`.
struct Decay {
    logarithm: f64,
    seed: u64,
    /// The number of draws beyond the first of each contest.
    redraws: usize,
}

impl Decay {
    /// The logarithm of a probability that is below all random fractions.
    const NEGLIGIBLE: f64 = -40.0;

    fn new(decay: f64, seed: u64) -> Decay {
        Decay {
            logarithm: decay.ln(),
            seed,
            redraws: 0,
        }
    }

    /// Returns how often this many attempts can make one count decay.
    fn draws_max(&self, attempts: u32) -> usize {
        (Decay::NEGLIGIBLE / self.logarithm)
            .abs()
            .min(attempts.into()) as usize
    }

    /// Returns a number from 0 to below 1.
    fn fraction(&mut self) -> f64 {
        self.seed = self.seed.wrapping_add(1);
        let bits = hash_64(&self.seed.to_le_bytes(), 0) >> (u64::BITS - f64::MANTISSA_DIGITS);
        bits as f64 / (1u64 << f64::MANTISSA_DIGITS) as f64
    }

    /// Returns how many of these attempts fail before a count decays; `None` if all do.
    #[inline]
    fn failures(&mut self, count: u32, attempts: u32) -> Option<u32> {
        let exponent = self.logarithm * f64::from(count);
        if attempts == 0 || exponent < Decay::NEGLIGIBLE {
            return None;
        }
        let (probability, fraction) = (exponent.exp(), self.fraction());
        if fraction < probability {
            return Some(0);
        }
        // The distribution is geometric, so one random number serves all attempts.
        let failures =
            (attempts > 1).then(|| ((-fraction).ln_1p() / (-probability).ln_1p()) as u32);
        failures.filter(|it| *it < attempts)
    }

    /// Returns a cell after the occurrences of an item have arrived at it.
    #[inline]
    fn contest(&mut self, mut held: Cell, mut arriving: Cell) -> Cell {
        if held.count == 0 || held.fingerprint == arriving.fingerprint {
            arriving.count = arriving.count.saturating_add(held.count);
            return arriving;
        }
        if self.logarithm == 0.0 {
            // Every attempt succeeds, so all but the deciding one need no draw.
            let certain = arriving.count.min(held.count - 1);
            held.count -= certain;
            arriving.count -= certain;
        }
        while let Some(failures) = self.failures(held.count, arriving.count) {
            arriving.count -= failures;
            if held.count == 1 {
                return arriving;
            }
            held.count -= 1;
            arriving.count -= 1;
            self.redraws += usize::from(arriving.count > 0);
        }
        held
    }
}

impl TopK {
    fn new(k: u32, grid: Grid, decay: f64) -> TopK {
        TopK {
            k,
            grid,
            decay,
            arena_used: 0,
            arena_bytes: 0,
        }
    }

    /// Returns the time to look for an item, in nanoseconds.
    fn work(&self, item: &[u8]) -> usize {
        self.grid.work(item) + self.k as usize
    }

    /// Returns the item that it expels from the list, if any.
    #[inline]
    fn add(
        &mut self,
        array: &mut impl Words,
        (item, count): (&[u8], u32),
        decay: &mut Decay,
        host: &dyn Host,
    ) -> Outcome<Option<Vec<u8>>> {
        let fingerprint = fingerprint(item);
        let mut estimate = Cell {
            fingerprint,
            count: 0,
        };
        for index in self.grid.cells_of(item) {
            array.update(index, |held| {
                let cell = decay.contest(held.into(), Cell { fingerprint, count });
                if cell.fingerprint == fingerprint {
                    estimate.count = estimate.count.max(cell.count);
                }
                cell.into()
            });
            ensure(decay.redraws <= REDRAWS_MAX, TOO_MANY_DRAWS)?;
        }
        self.offer(array, item, estimate, host)
    }

    fn estimate(&self, array: &Pages, item: &[u8]) -> u32 {
        let fingerprint = fingerprint(item);
        let cells = self
            .grid
            .cells_of(item)
            .map(|it| Cell::from(array.word(it)));
        let counts = cells
            .filter(|it| it.fingerprint == fingerprint)
            .map(|it| it.count);
        let estimate = counts.max().unwrap_or(0);
        // Redis gives no count for a listed item whose cells have decayed below the whole list.
        let is_stale =
            estimate < self.count_at(array, 0) && self.rank(array, item, fingerprint).is_some();
        if is_stale { 0 } else { estimate }
    }
}
