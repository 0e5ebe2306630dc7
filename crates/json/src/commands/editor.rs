//! Collects the operations of a command into an edit, within the limits of a document.

use std::collections::BTreeSet;
use std::ops::Bound;

use coterie_types::Value;

use super::create::Leaf;
use super::{Call, Change, Error, Growth, write_count};
use crate::budget::{Budget, Exhausted};
use crate::document::Document;
use crate::edit::{Action, Operation};
use crate::location::Location;
use crate::node::Node;
use crate::path::{Match, Path};
use crate::{DOCUMENT_BYTES_MAX, LEVELS_MAX};

/// The steps for applying an operation in a batch, and for applying a batch.
const OPERATION_STEPS: usize = 4;
const EDIT_STEPS: usize = 128;
/// The further steps for each level that a batch rewrites only because its matches overlap.
const LEVEL_STEPS: usize = 16;
/// An operation rewrites up to about this many bytes at each level of the document.
const LEVEL_BYTES: usize = 4096;
/// The most bytes of an operation, without its location and value.
const OPERATION_BYTES: usize = 32;

pub struct Editor<'b> {
    edit: Vec<u8>,
    /// An upper bound of the document's size after the edit.
    document_bytes: usize,
    pub budget: &'b Budget,
}

impl<'b> Editor<'b> {
    pub fn new(document: &Document, budget: &'b Budget) -> Self {
        Editor {
            edit: Vec::new(),
            document_bytes: document.encoded_bytes_max(),
            budget,
        }
    }

    /// Replaces a value.
    pub fn replace(
        &mut self,
        location: Location<'_>,
        old: Node<'_>,
        new: Node<'_>,
    ) -> Result<(), Error> {
        self.document_bytes = self.document_bytes.saturating_sub(old.encoded_bytes_max());
        self.push(location, Action::Set(new))
    }

    pub fn push(&mut self, location: Location<'_>, action: Action<'_>) -> Result<(), Error> {
        let (value, bytes) = match action {
            Action::Set(value) => (value, location.0.len() + value.encoded_bytes_max()),
            Action::Splice { inserted, .. } if !inserted.is_empty() => (
                Node::Array(inserted),
                Node::Array(inserted).encoded_bytes_max() + inserted.len(),
            ),
            Action::Append { suffix, .. } => (Node::Null, suffix.len()),
            Action::Splice { .. } | Action::Remove => (Node::Null, 0),
        };
        self.budget.spend(OPERATION_STEPS)?;
        self.budget.spend_written(bytes)?;
        self.budget.spend_bytes(location.0.len())?;
        self.document_bytes += bytes;
        if bytes > 0 && self.document_bytes > DOCUMENT_BYTES_MAX
            || self.edit.len() + bytes > DOCUMENT_BYTES_MAX
        {
            return Err(Error::TooLarge);
        }
        let depth = location.steps().count();
        self.budget
            .allow_bytes(self.document_bytes.min(depth * LEVEL_BYTES))?;
        self.budget.expect_copy((depth + 1) * LEVEL_BYTES);
        if depth + value.levels() > LEVELS_MAX {
            return Err(Error::TooDeep);
        }
        let needed = OPERATION_BYTES + location.0.len() + bytes;
        if self.edit.capacity() - self.edit.len() < needed {
            let more = needed.max(self.edit.len() / 2);
            self.budget.reserve(more)?;
            self.edit.reserve_exact(more);
        }
        Operation { location, action }.encode(&mut self.edit);
        Ok(())
    }

    pub fn is_empty(&self) -> bool {
        self.edit.is_empty()
    }

    pub fn finish(self) -> Option<Change> {
        (!self.edit.is_empty()).then_some(Change::Edit(self.edit))
    }
}

/// Applies an edit that was made for this very document.
pub fn apply(document: &mut Document, edit: &[u8], budget: &Budget) -> Result<(), Error> {
    budget.spend(EDIT_STEPS)?;
    budget.reserve_copies()?;
    document
        .apply(edit)
        .expect("an edit fits the document that it was made for");
    Ok(())
}

/// Sorts matches from the last element to the first, and drops those that repeat another or lie inside one.
pub fn outermost(mut matches: Vec<Match<'_>>) -> Vec<Match<'_>> {
    matches.sort_unstable_by(|left, right| left.encoded_location.cmp(&right.encoded_location));
    matches.dedup_by(|later, earlier| {
        later
            .encoded_location
            .starts_with(&earlier.encoded_location)
    });
    matches.reverse();
    matches
}

/// Returns whether a location is one of some others, or lies inside or around one.
pub fn overlaps(location: Location<'_>, others: &BTreeSet<&[u8]>) -> bool {
    // None of the others lies inside another, so only the two neighbours can overlap.
    let before = others
        .range::<[u8], _>((Bound::Unbounded, Bound::Included(location.0)))
        .next_back();
    let after = others
        .range::<[u8], _>((Bound::Included(location.0), Bound::Unbounded))
        .next();
    before.is_some_and(|it| location.0.starts_with(it))
        || after.is_some_and(|it| it.starts_with(location.0))
}

/// The result for each match, which is `None` for a value of another type, and the change of the document.
type Edited<T> = (Vec<Option<T>>, Option<Change>);

/// The order in which a command edits its matches. Its reply for a legacy path is that of the last one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Order {
    AsFound,
    /// See [`Location::edit_order`].
    InnerFirst,
}

/// Lets a function edit the matches of a path in turn. It sees the earlier edits, also those that the editor has already.
pub fn edit_matches<T>(
    document: &Document,
    (path, matches, order): (&Path, &[Match<'_>], Order),
    mut editor: Editor<'_>,
    mut edit: impl FnMut(&mut Editor<'_>, Location<'_>, Node<'_>) -> Result<Option<T>, Error>,
) -> Result<Edited<T>, Error> {
    let budget = editor.budget;
    budget.reserve(matches.len() * size_of::<(usize, &Match<'_>, Option<T>)>())?;
    let mut turns = Vec::from_iter(matches.iter().enumerate());
    if order == Order::InnerFirst {
        turns.sort_by(|left, right| left.1.location().edit_order(right.1.location()));
    }
    let mut results = Vec::from_iter(matches.iter().map(|_| None));
    // The copy is made, and brought up to date, only when a match overlaps an edit that it lacks.
    let (mut copy, mut applied_bytes, mut unapplied) = (None, 0, BTreeSet::new());
    let may_overlap = path.may_overlap();
    if may_overlap && !editor.is_empty() {
        // The new members may lie inside any match.
        unapplied.insert(&[][..]);
    }
    for (turn, (position, found)) in turns.into_iter().enumerate() {
        let (location, start) = (found.location(), editor.edit.len());
        if may_overlap && overlaps(location, &unapplied) {
            budget.spend(location.steps().count() * LEVEL_STEPS)?;
            apply(
                copy.get_or_insert_with(|| document.clone()),
                &editor.edit[applied_bytes..],
                budget,
            )?;
            (applied_bytes, unapplied) = (start, BTreeSet::new());
        }
        let node = copy
            .as_ref()
            .map_or(Some(found.node), |copy| location.resolve(copy.root()));
        results[if path.is_legacy() { turn } else { position }] =
            node.map_or(Ok(None), |node| edit(&mut editor, location, node))?;
        if may_overlap && editor.edit.len() > start {
            unapplied.insert(location.0);
        }
    }
    Ok((results, editor.finish()))
}

impl Call<'_, '_, '_> {
    /// Asks for the memory that writing a value to all matches takes, so that a refusal comes before any is allocated.
    pub(super) fn allow_growth(
        &self,
        matches: &[Match<'_>],
        growth: impl Fn(Node<'_>) -> Result<Growth, Exhausted>,
    ) -> Result<(), Error> {
        // One copy is no larger than the request, by which any write may exceed the limit of memory.
        if matches.len() < 2 {
            return Ok(());
        }
        let mut total = Growth::default();
        for found in matches {
            total += growth(found.node)?;
        }
        self.allow(total)
    }

    pub(super) fn allow(&self, growth: Growth) -> Result<(), Error> {
        if growth.written > DOCUMENT_BYTES_MAX {
            return Err(Error::TooLarge);
        }
        Ok(self.documents.allow(growth)?)
    }

    /// Edits all matches of the path in an argument, and makes none much larger.
    pub(super) fn edit_each<T>(
        &self,
        path: usize,
        order: Order,
        edit: impl FnMut(&mut Editor<'_>, Location<'_>, Node<'_>) -> Result<Option<T>, Error>,
    ) -> Result<Edited<T>, Error> {
        self.extend_each((path, None), order, |_| None, edit)
    }

    /// Does the same for an edit that adds so many bytes to each match of the right type. A match that is created begins as
    /// `empty`.
    pub(super) fn extend_each<T>(
        &self,
        (path, empty): (usize, Option<Node<'_>>),
        order: Order,
        added: impl Fn(Node<'_>) -> Option<usize>,
        edit: impl FnMut(&mut Editor<'_>, Location<'_>, Node<'_>) -> Result<Option<T>, Error>,
    ) -> Result<Edited<T>, Error> {
        let (document, path) = (self.existing_document()?, self.path(path)?);
        let (matches, editor) = self.locate(document, &path, empty.map(Leaf::Empty))?;
        self.allow_growth(&matches, |old| {
            Ok(Growth::of(added(old).unwrap_or(0), None))
        })?;
        edit_matches(document, (&path, &matches, order), editor, edit)
    }

    /// Replies with the new length of each match, or with that of the last one if that argument is a legacy path.
    pub(super) fn reply_lengths(
        &mut self,
        path: usize,
        lengths: Vec<Option<usize>>,
        none: Error,
    ) -> Result<(), Error> {
        match self.has_legacy_path(path) {
            true => write_count(self.reply, last(lengths).ok_or(none)?),
            false => self.reply_each(lengths, write_count),
        }
        Ok(())
    }
}

/// Returns the result of the last match that had the right type.
pub fn last<T>(results: Vec<Option<T>>) -> Option<T> {
    results.into_iter().flatten().next_back()
}
