//! The functions of `string` that can take long: pattern matching and `rep`. They behave as in Lua 5.1, but
//! have time limits.

use mlua::{Lua, MultiValue, Table, Value};

use super::pattern::{Capture, Matcher, find_plain, is_plain, pattern_of};
use super::{Arguments, Failure, Returned, as_number, define, one};
use crate::watch::{Budget, no_memory};

/// Defines the functions in `string`, and in `host` the native parts of those that `prelude.lua` implements.
pub(crate) fn install(lua: &Lua, strings: &Table, host: &Table) -> mlua::Result<()> {
    define(lua, strings, "find", |lua, arguments| {
        search(lua, &arguments, true)
    })?;
    define(lua, strings, "match", |lua, arguments| {
        search(lua, &arguments, false)
    })?;
    define(lua, strings, "rep", rep)?;
    define(lua, host, "gsub", substitute)?;
    // Returns the arguments of `string.gmatch` as strings.
    define(lua, host, "gmatch", |lua, arguments| {
        let texts = [arguments.string(lua, 0)?, arguments.string(lua, 1)?];
        Ok(texts.map(Value::String).into_iter().collect())
    })?;
    define(lua, host, "next_match", next_match)?;
    define(lua, host, "raise", |lua, arguments| {
        let text = arguments.string(lua, 0)?.to_string_lossy();
        Err(Failure::Text(text))
    })
}

fn rep(lua: &Lua, arguments: Arguments) -> Returned {
    let text = arguments.string(lua, 0)?;
    let count = arguments.number(lua, 1)? as i64;
    let text = text.as_bytes();
    let total = usize::try_from(count).unwrap_or(0).checked_mul(text.len());
    let total = total.ok_or_else(no_memory)?;
    Budget::of_string(lua).step(total)?;
    let mut out = Vec::with_capacity(total);
    if total > 0 {
        (0..count).for_each(|_| out.extend_from_slice(&text));
    }
    one(Value::String(lua.create_string(&out)?))
}

/// Converts a capture to a Lua value.
fn value_of(lua: &Lua, subject: &[u8], capture: Capture) -> mlua::Result<Value> {
    Ok(match capture {
        Capture::Part(start, end) => Value::String(lua.create_string(&subject[start..end])?),
        Capture::Place(place) | Capture::Open(place) => Value::Number((place + 1) as f64),
    })
}

/// Appends all captures of a match, or the whole match if there are none.
fn add_captures(
    lua: &Lua,
    subject: &[u8],
    matcher: &Matcher<'_>,
    range: (usize, usize),
    values: &mut Vec<Value>,
) -> Result<(), Failure> {
    for number in 0..matcher.captures.len().max(1) {
        values.push(value_of(lua, subject, matcher.capture(number, range)?)?);
    }
    Ok(())
}

/// Implements `string.find` and `string.match`.
fn search(lua: &Lua, arguments: &Arguments, is_find: bool) -> Returned {
    let subject = arguments.string(lua, 0)?;
    let text = arguments.string(lua, 1)?;
    let (subject, text) = (subject.as_bytes(), text.as_bytes());
    let from = match arguments.integer_or(lua, 2, 1)? {
        from if from < 0 => from.saturating_add(subject.len() as i64),
        from => from - 1,
    };
    let from = usize::try_from(from).unwrap_or(0).min(subject.len());
    let pattern = pattern_of(&text);
    let mut budget = Budget::of_string(lua);
    let is_text = !matches!(arguments.get(3), Value::Nil | Value::Boolean(false));
    if is_find && (is_text || is_plain(pattern)) {
        return match find_plain(&subject, &text, from, &mut budget)? {
            Some(at) => range_of(at, at + text.len(), Vec::new()),
            None => one(Value::Nil),
        };
    }
    let anchored = pattern.strip_prefix(b"^");
    let mut matcher = Matcher::new(&subject, anchored.unwrap_or(pattern), budget);
    let Some(range) = matcher.find(from, anchored.is_some())? else {
        return one(Value::Nil);
    };
    let mut values = Vec::new();
    if !is_find || !matcher.captures.is_empty() {
        add_captures(lua, &subject, &matcher, range, &mut values)?;
    }
    if is_find {
        return range_of(range.0, range.1, values);
    }
    Ok(MultiValue::from_vec(values))
}

/// Returns the first and last position of a match, followed by its captures.
fn range_of(start: usize, end: usize, captures: Vec<Value>) -> Returned {
    let places = [start + 1, end].map(|place| Value::Number(place as f64));
    Ok(places.into_iter().chain(captures).collect())
}

/// Returns start, end and captures of the next match from a position on. `^` is an anchor only if the fourth
/// argument is true.
fn next_match(lua: &Lua, arguments: Arguments) -> Returned {
    let subject = arguments.string(lua, 0)?;
    let text = arguments.string(lua, 1)?;
    let (subject, text) = (subject.as_bytes(), text.as_bytes());
    let from = arguments.number(lua, 2)? as usize;
    let pattern = pattern_of(&text);
    let anchored = match arguments.get(3) {
        Value::Boolean(true) => pattern.strip_prefix(b"^"),
        _ => None,
    };
    let pattern = anchored.unwrap_or(pattern);
    let mut matcher = Matcher::new(&subject, pattern, Budget::of_string(lua));
    let Some((start, end)) = matcher.find(from, anchored.is_some())? else {
        return Ok(MultiValue::new());
    };
    let mut values = vec![Value::Number(start as f64), Value::Number(end as f64)];
    add_captures(lua, &subject, &matcher, (start, end), &mut values)?;
    Ok(MultiValue::from_vec(values))
}

/// Implements `string.gsub`. With a string as replacement, returns the new text and the number of matches. With
/// a function or table, returns nil, the subject, the pattern and the maximum number of matches, for
/// `prelude.lua` to continue.
fn substitute(lua: &Lua, arguments: Arguments) -> Returned {
    let subject = arguments.string(lua, 0)?;
    let text = arguments.string(lua, 1)?;
    let with = arguments.get(2);
    let default = subject.as_bytes().len() as i64 + 1;
    let count_max = |lua| arguments.integer_or(lua, 3, default);
    let with = match with {
        Value::Function(_) | Value::Table(_) => {
            let count = Value::Number(count_max(lua)? as f64);
            let rest = [
                Value::Nil,
                Value::String(subject),
                Value::String(text),
                count,
            ];
            return Ok(rest.into_iter().collect());
        }
        other if matches!(other, Value::String(_)) || as_number(&other).is_some() => {
            arguments.string(lua, 2)?
        }
        _ => return Err(arguments.wrong(2, "string/function/table expected")),
    };
    let count_max = count_max(lua)?;
    let (subject, text, with) = (subject.as_bytes(), text.as_bytes(), with.as_bytes());
    let pattern = pattern_of(&text);
    let anchored = pattern.strip_prefix(b"^");
    let mut budget = Budget::of_string(lua);
    let pattern = anchored.unwrap_or(pattern);
    let mut matcher = Matcher::new(&subject, pattern, Budget::of_string(lua));
    let (mut out, mut from, mut count) = (Vec::new(), 0, 0);
    while count < count_max
        && from <= subject.len()
        && let Some((start, end)) = matcher.find(from, anchored.is_some())?
    {
        count += 1;
        out.extend_from_slice(&subject[from..start]);
        replace(
            &subject,
            &matcher,
            (start, end),
            &with,
            &mut budget,
            &mut out,
        )?;
        from = end;
        if end == start {
            // After an empty match, the search continues one character later.
            out.extend(subject.get(start));
            from += 1;
        }
        if anchored.is_some() {
            break;
        }
    }
    out.extend_from_slice(subject.get(from..).unwrap_or_default());
    budget.step(out.len())?;
    let text = Value::String(lua.create_string(&out)?);
    Ok([text, Value::Number(count as f64)].into_iter().collect())
}

/// Appends the replacement of a match, in which `%1` stands for a capture.
fn replace(
    subject: &[u8],
    matcher: &Matcher<'_>,
    range: (usize, usize),
    with: &[u8],
    budget: &mut Budget,
    out: &mut Vec<u8>,
) -> Result<(), Failure> {
    let mut rest = with.iter();
    budget.step(out.len() + with.len())?;
    while let Some(&byte) = rest.next() {
        if byte != b'%' {
            out.push(byte);
            continue;
        }
        let capture = match rest.next() {
            Some(b'0') => Capture::Part(range.0, range.1),
            Some(digit @ b'1'..=b'9') => matcher.capture(usize::from(digit - b'1'), range)?,
            other => {
                // At the end of the text, Lua reads the terminating zero of its string.
                out.push(other.copied().unwrap_or(0));
                continue;
            }
        };
        match capture {
            Capture::Part(start, end) => {
                budget.step(out.len() + end - start)?;
                out.extend_from_slice(&subject[start..end]);
            }
            Capture::Place(place) | Capture::Open(place) => {
                out.extend_from_slice(itoa::Buffer::new().format(place + 1).as_bytes());
            }
        }
    }
    Ok(())
}
