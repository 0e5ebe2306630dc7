//! `JSON.SET`, `JSON.MSET` and `JSON.MERGE`.

use std::collections::BTreeMap;

use coterie_types::Value;

use super::create::Leaf;
use super::editor::{Editor, Order, apply, edit_matches, outermost};
use super::precision::Precision;
use super::{Call, Change, Error, Growth, Outcome, Write};
use crate::DOCUMENT_BYTES_MAX;
use crate::budget::{Budget, Exhausted};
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
            (b"FORMAT", _) => match &options.next().ok_or(Error::Arity)?.to_ascii_uppercase()[..] {
                b"JSON" | b"STRING" => {}
                _ => return Err(Error::Format),
            },
            _ => return Err(Error::Syntax),
        }
    }
    let (document, mut value) = (call.document()?, call.value(3)?);
    if let Some(precision) = precision {
        value = precision.round_arrays(packed::read(&value))?;
    }
    set_and_reply(call, document, value, condition, "json.set")
}

fn set_and_reply<'a>(
    call: &mut Call<'a, '_, '_>,
    document: Option<&Document>,
    value: Vec<u8>,
    condition: Condition,
    event: &'static str,
) -> Outcome<'a> {
    let change = change_to_set(call, document, &call.path(2)?, value, condition)?;
    match change {
        Some(_) => call.reply.ok(),
        None => call.reply.null(),
    }
    call.writes(change, event)
}

/// `JSON.MSET key path value [key path value ...]`
pub fn mset<'a>(call: &mut Call<'a, '_, '_>) -> Outcome<'a> {
    if call.request.len() % 3 != 1 {
        return Err(Error::Arity);
    }
    let (mut keys, mut places) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
    for at in (1..call.request.len()).step_by(3) {
        let of_key = places.entry(call.request.arg(at)).or_default();
        keys.extend(of_key.is_empty().then(|| call.request.arg(at)));
        of_key.push(at);
    }
    let (mut writes, mut sets_all) = (Vec::with_capacity(keys.len()), true);
    for key in keys {
        let document = call.document_of(key)?.cloned();
        let change = change_to_set_all(call, document, &places[key], &mut sets_all)?;
        writes.extend(change.map(|change| Write {
            key,
            change,
            event: "json.mset",
        }));
    }
    // Redis 8.8 replies `OK` in any case.
    match sets_all || !call.creates_paths {
        true => call.reply.ok(),
        false => call.reply.null(),
    }
    Ok(writes)
}

/// Returns one change for the triples of a key, which begin at these arguments. Each sees the earlier ones.
fn change_to_set_all(
    call: &Call<'_, '_, '_>,
    mut copy: Option<Document>,
    places: &[usize],
    sets_all: &mut bool,
) -> Result<Option<Change>, Error> {
    let (mut edits, mut is_replaced) = (Vec::new(), false);
    for &at in places {
        let (value, path) = (call.value(at + 2)?, call.path(at + 1)?);
        let change = match change_to_set(call, copy.as_ref(), &path, value, Condition::Always) {
            // With this setting, Redis checks only the first path of a key before it writes.
            Err(Error::NotSingular | Error::NoElement) if call.creates_paths && at != places[0] => {
                None
            }
            change => change?,
        };
        *sets_all &= change.is_some();
        match (change, &mut copy) {
            (only, _) if places.len() == 1 => return Ok(only),
            (Some(Change::Put(value)), _) => {
                (copy, is_replaced) = (Some(Document::new(packed::read(&value))), true)
            }
            (Some(Change::Edit(edit)), Some(copy)) => {
                call.budget.reserve(edit.len())?;
                apply(copy, &edit, call.budget)?;
                edits.extend_from_slice(&edit);
            }
            _ => {}
        }
        if edits.len() > DOCUMENT_BYTES_MAX {
            return Err(Error::TooLarge);
        }
    }
    Ok(match copy {
        Some(copy) if is_replaced => Some(Change::Put((&copy as &dyn Value).encoded())),
        _ => (!edits.is_empty()).then_some(Change::Edit(edits)),
    })
}

/// Returns the change that sets an encoded value; `None` if the condition fails or the parent is missing.
fn change_to_set(
    call: &Call<'_, '_, '_>,
    document: Option<&Document>,
    path: &Path,
    value: Vec<u8>,
    condition: Condition,
) -> Result<Option<Change>, Error> {
    let document = match (document, path.is_root(), condition) {
        (None, _, Condition::IfPresent) | (Some(_), true, Condition::IfAbsent) => return Ok(None),
        (_, true, _) => return Ok(Some(Change::Put(value))),
        (None, false, _) => {
            return Ok(Some(Change::Put(
                call.new_document(path, packed::read(&value))?,
            )));
        }
        (Some(document), false, _) => document,
    };
    let value = packed::read(&value);
    let leaf = match condition {
        Condition::Always => Some(Leaf::Replacing(value)),
        Condition::IfAbsent => Some(Leaf::Added(value)),
        Condition::IfPresent => None,
    };
    let (matches, mut editor) = call.locate(document, path, leaf)?;
    let matches = outermost(matches);
    match (matches.is_empty(), condition) {
        (false, Condition::IfAbsent) if !path.is_singular() && !call.creates_paths => {
            return Err(Error::NotSingular);
        }
        (true, _) if !editor.is_empty() => {}
        (true, Condition::IfPresent) | (false, Condition::IfAbsent) => {}
        (true, _) => add_member(&mut editor, document, path, value)?,
        (false, _) => {
            let written = value.encoded_bytes_max();
            call.allow_growth(&matches, |old| Ok(Growth::of(written, Some(old))))?;
            for found in &matches {
                editor.replace(found.location(), found.node, value)?;
            }
        }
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
    let (parent, name) = path.split_name().ok_or(Error::NoElement)?;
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
    let (document, encoded_patch, path) = (call.document()?, call.value(3)?, call.path(2)?);
    let patch = packed::read(&encoded_patch);
    let leaf = match patch {
        Node::Object(_) => Leaf::Added(patch),
        _ => Leaf::Replacing(patch),
    };
    let located = document.map(|it| call.locate(it, &path, Some(leaf)));
    let located = located.transpose()?;
    let located = located.filter(|(matches, editor)| !matches.is_empty() || !editor.is_empty());
    let Some((document, (matches, editor))) = document.zip(located) else {
        return set_and_reply(
            call,
            document,
            encoded_patch,
            Condition::Always,
            "json.merge",
        );
    };
    call.allow_growth(&matches, |old| merge_growth(Some(old), patch, call.budget))?;
    let (_, change) = edit_matches(
        document,
        (&path, &matches, Order::AsFound),
        editor,
        |editor, location, old| {
            merge_at(editor, &mut location.0.to_vec(), Some(old), patch).map(Some)
        },
    )?;
    call.reply.ok();
    call.writes(change, "json.merge")
}

/// Returns about what [`merge_at`] would write and remove.
fn merge_growth(
    old: Option<Node<'_>>,
    patch: Node<'_>,
    budget: &Budget,
) -> Result<Growth, Exhausted> {
    let (Some(Node::Object(old)), Node::Object(patch)) = (old, patch) else {
        return Ok(Growth::of(patch.encoded_bytes_max(), old));
    };
    let mut total = Growth::default();
    for (name, value) in patch.iter() {
        budget.spend_lookup(old.len(), name.len())?;
        total += match (old.get(name), value) {
            (old, Node::Null) => Growth::of(0, old),
            (None, _) => Growth::of(
                packed::string_bytes(name.len()) + value.encoded_bytes_max(),
                None,
            ),
            (old, _) => merge_growth(old, value, budget)?,
        };
    }
    Ok(total)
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
    editor.budget.spend_written(patch.encoded_bytes_max())?;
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
