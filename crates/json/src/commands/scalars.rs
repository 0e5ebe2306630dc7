//! The commands that change numbers, booleans and strings.

use coterie_protocol::{ReplyWriter, RespVersion};

use super::editor::{Order, last};
use super::read::write_number;
use super::{Call, Error, Outcome};
use crate::edit::Action;
use crate::node::{Node, Text};
use crate::number::Number;
use crate::packed;

/// An operation on two integers, which may overflow, and the same on two floats.
type Arithmetic = (fn(i64, i64) -> Option<i64>, fn(f64, f64) -> f64);

/// `JSON.NUMINCRBY key path number`
pub fn numincrby<'a>(call: &mut Call<'a, '_, '_>) -> Outcome<'a> {
    calculate(
        call,
        (i64::checked_add, |left, right| left + right),
        Some(Node::Number(Number::Integer(0))),
        "json.numincrby",
    )
}

/// `JSON.NUMMULTBY key path number`
pub fn nummultby<'a>(call: &mut Call<'a, '_, '_>) -> Outcome<'a> {
    calculate(
        call,
        (i64::checked_mul, |left, right| left * right),
        None,
        "json.nummultby",
    )
}

/// `JSON.NUMPOWBY key path number`
pub fn numpowby<'a>(call: &mut Call<'a, '_, '_>) -> Outcome<'a> {
    let power = |base: i64, exponent: i64| base.checked_pow(exponent.try_into().ok()?);
    calculate(call, (power, f64::powf), None, "json.numpowby")
}

/// Replaces each number by a result. With `empty`, missing ones may be created as that.
fn calculate<'a>(
    call: &mut Call<'a, '_, '_>,
    (of_integers, of_floats): Arithmetic,
    empty: Option<Node<'_>>,
    event: &'static str,
) -> Outcome<'a> {
    // As in Redis, a bad operand is an error only if the path matches a number.
    let operand = call
        .operand(3)
        .and_then(|it| packed::read(&it).as_number().ok_or(Error::NotNumber));
    let added = |_: Node<'_>| None;
    let (results, change) = call.extend_each(
        (2, empty),
        Order::AsFound,
        added,
        |editor, location, node| {
            let Node::Number(old) = node else {
                return Ok(None);
            };
            let new = match (old, operand.clone()?) {
                (Number::Integer(left), Number::Integer(right)) => {
                    Number::Integer(of_integers(left, right).ok_or(Error::Overflow)?)
                }
                (left, right) => match of_floats(left.to_f64(), right.to_f64()) {
                    result if result.is_finite() => Number::Float(result),
                    _ => return Err(Error::NotFinite),
                },
            };
            editor
                .replace(location, node, Node::Number(new))
                .map(|()| Some(new))
        },
    )?;
    match (call.reply.version(), call.has_legacy_path(2)) {
        (RespVersion::Resp3, _) => call.reply_each(results, write_number),
        (_, true) => call
            .reply
            .bulk(&Node::Number(last(results).ok_or(Error::NoNumber)?).to_json()),
        (_, false) => {
            let mut array = Vec::new();
            packed::write_array(
                results.iter().map(|it| it.map_or(Node::Null, Node::Number)),
                &mut array,
            );
            call.reply.bulk(&packed::read(&array).to_json());
        }
    }
    call.writes(change, event)
}

/// `JSON.TOGGLE key path`
pub fn toggle<'a>(call: &mut Call<'a, '_, '_>) -> Outcome<'a> {
    let (results, change) =
        call.edit_each(2, Order::AsFound, |editor, location, node| match node {
            Node::Bool(old) => editor
                .replace(location, node, Node::Bool(!old))
                .map(|()| Some(!old)),
            _ => Ok(None),
        })?;
    match call.has_legacy_path(2) {
        true => call.reply.bulk_display(last(results).ok_or(Error::NoBool)?),
        false => call.reply_each(results, |reply: &mut ReplyWriter<'_>, new| {
            reply.integer(new.into())
        }),
    }
    call.writes(change, "json.toggle")
}

/// `JSON.STRAPPEND key [path] value`
pub fn strappend<'a>(call: &mut Call<'a, '_, '_>) -> Outcome<'a> {
    // An argument beyond the last one stands for the root.
    let (path, value) = if call.request.len() == 3 {
        (3, 2)
    } else {
        (2, 3)
    };
    let value = call.operand(value);
    let added = |old: Node<'_>| old.as_text().and(value.as_ref().ok()).map(Vec::len);
    let empty = Some(Node::String(Text::flat(b"")));
    let (lengths, change) = call.extend_each(
        (path, empty),
        Order::AsFound,
        added,
        |editor, location, node| {
            let Node::String(old) = node else {
                return Ok(None);
            };
            let value = packed::read(value.as_ref().map_err(Error::clone)?);
            let suffix = value.as_text().ok_or(Error::Expected("string"))?.to_bytes();
            editor.push(
                location,
                Action::Append {
                    offset: old.len(),
                    suffix: &suffix,
                },
            )?;
            Ok(Some(old.len() + suffix.len()))
        },
    )?;
    call.reply_lengths(path, lengths, Error::NoString)?;
    call.writes(change, "json.strappend")
}
