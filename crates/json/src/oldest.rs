//! Reads documents as RedisJSON 1.0 saves them: a tree of fields, in which each value follows the number of its type.

use coterie_types::Malformed;
use coterie_types::RdbField::{self, Double, Signed, Text, Unsigned};

use crate::number::Number;
use crate::packed::{self, Open};
use crate::{DOCUMENT_BYTES_MAX, LEVELS_MAX};

const NULL: u64 = 0x01;
const STRING: u64 = 0x02;
const FLOAT: u64 = 0x04;
const INTEGER: u64 = 0x08;
const BOOLEAN: u64 = 0x10;
const OBJECT: u64 = 0x20;
const ARRAY: u64 = 0x40;
const MEMBER: u64 = 0x80;

/// Returns the packed form of a value. Its strings, names and floats have yet to be validated.
pub fn read(mut fields: &[RdbField<'_>]) -> Result<Vec<u8>, Malformed> {
    let mut out = Vec::new();
    let is_whole = value(&mut fields, LEVELS_MAX, &mut out).is_some() && fields.is_empty();
    is_whole.then_some(out).ok_or(Malformed)
}

fn value(fields: &mut &[RdbField<'_>], levels: usize, out: &mut Vec<u8>) -> Option<()> {
    let &Unsigned(kind) = fields.split_off_first()? else {
        return None;
    };
    if kind == NULL {
        out.push(packed::NULL);
        return Some(());
    }
    match (kind, fields.split_off_first()?) {
        (STRING, Text(text)) => packed::write_string(text, out),
        (FLOAT, &Double(number)) => packed::write_number(Number::Float(number), out),
        (INTEGER, &Signed(number)) => packed::write_number(Number::Integer(number), out),
        // Redis tags all integers of modules as unsigned.
        (INTEGER, &Unsigned(bits)) => {
            packed::write_number(Number::Integer(bits.cast_signed()), out)
        }
        (BOOLEAN, Text(digit)) if digit.starts_with(b"1") => out.push(packed::TRUE),
        (BOOLEAN, Text(_)) => out.push(packed::FALSE),
        (ARRAY, &Unsigned(count)) => {
            let (open, levels) = (Open::new(out), levels.checked_sub(1)?);
            (0..count).try_for_each(|_| value(fields, levels, out))?;
            open.close_array(count as usize, out);
        }
        (OBJECT, &Unsigned(count)) => {
            let (open, levels) = (Open::new(out), levels.checked_sub(1)?);
            for _ in 0..count {
                let [Unsigned(MEMBER), Text(name)] = fields.split_off(..2)? else {
                    return None;
                };
                packed::write_string(name, out);
                value(fields, levels, out)?;
            }
            open.close_object(count as usize, out);
        }
        _ => return None,
    }
    (out.len() <= DOCUMENT_BYTES_MAX).then_some(())
}
