//! Module values as Redis' modules save them: the ID of their type, and then numbers and strings, each behind a tag.

use std::sync::Arc;

use coterie_base::working_memory::{PoolExhausted, Reservation};
use coterie_store::value::module::{self, DataType};
use coterie_types::{RdbField, RdbPlace};

use crate::reader::{Read, Reader};
use crate::write::{put_number, put_string};
use crate::{BYTES_MAX, DecodeError, Dialect, Value, collections, kinds, native};

/// The characters of a type's name, each of which takes six bits of its ID.
const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
/// The lowest bits of an ID have the version of the encoding.
const VERSION_BITS: u32 = 10;

pub(crate) const END: u64 = 0;
const SIGNED: u64 = 1;
const UNSIGNED: u64 = 2;
const FLOAT: u64 = 3;
const DOUBLE: u64 = 4;
pub(crate) const TEXT: u64 = 5;

/// A decoded value of any type.
pub enum AnyValue {
    Core(Value),
    Module(Arc<dyn module::Value>),
}

/// Like [`crate::decode`], but also for the types of modules that this program has.
pub fn decode_any((value, dialect): (&[u8], Dialect)) -> Read<AnyValue> {
    let mut reader = Reader::new(value, BYTES_MAX);
    let kind = reader.byte()?;
    decode_as(&mut reader, kind, dialect)
}

/// Like [`decode_any`], and grows a reservation ahead of the value.
pub fn decode_reserved(
    (value, dialect): (&[u8], Dialect),
    memory: Reservation,
) -> Result<(Read<AnyValue>, Reservation), PoolExhausted> {
    let mut reader = Reader::new(value, BYTES_MAX);
    reader.memory = Some(Ok(memory));
    let value = reader
        .byte()
        .and_then(|kind| decode_as(&mut reader, kind, dialect));
    Ok((value, reader.memory.expect("it was set")?))
}

/// Returns the name of the module type that a payload has; `None` for any other payload.
pub fn module_type(payload: &[u8]) -> Option<String> {
    if payload.first() == Some(&kinds::ARRAY) {
        return Some("array".into());
    }
    Some(module_name(id_in(payload)?, 9))
}

/// Returns the version of the encoding of a module's payload.
pub fn module_version(payload: &[u8]) -> Option<u16> {
    id_in(payload).map(version_of)
}

fn id_in(payload: &[u8]) -> Option<u64> {
    Reader::new(payload.strip_prefix(&[kinds::MODULE])?, 0)
        .number()
        .ok()
}

pub(crate) fn version_of(id: u64) -> u16 {
    (id % (1 << VERSION_BITS)) as u16
}

/// Like [`decode_any`] for a value whose RDB type has been read.
pub(crate) fn decode_as(reader: &mut Reader<'_>, kind: u8, dialect: Dialect) -> Read<AnyValue> {
    let budget = reader.budget();
    let is_exact = kind == kinds::MODULE
        && Reader::new(reader.rest(), 0).number() == Ok(id_of(&module::PartialType));
    let value = match kind {
        kinds::MODULE => read_module(reader)?,
        kinds::ARRAY.. if let Some(native) = native::type_of(kind) => {
            (native.read)(reader).map_err(|_| DecodeError::Malformed)?
        }
        _ => return collections::decode_as(reader, kind, dialect).map(AnyValue::Core),
    };
    // An exact payload is logged as it is, however large its value is going to be.
    if !is_exact {
        Reader::new(&[], budget).charge_element(value.encoded_bytes_max())?;
    }
    Ok(AnyValue::Module(value))
}

fn read_module(reader: &mut Reader<'_>) -> Read<Arc<dyn module::Value>> {
    let id = reader.number().map_err(|_| DecodeError::Module)?;
    let data_type = type_of(id).ok_or(DecodeError::Module)?;
    let mut fields = Vec::new();
    while let Some(field) = field(reader)? {
        reader.charge(size_of::<RdbField<'_>>())?;
        fields.push(field);
    }
    data_type
        .read_rdb(version_of(id), &fields)
        .map_err(|_| DecodeError::Malformed)
}

fn field<'a>(reader: &mut Reader<'a>) -> Read<Option<RdbField<'a>>> {
    Ok(Some(match reader.number()? {
        END => return Ok(None),
        SIGNED => RdbField::Signed(reader.number()?.cast_signed()),
        UNSIGNED => RdbField::Unsigned(reader.number()?),
        FLOAT => RdbField::Float(f32::from_le_bytes(reader.array()?)),
        DOUBLE => RdbField::Double(f64::from_le_bytes(reader.array()?)),
        TEXT => RdbField::Text(reader.string()?),
        _ => return Err(DecodeError::Malformed),
    }))
}

/// Appends the RDB type and the value.
pub(crate) fn put_module(value: &dyn module::Value, place: RdbPlace<'_>, out: &mut Vec<u8>) {
    if let Some(native) = value.data_type().native() {
        out.push(native.rdb_type);
        return (native.write)(value, &mut native::Writer(out));
    }
    out.push(kinds::MODULE);
    put_number(id_with(value.data_type(), value.rdb_version(place)), out);
    for field in value.to_rdb(place) {
        match field {
            RdbField::Signed(number) => [SIGNED, number.cast_unsigned()]
                .into_iter()
                .for_each(|it| put_number(it, out)),
            RdbField::Unsigned(number) => [UNSIGNED, number]
                .into_iter()
                .for_each(|it| put_number(it, out)),
            RdbField::Float(number) => {
                put_number(FLOAT, out);
                out.extend(number.to_le_bytes());
            }
            RdbField::Double(number) => {
                put_number(DOUBLE, out);
                out.extend(number.to_le_bytes());
            }
            RdbField::Text(text) => {
                put_number(TEXT, out);
                put_string(&text, out);
            }
        }
    }
    put_number(END, out);
}

pub(crate) fn id_of(data_type: &dyn DataType) -> u64 {
    id_with(data_type, data_type.rdb_version())
}

fn id_with(data_type: &dyn DataType, version: u16) -> u64 {
    let place = |character| ALPHABET.iter().position(|it| *it == character);
    let digits = data_type.name().bytes().filter_map(place);
    let name = digits.fold(0, |id, digit| id << 6 | digit as u64);
    name << VERSION_BITS | u64::from(version)
}

/// Returns the type that an ID names, if this program has it.
pub(crate) fn type_of(id: u64) -> Option<&'static dyn DataType> {
    module::registered().find(|it| id_of(*it) >> VERSION_BITS == id >> VERSION_BITS)
}

/// Spells the name in the upper bits of an ID.
pub(crate) fn module_name(id: u64, characters: u32) -> String {
    let character = |place| char::from(ALPHABET[(id >> (64 - 6 * place)) as usize & 63]);
    (1..=characters).map(character).collect()
}
