//! Tells whether the index of an earlier definition can answer a query.

use std::ops::Range;

use super::{Origin, Query, Rank};
use crate::definition::Definition;
use crate::index::Space;
use crate::syntax::{Fields, Node};

impl Query {
    /// Returns whether its own definition extends an earlier one, and it names no added field that the index would have to hold.
    pub fn fits(&self, earlier: &Definition) -> bool {
        let added = earlier.fields.len()..self.definition.fields.len();
        let is_stored = |it: &Origin| matches!(it, Origin::Stored(field) if added.contains(field));
        let branches_fit = self.branches.iter().all(|branch| {
            !matches!(branch.rank, Rank::Stored { field, .. } if added.contains(&field))
                && !(branch.selection.vectors.iter()).any(|it| added.contains(&it.field))
                && !names_any(&branch.selection.root, &added)
        });
        branches_fit && !self.origins.iter().any(is_stored) && self.definition.extends(earlier)
    }
}

fn names_any(node: &Node, added: &Range<usize>) -> bool {
    let in_space =
        |space: &Space| matches!(space, Space::Tags(it) | Space::Missing(it) if added.contains(it));
    let in_fields = |fields: &Fields| {
        matches!(fields, Fields::Only(_)) && added.clone().any(|it| fields.contains(it))
    };
    match node {
        Node::All | Node::Nothing | Node::Near(_) | Node::Keys(_) => false,
        Node::Word { fields, .. } => in_fields(fields),
        Node::Exact { space, .. } => in_space(space),
        Node::Pattern { space, fields, .. } => in_space(space) || in_fields(fields),
        Node::Region { field, .. } => added.contains(field),
        Node::And(children, _) | Node::Or(children) => {
            children.iter().any(|it| names_any(it, added))
        }
        Node::Not(child) | Node::Optional(child) | Node::Weighted(_, child) => {
            names_any(child, added)
        }
    }
}
