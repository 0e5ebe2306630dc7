//! `cjson`: encodes and decodes JSON like Mark Pulford's library, with the same settings.

mod decoder;

use std::cell::Cell;
use std::rc::Rc;

use coterie_protocol::text::DoubleFormat;
use mlua::{Lua, LuaString, MultiValue, Table, Value};

use super::numbers::format_general;
use super::{Arguments, Failure, Returned, as_number, define, one, type_name};
use crate::large_integers::{LargeIntegers, Source};
use crate::stack::descend;
use crate::watch::Budget;

#[derive(Clone, Copy)]
struct Settings {
    sparse_convert: bool,
    sparse_ratio: i64,
    sparse_safe: i64,
    encode_depth: usize,
    decode_depth: usize,
    precision: usize,
    keep_buffer: bool,
    encode_invalid: Invalid,
    decode_invalid: bool,
    marks_arrays: bool,
    /// Whether to write as cjson does: with rounded numbers and escaped slashes.
    is_cjson: bool,
}

/// How to encode numbers that JSON cannot represent.
#[derive(Clone, Copy, PartialEq)]
enum Invalid {
    Refused,
    Written,
    Null,
}

const DEFAULTS: Settings = Settings {
    sparse_convert: false,
    sparse_ratio: 2,
    sparse_safe: 10,
    encode_depth: 1000,
    decode_depth: 1000,
    precision: 14,
    keep_buffer: true,
    encode_invalid: Invalid::Refused,
    decode_invalid: true,
    marks_arrays: false,
    is_cjson: true,
};

/// Field of a metatable that has its table encoded as an array, even if that is empty.
pub const ARRAY_MARK: &str = "__is_cjson_array";

type Shared = Rc<Cell<Settings>>;

/// Number of bytes of a string that are written between two checks of the budget.
const PIECE: usize = 64 << 10;

pub(super) fn library(lua: &Lua) -> mlua::Result<Table> {
    let library = lua.create_table()?;
    let settings: Shared = Rc::new(Cell::new(DEFAULTS));
    library.raw_set("_NAME", "cjson")?;
    library.raw_set("_VERSION", "2.1.0")?;
    library.raw_set("null", Value::NULL)?;
    let shared = settings.clone();
    define(lua, &library, "encode", move |lua, arguments| {
        if arguments.len() != 1 {
            return Err(arguments.wrong(0, "expected 1 argument"));
        }
        let mut encoder = Encoder {
            settings: shared.get(),
            budget: Budget::of_string(lua),
            integers: None,
            out: Vec::new(),
        };
        encoder.value(&arguments.get(0), 0)?;
        one(Value::String(lua.create_string(&encoder.out)?))
    })?;
    let shared = settings.clone();
    define(lua, &library, "decode", move |lua, arguments| {
        if arguments.len() != 1 {
            return Err(arguments.wrong(0, "expected 1 argument"));
        }
        let text = arguments.string(lua, 0)?;
        one(decoder::decode(lua, shared.get(), &text.as_bytes())?)
    })?;
    define(lua, &library, "new", |lua, _| {
        one(Value::Table(self::library(lua)?))
    })?;
    define_settings(lua, &library, &settings)?;
    Ok(library)
}

/// Encodes a value for a compute function, whatever settings scripts have given `cjson`.
pub(crate) fn to_json(lua: &Lua, value: &Value) -> Result<LuaString, Failure> {
    let integers = lua.app_data_ref::<LargeIntegers>();
    let mut encoder = Encoder {
        settings: Settings {
            is_cjson: false,
            sparse_convert: true,
            // The parser of items reads no more levels.
            encode_depth: 127,
            ..DEFAULTS
        },
        budget: Budget::of_string(lua),
        integers: integers.as_deref(),
        out: Vec::new(),
    };
    encoder.value(value, 0)?;
    let text = str::from_utf8(&encoder.out).map_err(|_| refused("string", "must be UTF-8"))?;
    Ok(lua.create_string(text)?)
}

fn define_settings(lua: &Lua, library: &Table, settings: &Shared) -> mlua::Result<()> {
    let setting = |name, change: fn(&Lua, &Arguments, &mut Settings) -> Returned| {
        let shared = settings.clone();
        define(lua, library, name, move |lua, arguments| {
            let mut settings = shared.get();
            let shown = change(lua, &arguments, &mut settings)?;
            shared.set(settings);
            Ok(shown)
        })
    };
    setting("encode_sparse_array", |lua, arguments, settings| {
        settings.sparse_convert = flag(arguments, 0, settings.sparse_convert)?;
        settings.sparse_ratio = bounded(lua, arguments, 1, settings.sparse_ratio, 0)?;
        settings.sparse_safe = bounded(lua, arguments, 2, settings.sparse_safe, 0)?;
        Ok(MultiValue::from_vec(vec![
            Value::Boolean(settings.sparse_convert),
            Value::Number(settings.sparse_ratio as f64),
            Value::Number(settings.sparse_safe as f64),
        ]))
    })?;
    setting("encode_max_depth", |lua, arguments, settings| {
        let depth = bounded(lua, arguments, 0, settings.encode_depth as i64, 1)?;
        settings.encode_depth = (depth as usize).min(DEFAULTS.encode_depth);
        one(Value::Number(settings.encode_depth as f64))
    })?;
    setting("decode_max_depth", |lua, arguments, settings| {
        let depth = bounded(lua, arguments, 0, settings.decode_depth as i64, 1)?;
        settings.decode_depth = (depth as usize).min(DEFAULTS.decode_depth);
        one(Value::Number(settings.decode_depth as f64))
    })?;
    setting("encode_number_precision", |lua, arguments, settings| {
        let precision = bounded(lua, arguments, 0, settings.precision as i64, 1)?;
        if precision > 16 {
            return Err(arguments.wrong(0, "expected integer between 1 and 16"));
        }
        settings.precision = precision as usize;
        one(Value::Number(precision as f64))
    })?;
    setting("encode_keep_buffer", |_, arguments, settings| {
        settings.keep_buffer = flag(arguments, 0, settings.keep_buffer)?;
        one(Value::Boolean(settings.keep_buffer))
    })?;
    setting("encode_invalid_numbers", |lua, arguments, settings| {
        settings.encode_invalid = match arguments.get(0) {
            Value::Nil => settings.encode_invalid,
            Value::Boolean(true) => Invalid::Written,
            Value::Boolean(false) => Invalid::Refused,
            Value::String(word) if word.as_bytes() == *b"null" => Invalid::Null,
            _ => return Err(arguments.wrong(0, "invalid option")),
        };
        one(match settings.encode_invalid {
            Invalid::Written => Value::Boolean(true),
            Invalid::Refused => Value::Boolean(false),
            Invalid::Null => Value::String(lua.create_string("null")?),
        })
    })?;
    setting("decode_array_with_array_mt", |_, arguments, settings| {
        settings.marks_arrays = flag(arguments, 0, settings.marks_arrays)?;
        one(Value::Boolean(settings.marks_arrays))
    })?;
    setting("decode_invalid_numbers", |_, arguments, settings| {
        settings.decode_invalid = flag(arguments, 0, settings.decode_invalid)?;
        one(Value::Boolean(settings.decode_invalid))
    })
}

fn flag(arguments: &Arguments, number: usize, present: bool) -> Result<bool, Failure> {
    match arguments.get(number) {
        Value::Nil => Ok(present),
        Value::Boolean(flag) => Ok(flag),
        _ => Err(arguments.wrong(number, "boolean expected")),
    }
}

fn bounded(
    lua: &Lua,
    arguments: &Arguments,
    number: usize,
    present: i64,
    min: i64,
) -> Result<i64, Failure> {
    let value = arguments.integer_or(lua, number, present)?;
    if !(min..=i64::from(i32::MAX)).contains(&value) {
        let why = format!("expected integer between {min} and {}", i32::MAX);
        return Err(arguments.wrong(number, &why));
    }
    Ok(value)
}

struct Encoder<'i> {
    settings: Settings,
    budget: Budget,
    /// Only for a compute function.
    integers: Option<&'i LargeIntegers>,
    out: Vec<u8>,
}

impl Encoder<'_> {
    fn value(&mut self, value: &Value, depth: usize) -> Result<(), Failure> {
        self.budget.step(self.out.len())?;
        match value {
            Value::Nil => self.out.extend(b"null"),
            Value::LightUserData(pointer) if pointer.0.is_null() => self.out.extend(b"null"),
            Value::Boolean(true) => self.out.extend(b"true"),
            Value::Boolean(false) => self.out.extend(b"false"),
            Value::String(text) => self.string(&text.as_bytes())?,
            Value::Table(table) => descend(|| self.table(table, depth + 1))?,
            other => match as_number(other) {
                Some(number) => self.number(number)?,
                None => return Err(refused(type_name(other), "type not supported")),
            },
        }
        Ok(())
    }

    fn number(&mut self, number: f64) -> Result<(), Failure> {
        if number.is_finite() {
            match self.integers.and_then(|all| all.source_of(number)) {
                Some(Source::Integer(integer)) => self.out.extend(integer.to_string().bytes()),
                Some(Source::Unknown) => {
                    let why = "it stands for one of several integers above 2^53 that were read. Use a smaller range";
                    return Err(refused("number", why));
                }
                _ if self.settings.is_cjson => {
                    format_general(number, self.settings.precision, &mut self.out)
                }
                _ => DoubleFormat::Shortest.write(number, &mut self.out),
            }
            return Ok(());
        }
        match self.settings.encode_invalid {
            Invalid::Refused => return Err(refused("number", "must not be NaN or Inf")),
            Invalid::Null => self.out.extend(b"null"),
            Invalid::Written if number.is_nan() => self.out.extend(b"nan"),
            Invalid::Written if number > 0.0 => self.out.extend(b"inf"),
            Invalid::Written => self.out.extend(b"-inf"),
        }
        Ok(())
    }

    fn string(&mut self, text: &[u8]) -> Result<(), Failure> {
        self.out.push(b'"');
        for piece in text.chunks(PIECE) {
            self.budget.step(self.out.len() + piece.len())?;
            for byte in piece {
                match byte {
                    b'"' => self.out.extend(b"\\\""),
                    b'\\' => self.out.extend(b"\\\\"),
                    b'/' if self.settings.is_cjson => self.out.extend(b"\\/"),
                    8 => self.out.extend(b"\\b"),
                    9 => self.out.extend(b"\\t"),
                    10 => self.out.extend(b"\\n"),
                    12 => self.out.extend(b"\\f"),
                    13 => self.out.extend(b"\\r"),
                    0..=31 | 127 => {
                        let digit = |value: u8| b"0123456789abcdef"[usize::from(value)];
                        self.out.extend_from_slice(&[
                            b'\\',
                            b'u',
                            b'0',
                            b'0',
                            digit(byte >> 4),
                            digit(byte & 15),
                        ]);
                    }
                    other => self.out.push(*other),
                }
            }
        }
        self.out.push(b'"');
        Ok(())
    }

    fn table(&mut self, table: &Table, depth: usize) -> Result<(), Failure> {
        if depth > self.settings.encode_depth {
            return Err(Failure::Text(format!(
                "Cannot serialise, excessive nesting ({depth})"
            )));
        }
        self.budget.long_step(self.out.len())?;
        if let Some(length) = self.array_length(table)? {
            self.out.push(b'[');
            for index in 1..=length {
                if index > 1 {
                    self.out.push(b',');
                }
                self.value(&table.raw_get(index)?, depth)?;
            }
            self.out.push(b']');
            return Ok(());
        }
        self.out.push(b'{');
        for (number, pair) in table.pairs::<Value, Value>().enumerate() {
            let (key, value) = pair?;
            if number > 0 {
                self.out.push(b',');
            }
            match (&key, as_number(&key)) {
                (_, Some(number)) => {
                    self.out.push(b'"');
                    self.number(number)?;
                    self.out.push(b'"');
                }
                (Value::String(text), None) => self.string(&text.as_bytes())?,
                _ => {
                    let why = "table key must be a number or string";
                    return Err(refused(type_name(&key), why));
                }
            }
            self.out.push(b':');
            self.value(&value, depth)?;
        }
        self.out.push(b'}');
        Ok(())
    }

    /// Length of a table that is an array; `None` if it is an object.
    fn array_length(&self, table: &Table) -> Result<Option<i64>, Failure> {
        if let Some(metatable) = table.metatable()
            && metatable.raw_get::<bool>(ARRAY_MARK)?
        {
            return Ok(Some(table.raw_len() as i64));
        }
        let (mut last, mut items, mut is_array) = (0_i64, 0_i64, true);
        table.for_each(|key: Value, _: Value| {
            match as_number(&key) {
                Some(index) if index >= 1.0 && index.fract() == 0.0 => {
                    last = last.max(index as i64);
                }
                _ => is_array = false,
            }
            items += 1;
            Ok(())
        })?;
        if !is_array || items == 0 {
            return Ok(None);
        }
        let Settings {
            sparse_convert,
            sparse_ratio,
            sparse_safe,
            ..
        } = self.settings;
        let is_sparse =
            sparse_ratio > 0 && last > items.saturating_mul(sparse_ratio) && last > sparse_safe;
        if is_sparse && !sparse_convert {
            return Err(refused("table", "excessively sparse array"));
        }
        Ok((!is_sparse).then_some(last))
    }
}

fn refused(what: &str, why: &str) -> Failure {
    Failure::Text(format!("Cannot serialise {what}: {why}"))
}
