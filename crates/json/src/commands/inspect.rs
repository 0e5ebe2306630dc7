//! The commands that report something about values: their type, length, names or size, or where an element is.

use coterie_protocol::{ReplyWriter, RespVersion};

use super::{Call, Error, Outcome, PathArgument, write_count};
use crate::budget::{Budget, Exhausted};
use crate::document::Document;
use crate::node::{Array, Node, Object, Text};
use crate::packed;
use crate::path::{equal, position};

/// Writes a fact about a value, or returns false if the value is of another type.
type Report<'f> = &'f dyn Fn(&mut ReplyWriter<'_>, Node<'_>) -> Result<bool, Exhausted>;

impl Call<'_, '_, '_> {
    /// Reports on every match. For a legacy path, reports on the first, which must be of the expected type, or returns
    /// false if there is none.
    fn report(
        &mut self,
        document: &Document,
        path: &PathArgument<'_>,
        expected: &'static str,
        report: Report<'_>,
    ) -> Result<bool, Error> {
        let matches = path.path.select_within(document.root(), self.budget)?;
        if path.is_legacy() {
            return match matches.first() {
                Some(&first) if !report(self.reply, first)? => Err(Error::WrongValue {
                    expected,
                    found: first.type_name(),
                }),
                first => Ok(first.is_some()),
            };
        }
        self.reply.array(matches.len());
        for node in matches {
            self.check_reply()?;
            if !report(self.reply, node)? {
                self.reply.null();
            }
        }
        Ok(true)
    }
}

/// Runs a command with the arguments `key [path]`. A legacy path without matches is an error, unless `is_optional`.
fn inspect<'a>(
    call: &mut Call<'a, '_, '_>,
    expected: &'static str,
    is_optional: bool,
    report: Report<'_>,
) -> Outcome<'a> {
    call.check_arguments_max(3)?;
    let path = call.path(2)?;
    match call.document()? {
        None if path.is_legacy() => call.reply.null(),
        None => return Err(Error::NoKey),
        Some(document) => match call.report(document, &path, expected, report)? {
            true => {}
            false if is_optional => call.reply.null(),
            false => return Err(path.missing()),
        },
    }
    Ok(Vec::new())
}

fn write_length(reply: &mut ReplyWriter<'_>, length: Option<usize>) -> Result<bool, Exhausted> {
    Ok(length.map(|length| write_count(reply, length)).is_some())
}

/// `JSON.STRLEN key [path]`, which counts bytes.
pub fn strlen<'a>(call: &mut Call<'a, '_, '_>) -> Outcome<'a> {
    inspect(call, "string", false, &|reply, node| {
        write_length(reply, node.as_text().map(Text::len))
    })
}

/// `JSON.ARRLEN key [path]`
pub fn arrlen<'a>(call: &mut Call<'a, '_, '_>) -> Outcome<'a> {
    inspect(call, "array", false, &|reply, node| {
        write_length(reply, node.as_array().map(Array::len))
    })
}

/// `JSON.OBJLEN key [path]`
pub fn objlen<'a>(call: &mut Call<'a, '_, '_>) -> Outcome<'a> {
    inspect(call, "object", true, &|reply, node| {
        write_length(reply, node.as_object().map(Object::len))
    })
}

/// `JSON.OBJKEYS key [path]`
pub fn objkeys<'a>(call: &mut Call<'a, '_, '_>) -> Outcome<'a> {
    let budget = call.budget;
    inspect(call, "object", true, &|reply, node| {
        let Node::Object(object) = node else {
            return Ok(false);
        };
        budget.spend(object.len())?;
        reply.array(object.len());
        for (name, _) in object.iter() {
            budget.spend_bytes(name.len())?;
            reply.bulk(name);
        }
        Ok(true)
    })
}

/// `JSON.TYPE key [path]`. In RESP3, its reply is wrapped in an array.
pub fn type_of<'a>(call: &mut Call<'a, '_, '_>) -> Outcome<'a> {
    call.check_arguments_max(3)?;
    if call.reply.version() == RespVersion::Resp3 {
        call.reply.array(1);
    }
    let report: Report<'_> = &|reply, node| {
        reply.bulk(node.type_name().as_bytes());
        Ok(true)
    };
    match call.document()? {
        Some(document) if call.report(document, &call.path(2)?, "value", report)? => {}
        _ => call.reply.null(),
    }
    Ok(Vec::new())
}

/// `JSON.ARRINDEX key path value [start [stop]]`
pub fn arrindex<'a>(call: &mut Call<'a, '_, '_>) -> Outcome<'a> {
    call.check_arguments_max(6)?;
    let (path, value, budget) = (call.path(2)?, call.value(3)?, call.budget);
    let range = (call.integer_or(4, 0)?, call.integer_or(5, 0)?);
    let report: Report<'_> = &|reply, node| {
        let index = node
            .as_array()
            .map(|array| index_of(packed::read(&value), array, range, budget));
        Ok(index
            .transpose()?
            .map(|index| reply.integer(index.map_or(-1, |it| it as i64)))
            .is_some())
    };
    match call.document()? {
        Some(document) if call.report(document, &path, "array", report)? => Ok(Vec::new()),
        _ => Err(path.missing()),
    }
}

/// Finds a value from `start` to before `stop`, which means the end if it is 0. A `start` beyond the end means the last
/// element.
fn index_of(
    value: Node<'_>,
    array: Array<'_>,
    (start, stop): (i64, i64),
    budget: &Budget,
) -> Result<Option<usize>, Exhausted> {
    let start = position(start, array).min(array.len().saturating_sub(1));
    let stop = if stop == 0 {
        array.len()
    } else {
        position(stop, array)
    };
    for (index, element) in (start..stop).zip(array.iter().skip(start)) {
        if equal(element, value, budget)? {
            return Ok(Some(index));
        }
    }
    Ok(None)
}

/// `JSON.DEBUG MEMORY key [path]` and `JSON.DEBUG HELP`
pub fn debug<'a>(call: &mut Call<'a, '_, '_>) -> Outcome<'a> {
    match &call.request.arg(1).to_ascii_uppercase()[..] {
        b"MEMORY" => memory(call)?,
        b"HELP" => {
            call.reply.array(2);
            call.reply
                .bulk(b"MEMORY <key> [path] - reports memory usage");
            call.reply.bulk(b"HELP                - this message");
        }
        _ => return Err(Error::UnknownSubcommand),
    }
    Ok(Vec::new())
}

fn memory(call: &mut Call<'_, '_, '_>) -> Result<(), Error> {
    call.check_arguments_max(4)?;
    let (key, path) = (call.request.get(2).ok_or(Error::Arity)?, call.path(3)?);
    let report: Report<'_> = &|reply, node| write_length(reply, Some(node.memory_bytes()));
    match call.document_of(key)? {
        None if path.is_legacy() => call.reply.integer(0),
        None => call.reply.array(0),
        Some(document) if call.report(document, &path, "value", report)? => {}
        Some(_) => return Err(path.missing()),
    }
    Ok(())
}
