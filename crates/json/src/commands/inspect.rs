//! The commands that report something about values: their type, length, names or size, or where an element is.

use coterie_protocol::{ReplyWriter, RespVersion};

use super::{Call, Error, Outcome, write_count};
use crate::budget::{Budget, Exhausted};
use crate::document::Document;
use crate::node::{Array, Node, Object, Text};
use crate::packed;
use crate::path::{Path, equal, position};

/// Writes a fact about a value, or returns false if the value is of another type.
type Report<'f> = &'f dyn Fn(&mut ReplyWriter<'_>, Node<'_>) -> Result<bool, Exhausted>;

/// The errors of a command, in which Redis follows no rule.
struct Errors {
    /// For a missing key, unless the path is a legacy path.
    no_key: Error,
    /// For a legacy path without matches. Without one, the reply is null.
    no_match: Option<Error>,
    /// For a legacy path whose first match is of another type.
    other_type: Error,
}

impl Call<'_, '_, '_> {
    /// Reports on every match, or on the first one for a legacy path.
    fn report(
        &mut self,
        document: &Document,
        path: &Path,
        errors: Errors,
        report: Report<'_>,
    ) -> Result<(), Error> {
        let matches = path.select_within(document.root(), self.budget)?;
        if path.is_legacy() {
            return match matches.first() {
                Some(&first) => report(self.reply, first)?
                    .then_some(())
                    .ok_or(errors.other_type),
                None => errors
                    .no_match
                    .map_or(Ok(()), Err)
                    .map(|()| self.reply.null()),
            };
        }
        self.reply.array(matches.len());
        for node in matches {
            self.check_reply()?;
            if !report(self.reply, node)? {
                self.reply.null();
            }
        }
        Ok(())
    }
}

/// Runs a command with the arguments `key [path]`.
fn inspect<'a>(call: &mut Call<'a, '_, '_>, errors: Errors, report: Report<'_>) -> Outcome<'a> {
    match call.document()? {
        Some(document) => call.report(document, &call.path(2)?, errors, report)?,
        None if call.has_legacy_path(2) => call.reply.null(),
        None => return Err(errors.no_key),
    }
    Ok(Vec::new())
}

fn errors(no_match: Option<Error>, other_type: Error) -> Errors {
    Errors {
        no_key: Error::NoKey,
        no_match,
        other_type,
    }
}

fn write_length(reply: &mut ReplyWriter<'_>, length: Option<usize>) -> Result<bool, Exhausted> {
    Ok(length.map(|length| write_count(reply, length)).is_some())
}

/// `JSON.STRLEN key [path]`, which counts bytes.
pub fn strlen<'a>(call: &mut Call<'a, '_, '_>) -> Outcome<'a> {
    let errors = errors(Some(Error::NoPath), Error::Expected("string"));
    inspect(call, errors, &|reply, node| {
        write_length(reply, node.as_text().map(Text::len))
    })
}

/// `JSON.ARRLEN key [path]`
pub fn arrlen<'a>(call: &mut Call<'a, '_, '_>) -> Outcome<'a> {
    let errors = errors(Some(Error::NoPath), Error::NoArray);
    inspect(call, errors, &|reply, node| {
        write_length(reply, node.as_array().map(Array::len))
    })
}

/// `JSON.OBJLEN key [path]`
pub fn objlen<'a>(call: &mut Call<'a, '_, '_>) -> Outcome<'a> {
    let errors = Errors {
        no_key: Error::NoObject,
        ..errors(None, Error::Expected("object"))
    };
    inspect(call, errors, &|reply, node| {
        write_length(reply, node.as_object().map(Object::len))
    })
}

/// `JSON.OBJKEYS key [path]`
pub fn objkeys<'a>(call: &mut Call<'a, '_, '_>) -> Outcome<'a> {
    let budget = call.budget;
    inspect(call, errors(None, Error::NoObject), &|reply, node| {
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
    if call.reply.version() == RespVersion::Resp3 {
        call.reply.array(1);
    }
    let report: Report<'_> = &|reply, node| {
        reply.bulk(node.type_name().as_bytes());
        Ok(true)
    };
    match call.document()? {
        Some(document) => call.report(
            document,
            &call.path(2)?,
            errors(None, Error::NoPath),
            report,
        )?,
        None => call.reply.null(),
    }
    Ok(Vec::new())
}

/// `JSON.ARRINDEX key path value [start [stop]]`
pub fn arrindex<'a>(call: &mut Call<'a, '_, '_>) -> Outcome<'a> {
    let (value, budget) = (call.operand(3)?, call.budget);
    let range = (call.integer_or(4, 0)?, call.integer_or(5, 0)?);
    if call.request.len() > 6 {
        return Err(Error::Arity);
    }
    let report: Report<'_> = &|reply, node| {
        let index = node
            .as_array()
            .map(|array| index_of(packed::read(&value), array, range, budget));
        Ok(index
            .transpose()?
            .map(|index| reply.integer(index.map_or(-1, |it| it as i64)))
            .is_some())
    };
    let document = call.document()?.ok_or(Error::NoPath)?;
    call.report(
        document,
        &call.path(2)?,
        errors(Some(Error::NoPath), Error::Expected("array")),
        report,
    )?;
    Ok(Vec::new())
}

/// Finds a value from `start` to before `stop`, which means the end if it is 0. A `start` beyond the end means the last
/// element. An integer does not equal a float here.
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
        if equal(element, value, budget)? && element.as_number() == value.as_number() {
            return Ok(Some(index));
        }
    }
    Ok(None)
}

/// `JSON.DEBUG MEMORY key [path]`
pub fn memory<'a>(call: &mut Call<'a, '_, '_>) -> Outcome<'a> {
    let report: Report<'_> = &|reply, node| write_length(reply, Some(node.memory_bytes()));
    match call.document_of(call.request.arg(2))? {
        Some(document) => call.report(
            document,
            &call.path(3)?,
            errors(Some(Error::NoPath), Error::NoPath),
            report,
        )?,
        None if call.has_legacy_path(3) => call.reply.integer(0),
        None => call.reply.array(0),
    }
    Ok(Vec::new())
}
