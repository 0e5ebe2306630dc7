//! Evaluates the conditions of filters.

use std::cmp::Ordering;

use super::select::{Selection, Trail};
use super::{Filter, Operator, Term};
use crate::budget::{Budget, Exhausted};
use crate::node::Node;

impl<'a> Selection<'_, 'a> {
    pub fn holds(&self, filter: &Filter, current: Node<'a>) -> Result<bool, Exhausted> {
        self.nested(|| match filter {
            Filter::Any(filters) => self.has_one(true, filters, current),
            Filter::All(filters) => Ok(!self.has_one(false, filters, current)?),
            Filter::Exists(term) => self.any(term, current, &|_| Ok(true)),
            Filter::Compare(left, operator, right) => {
                let any_pair = self.any(left, current, &|left| {
                    self.any(right, current, &|right| {
                        self.compare(left, *operator, right)
                    })
                })?;
                Ok(any_pair != matches!(operator, Operator::NotEqual))
            }
        })
    }

    /// Returns whether one of some filters has this outcome.
    fn has_one(
        &self,
        outcome: bool,
        filters: &[Filter],
        current: Node<'a>,
    ) -> Result<bool, Exhausted> {
        for filter in filters {
            if self.holds(filter, current)? == outcome {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns whether one of the values of a term passes a test.
    fn any(
        &self,
        term: &Term,
        current: Node<'a>,
        test: &dyn Fn(Node<'_>) -> Result<bool, Exhausted>,
    ) -> Result<bool, Exhausted> {
        let (start, segments) = match term {
            Term::Literal(literal) => return test(literal.root()),
            Term::Current(segments) => (current, segments),
            Term::Root(segments) => (self.root, segments),
        };
        let mut has_passed = false;
        self.walk(start, &Trail(None), segments, &mut |node, _| {
            has_passed = has_passed || test(node)?;
            Ok(())
        })?;
        Ok(has_passed)
    }

    /// Compares two values. `!=` holds if no pair of values is equal, so it looks for one that is.
    fn compare(
        &self,
        left: Node<'_>,
        operator: Operator,
        right: Node<'_>,
    ) -> Result<bool, Exhausted> {
        let is =
            |wanted: fn(Ordering) -> bool| Ok(order(left, right, self.budget)?.is_some_and(wanted));
        match (operator, left, right) {
            (Operator::Equal | Operator::NotEqual, ..) => equal(left, right, self.budget),
            (Operator::Less, ..) => is(Ordering::is_lt),
            (Operator::LessOrEqual, ..) => is(Ordering::is_le),
            (Operator::Greater, ..) => is(Ordering::is_gt),
            (Operator::GreaterOrEqual, ..) => is(Ordering::is_ge),
            (Operator::Matches, Node::String(text), Node::String(pattern)) => {
                self.budget.spend_bytes(text.len() + pattern.len())?;
                (self.budget.patterns.borrow_mut()).is_match(
                    &pattern.to_str(),
                    &text.to_bytes(),
                    self.budget,
                )
            }
            (Operator::Matches, ..) => Ok(false),
        }
    }
}

/// Orders two scalars of one type. Other values have no order.
fn order(left: Node<'_>, right: Node<'_>, budget: &Budget) -> Result<Option<Ordering>, Exhausted> {
    Ok(match (left, right) {
        (Node::Number(left), Node::Number(right)) => left.compare(right),
        (Node::Bool(left), Node::Bool(right)) => Some(left.cmp(&right)),
        (Node::String(left), Node::String(right)) => {
            budget.spend_bytes(left.len() + right.len())?;
            Some(left.to_bytes().cmp(&right.to_bytes()))
        }
        (Node::Null, Node::Null) => Some(Ordering::Equal),
        _ => None,
    })
}

/// Returns whether two values are the same but for the order of members, and the types of numbers.
pub fn equal(left: Node<'_>, right: Node<'_>, budget: &Budget) -> Result<bool, Exhausted> {
    budget.spend(1)?;
    Ok(match (left, right) {
        (Node::Null, Node::Null) => true,
        (Node::Bool(left), Node::Bool(right)) => left == right,
        (Node::Number(left), Node::Number(right)) => left.compare(right) == Some(Ordering::Equal),
        (Node::String(left), Node::String(right)) if left.len() == right.len() => {
            budget.spend_bytes(left.len())?;
            left.to_bytes() == right.to_bytes()
        }
        (Node::Array(left), Node::Array(right)) if left.len() == right.len() => {
            for (left, right) in left.iter().zip(right.iter()) {
                if !equal(left, right, budget)? {
                    return Ok(false);
                }
            }
            true
        }
        (Node::Object(left), Node::Object(right)) if left.len() == right.len() => {
            for (name, left) in left.iter() {
                budget.spend_lookup(right.len(), name.len())?;
                if !right
                    .get(name)
                    .map_or(Ok(false), |right| equal(left, right, budget))?
                {
                    return Ok(false);
                }
            }
            true
        }
        _ => false,
    })
}
