//! Errors that native functions raise in scripts.

use std::fmt;

use mlua::{Lua, Table, Value};

use crate::binding::MARK;

/// Name of the chunks of scripts. Other chunks belong to the server.
pub(crate) const SCRIPT_SOURCE: &str = "@user_script";
/// Maximum number of stack frames to search for a frame of a script.
const FRAMES_MAX: usize = 8;

/// An error with its text and the place in the script where it was raised. In Lua it is an opaque object, which
/// `pcall` and the like convert to the value that scripts expect.
#[derive(Clone, Debug)]
pub(crate) struct Raised {
    text: Vec<u8>,
    place: Option<Place>,
    /// Whether Redis raises this error as a table instead of a string.
    is_reply: bool,
    /// Whether that table is marked as the reply of a command.
    is_marked: bool,
}

#[derive(Clone, Debug)]
struct Place {
    source: String,
    line: usize,
}

impl fmt::Display for Raised {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&String::from_utf8_lossy(&self.text))
    }
}

impl std::error::Error for Raised {}

impl From<Raised> for mlua::Error {
    fn from(raised: Raised) -> Self {
        mlua::Error::external(raised)
    }
}

impl Raised {
    /// An error as Lua's C functions raise it: the text starts with the place of the call.
    pub(crate) fn at_caller(lua: &Lua, text: String) -> Self {
        let place = place(lua);
        let text = match &place {
            Some(Place { source, line }) => format!("{}:{line}: {text}", &source[1..]),
            None => text,
        };
        Raised {
            text: text.into_bytes(),
            place,
            is_reply: false,
            is_marked: false,
        }
    }

    /// An error that scripts see as an error reply.
    pub fn reply(lua: &Lua, text: Vec<u8>) -> Self {
        Raised {
            text,
            place: place(lua),
            is_reply: true,
            is_marked: false,
        }
    }

    /// Sets whether the error is marked as the reply of a command.
    pub fn marked(self, is_marked: bool) -> Self {
        Raised { is_marked, ..self }
    }

    /// The error as a table, as Redis raises it.
    fn table(&self, lua: &Lua) -> mlua::Result<Table> {
        let table = lua.create_table()?;
        table.raw_set("err", lua.create_string(&self.text)?)?;
        if self.is_marked {
            table.raw_set(MARK, true)?;
        }
        Ok(table)
    }

    fn of(error: &mlua::Error) -> Option<&Raised> {
        match error {
            mlua::Error::CallbackError { cause, .. } => Raised::of(cause),
            mlua::Error::ExternalError(error) => error.downcast_ref(),
            _ => None,
        }
    }
}

/// Whether an error is marked as the reply of a command.
pub(crate) fn is_marked(error: &Table) -> mlua::Result<bool> {
    Ok(matches!(error.raw_get(MARK)?, Value::Boolean(true)))
}

/// Finds the place of the innermost function that belongs to a script.
fn place(lua: &Lua) -> Option<Place> {
    (1..FRAMES_MAX)
        .map_while(|level| {
            lua.inspect_stack(level, |frame| {
                let source = frame.source().source?.into_owned();
                let line = frame.current_line()?;
                source.starts_with('@').then_some(Place { source, line })
            })
        })
        .flatten()
        .next()
}

/// Converts a caught error for `pcall`: an opaque object becomes its text, other values stay the same.
pub(crate) fn caught(lua: &Lua, error: Value) -> mlua::Result<Value> {
    match error {
        Value::Error(_) => Ok(Value::String(lua.create_string(text_of(lua, &error))?)),
        other => Ok(other),
    }
}

/// Converts an error for the handler of `xpcall`.
pub(crate) fn handled(lua: &Lua, error: Value) -> mlua::Result<Value> {
    if let Value::Error(inner) = &error
        && let Some(raised) = Raised::of(inner)
        && raised.is_reply
    {
        return raised.table(lua).map(Value::Table);
    }
    caught(lua, error)
}

/// Converts any error to a table with its text and place. Only a lack of memory stays as it is, since the
/// script is not at fault.
pub(crate) fn failed(lua: &Lua, error: Value) -> mlua::Result<Value> {
    if let Value::Error(inner) = &error
        && matches!(root_of(inner), mlua::Error::MemoryError(_))
    {
        return Ok(error);
    }
    let raised = match &error {
        Value::Error(error) => Raised::of(error).cloned(),
        _ => None,
    };
    let table = match (error, &raised) {
        (Value::Table(table), _) => table,
        (_, Some(raised)) if raised.is_reply => raised.table(lua)?,
        (other, _) => {
            let text = [b"ERR ", &text_of(lua, &other)[..]].concat();
            let table = lua.create_table()?;
            table.raw_set("err", lua.create_string(text)?)?;
            table
        }
    };
    let raised_at = raised.and_then(|raised| raised.place);
    if let Some(Place { source, line }) = raised_at.or_else(|| place(lua)) {
        table.raw_set("source", source)?;
        table.raw_set("line", line)?;
    }
    Ok(Value::Table(table))
}

fn text_of(lua: &Lua, error: &Value) -> Vec<u8> {
    match error {
        Value::Error(error) => match (Raised::of(error), root_of(error)) {
            (Some(raised), _) => raised.text.clone(),
            (None, mlua::Error::MemoryError(_)) => b"not enough memory".to_vec(),
            (None, mlua::Error::RuntimeError(text)) => text.clone().into_bytes(),
            (None, other) => other.to_string().into_bytes(),
        },
        other => match lua.coerce_string(other.clone()) {
            Ok(Some(text)) => text.as_bytes().to_vec(),
            _ => other.to_string().unwrap_or_default().into_bytes(),
        },
    }
}

fn root_of(error: &mlua::Error) -> &mlua::Error {
    match error {
        mlua::Error::CallbackError { cause, .. } => root_of(cause),
        other => other,
    }
}
