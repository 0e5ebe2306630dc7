//! Edits, which are what the log stores of a change to a part of a document.
//!
//! An edit is a sequence of operations that take effect one after another. Each is a [location](crate::location), a
//! tag, and operands. Values are [packed], and numbers take four bytes, little-endian.
//!
//! | Tag | Operation | Operands |
//! | --- | --- | --- |
//! | `01` | Replaces a value, or adds a member at the end of its object. | the value |
//! | `02` | Removes a member or an element. | |
//! | `03` | Replaces some elements of an array. | their offset and count, and an array of the new ones |
//! | `04` | Appends to a string. | its length in bytes, and the string to append |

mod apply;
mod describe;

use coterie_types::Malformed;

use crate::LEVELS_MAX;
use crate::location::{Location, Step};
use crate::node::{Array, Node, flat_text};
use crate::packed;
use crate::tree::Owned;
use crate::validate::take_value;

const SET: u8 = 0x01;
const REMOVE: u8 = 0x02;
const SPLICE: u8 = 0x03;
const APPEND: u8 = 0x04;

/// The most operations that are applied together. Each takes some hundred bytes meanwhile, on every replica.
const BATCH_MAX: usize = if cfg!(test) { 7 } else { 256 };
/// A batch also ends at this length, since an inserted element of one byte takes dozens meanwhile.
const BATCH_BYTES: usize = 256 << 10;

#[derive(Clone, Copy)]
pub struct Operation<'a> {
    pub location: Location<'a>,
    pub action: Action<'a>,
}

#[derive(Clone, Copy)]
pub enum Action<'a> {
    Set(Node<'a>),
    Remove,
    Splice {
        offset: usize,
        removed: usize,
        inserted: Array<'a>,
    },
    Append {
        offset: usize,
        suffix: &'a [u8],
    },
}

impl<'a> Operation<'a> {
    pub fn encode(&self, out: &mut Vec<u8>) {
        let number = |number: usize| (number as u32).to_le_bytes();
        out.extend_from_slice(self.location.0);
        match self.action {
            Action::Set(value) => {
                out.push(SET);
                value.encode(out);
            }
            Action::Remove => out.push(REMOVE),
            Action::Splice {
                offset,
                removed,
                inserted,
            } => {
                out.push(SPLICE);
                out.extend_from_slice([number(offset), number(removed)].as_flattened());
                Node::Array(inserted).encode(out);
            }
            Action::Append { offset, suffix } => {
                out.push(APPEND);
                out.extend_from_slice(&number(offset));
                packed::write_string(suffix, out);
            }
        }
    }

    /// Takes the first operation, and checks that it nests nothing too deeply.
    fn take(bytes: &mut &'a [u8]) -> Result<Self, Malformed> {
        let (start, mut levels) = (*bytes, LEVELS_MAX);
        while let Some(step) = Step::take(bytes) {
            levels = levels.checked_sub(1).ok_or(Malformed)?;
            if let Step::Name(name) = step {
                str::from_utf8(name).map_err(|_| Malformed)?;
            }
        }
        let location = Location(&start[..start.len() - bytes.len()]);
        let action = match *bytes.split_off_first().ok_or(Malformed)? {
            SET => Action::Set(take_value(bytes, levels)?),
            REMOVE if !location.is_root() => Action::Remove,
            SPLICE => Action::Splice {
                offset: take_number(bytes)?,
                removed: take_number(bytes)?,
                inserted: take_value(bytes, levels)?.as_array().ok_or(Malformed)?,
            },
            APPEND => Action::Append {
                offset: take_number(bytes)?,
                suffix: match take_value(bytes, 0)? {
                    suffix @ Node::String(_) => flat_text(suffix),
                    _ => return Err(Malformed),
                },
            },
            _ => return Err(Malformed),
        };
        Ok(Operation { location, action })
    }
}

fn take_number(bytes: &mut &[u8]) -> Result<usize, Malformed> {
    let (number, rest) = bytes.split_first_chunk().ok_or(Malformed)?;
    *bytes = rest;
    Ok(u32::from_le_bytes(*number) as usize)
}

/// Reads the operations of an edit.
pub fn decode(mut edit: &[u8]) -> Result<Vec<Operation<'_>>, Malformed> {
    std::iter::from_fn(|| (!edit.is_empty()).then(|| Operation::take(&mut edit))).collect()
}

fn take_batch<'a>(edit: &mut &'a [u8]) -> Result<Vec<Operation<'a>>, Malformed> {
    let rest = edit.len().saturating_sub(BATCH_BYTES);
    std::iter::from_fn(|| (edit.len() > rest).then(|| Operation::take(edit)))
        .take(BATCH_MAX)
        .collect()
}

/// Returns a value after an edit.
pub fn apply(original: Node<'_>, mut edit: &[u8]) -> Result<Owned, Malformed> {
    let mut edited = None;
    while !edit.is_empty() {
        let node = edited.as_ref().map_or(original, Owned::node);
        edited = Some(apply::apply(node, &take_batch(&mut edit)?)?);
    }
    edited.ok_or(Malformed)
}
