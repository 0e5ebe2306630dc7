//! Collects the operations of a command into an edit, within the limits of a document.

use std::collections::BTreeSet;
use std::ops::Bound;

use coterie_types::Value;

use super::{Call, Change, Error, PathArgument, write_count};
use crate::budget::Budget;
use crate::document::Document;
use crate::edit::{Action, Operation};
use crate::location::Location;
use crate::node::Node;
use crate::path::Match;
use crate::{DOCUMENT_BYTES_MAX, LEVELS_MAX};

/// The steps for applying an operation in a batch, and for applying a batch.
const OPERATION_STEPS: usize = 4;
const EDIT_STEPS: usize = 128;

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
        self.budget.spend_text(bytes)?;
        self.budget.spend_bytes(location.0.len())?;
        self.document_bytes += bytes;
        if bytes > 0 && self.document_bytes > DOCUMENT_BYTES_MAX
            || self.edit.len() + bytes > DOCUMENT_BYTES_MAX
        {
            return Err(Error::TooLarge);
        }
        if location.steps().count() + value.levels() > LEVELS_MAX {
            return Err(Error::TooDeep);
        }
        Operation { location, action }.encode(&mut self.edit);
        Ok(())
    }

    pub fn finish(self) -> Option<Change> {
        (!self.edit.is_empty()).then_some(Change::Edit(self.edit))
    }
}

/// Applies an edit that was made for this very document.
pub fn apply(document: &mut Document, edit: &[u8], budget: &Budget) -> Result<(), Error> {
    budget.spend(EDIT_STEPS)?;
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
fn overlaps(location: Location<'_>, others: &BTreeSet<&[u8]>) -> bool {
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

impl Call<'_, '_, '_> {
    /// Lets a function edit each match in turn. It sees the earlier edits, and returns `None` for a value of another
    /// type.
    pub(super) fn edit_each<T>(
        &self,
        path: &PathArgument<'_>,
        mut edit: impl FnMut(&mut Editor<'_>, Location<'_>, Node<'_>) -> Result<Option<T>, Error>,
    ) -> Result<(Vec<Option<T>>, Option<Change>), Error> {
        let document = self.existing_document()?;
        let matches = path.path.locate(document.root(), self.budget)?;
        let (mut editor, mut results) = (
            Editor::new(document, self.budget),
            Vec::with_capacity(matches.len()),
        );
        // The copy is made, and brought up to date, only when a match overlaps an edit that it lacks.
        let (mut copy, mut applied_bytes, mut unapplied) = (None, 0, BTreeSet::new());
        let may_overlap = path.path.may_overlap();
        for found in &matches {
            let (location, start) = (found.location(), editor.edit.len());
            if may_overlap && overlaps(location, &unapplied) {
                apply(
                    copy.get_or_insert_with(|| document.clone()),
                    &editor.edit[applied_bytes..],
                    self.budget,
                )?;
                (applied_bytes, unapplied) = (start, BTreeSet::new());
            }
            let node = copy
                .as_ref()
                .map_or(Some(found.node), |copy| location.resolve(copy.root()));
            results.push(node.map_or(Ok(None), |node| edit(&mut editor, location, node))?);
            if may_overlap && editor.edit.len() > start {
                unapplied.insert(location.0);
            }
        }
        Ok((results, editor.finish()))
    }

    /// Replies with the new length of each match, or with that of the last one for a legacy path.
    pub(super) fn reply_lengths(
        &mut self,
        path: &PathArgument<'_>,
        lengths: Vec<Option<usize>>,
        problem: &'static str,
    ) -> Result<(), Error> {
        match path.is_legacy() {
            true => write_count(self.reply, last(path, lengths, problem)?),
            false => self.reply_each(lengths, write_count),
        }
        Ok(())
    }
}

/// Returns the result of the last match that had the right type.
pub(super) fn last<T>(
    path: &PathArgument<'_>,
    results: Vec<Option<T>>,
    problem: &'static str,
) -> Result<T, Error> {
    results
        .into_iter()
        .flatten()
        .next_back()
        .ok_or_else(|| path.missing_or(problem))
}
