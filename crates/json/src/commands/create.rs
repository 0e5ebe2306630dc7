//! Creates the members that a write names and its document lacks, with `json-auto-create-deep-paths`.
//!
//! Only the names at the end of a path can be created. They are looked up from each match of the rest of the path.

use std::collections::{BTreeMap, BTreeSet};

use super::editor::{Editor, overlaps};
use super::{Call, Error, Growth};
use crate::budget::{Budget, Exhausted};
use crate::document::Document;
use crate::edit::Action;
use crate::location::{Location, Step};
use crate::node::{Node, Object};
use crate::path::{Match, Path, children};
use crate::{DOCUMENT_BYTES_MAX, LEVELS_MAX, packed};

/// The steps for noting a match or a missing member.
const FOUND_STEPS: usize = 8;

/// The value that a command creates where its path leads nowhere.
#[derive(Clone, Copy)]
pub enum Leaf<'v> {
    /// The final value. It also replaces the existing matches, so nothing is created inside those.
    Replacing(Node<'v>),
    /// The final value, beside the existing matches.
    Added(Node<'v>),
    /// An empty value, which then counts as a match.
    Empty(Node<'v>),
}

/// The first member that is missing on the way from a match of the path's prefix.
struct Missing {
    /// The number of steps to that match.
    depth: usize,
    encoded_location: Vec<u8>,
    /// The number of names that lead from the match to the member.
    names_used: usize,
}

/// The location of a member to create, and the names that lead from there to each of its leaves.
type Member<'l> = (&'l [u8], Vec<&'l [&'l str]>);

struct Lookup<'l, 'v> {
    names: &'l [&'l str],
    /// Whether `..` precedes the names.
    is_recursive: bool,
    leaf: Leaf<'v>,
    budget: &'l Budget,
    matches: Vec<Match<'v>>,
    missing: Vec<Missing>,
}

impl<'v> Lookup<'_, 'v> {
    fn visit(&mut self, node: Node<'v>, location: &mut Vec<u8>) -> Result<(), Exhausted> {
        let length = location.len();
        self.budget.spend(1)?;
        self.follow_names(node, location)?;
        if !self.is_recursive {
            return Ok(());
        }
        children(node, |step, child| {
            location.truncate(length);
            step.encode(location);
            self.visit(child, location)
        })
    }

    /// Notes where the names lead, unless a value that is no object is in their way. They are appended to `location`.
    fn follow_names(
        &mut self,
        mut node: Node<'v>,
        location: &mut Vec<u8>,
    ) -> Result<(), Exhausted> {
        let start = location.len();
        for (place, name) in self.names.iter().enumerate() {
            let Some(object) = node.as_object() else {
                return Ok(());
            };
            self.budget.spend_lookup(object.len(), name.len())?;
            Step::Name(name.as_bytes()).encode(location);
            if let Some(member) = object.get(name) {
                node = member;
                continue;
            }
            let missing = Missing {
                depth: Location(&location[..start]).steps().count(),
                encoded_location: self.copy(location)?,
                names_used: place + 1,
            };
            self.budget.push(&mut self.missing, missing)?;
            let Leaf::Empty(empty) = self.leaf else {
                return Ok(());
            };
            for name in &self.names[place + 1..] {
                Step::Name(name.as_bytes()).encode(location);
            }
            node = empty;
            break;
        }
        let found = Match {
            node,
            encoded_location: self.copy(location)?,
        };
        self.budget.push(&mut self.matches, found)
    }

    fn copy(&self, location: &[u8]) -> Result<Vec<u8>, Exhausted> {
        self.budget.spend(FOUND_STEPS)?;
        self.budget.spend_bytes(location.len())?;
        self.budget.reserve(location.len())?;
        Ok(location.to_vec())
    }

    /// Returns the members to create, in the order of Redis.
    fn members(&self) -> Result<Vec<Member<'_>>, Exhausted> {
        let mut replaced = Vec::<&[u8]>::new();
        if matches!(self.leaf, Leaf::Replacing(_)) && !self.missing.is_empty() {
            replaced.extend(self.matches.iter().map(|it| it.location().0));
            replaced.sort_unstable();
            replaced.dedup_by(|later, earlier| later.starts_with(earlier));
        }
        let replaced = BTreeSet::from_iter(replaced);
        self.budget.reserve(4 * size_of_val(&self.missing[..]))?;
        let mut missing = Vec::from_iter(&self.missing);
        missing.retain(|it| !overlaps(Location(&it.encoded_location), &replaced));
        missing.sort_by_key(|it| it.depth);
        let (mut members, mut places) = (Vec::new(), BTreeMap::new());
        for it in missing {
            let location = &it.encoded_location[..];
            let place = *places.entry(location).or_insert(members.len());
            if place == members.len() {
                members.push((location, Vec::new()));
            }
            // A match that lies deeper has used fewer names, so outer leaves come first.
            members[place].1.push(&self.names[it.names_used..]);
        }
        Ok(members)
    }
}

impl<'d> Call<'_, 'd, '_> {
    /// Returns the matches of a path, and an editor that has created the missing ones if the call may and has a leaf.
    pub(super) fn locate<'v>(
        &self,
        document: &'v Document,
        path: &Path,
        leaf: Option<Leaf<'v>>,
    ) -> Result<(Vec<Match<'v>>, Editor<'d>), Error> {
        let (root, budget) = (document.root(), self.budget);
        let mut editor = Editor::new(document, budget);
        let Some(leaf) = leaf.filter(|_| self.creates_paths) else {
            return Ok((path.locate(root, budget)?, editor));
        };
        let (prefix, is_recursive, names) = path.split_names();
        let mut lookup = Lookup {
            names: &names,
            is_recursive,
            leaf,
            budget,
            matches: Vec::new(),
            missing: Vec::new(),
        };
        for mut found in prefix.locate(root, budget)? {
            lookup.visit(found.node, &mut found.encoded_location)?;
        }
        let (Leaf::Replacing(leaf) | Leaf::Added(leaf) | Leaf::Empty(leaf)) = leaf;
        let members = lookup.members()?;
        let leaves = members.iter().flat_map(|it| &it.1);
        let written = leaves.map(|names| nested_bytes_max(names, leaf)).sum();
        if members.len() > 1 {
            self.allow(Growth::of(written, None))?;
        }
        for (location, leaves) in members {
            let value = nested(&leaves, leaf, budget)?;
            editor.push(Location(location), Action::Set(packed::read(&value)))?;
        }
        Ok((lookup.matches, editor))
    }

    /// Returns the document of a new key, with a value at a path that is not the root.
    pub(super) fn new_document(&self, path: &Path, value: Node<'_>) -> Result<Vec<u8>, Error> {
        match path.split_names() {
            (prefix, false, names) if self.creates_paths && prefix.is_root() => {
                nested(&[&names[..]], value, self.budget)
            }
            _ => Err(Error::NotAtRoot),
        }
    }
}

fn nested_bytes_max(names: &[&str], leaf: Node<'_>) -> usize {
    let level = |name: &&str| packed::HEADER_BYTES_MAX + packed::string_bytes(name.len());
    names.iter().map(level).sum::<usize>() + leaf.encoded_bytes_max()
}

/// Encodes a value that has a leaf behind each of some lists of names. A later leaf may lie inside an earlier one.
fn nested(leaves: &[&[&str]], leaf: Node<'_>, budget: &Budget) -> Result<Vec<u8>, Error> {
    let mut value = Vec::new();
    for (place, names) in leaves.iter().enumerate() {
        let bytes = value.len() + nested_bytes_max(names, leaf);
        if names.len() + leaf.levels() > LEVELS_MAX {
            return Err(Error::TooDeep);
        } else if bytes > DOCUMENT_BYTES_MAX {
            return Err(Error::TooLarge);
        }
        budget.spend_written(bytes)?;
        budget.reserve(bytes)?;
        let old = std::mem::replace(&mut value, Vec::with_capacity(bytes));
        encode_with(
            (place > 0).then(|| packed::read(&old)),
            names,
            leaf,
            &mut value,
        )?;
    }
    Ok(value)
}

/// Encodes a value, or a new one, with a leaf behind some names.
fn encode_with(
    old: Option<Node<'_>>,
    names: &[&str],
    leaf: Node<'_>,
    out: &mut Vec<u8>,
) -> Result<(), Error> {
    let Some((name, rest)) = names.split_first() else {
        leaf.encode(out);
        return Ok(());
    };
    let old = old.map_or(Some(Object::EMPTY), Node::as_object);
    let old = old.ok_or(Error::Expected("object"))?;
    let (open, is_new) = (packed::Open::new(out), old.get(name).is_none());
    for (other, value) in old.iter() {
        packed::write_string(other, out);
        match other == name.as_bytes() {
            true => encode_with(Some(value), rest, leaf, out)?,
            false => value.encode(out),
        }
    }
    if is_new {
        packed::write_string(name.as_bytes(), out);
        encode_with(None, rest, leaf, out)?;
    }
    open.close_object(old.len() + usize::from(is_new), out);
    Ok(())
}
