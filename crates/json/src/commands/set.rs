//! `JSON.SET`, `JSON.MSET` and `JSON.MERGE`.

use std::collections::BTreeMap;

use super::editor::{Editor, apply, outermost};
use super::precision::Precision;
use super::{Call, Change, Error, Outcome, Write};
use crate::budget::Budget;
use crate::document::Document;
use crate::edit::Action;
use crate::location::{Location, Step};
use crate::node::{Node, Object};
use crate::packed;
use crate::path::Path;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Condition {
    Always,
    IfAbsent,
    IfPresent,
}

/// `JSON.SET key path value [NX | XX] [FPHA type]`
pub fn set<'a>(call: &mut Call<'a, '_, '_>) -> Outcome<'a> {
    let (mut condition, mut precision) = (Condition::Always, None);
    let mut options = call.request.iter().skip(4);
    while let Some(option) = options.next() {
        match (&option.to_ascii_uppercase()[..], condition) {
            (b"NX", Condition::Always) => condition = Condition::IfAbsent,
            (b"XX", Condition::Always) => condition = Condition::IfPresent,
            (b"FPHA", _) => {
                precision = Some(Precision::named(options.next().ok_or(Error::Arity)?)?)
            }
            _ => return Err(Error::Syntax),
        }
    }
    let (document, mut value) = (call.document()?, call.value(3)?);
    if let Some(precision) = precision {
        value = precision.round_arrays(packed::read(&value))?;
    }
    let change = change_to_set(document, &call.path(2)?.path, value, condition, call.budget)?;
    match change {
        Some(_) => call.reply.ok(),
        None => call.reply.null(),
    }
    call.writes(change, "json.set")
}

/// `JSON.MSET key path value [key path value ...]`
pub fn mset<'a>(call: &mut Call<'a, '_, '_>) -> Outcome<'a> {
    if call.request.len() % 3 != 1 {
        return Err(Error::Arity);
    }
    let triples = (1..call.request.len())
        .step_by(3)
        .map(|at| (call.request.arg(at), at));
    let last_use = BTreeMap::from_iter(triples.clone());
    // A key that is named again has its changes made on a copy as well.
    let (mut copies, mut writes) = (BTreeMap::<_, Document>::new(), Vec::new());
    for (key, at) in triples {
        let document = match copies.get(key) {
            Some(copy) => Some(copy),
            None => call.document_of(key)?,
        };
        let (path, value) = (call.path(at + 1)?.path, call.value(at + 2)?);
        let Some(change) = change_to_set(document, &path, value, Condition::Always, call.budget)?
        else {
            continue;
        };
        match (&change, document.cloned()) {
            _ if last_use[key] == at => {}
            (Change::Put(value), _) => drop(copies.insert(key, Document::new(packed::read(value)))),
            (Change::Edit(edit), Some(mut copy)) => {
                apply(&mut copy, edit, call.budget)?;
                copies.insert(key, copy);
            }
            _ => {}
        }
        writes.push(Write {
            key,
            change,
            event: "json.mset",
        });
    }
    call.reply.ok();
    Ok(writes)
}

/// Returns the change that sets an encoded value; `None` if the condition fails or the parent is missing.
fn change_to_set(
    document: Option<&Document>,
    path: &Path,
    value: Vec<u8>,
    condition: Condition,
    budget: &Budget,
) -> Result<Option<Change>, Error> {
    let document = match (document, path.is_root(), condition) {
        (None, _, Condition::IfPresent) | (Some(_), true, Condition::IfAbsent) => return Ok(None),
        (_, true, _) => return Ok(Some(Change::Put(value))),
        (document, false, _) => document.ok_or(Error::NotAtRoot)?,
    };
    let (mut editor, value) = (Editor::new(document, budget), packed::read(&value));
    let matches = outermost(path.locate(document.root(), budget)?);
    match (matches.is_empty(), condition) {
        (true, Condition::IfPresent) | (false, Condition::IfAbsent) => {}
        (true, _) => add_member(&mut editor, document, path, value)?,
        (false, _) => matches
            .iter()
            .try_for_each(|it| editor.replace(it.location(), it.node, value))?,
    }
    Ok(editor.finish())
}

/// Creates the member that a path without matches names, if its parent is an object.
fn add_member(
    editor: &mut Editor<'_>,
    document: &Document,
    path: &Path,
    value: Node<'_>,
) -> Result<(), Error> {
    if !path.is_singular() {
        return Err(Error::NotSingular);
    }
    let (parent, name) = path.split_name().ok_or(Error::OutOfBounds)?;
    let parent = parent.locate(document.root(), editor.budget)?.pop();
    let Some(mut parent) = parent.filter(|it| it.node.as_object().is_some()) else {
        return Ok(());
    };
    Step::Name(name.as_bytes()).encode(&mut parent.encoded_location);
    editor.push(parent.location(), Action::Set(value))
}

/// `JSON.MERGE key path value`
pub fn merge<'a>(call: &mut Call<'a, '_, '_>) -> Outcome<'a> {
    if call.request.len() > 4 {
        return Err(Error::Syntax);
    }
    let (document, encoded_patch, path) = (call.document()?, call.value(3)?, call.path(2)?.path);
    let patch = packed::read(&encoded_patch);
    let matches = document.map_or(Ok(Vec::new()), |it| path.locate(it.root(), call.budget))?;
    let (Some(document), false) = (document, matches.is_empty()) else {
        let change = change_to_set(
            document,
            &path,
            encoded_patch,
            Condition::Always,
            call.budget,
        )?;
        match change {
            Some(_) => call.reply.ok(),
            None => call.reply.null(),
        }
        return call.writes(change, "json.merge");
    };
    let mut editor = Editor::new(document, call.budget);
    for mut found in outermost(matches) {
        merge_at(
            &mut editor,
            &mut found.encoded_location,
            Some(found.node),
            patch,
        )?;
    }
    call.reply.ok();
    call.writes(editor.finish(), "json.merge")
}

/// Applies a merge patch (RFC 7396) to the value at a location, with one operation for each value that changes.
fn merge_at(
    editor: &mut Editor<'_>,
    location: &mut Vec<u8>,
    old: Option<Node<'_>>,
    patch: Node<'_>,
) -> Result<(), Error> {
    if let (Some(Node::Object(old)), Node::Object(patch)) = (old, patch) {
        return merge_objects(editor, location, old, patch);
    }
    let mut new = Vec::new();
    encode_without_nulls(patch, &mut new);
    editor.budget.spend_text(patch.encoded_bytes_max())?;
    editor.replace(
        Location(location),
        old.unwrap_or(Node::Null),
        packed::read(&new),
    )
}

/// Removes members last, and clears an object instead of removing all: Redis would delete a root that was left empty.
fn merge_objects(
    editor: &mut Editor<'_>,
    location: &mut Vec<u8>,
    old: Object<'_>,
    patch: Object<'_>,
) -> Result<(), Error> {
    let (length, mut removed, mut sets_any) = (location.len(), Vec::new(), false);
    for (name, value) in patch.iter() {
        editor.budget.spend_lookup(old.len(), name.len())?;
        if matches!(value, Node::Null) {
            removed.extend(old.get(name).map(|_| name));
            continue;
        }
        Step::Name(name).encode(location);
        merge_at(editor, location, old.get(name), value)?;
        location.truncate(length);
        sets_any = true;
    }
    if !sets_any && !old.is_empty() && removed.len() == old.len() {
        return editor.replace(
            Location(location),
            Node::Object(old),
            Node::Object(Object::EMPTY),
        );
    }
    for name in removed {
        Step::Name(name).encode(location);
        editor.push(Location(location), Action::Remove)?;
        location.truncate(length);
    }
    Ok(())
}

fn encode_without_nulls(patch: Node<'_>, out: &mut Vec<u8>) {
    let Node::Object(object) = patch else {
        return patch.encode(out);
    };
    let (open, mut count) = (packed::Open::new(out), 0);
    for (name, value) in object
        .iter()
        .filter(|(_, value)| !matches!(value, Node::Null))
    {
        packed::write_string(name, out);
        encode_without_nulls(value, out);
        count += 1;
    }
    open.close_object(count, out);
}
