//! Evaluates the conditions of filters.

use std::cmp::Ordering;

use super::function::{Function, rounded};
use super::operand::{Operand, Value};
use super::select::{Selection, Trail};
use super::{Filter, Operator, Relation, Term};
use crate::budget::{Budget, Exhausted};
use crate::node::Node;

impl<'a> Selection<'_, 'a> {
    pub fn decide(&self, filter: &Filter, current: Node<'a>) -> Result<bool, Exhausted> {
        match filter {
            Filter::Any(filters) => self.has_one(true, filters, current),
            Filter::All(filters) => Ok(!self.has_one(false, filters, current)?),
            Filter::Not(filter) => Ok(!self.holds(filter, current)?),
            Filter::Exists(term) if term.is_test() => {
                self.any(term, current, &|it| Ok(matches!(it, Node::Bool(true))))
            }
            Filter::Exists(term) => self.any(term, current, &|_| Ok(true)),
            Filter::Compare(left, operator, right) => {
                let is_typed = left.is_container() || right.is_container();
                let any_pair = self.any(left, current, &|left| {
                    self.any(right, current, &|right| {
                        self.compare(left, *operator, right, is_typed)
                    })
                })?;
                Ok(any_pair != matches!(operator, Operator::NotEqual))
            }
            Filter::Relate(left, relation, right) => self.relate(
                self.evaluate(left, current)?,
                *relation,
                &self.evaluate(right, current)?,
            ),
        }
    }

    /// If a path has several matches, one is enough.
    fn relate(
        &self,
        left: Operand<'_>,
        relation: Relation,
        right: &Operand<'_>,
    ) -> Result<bool, Exhausted> {
        let has_several = matches!(left, Operand::Matches(_));
        let is_element = |node: Node<'_>, has_several: bool| {
            // Redis lets `1` equal `1.0` only for a single number.
            let is_typed = has_several || node.as_number().is_none();
            try_any(right.elements(), |it| {
                equal_as(node, it, is_typed, self.budget)
            })
        };
        let wanted = || right.values().iter().map(Value::node);
        try_any(left.alternatives(), |left| {
            self.budget.spend(right.values().len())?;
            let is_list =
                matches!(left, Operand::List(_)) || left.node().and_then(Node::as_array).is_some();
            let has_one = |outcome| {
                try_any(left.elements(), |it| {
                    self.budget.spend(1)?;
                    Ok(is_element(it, false)? == outcome)
                })
            };
            Ok(match relation {
                Relation::In => try_any(left.node(), |it| is_element(it, has_several))?,
                Relation::SubsetOf => is_list && !has_one(false)?,
                Relation::AnyOf => has_one(true)?,
                Relation::Size => self.length(&left)?.is_some_and(|length| {
                    let mut sizes = wanted().filter_map(Node::as_number);
                    sizes.any(|it| rounded(it, f64::trunc) == Some(length))
                }),
                Relation::Empty => self.length(&left)?.is_some_and(|length| {
                    wanted()
                        .any(|it| matches!(it, Node::Bool(is_empty) if is_empty == (length == 0)))
                }),
            })
        })
    }

    /// Returns whether one of some filters has this outcome.
    fn has_one(
        &self,
        outcome: bool,
        filters: &[Filter],
        current: Node<'a>,
    ) -> Result<bool, Exhausted> {
        try_any(filters, |it| Ok(self.holds(it, current)? == outcome))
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
            Term::Computed(..) => {
                return try_any(self.evaluate(term, current)?.values(), |it| test(it.node()));
            }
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
        is_typed: bool,
    ) -> Result<bool, Exhausted> {
        let is =
            |wanted: fn(Ordering) -> bool| Ok(order(left, right, self.budget)?.is_some_and(wanted));
        match operator {
            Operator::Equal | Operator::NotEqual => equal_as(left, right, is_typed, self.budget),
            Operator::Less => is(Ordering::is_lt),
            Operator::LessOrEqual => is(Ordering::is_le),
            Operator::Greater => is(Ordering::is_gt),
            Operator::GreaterOrEqual => is(Ordering::is_ge),
            Operator::Matches => self.is_match(left, right, false),
        }
    }

    /// Returns whether a regular expression matches a whole string, or some part of it.
    pub(crate) fn is_match(
        &self,
        text: Node<'_>,
        pattern: Node<'_>,
        is_whole: bool,
    ) -> Result<bool, Exhausted> {
        let (Node::String(text), Node::String(pattern)) = (text, pattern) else {
            return Ok(false);
        };
        self.budget.spend_bytes(text.len() + pattern.len())?;
        let pattern = match is_whole {
            true => format!("^(?:{})$", pattern.to_str()).into(),
            false => pattern.to_str(),
        };
        (self.budget.patterns.borrow_mut()).is_match(&pattern, &text.to_bytes(), self.budget)
    }
}

impl Term {
    /// Returns whether it decides a condition by its value. Any other term does so by having one, even `false`.
    fn is_test(&self) -> bool {
        matches!(self, Term::Computed(_, steps) if matches!(steps[..], [.., (Function::Match | Function::Search, _)]))
    }

    /// Returns whether it is a literal array or object, in which Redis tells `1` from `1.0`.
    pub(super) fn is_container(&self) -> bool {
        matches!(self, Term::Literal(it) if matches!(it.root(), Node::Array(_) | Node::Object(_)))
    }
}

fn try_any<T>(
    items: impl IntoIterator<Item = T>,
    mut test: impl FnMut(T) -> Result<bool, Exhausted>,
) -> Result<bool, Exhausted> {
    for item in items {
        if test(item)? {
            return Ok(true);
        }
    }
    Ok(false)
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
    equal_as(left, right, false, budget)
}

/// The same, but no integer equals a float if `is_typed`.
fn equal_as(
    left: Node<'_>,
    right: Node<'_>,
    is_typed: bool,
    budget: &Budget,
) -> Result<bool, Exhausted> {
    budget.spend(1)?;
    Ok(match (left, right) {
        (Node::Null, Node::Null) => true,
        (Node::Bool(left), Node::Bool(right)) => left == right,
        (Node::Number(left), Node::Number(right)) if is_typed => left == right,
        (Node::Number(left), Node::Number(right)) => left.compare(right) == Some(Ordering::Equal),
        (Node::String(left), Node::String(right)) if left.len() == right.len() => {
            budget.spend_bytes(left.len())?;
            left.to_bytes() == right.to_bytes()
        }
        (Node::Array(left), Node::Array(right)) if left.len() == right.len() => {
            for (left, right) in left.iter().zip(right.iter()) {
                if !equal_as(left, right, is_typed, budget)? {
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
                    .map_or(Ok(false), |right| equal_as(left, right, is_typed, budget))?
                {
                    return Ok(false);
                }
            }
            true
        }
        _ => false,
    })
}
