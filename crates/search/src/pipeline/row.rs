//! A row, and the queue in which rows hold their working memory.

use std::cmp::Ordering;
use std::collections::VecDeque;
use std::sync::Arc;

use coterie_base::working_memory::{Consumer, MemoryPool, Reservation};
use coterie_types::codec::Writer;

use super::partial;
use crate::error::Result;
use crate::meter::{Meter, release};
use crate::value::{Value, memory_of};

#[derive(Default)]
pub(super) struct Row {
    pub branch: usize,
    /// The key by which the branch ranks its hits.
    pub rank: Option<Value>,
    /// The version, which stands for the order of writing between nodes.
    pub version: u64,
    pub values: Vec<Option<Value>>,
    pub hash: HashCopy,
}

impl Row {
    /// Returns the bytes that it holds beyond its own size, as if it shared nothing.
    pub fn memory(&self) -> usize {
        self.rank.as_ref().map_or(0, Value::memory)
            + memory_of(&self.values)
            + self.hash.0.capacity()
    }

    pub fn get(&self, column: usize) -> Option<&Value> {
        self.values.get(column)?.as_ref()
    }

    pub fn set(&mut self, column: usize, value: Value) {
        if self.values.len() <= column {
            self.values.reserve_exact(column + 1 - self.values.len());
            self.values.resize(column + 1, None);
        }
        self.values[column] = Some(value);
    }
}

/// The fields and values of a hash in turn, each after its length, in one allocation.
#[derive(Default)]
pub(super) struct HashCopy(pub Vec<u8>);

impl HashCopy {
    pub fn push(&mut self, name: &[u8], value: &[u8], meter: &Meter<'_>) -> Result<()> {
        meter.grow(&mut self.0, 16 + name.len() + value.len())?;
        self.0.put_bytes(name);
        self.0.put_bytes(value);
        Ok(())
    }

    pub fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        let mut reader = partial::Reader(&self.0);
        std::iter::from_fn(move || reader.bytes().zip(reader.bytes()))
    }
}

/// Rows with their reservation. Iterating takes them out, and releases their memory.
pub(super) struct RowQueue {
    rows: VecDeque<Row>,
    memory: Reservation,
}

impl RowQueue {
    pub fn new(pool: &Arc<MemoryPool>) -> RowQueue {
        RowQueue {
            rows: VecDeque::new(),
            memory: pool.reservation(Consumer::Query),
        }
    }

    pub fn rows(&self) -> &VecDeque<Row> {
        &self.rows
    }

    /// Returns the rows for changes that leave their memory as it is.
    pub fn rows_mut(&mut self) -> impl Iterator<Item = &mut Row> {
        self.rows.iter_mut()
    }

    pub fn push(&mut self, row: Row) -> Result<()> {
        if self.rows.len() == self.rows.capacity() {
            let more = (self.rows.len() / 2).max(16);
            self.memory.try_grow(more * size_of::<Row>())?;
            self.rows.reserve_exact(more);
        }
        self.memory.try_grow(row.memory())?;
        self.rows.push_back(row);
        Ok(())
    }

    /// Separates the rows of a hybrid query's two searches.
    pub fn split_branches(&mut self) -> Result<[RowQueue; 2]> {
        let mut branches = std::array::from_fn(|_| RowQueue::new(self.memory.pool()));
        for row in self {
            branches[row.branch].push(row)?;
        }
        Ok(branches)
    }

    pub fn sort(
        &mut self,
        order: impl Fn(&Row, &Row) -> Ordering,
        meter: &Meter<'_>,
    ) -> Result<()> {
        meter.tick(16 * self.rows.len())?;
        meter.scoped(|| {
            // A stable sort needs a buffer.
            meter.reserve(self.rows.len() * size_of::<Row>())?;
            self.rows.make_contiguous().sort_by(order);
            Ok(())
        })
    }

    /// Keeps the rows that a stable sort would put first, in their present order.
    pub fn keep_best(
        &mut self,
        count: usize,
        order: impl Fn(&Row, &Row) -> Ordering,
        meter: &Meter<'_>,
    ) -> Result<()> {
        let RowQueue { rows, memory } = self;
        if rows.len() <= count {
            return Ok(());
        }
        meter.tick(16 * rows.len())?;
        meter.scoped(|| {
            meter.reserve(rows.len() * size_of::<usize>())?;
            let mut places = Vec::from_iter(0..rows.len());
            let (best, ..) = places.select_nth_unstable_by(count, |&one, &other| {
                order(&rows[one], &rows[other]).then(one.cmp(&other))
            });
            best.sort_unstable();
            for (to, &from) in best.iter().enumerate() {
                rows.swap(to, from);
            }
            release(memory, rows.drain(count..).map(|row| row.memory()).sum());
            Ok(())
        })
    }
}

impl Iterator for RowQueue {
    type Item = Row;

    fn next(&mut self) -> Option<Row> {
        let row = self.rows.pop_front()?;
        release(&mut self.memory, row.memory());
        Some(row)
    }
}
