//! One node's part of a result, and its encoding between nodes.

use super::{HashCopy, Row};
use crate::error::{Error, Result};
use crate::value::Value;

const FORMAT: u64 = 1;

const ABSENT: u64 = 0;
const NULL: u64 = 1;
const NUMBER: u64 = 2;
const TEXT: u64 = 3;
const LIST: u64 = 4;

/// The explanation of a score has two lists for each operator, and a level of a query has up to three operators.
const LIST_DEPTH_MAX: usize = 8 * crate::DEPTH_MAX;

/// One node's part of a result.
#[derive(Default)]
pub struct Partial {
    pub(super) total: u64,
    pub(super) skipped: usize,
    pub(super) rows: Vec<Row>,
}

impl Partial {
    /// Encodes it for the node that answers.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for number in [
            FORMAT,
            self.total,
            self.skipped as u64,
            self.rows.len() as u64,
        ] {
            push_number(&mut out, number);
        }
        for row in &self.rows {
            for number in [row.branch as u64, row.version, row.values.len() as u64] {
                push_number(&mut out, number);
            }
            [&row.rank]
                .into_iter()
                .chain(&row.values)
                .for_each(|value| push_value(&mut out, value.as_ref()));
            push_bytes(&mut out, &row.hash.0);
        }
        out
    }

    /// Decodes what [`Partial::encode`] has made.
    pub fn decode(bytes: &[u8]) -> Result<Partial> {
        let mut reader = Reader(bytes);
        reader
            .partial()
            .filter(|_| reader.0.is_empty())
            .ok_or(Error::Malformed)
    }
}

fn push_number(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

pub(super) fn push_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    push_number(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

fn push_value(out: &mut Vec<u8>, value: Option<&Value>) {
    match value {
        None => push_number(out, ABSENT),
        Some(Value::Null) => push_number(out, NULL),
        Some(Value::Number(number)) => {
            push_number(out, NUMBER);
            out.extend(number.to_le_bytes());
        }
        Some(Value::Text(text)) => {
            push_number(out, TEXT);
            push_bytes(out, text);
        }
        Some(Value::List(items)) => {
            push_number(out, LIST);
            push_number(out, items.len() as u64);
            items.iter().for_each(|item| push_value(out, Some(item)));
        }
        Some(Value::Map(_)) => {
            unreachable!("maps are made only after merging")
        }
    }
}

pub(super) struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    fn number(&mut self) -> Option<u64> {
        let mut number = 0;
        for shift in (0..64).step_by(7) {
            let byte = *self.0.split_off_first()?;
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(number);
            }
        }
        None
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
            LIST if depth < LIST_DEPTH_MAX => {
                let mut items = Vec::new();
                for _ in 0..self.size()? {
                    items.push(self.value(depth + 1)??);
                }
                Some(Value::List(items.into()))
            }
            _ => return None,
        })
    }

    fn row(&mut self) -> Option<Row> {
        let (branch, version, width) = (self.size()?, self.number()?, self.size()?);
        let rank = self.value(0)?;
        let values = (0..width).map(|_| self.value(0)).collect::<Option<_>>()?;
        Some(Row {
            branch,
            rank,
            version,
            values,
            hash: HashCopy(self.bytes()?.to_vec()),
        })
    }

    fn partial(&mut self) -> Option<Partial> {
        self.number().filter(|&format| format == FORMAT)?;
        let (total, skipped, count) = (self.number()?, self.size()?, self.size()?);
        Some(Partial {
            total,
            skipped,
            rows: (0..count).map(|_| self.row()).collect::<Option<_>>()?,
        })
    }
}
