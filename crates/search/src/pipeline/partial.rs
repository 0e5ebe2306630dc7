//! One node's part of a result, and its encoding between nodes.

use std::sync::Arc;

use coterie_base::working_memory::{MemoryPool, Reservation};
use coterie_types::codec::{self, Writer};

use super::{HashCopy, Row, RowQueue};
use crate::error::{Error, Result};
use crate::meter::grow;
use crate::value::Value;

/// The first number tells whether the rows have yet to be merged. Only queries with pushdown have complete results.
const PARTIAL: u64 = 1;
const COMPLETE: u64 = 2;
/// As `PARTIAL`, and followed by the best score.
const UNNORMALIZED: u64 = 3;

const ABSENT: u64 = 0;
const NULL: u64 = 1;
const NUMBER: u64 = 2;
const TEXT: u64 = 3;
const LIST: u64 = 4;
const MAP: u64 = 5;

/// The most bytes of the numbers that precede all rows, or the values of one.
const HEADER_BYTES: usize = 64;

/// The explanation of a score has two lists for each operator, and a level of a query has up to three operators.
const LIST_DEPTH_MAX: usize = 8 * crate::DEPTH_MAX;

/// One node's part of a result.
pub struct Partial {
    /// Whether the node has answered alone, and has run all steps.
    pub(super) is_complete: bool,
    pub(super) total: u64,
    pub(super) skipped: usize,
    /// The best score of the node's matches, if the scores of its rows have yet to be normalized.
    pub(super) best_score: Option<f64>,
    pub(super) rows: RowQueue,
}

impl Partial {
    /// Encodes it for the node that answers, and adds those bytes to a reservation.
    pub fn encode(self, memory: &mut Reservation) -> Result<Vec<u8>> {
        let mut out = Vec::with_capacity(HEADER_BYTES);
        let form: &[u64] = match self.best_score {
            Some(best) => &[UNNORMALIZED, best.to_bits()],
            None if self.is_complete => &[COMPLETE],
            None => &[PARTIAL],
        };
        form.iter().for_each(|&number| out.put_number(number));
        for number in [
            self.total,
            self.skipped as u64,
            self.rows.rows().len() as u64,
        ] {
            out.put_number(number);
        }
        for row in self.rows {
            grow(memory, &mut out, HEADER_BYTES + row.memory())?;
            for number in [row.branch as u64, row.version, row.values.len() as u64] {
                out.put_number(number);
            }
            [&row.rank]
                .into_iter()
                .chain(&row.values)
                .for_each(|value| push_value(&mut out, value.as_ref()));
            out.put_bytes(&row.hash.0);
        }
        Ok(out)
    }

    /// Decodes what [`Partial::encode`] has made.
    pub fn decode(bytes: &[u8], pool: &Arc<MemoryPool>) -> Result<Partial> {
        let mut reader = Reader(bytes);
        let (mut partial, count) = reader.header(pool).ok_or(Error::Malformed)?;
        for _ in 0..count {
            partial.rows.push(reader.row().ok_or(Error::Malformed)?)?;
        }
        reader
            .0
            .is_empty()
            .then_some(partial)
            .ok_or(Error::Malformed)
    }
}

/// Puts the words of a reducer's state into one value.
pub(super) fn pack(words: impl Iterator<Item = u64>) -> Value {
    Value::Text(words.flat_map(u64::to_le_bytes).collect())
}

pub(super) fn unpack(value: &Value) -> Result<impl Iterator<Item = u64>> {
    match value {
        Value::Text(bytes) => Ok(bytes
            .as_chunks::<8>()
            .0
            .iter()
            .copied()
            .map(u64::from_le_bytes)),
        _ => Err(Error::Malformed),
    }
}

fn push_value(out: &mut Vec<u8>, value: Option<&Value>) {
    match value {
        None => out.put_number(ABSENT),
        Some(Value::Null) => out.put_number(NULL),
        Some(Value::Number(number)) => {
            out.put_number(NUMBER);
            out.extend(number.to_le_bytes());
        }
        Some(Value::Text(text)) => {
            out.put_number(TEXT);
            out.put_bytes(text);
        }
        Some(Value::List(items)) => push_items(out, LIST, items),
        Some(Value::Map(items)) => push_items(out, MAP, items),
    }
}

fn push_items(out: &mut Vec<u8>, kind: u64, items: &[Value]) {
    out.put_number(kind);
    out.put_number(items.len() as u64);
    items.iter().for_each(|item| push_value(out, Some(item)));
}

pub(super) struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    fn number(&mut self) -> Option<u64> {
        let mut rest = codec::Reader(self.0);
        let number = rest.number().ok();
        self.0 = rest.0;
        number
    }

    fn size(&mut self) -> Option<usize> {
        self.number()?.try_into().ok()
    }

    pub fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = self.size()?;
        self.0.split_off(..length)
    }

    fn value(&mut self, depth: usize) -> Option<Option<Value>> {
        Some(match self.number()? {
            ABSENT => None,
            NULL => Some(Value::Null),
            NUMBER => Some(Value::Number(f64::from_le_bytes(
                self.0.split_off(..8)?.try_into().ok()?,
            ))),
            TEXT => Some(Value::text(self.bytes()?)),
            LIST => Some(Value::List(self.items(depth)?)),
            MAP => Some(Value::Map(
                self.items(depth).filter(|it| it.len().is_multiple_of(2))?,
            )),
            _ => return None,
        })
    }

    fn items(&mut self, depth: usize) -> Option<Arc<[Value]>> {
        let mut items = Vec::new();
        for _ in 0..self.size().filter(|_| depth < LIST_DEPTH_MAX)? {
            items.push(self.value(depth + 1)??);
        }
        Some(items.into())
    }

    fn row(&mut self) -> Option<Row> {
        let (branch, version, width) = (self.size()?, self.number()?, self.size()?);
        let rank = self.value(0)?;
        let mut values = Vec::with_capacity(width.min(self.0.len()));
        for _ in 0..width {
            values.push(self.value(0)?);
        }
        Some(Row {
            branch,
            rank,
            version,
            values,
            hash: HashCopy(self.bytes()?.to_vec()),
        })
    }

    /// Returns a result without its rows, and their number.
    fn header(&mut self, pool: &Arc<MemoryPool>) -> Option<(Partial, usize)> {
        let form = self.number()?;
        let best_score = match form {
            PARTIAL | COMPLETE => None,
            UNNORMALIZED => Some(f64::from_bits(self.number()?)),
            _ => return None,
        };
        let partial = Partial {
            is_complete: form == COMPLETE,
            best_score,
            total: self.number()?,
            skipped: self.size()?,
            rows: RowQueue::new(pool),
        };
        Some((partial, self.size()?))
    }
}
