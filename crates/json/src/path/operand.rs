//! The values that a filter computes with.

use super::Term;
use super::select::{Selection, Trail};
use crate::budget::Exhausted;
use crate::document::Document;
use crate::node::Node;
use crate::number::Number;

/// A part of the document or of the path, or what a function has made.
pub(super) enum Value<'v> {
    Borrowed(Node<'v>),
    Owned(Document),
}

impl Value<'_> {
    pub fn node(&self) -> Node<'_> {
        match self {
            Value::Borrowed(node) => *node,
            Value::Owned(document) => document.root(),
        }
    }
}

/// The result of a term.
pub(super) enum Operand<'v> {
    /// A path has no match, or a function has no result for its arguments.
    Nothing,
    One(Value<'v>),
    /// Two or more matches of a path.
    Matches(Vec<Value<'v>>),
    /// The result of `keys` or `append`, of any length.
    List(Vec<Value<'v>>),
}

impl<'v> Operand<'v> {
    pub fn of(node: Option<Node<'v>>) -> Self {
        node.map_or(Operand::Nothing, |it| Operand::One(Value::Borrowed(it)))
    }

    pub(crate) fn of_number(number: Option<Number>) -> Self {
        Operand::of(number.map(Node::Number))
    }

    pub fn values(&self) -> &[Value<'v>] {
        match self {
            Operand::Nothing => &[],
            Operand::One(value) => std::slice::from_ref(value),
            Operand::Matches(values) | Operand::List(values) => values,
        }
    }

    pub fn node(&self) -> Option<Node<'_>> {
        match self {
            Operand::One(value) => Some(value.node()),
            _ => None,
        }
    }

    pub fn number(&self) -> Option<Number> {
        self.node()?.as_number()
    }

    /// Returns the elements of an array, the matches, or the values of a list. Anything else has none.
    pub fn elements(&self) -> impl Iterator<Item = Node<'_>> {
        let array = self.node().and_then(Node::as_array);
        let several = match self {
            Operand::Matches(values) | Operand::List(values) => &values[..],
            _ => &[],
        };
        (array.into_iter().flat_map(|it| it.iter())).chain(several.iter().map(Value::node))
    }

    /// Returns each match as an operand of its own, or else just this one.
    pub(crate) fn alternatives(self) -> Vec<Operand<'v>> {
        match self {
            Operand::Matches(values) => values.into_iter().map(Operand::One).collect(),
            other => vec![other],
        }
    }
}

impl<'a> Selection<'_, 'a> {
    pub fn evaluate<'v>(&self, term: &'v Term, current: Node<'a>) -> Result<Operand<'v>, Exhausted>
    where
        'a: 'v,
    {
        let (start, segments) = match term {
            Term::Literal(literal) => return Ok(Operand::of(Some(literal.root()))),
            Term::Current(segments) => (current, segments),
            Term::Root(segments) => (self.root, segments),
            Term::Computed(first, steps) => {
                return self.nested(|| {
                    let mut operand = self.evaluate(first, current)?;
                    for (function, arguments) in steps {
                        self.budget.spend(1 + arguments.len())?;
                        let arguments = arguments.iter().map(|it| self.evaluate(it, current));
                        operand =
                            self.apply(*function, operand, arguments.collect::<Result<_, _>>()?)?;
                    }
                    Ok(operand)
                });
            }
        };
        let mut matches = Vec::new();
        self.walk(start, &Trail(None), segments, &mut |node, _| {
            self.add(&mut matches, Value::Borrowed(node))
        })?;
        Ok(match matches.len() {
            0 | 1 => matches.pop().map_or(Operand::Nothing, Operand::One),
            _ => Operand::Matches(matches),
        })
    }

    /// Adds a value to a list, and pays for its place.
    pub fn add<'v>(&self, values: &mut Vec<Value<'v>>, value: Value<'v>) -> Result<(), Exhausted> {
        // The capacity doubles.
        self.hold(2 * size_of::<Operand<'_>>())?;
        values.push(value);
        Ok(())
    }

    /// Copies a value, so that it outlives what it is a part of.
    pub fn own<'v>(&self, node: Node<'_>) -> Result<Value<'v>, Exhausted> {
        self.hold(node.encoded_bytes_max())?;
        Ok(Value::Owned(Document::new(node)))
    }
}
