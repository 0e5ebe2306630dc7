//! Finds the values that a path matches.

use std::cell::Cell;

use super::{Filter, Path, Segment, Selector};
use crate::budget::{Budget, Exhausted};
use crate::location::{Location, Step};
use crate::node::{Array, Node};
use crate::{DOCUMENT_BYTES_MAX, LEVELS_MAX};

/// The deepest recursion. Each filter may start again from the root, so the depth of the document is no bound.
const DEPTH_MAX: usize = 3 * LEVELS_MAX;
/// The most matches, which bounds their memory in indexing, where no pool may refuse them.
const MATCHES_MAX: usize = 1 << 24;
/// Beyond this many matches, the values of the document are counted, and each allows only a few more.
const MATCHES_UNCOUNTED: usize = 1 << 20;
const MATCHES_PER_VALUE: usize = 4;
/// The steps that a match is charged for its memory.
const MATCH_STEPS: usize = 4;

/// A value that a path has matched, with its place.
pub struct Match<'a> {
    pub node: Node<'a>,
    pub encoded_location: Vec<u8>,
}

impl Match<'_> {
    pub fn location(&self) -> Location<'_> {
        Location(&self.encoded_location)
    }
}

/// The steps that have led to a value, the last one first.
#[derive(Clone, Copy)]
pub(super) struct Trail<'t>(pub Option<(Step<'t>, &'t Trail<'t>)>);

impl Trail<'_> {
    fn encode(&self, out: &mut Vec<u8>) {
        if let Some((step, parent)) = self.0 {
            parent.encode(out);
            step.encode(out);
        }
    }
}

type Found<'f, 'a> = dyn FnMut(Node<'a>, &Trail<'_>) -> Result<(), Exhausted> + 'f;

/// One evaluation of a path.
pub(super) struct Selection<'b, 'a> {
    pub root: Node<'a>,
    pub budget: &'b Budget,
    depth: Cell<usize>,
    /// The bytes of the operands of the conditions that are being evaluated, and the most that they have been.
    held: Cell<usize>,
    reserved: Cell<usize>,
}

impl Path {
    /// Returns its matches. The steps that it takes don't depend on the layout of the document in memory.
    pub fn select_within<'a>(
        &self,
        root: Node<'a>,
        budget: &Budget,
    ) -> Result<Vec<Node<'a>>, Exhausted> {
        let mut nodes = Vec::new();
        self.for_each(root, budget, &mut |node, _| {
            budget.push(&mut nodes, node)?;
            budget.spend(MATCH_STEPS)
        })?;
        Ok(nodes)
    }

    /// Returns the matches with their places.
    pub(crate) fn locate<'a>(
        &self,
        root: Node<'a>,
        budget: &Budget,
    ) -> Result<Vec<Match<'a>>, Exhausted> {
        let mut matches = Vec::new();
        self.for_each(root, budget, &mut |node, trail| {
            let mut encoded_location = Vec::new();
            trail.encode(&mut encoded_location);
            budget.spend_bytes(encoded_location.len())?;
            budget.reserve(encoded_location.capacity())?;
            budget.push(
                &mut matches,
                Match {
                    node,
                    encoded_location,
                },
            )?;
            budget.spend(2 * MATCH_STEPS)
        })?;
        Ok(matches)
    }

    fn for_each<'a>(
        &self,
        root: Node<'a>,
        budget: &Budget,
        found: &mut Found<'_, 'a>,
    ) -> Result<(), Exhausted> {
        let selection = Selection {
            root,
            budget,
            depth: Cell::new(0),
            held: Cell::new(0),
            reserved: Cell::new(0),
        };
        let (mut count, mut most) = (0, MATCHES_MAX);
        selection.walk(root, &Trail(None), &self.segments, &mut |node, trail| {
            count += 1;
            if count == MATCHES_UNCOUNTED {
                most = most.min(count + root.count_values() * MATCHES_PER_VALUE);
            } else if count > most {
                return Err(Exhausted);
            }
            found(node, trail)
        })
    }
}

impl<'a> Selection<'_, 'a> {
    /// Does one step of work, one level deeper in the recursion.
    pub fn nested<T>(&self, work: impl FnOnce() -> Result<T, Exhausted>) -> Result<T, Exhausted> {
        self.budget.spend(1)?;
        if self.depth.replace(self.depth.get() + 1) == DEPTH_MAX {
            return Err(Exhausted);
        }
        let result = work();
        self.depth.update(|depth| depth - 1);
        result
    }

    /// Pays for the memory of an operand, which lasts until its condition is decided.
    pub fn hold(&self, bytes: usize) -> Result<(), Exhausted> {
        self.budget.spend_bytes(bytes)?;
        let (held, reserved) = (self.held.get() + bytes, self.reserved.get());
        if held > DOCUMENT_BYTES_MAX {
            return Err(Exhausted);
        }
        self.held.set(held);
        self.reserved.set(reserved.max(held));
        self.budget.reserve(held.saturating_sub(reserved))
    }

    /// Decides a condition, after which its operands are gone.
    pub fn holds(&self, filter: &Filter, current: Node<'a>) -> Result<bool, Exhausted> {
        let held = self.held.get();
        let outcome = self.nested(|| self.decide(filter, current));
        self.held.set(held);
        outcome
    }

    /// Reports the matches of some segments, depth first.
    pub fn walk(
        &self,
        node: Node<'a>,
        trail: &Trail<'_>,
        segments: &[Segment],
        found: &mut Found<'_, 'a>,
    ) -> Result<(), Exhausted> {
        self.nested(|| {
            let Some((segment, rest)) = segments.split_first() else {
                return found(node, trail);
            };
            for selector in &segment.selectors {
                self.choose(node, selector, &mut |step, child| {
                    self.walk(child, &Trail(Some((step, trail))), rest, found)
                })?;
            }
            match segment.is_recursive {
                true => children(node, |step, child| {
                    self.walk(child, &Trail(Some((step, trail))), segments, found)
                }),
                false => Ok(()),
            }
        })
    }

    /// Visits the children that a selector chooses.
    fn choose(
        &self,
        node: Node<'a>,
        selector: &Selector,
        visit: &mut dyn FnMut(Step<'_>, Node<'a>) -> Result<(), Exhausted>,
    ) -> Result<(), Exhausted> {
        let look_among = |count: usize| self.budget.spend_lookup(count, 0);
        match (selector, node) {
            (Selector::Name(name), Node::Object(object)) => {
                self.budget.spend_lookup(object.len(), name.len())?;
                object
                    .get(name)
                    .map_or(Ok(()), |value| visit(Step::Name(name.as_bytes()), value))
            }
            (&Selector::Index(index), Node::Array(array)) => {
                look_among(array.len())?;
                let index = position(index, array);
                array
                    .get(index)
                    .map_or(Ok(()), |element| visit(Step::Index(index), element))
            }
            (&Selector::Slice { start, end, step }, Node::Array(array)) => {
                look_among(array.len())?;
                let start = start.map_or(0, |it| position(it, array));
                let end = end.map_or(array.len(), |it| position(it, array));
                let mut chosen = (start..end)
                    .step_by(step)
                    .zip(array.iter().skip(start).step_by(step));
                chosen.try_for_each(|(index, element)| {
                    look_among(step).and_then(|()| visit(Step::Index(index), element))
                })
            }
            (Selector::Wildcard, _) => self.budget.spend(1).and_then(|()| children(node, visit)),
            (Selector::Filter(filter), _) => {
                self.budget.spend(1)?;
                children(node, |step, child| {
                    if self.holds(filter, child)? {
                        visit(step, child)
                    } else {
                        Ok(())
                    }
                })
            }
            _ => self.budget.spend(1),
        }
    }
}

/// Counts a negative index from the end. As in Redis, one before the start means the first element.
pub fn position(index: i64, array: Array<'_>) -> usize {
    usize::try_from(index)
        .unwrap_or_else(|_| array.len().saturating_sub(index.unsigned_abs() as usize))
}

pub fn children<'a>(
    node: Node<'a>,
    mut visit: impl FnMut(Step<'_>, Node<'a>) -> Result<(), Exhausted>,
) -> Result<(), Exhausted> {
    match node {
        Node::Array(array) => {
            (array.iter().enumerate()).try_for_each(|(index, it)| visit(Step::Index(index), it))
        }
        Node::Object(object) => object
            .iter()
            .try_for_each(|(name, it)| visit(Step::Name(name), it)),
        _ => Ok(()),
    }
}
