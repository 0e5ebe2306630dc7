//! `JSON.GET`, `JSON.MGET` and `JSON.RESP`.

use std::collections::BTreeSet;

use coterie_protocol::ReplyWriter;
use coterie_protocol::text::DoubleFormat;

use super::{Call, Error, Outcome, text};
use crate::budget::{Budget, Exhausted};
use crate::node::Node;
use crate::number::Number;
use crate::path::Path;
use crate::print::{Printer, Style, text_bytes_guess};

/// `JSON.GET key [INDENT indent] [NEWLINE newline] [SPACE space] [path ...]`
pub fn get<'a>(call: &mut Call<'a, '_, '_>) -> Outcome<'a> {
    let (mut style, mut paths, mut seen) = (Style::default(), Vec::new(), BTreeSet::new());
    let mut arguments = call.request.iter().skip(2);
    while let Some(argument) = arguments.next() {
        let is = |option: &str| argument.eq_ignore_ascii_case(option.as_bytes());
        let option = match () {
            () if is("INDENT") => &mut style.indent,
            () if is("NEWLINE") => &mut style.newline,
            () if is("SPACE") => &mut style.space,
            () if is("NOESCAPE") => continue,
            () if is("FORMAT") => return Err(Error::Format),
            () => {
                paths.push(argument);
                continue;
            }
        };
        *option = arguments.next().ok_or(Error::Arity)?;
    }
    let Some(document) = call.document()? else {
        call.reply.null();
        return Ok(Vec::new());
    };
    let text = if paths.len() > 1 {
        let paths = paths
            .into_iter()
            .filter(|it| seen.insert(*it))
            .map(|it| call.parse_path(it).map(|path| (it, path)));
        text_of_several(
            document.root(),
            &paths.collect::<Result<Vec<_>, _>>()?,
            style,
            call.budget,
        )?
    } else {
        let path = call.parse_path(paths.pop().unwrap_or(b"."))?;
        text_of_one(document.root(), &path, style, call.budget)?.ok_or(Error::NoPath)?
    };
    call.reply.bulk(&text);
    Ok(Vec::new())
}

/// Returns the matches that a reply has.
fn printed<'m, 'a>(matches: &'m [Node<'a>], is_legacy: bool) -> &'m [Node<'a>] {
    &matches[..if is_legacy { 1 } else { matches.len() }]
}

/// Prints the first of some matches, or an array of all.
fn print_matches(
    printer: &mut Printer<'_>,
    matches: &[Node<'_>],
    is_legacy: bool,
) -> Result<(), Exhausted> {
    match matches {
        [first, ..] if is_legacy => printer.value(*first),
        _ => printer.array(matches.iter().copied()),
    }
}

/// Returns `None` for a legacy path without matches.
fn text_of_one(
    root: Node<'_>,
    path: &Path,
    style: Style<'_>,
    budget: &Budget,
) -> Result<Option<Vec<u8>>, Exhausted> {
    let matches = path.select_within(root, budget)?;
    if matches.is_empty() && path.is_legacy() {
        return Ok(None);
    }
    let capacity = text_bytes_guess(printed(&matches, path.is_legacy()));
    text(budget, (style, capacity), |printer| {
        print_matches(printer, &matches, path.is_legacy())
    })
    .map(Some)
}

/// Returns an object with a member for each path. The paths count as legacy only if all are.
fn text_of_several(
    root: Node<'_>,
    paths: &[(&[u8], Path)],
    style: Style<'_>,
    budget: &Budget,
) -> Result<Vec<u8>, Error> {
    let (is_legacy, mut members) = (paths.iter().all(|it| it.1.is_legacy()), Vec::new());
    for (name, path) in paths {
        match path.select_within(root, budget)? {
            matches if matches.is_empty() && is_legacy => return Err(Error::NoPath),
            matches => members.push((*name, matches)),
        }
    }
    let capacity = (members.iter()).map(|it| text_bytes_guess(printed(&it.1, is_legacy)));
    Ok(text(budget, (style, capacity.sum()), |printer| {
        printer.object(members.into_iter(), |printer, matches| {
            print_matches(printer, &matches, is_legacy)
        })
    })?)
}

pub(super) fn compact_text(node: Node<'_>, budget: &Budget) -> Result<Vec<u8>, Exhausted> {
    text(
        budget,
        (Style::default(), text_bytes_guess(&[node])),
        |printer| printer.value(node),
    )
}

/// `JSON.MGET key [key ...] path`
pub fn mget<'a>(call: &mut Call<'a, '_, '_>) -> Outcome<'a> {
    let keys = 1..call.request.len() - 1;
    let path = call.path(keys.end)?;
    call.reply.array(keys.len());
    for index in keys {
        if call.reply.has_overflowed() {
            break;
        }
        call.check_reply()?;
        // As for `MGET`, a key of another type counts as missing.
        let document = call.document_of(call.request.arg(index)).unwrap_or(None);
        match document.map_or(Ok(None), |it| {
            text_of_one(it.root(), &path, Style::default(), call.budget)
        })? {
            Some(text) => call.reply.bulk(&text),
            None => call.reply.null(),
        }
        call.budget.release();
    }
    Ok(Vec::new())
}

/// `JSON.RESP key [path]`
pub fn resp<'a>(call: &mut Call<'a, '_, '_>) -> Outcome<'a> {
    let Some(document) = call.document()? else {
        call.reply.null();
        return Ok(Vec::new());
    };
    let path = call.path(2)?;
    let mut matches = path.select_within(document.root(), call.budget)?;
    match path.is_legacy() {
        true if matches.is_empty() => return Err(Error::NoPath),
        true => matches.truncate(1),
        false => call.reply.array(matches.len()),
    }
    for node in matches {
        call.budget.spend_text(node.encoded_bytes_max())?;
        call.check_reply()?;
        write_value(call.reply, node);
    }
    Ok(Vec::new())
}

fn write_value(reply: &mut ReplyWriter<'_>, node: Node<'_>) {
    match node {
        Node::Null => reply.null(),
        Node::Bool(value) => reply.simple(if value { "true" } else { "false" }),
        Node::Number(number) => write_number(reply, number),
        Node::String(text) => reply.bulk(&text.to_bytes()),
        Node::Array(array) => {
            reply.array(1 + array.len());
            reply.simple("[");
            array.iter().for_each(|element| write_value(reply, element));
        }
        Node::Object(object) => {
            reply.array(1 + 2 * object.len());
            reply.simple("{");
            for (name, value) in object.iter() {
                reply.bulk(name);
                write_value(reply, value);
            }
        }
    }
}

pub(super) fn write_number(reply: &mut ReplyWriter<'_>, number: Number) {
    match number {
        Number::Integer(number) => reply.integer(number),
        _ => reply.double_in(DoubleFormat::Shortest, number.to_f64()),
    }
}
