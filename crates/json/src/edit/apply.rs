//! Applies operations. Those that don't depend on each other are batched, so that each container is rewritten once.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use coterie_types::Malformed;

use super::{Action, Operation};
use crate::location::Step;
use crate::node::{Array, Node, Object};
use crate::tree::{MemberChanges, Owned, Splice};

/// Returns a value after some operations, whose locations are relative to it.
pub fn apply(original: Node<'_>, mut operations: &[Operation<'_>]) -> Result<Owned, Malformed> {
    let mut edited = None;
    while let Some(first) = operations.first() {
        let node = edited.as_ref().map_or(original, Owned::node);
        let (next, applied) = match (first.location.is_root(), first.action, node) {
            (true, Action::Set(value), _) => (Owned::new(value), 1),
            (true, Action::Append { offset, suffix }, Node::String(text))
                if offset == text.len() =>
            {
                (text.appended(suffix), 1)
            }
            (_, _, Node::Array(array)) => edit_array(array, operations)?,
            (_, _, Node::Object(object)) => edit_object(object, operations)?,
            _ => return Err(Malformed),
        };
        if applied == 0 {
            return Err(Malformed);
        }
        (edited, operations) = (Some(next), &operations[applied..]);
    }
    edited.ok_or(Malformed)
}

impl<'a> Operation<'a> {
    /// Returns the step to the child that it concerns, and the operation relative to that child.
    fn descend(self) -> Option<(Step<'a>, Operation<'a>)> {
        let (step, location) = self.location.split_first()?;
        Some((step, Operation { location, ..self }))
    }

    fn removes_root(self) -> bool {
        self.location.is_root() && matches!(self.action, Action::Remove)
    }
}

/// Applies the first operations, up to one that concerns an element which they have moved. Returns their number, too.
fn edit_array(array: Array<'_>, operations: &[Operation<'_>]) -> Result<(Owned, usize), Malformed> {
    let (mut splices, mut of_elements) = (Vec::new(), BTreeMap::<usize, Vec<_>>::new());
    let (mut unmoved, mut applied) = (array.len(), 0);
    for operation in operations {
        let (offset, removed, inserted) = match (operation.descend(), operation.action) {
            (
                None,
                Action::Splice {
                    offset,
                    removed,
                    inserted,
                },
            ) => (offset, removed, Some(inserted)),
            (Some((Step::Index(index), inner)), _) if inner.removes_root() => (index, 1, None),
            (Some((Step::Index(index), inner)), _) if index < unmoved => {
                // Most elements have one operation, and a growing vector would begin with room for four.
                let of_element = of_elements
                    .entry(index)
                    .or_insert_with(|| Vec::with_capacity(1));
                of_element.push(inner);
                applied += 1;
                continue;
            }
            _ => break,
        };
        if offset + removed > unmoved
            || of_elements.range(offset..offset + removed).next().is_some()
        {
            break;
        }
        splices.push(Splice::new(
            offset,
            removed,
            inserted.into_iter().flat_map(Array::iter),
        ));
        (unmoved, applied) = (offset, applied + 1);
    }
    let (mut elements, mut position) = (array.iter(), 0);
    let mut edited = Vec::with_capacity(of_elements.len());
    for (index, operations) in of_elements {
        edited.push((
            index,
            apply(
                elements.nth(index - position).ok_or(Malformed)?,
                &operations,
            )?,
        ));
        position = index + 1;
    }
    splices.reverse();
    splices.extend(
        edited
            .iter()
            .map(|(index, value)| Splice::new(*index, 1, Some(value.node()))),
    );
    splices.sort_by_key(|it| (it.removed.start, it.removed.end));
    Ok((array.spliced(&splices), applied))
}

/// Applies the first operations, as long as a member that they remove occurs only once. Returns their number, too.
fn edit_object(
    object: Object<'_>,
    operations: &[Operation<'_>],
) -> Result<(Owned, usize), Malformed> {
    let (mut of_members, mut known) = (Vec::<(&[u8], Vec<Operation<'_>>)>::new(), BTreeMap::new());
    for operation in operations {
        let Some((Step::Name(name), inner)) = operation.descend() else {
            break;
        };
        match known.entry(name) {
            Entry::Vacant(entry) => {
                entry.insert(of_members.len());
                of_members.push((name, vec![inner]));
            }
            Entry::Occupied(entry) => match &mut of_members[*entry.get()].1 {
                earlier if inner.removes_root() || earlier[0].removes_root() => break,
                earlier => earlier.push(inner),
            },
        }
    }
    let (mut changed, mut added) = (Vec::new(), Vec::new());
    for (name, operations) in &of_members {
        match object.find(name) {
            Some((position, _)) if operations[0].removes_root() => changed.push((position, None)),
            Some((position, value)) => changed.push((position, Some(apply(value, operations)?))),
            // Only a `Set` can be applied to null.
            None => added.push((*name, apply(Node::Null, operations)?)),
        }
    }
    changed.sort_unstable_by_key(|it| it.0);
    let changes = MemberChanges {
        changed: Vec::from_iter(
            changed
                .iter()
                .map(|(position, value)| (*position, value.as_ref().map(Owned::node))),
        ),
        added: Vec::from_iter(added.iter().map(|(name, value)| (*name, value.node()))),
    };
    Ok((
        object.changed(&changes),
        of_members.iter().map(|it| it.1.len()).sum(),
    ))
}
