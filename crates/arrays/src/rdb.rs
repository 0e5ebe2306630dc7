//! Redis' encoding: the count, whether the last inserted index follows, and each element behind its index and kind.

use std::borrow::Cow;
use std::sync::Arc;

use coterie_protocol::text::parse_i64;
use coterie_types::native::{Native, RdbReader, RdbWriter};
use coterie_types::{Malformed, SLICE_BYTES, Value};

use crate::EVERYTHING;
use crate::array::Array;
use crate::doubles::spell;
use crate::edit::Edit;
use crate::element::Digits;

/// The RDB version of Redis 8.8.
pub const VERSION: u16 = 14;

pub static NATIVE: Native = Native {
    rdb_type: 28,
    encoding: "sliced-array",
    read,
    write,
};

const TEXT: u64 = 0;
const INTEGER: u64 = 1;
const DOUBLE: u64 = 2;
const SHORT_TEXT: u64 = 3;

const SHORT_BYTES_MAX: usize = 7;
/// Redis keeps 62 bits of a number.
const INTEGERS: std::ops::Range<i64> = -(1 << 61)..1 << 61;

fn read(reader: &mut dyn RdbReader) -> Result<Arc<dyn Value>, Malformed> {
    let (count, mut array, mut slice) = (reader.number()?, Array::default(), Vec::new());
    array.cursor = match (count, reader.number()?) {
        (1.., 0) => 0,
        (1.., 1) => reader.number()?.checked_add(1).ok_or(Malformed)?,
        _ => return Err(Malformed),
    };
    let mut edit = Edit::new(&mut slice);
    for _ in 0..count {
        let index = reader.number()?;
        let text = match reader.number()? {
            TEXT | SHORT_TEXT => reader.text()?,
            INTEGER => Cow::Owned(i64::from_le_bytes(reader.word()?).to_string().into_bytes()),
            DOUBLE => Cow::Owned(spell(f64::from_le_bytes(reader.word()?))),
            _ => return Err(Malformed),
        };
        edit.set(index, &text);
        if edit.bytes() >= SLICE_BYTES {
            array.apply(&slice)?;
            slice.clear();
            edit = Edit::new(&mut slice);
        }
    }
    array.apply(&slice)?;
    Ok(Arc::new(array))
}

/// Fractions stay text, which keeps their spelling in any version of Redis.
fn write(value: &dyn Value, writer: &mut dyn RdbWriter) {
    let array: &Array = value.downcast().expect("a value of this type");
    writer.number(array.count() as u64);
    writer.number((array.cursor > 0).into());
    if let Some(last) = array.cursor.checked_sub(1) {
        writer.number(last);
    }
    let mut digits = Digits::default();
    for (index, element) in array.ascending(EVERYTHING) {
        let text = element.text(&mut digits);
        writer.number(index);
        if let Some(number) = parse_i64(text).filter(|it| INTEGERS.contains(it)) {
            writer.number(INTEGER);
            writer.word(number.to_le_bytes());
        } else {
            writer.number(if text.len() <= SHORT_BYTES_MAX {
                SHORT_TEXT
            } else {
                TEXT
            });
            writer.text(text);
        }
    }
}
