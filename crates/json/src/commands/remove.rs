//! `JSON.DEL` and `JSON.CLEAR`.

use super::editor::{Editor, outermost};
use super::{Call, Change, Error, Outcome, write_count};
use crate::edit::Action;
use crate::location::Location;
use crate::node::{Array, Node, Object, Text};
use crate::number::Number;

/// `JSON.DEL key [path]`, and `JSON.FORGET`. It deletes the key if it leaves the root empty.
pub fn del<'a>(call: &mut Call<'a, '_, '_>) -> Outcome<'a> {
    delete(call, false)
}

/// Valkey's `JSON.DEL`, which keeps an empty root.
pub fn valkey_del<'a>(call: &mut Call<'a, '_, '_>) -> Outcome<'a> {
    delete(call, true)
}

fn delete<'a>(call: &mut Call<'a, '_, '_>, keeps_empty: bool) -> Outcome<'a> {
    let Some(document) = call.document()? else {
        call.reply.integer(0);
        return Ok(Vec::new());
    };
    let (root, path) = (document.root(), call.path(2)?);
    let matches = outermost(path.locate(root, call.budget)?);
    write_count(call.reply, matches.len());
    let children = matches
        .iter()
        .filter(|it| it.location().steps().count() == 1)
        .count();
    let all_children = root
        .as_array()
        .map(Array::len)
        .or(root.as_object().map(Object::len));
    let empties = children > 0 && Some(children) == all_children;
    if path.is_root() || empties && !keeps_empty {
        return call.writes(Some(Change::Delete), "json.del");
    }
    let mut editor = Editor::new(document, call.budget);
    match cleared(root).filter(|_| empties) {
        Some(empty) => editor.replace(Location(&[]), root, empty)?,
        None => matches
            .iter()
            .try_for_each(|it| editor.push(it.location(), Action::Remove))?,
    }
    call.writes(editor.finish(), "json.del")
}

/// `JSON.CLEAR key [path]`
pub fn clear<'a>(call: &mut Call<'a, '_, '_>) -> Outcome<'a> {
    clear_with(call, cleared)
}

/// Valkey's `JSON.CLEAR`, which also resets strings and booleans.
pub fn valkey_clear<'a>(call: &mut Call<'a, '_, '_>) -> Outcome<'a> {
    clear_with(call, |node| match node {
        Node::String(_) => Some(Node::String(Text::flat(Default::default()))),
        Node::Bool(true) => Some(Node::Bool(false)),
        other => cleared(other),
    })
}

fn cleared(node: Node<'_>) -> Option<Node<'static>> {
    match node {
        Node::Array(array) if !array.is_empty() => Some(Node::Array(Array::EMPTY)),
        Node::Object(object) if !object.is_empty() => Some(Node::Object(Object::EMPTY)),
        Node::Number(number) if number.to_f64() != 0.0 => Some(Node::Number(Number::Integer(0))),
        _ => None,
    }
}

fn clear_with<'a>(
    call: &mut Call<'a, '_, '_>,
    cleared: fn(Node<'_>) -> Option<Node<'static>>,
) -> Outcome<'a> {
    if call.request.len() > 3 {
        return Err(Error::Arity);
    }
    let document = call.existing_document()?;
    let (mut editor, mut count) = (Editor::new(document, call.budget), 0);
    for found in outermost(call.path(2)?.locate(document.root(), call.budget)?) {
        if let Some(new) = cleared(found.node) {
            editor.replace(found.location(), found.node, new)?;
            count += 1;
        }
    }
    write_count(call.reply, count);
    call.writes(editor.finish(), "json.clear")
}
