//! The libraries that Redis provides to scripts: `bit`, `cjson`, `cmsgpack` and `struct`.

mod bits;
mod json;
mod message_pack;
mod numbers;
mod pattern;
pub(crate) mod strings;
mod structs;

use mlua::{Lua, LuaString, MultiValue, Table, Value};

use crate::error::Raised;
pub(crate) use json::{ARRAY_MARK, to_json};

/// Error of a library function. In Lua it is a string that starts with the place in the script.
pub(crate) enum Failure {
    /// Text of the error.
    Text(String),
    /// An error of the interpreter, such as a lack of memory.
    Lua(mlua::Error),
}

impl From<mlua::Error> for Failure {
    fn from(error: mlua::Error) -> Self {
        Failure::Lua(error)
    }
}

impl From<&str> for Failure {
    fn from(text: &str) -> Self {
        Failure::Text(text.to_owned())
    }
}

/// Return values of a library function.
pub(crate) type Returned = Result<MultiValue, Failure>;

/// Defines the four libraries as globals.
pub(crate) fn install(lua: &Lua, globals: &Table) -> mlua::Result<()> {
    globals.raw_set("bit", bits::library(lua)?)?;
    globals.raw_set("cjson", json::library(lua)?)?;
    globals.raw_set("cmsgpack", message_pack::library(lua)?)?;
    globals.raw_set("struct", structs::library(lua)?)
}

/// Adds a function to a library.
pub(crate) fn define(
    lua: &Lua,
    library: &Table,
    name: &'static str,
    function: impl Fn(&Lua, Arguments) -> Returned + 'static,
) -> mlua::Result<()> {
    let function = lua.create_function(move |lua, values: MultiValue| {
        function(lua, Arguments { name, values }).map_err(|failure| match failure {
            Failure::Text(text) => Raised::at_caller(lua, text).into(),
            Failure::Lua(error) => error,
        })
    })?;
    library.raw_set(name, function)
}

/// Arguments of a call of a library function.
pub(crate) struct Arguments {
    name: &'static str,
    values: MultiValue,
}

impl Arguments {
    /// Number of arguments.
    pub fn len(&self) -> usize {
        self.values.len()
    }

    /// All arguments.
    pub fn values(&self) -> impl Iterator<Item = &Value> {
        self.values.iter()
    }

    /// The argument with an index, counting from 0; nil if there is none.
    pub fn get(&self, number: usize) -> Value {
        self.values.get(number).cloned().unwrap_or(Value::Nil)
    }

    /// The argument with an index as a number; strings are converted.
    pub fn number(&self, lua: &Lua, number: usize) -> Result<f64, Failure> {
        let value = self.get(number);
        match lua.coerce_number(value.clone()) {
            Ok(Some(found)) => Ok(found),
            _ => Err(self.mistyped(number, "number", &value)),
        }
    }

    /// The argument with an index as a string; numbers are converted.
    pub fn string(&self, lua: &Lua, number: usize) -> Result<LuaString, Failure> {
        let value = self.get(number);
        match lua.coerce_string(value.clone()) {
            Ok(Some(found)) => Ok(found),
            _ => Err(self.mistyped(number, "string", &value)),
        }
    }

    /// An optional integer argument.
    pub(crate) fn integer_or(
        &self,
        lua: &Lua,
        number: usize,
        default: i64,
    ) -> Result<i64, Failure> {
        match self.get(number) {
            Value::Nil => Ok(default),
            _ => Ok(self.number(lua, number)? as i64),
        }
    }

    /// Returns the error for an invalid argument.
    pub fn wrong(&self, number: usize, why: &str) -> Failure {
        Failure::Text(format!(
            "bad argument #{} to '{}' ({why})",
            number + 1,
            self.name
        ))
    }

    fn mistyped(&self, number: usize, wanted: &str, found: &Value) -> Failure {
        let found = if number < self.len() {
            type_name(found)
        } else {
            "no value"
        };
        self.wrong(number, &format!("{wanted} expected, got {found}"))
    }
}

/// Name of a value's type in Lua.
pub(crate) fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Integer(_) | Value::Number(_) => "number",
        Value::LightUserData(_) => "userdata",
        other => other.type_name(),
    }
}

/// The value as a number, if it is one; strings are not converted.
pub(crate) fn as_number(value: &Value) -> Option<f64> {
    match value {
        Value::Integer(number) => Some(*number as f64),
        Value::Number(number) => Some(*number),
        _ => None,
    }
}

/// Returns a single value.
pub(crate) fn one(value: Value) -> Returned {
    Ok(MultiValue::from_vec(vec![value]))
}
