//! Converts results of scripts to replies
//! (<https://redis.io/docs/latest/develop/interact/programmability/lua-api/>).

use coterie_base::redis_version::RedisVersion;
use coterie_protocol::{ReplyWriter, RespVersion};
use mlua::{LuaString, Table, Value};
use smallvec::SmallVec;

use crate::error::is_marked;
use crate::launcher::Returned;
use crate::stack::descend;
use crate::watch::Budget;

/// Maximum depth of nested tables; deeper ones are replaced by an error.
const DEPTH_MAX: usize = 1_000;
const TOO_DEEP: &[u8] = b"ERR reached lua stack limit";

/// Writes the result of a script as a reply. `resp` is the protocol version that the script has set. `failed`
/// is called for each error in the result, with `true` if the error does not come from a command.
///
/// # Errors
/// The interpreter has failed, or the budget is exceeded. The reply is incomplete then.
pub(crate) fn to_reply(
    result: &Returned,
    resp: RespVersion,
    budget: Budget,
    reply: &mut ReplyWriter<'_>,
    failed: &mut dyn FnMut(&[u8], bool),
) -> mlua::Result<()> {
    let mut results = Results {
        resp,
        budget,
        reply,
        failed,
    };
    match result {
        Returned::Status(text) => results.reply.simple(single_line(text)),
        Returned::Array(items) => results.array(items, 0)?,
        Returned::Any(value) => results.value(value, 0)?,
    }
    Ok(())
}

/// Converter with the state that all nested values share.
struct Results<'w, 'o> {
    resp: RespVersion,
    budget: Budget,
    reply: &'w mut ReplyWriter<'o>,
    failed: &'w mut dyn FnMut(&[u8], bool),
}

/// Converts a number to an integer like C on x86: results out of range become `i64::MIN`.
fn truncated(number: f64) -> i64 {
    if number >= i64::MAX as f64 || number.is_nan() {
        return i64::MIN;
    }
    number as i64
}

impl Results<'_, '_> {
    fn value(&mut self, value: &Value, depth: usize) -> mlua::Result<()> {
        if self.reply.has_overflowed() {
            // A table that contains itself twice would never end.
            return Ok(());
        }
        self.budget.step(self.reply.len())?;
        match value {
            Value::String(text) => {
                let text = text.as_bytes();
                self.budget.step(self.reply.len() + text.len())?;
                self.reply.bulk(&text);
            }
            Value::Boolean(flag) if self.resp == RespVersion::Resp3 => self.reply.boolean(*flag),
            Value::Boolean(true) => self.reply.integer(1),
            Value::Integer(number) => self.reply.integer(*number),
            Value::Number(number) => self.reply.integer(truncated(*number)),
            Value::Table(_) if depth >= DEPTH_MAX => {
                (self.failed)(TOO_DEEP, true);
                self.reply.error(TOO_DEEP);
            }
            Value::Table(table) => descend(|| self.table(table, depth))?,
            _ => self.reply.null(),
        }
        Ok(())
    }

    fn table(&mut self, table: &Table, depth: usize) -> mlua::Result<()> {
        // Only nested tables can make the work grow beyond the size of the data.
        if depth > 0 {
            self.budget.long_step(self.reply.len())?;
        }
        // Fields are read without metamethods, which scripts could have defined. `launcher.rs` lists them, too.
        if let Some(text) = string_field(table, "err")? {
            let line = single_line(&text);
            (self.failed)(&line, !is_marked(table)?);
            self.reply.error(line);
        } else if let Some(text) = string_field(table, "ok")? {
            self.reply.simple(single_line(&text));
        } else if let Value::Number(_) | Value::Integer(_) = table.raw_get::<Value>("double")? {
            let doubles = RedisVersion::in_scripts().doubles();
            self.reply.double_in(doubles, table.raw_get("double")?);
        } else if let Value::Table(map) = table.raw_get("map")? {
            let mark = self.reply.begin_map();
            let mut length = 0;
            for pair in map.pairs::<Value, Value>() {
                let (key, value) = pair?;
                self.value(&key, depth + 1)?;
                self.value(&value, depth + 1)?;
                length += 1;
            }
            self.reply.end_map(mark, length);
        } else if let Value::Table(set) = table.raw_get("set")? {
            let mark = self.reply.begin_set();
            let mut length = 0;
            for pair in set.pairs::<Value, Value>() {
                self.value(&pair?.0, depth + 1)?;
                length += 1;
            }
            self.reply.end_set(mark, length);
        } else if let Some(digits) = string_field(table, "big_number")? {
            let digits = single_line(&digits);
            self.reply.big_number(&String::from_utf8_lossy(&digits));
        } else if let Value::Table(verbatim) = table.raw_get("verbatim_string")?
            && let (Some(format), Some(text)) = (
                string_field(&verbatim, "format")?,
                string_field(&verbatim, "string")?,
            )
        {
            let text = text.as_bytes();
            self.budget.step(self.reply.len() + text.len())?;
            let format = String::from_utf8_lossy(&format.as_bytes()).into_owned();
            self.reply.verbatim(&format, &text);
        } else {
            self.array(table, depth)?;
        }
        Ok(())
    }

    fn array(&mut self, table: &Table, depth: usize) -> mlua::Result<()> {
        let mark = self.reply.begin_array();
        let mut length = 0;
        loop {
            let value: Value = table.raw_get(length + 1)?;
            if value.is_nil() {
                break;
            }
            self.value(&value, depth + 1)?;
            length += 1;
        }
        self.reply.end_array(mark, length);
        Ok(())
    }
}

fn string_field(table: &Table, name: &str) -> mlua::Result<Option<LuaString>> {
    Ok(match table.raw_get(name)? {
        Value::String(text) => Some(text),
        _ => None,
    })
}

/// Formats text for a single line of a reply.
fn single_line(text: &LuaString) -> SmallVec<u8, 32> {
    let bytes = text.as_bytes();
    let trimmed = bytes
        .iter()
        .rposition(|byte| !matches!(byte, b'\r' | b'\n'));
    let kept = &bytes[..trimmed.map_or(0, |last| last + 1)];
    kept.iter()
        .map(|byte| match byte {
            b'\r' | b'\n' => b' ',
            other => *other,
        })
        .collect()
}
