//! Builds requests from the arguments of `redis.call` and similar functions.

use coterie_base::redis_version::RedisVersion;
use coterie_protocol::OwnedRequest;
use coterie_protocol::text::{DoubleFormat, format_double};
use mlua::{Lua, MultiValue, Value};

use crate::watch::Budget;

/// Error for arguments that are neither strings nor numbers.
pub(crate) const NOT_TEXTS: &str =
    "ERR Lua redis lib command arguments must be strings or integers";
/// Error for a call without arguments.
pub(crate) const NO_ARGUMENTS: &str =
    "ERR Please specify at least one argument for this redis lib call";

/// Builds a request from these arguments; the inner error is for the script to handle.
///
/// # Errors
/// The arguments are too large, or the script was stopped.
pub(crate) fn of_words(
    lua: &Lua,
    words: &MultiValue,
) -> mlua::Result<Result<OwnedRequest, &'static str>> {
    if words.is_empty() {
        return Ok(Err(NO_ARGUMENTS));
    }
    let mut budget = Budget::of_string(lua);
    let mut request = OwnedRequest::default();
    let mut bytes = 0;
    for word in words {
        match word {
            Value::String(text) => {
                let text = text.as_bytes();
                bytes += text.len();
                budget.step(bytes)?;
                request.push(&text);
            }
            Value::Integer(integer) => number(*integer as f64, |text| request.push(text)),
            Value::Number(double) => number(*double, |text| request.push(text)),
            _ => return Ok(Err(NOT_TEXTS)),
        }
    }
    Ok(Ok(request))
}

/// Formats a number as an argument of a command.
pub(crate) fn number(number: f64, take: impl FnOnce(&[u8])) {
    let integer = number as i64;
    if number.abs() < 1e17 && (integer as f64).to_bits() == number.to_bits() {
        return take(itoa::Buffer::new().format(integer).as_bytes());
    }
    let mut out = Vec::new();
    // Unlike in replies, NaN keeps its sign in all versions, and later ones drop that of zero.
    if number.is_nan() || RedisVersion::in_scripts().is_before_7_2() {
        format_double(number, &mut out);
    } else {
        DoubleFormat::Shortest.write(number + 0.0, &mut out);
    }
    take(&out);
}
