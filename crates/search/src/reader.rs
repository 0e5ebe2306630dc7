//! Reads the parts of one document, all within one budget of work.
//!
//! The budget depends only on the document's values, and not on the clock or on their layout in memory. All replicas
//! therefore index the same documents.

use std::cell::Cell;

use coterie_base::working_memory::Reservation;
use coterie_json::{Budget, Node};

use crate::content::{Content, Form, Selector};
use crate::error::{Error, Result};
use crate::expression::Expression;
use crate::meter::Meter;
use crate::value::Value;

/// The steps that are taken before the document is measured, which last a millisecond or two. A step visits one value or
/// copies one byte.
const STEPS_SHORT: usize = 1 << 16;
/// The further steps for each value of the document, and for each byte of its strings and names.
const STEPS_PER_VALUE: usize = 128;
const STEPS_PER_BYTE: usize = 16;

pub(crate) struct Reader<'a> {
    pub content: Content<'a>,
    budget: Budget,
    may_grow: Cell<bool>,
}

impl<'a> Reader<'a> {
    /// Makes a reader whose budget is proportional to the document, or else only a short one.
    pub fn new(content: Content<'a>, may_take_long: bool) -> Self {
        Reader {
            content,
            budget: Budget::of(STEPS_SHORT),
            may_grow: Cell::new(may_take_long),
        }
    }

    /// Lets it reserve the memory of paths. Only a query may, since that depends on the load of the node.
    pub fn with_memory(self, memory: Reservation) -> Self {
        Reader {
            budget: self.budget.with_memory(memory),
            ..self
        }
    }

    /// Measuring a document takes a pass over all of it, so that waits until some work has failed without.
    fn within<T>(&self, work: impl Fn(&Budget) -> Result<T>) -> Result<T> {
        match work(&self.budget) {
            Err(Error::Exhausted)
                if self.budget.refusal().is_none() && self.may_grow.replace(false) =>
            {
                self.budget.grant(STEPS_SHORT + steps_for(self.content));
                work(&self.budget)
            }
            outcome => outcome,
        }
    }

    pub(crate) fn spend(&self, steps: usize) -> Result<()> {
        self.within(|budget| Ok(budget.spend(steps)?))
    }

    pub fn evaluate(&self, expression: &Expression, row: &[Option<Value>]) -> Result<Value> {
        self.within(|budget| expression.evaluate(row, &Meter::paid_from(budget)))
    }

    /// Returns the matches of a path in a JSON document.
    pub fn select(&self, selector: &Selector) -> Result<Vec<Node<'a>>> {
        let (Content::Json(document), Some(path)) = (self.content, &selector.path) else {
            return Ok(Vec::new());
        };
        self.within(|budget| Ok(path.select_within(document.root(), budget)?))
    }

    pub fn load(&self, selector: &Selector, form: Form) -> Result<Option<Value>> {
        let value = self.read(selector, form);
        self.budget.release();
        value.map_err(|error| self.budget.refusal().map_or(error, Error::Memory))
    }

    fn read(&self, selector: &Selector, form: Form) -> Result<Option<Value>> {
        let mut value = None;
        match self.content {
            Content::Hash(fields) => {
                fields.get(&selector.name, &mut |it| value = Some(Value::text(it)));
            }
            Content::Json(_) => match (&self.select(selector)?[..], form) {
                ([], _) => {}
                (all, Form::Matches) => return self.json_array(all).map(Some),
                ([first, ..], _) => {
                    self.reserve_text(*first)?;
                    value = Some(convert(*first, form));
                }
            },
        }
        self.spend(value.as_ref().map_or(0, Value::memory))?;
        Ok(value)
    }

    /// Reserves the memory for printing a value, and for copying that text into a row.
    fn reserve_text(&self, node: Node<'_>) -> Result<()> {
        Ok(self.budget.reserve(2 * node.encoded_bytes_max())?)
    }

    fn json_array(&self, nodes: &[Node<'_>]) -> Result<Value> {
        let mut text = Vec::new();
        for node in nodes {
            let start = text.len();
            text.push(if start == 0 { b'[' } else { b',' });
            self.reserve_text(*node)?;
            node.write_json(&mut text);
            self.spend(text.len() - start)?;
        }
        text.push(b']');
        Ok(Value::text(text))
    }
}

fn convert(node: Node<'_>, form: Form) -> Value {
    match (form, node) {
        (Form::Json, _) => Value::text(node.to_json()),
        (_, Node::Null) => Value::Null,
        (_, Node::Bool(truth)) => Value::truth(truth),
        (_, Node::String(text)) => Value::text(text.to_bytes()),
        (Form::Typed, Node::Number(number)) => Value::Number(number.to_f64()),
        _ => Value::text(node.to_json()),
    }
}

fn steps_for(content: Content<'_>) -> usize {
    match content {
        Content::Json(document) => steps_for_json(document.root()),
        Content::Hash(fields) => {
            let mut steps = 0;
            fields.for_each(&mut |name, value| {
                steps += STEPS_PER_VALUE + (name.len() + value.len()) * STEPS_PER_BYTE;
            });
            steps
        }
    }
}

fn steps_for_json(node: Node<'_>) -> usize {
    let inner = match node {
        Node::String(text) => text.len() * STEPS_PER_BYTE,
        Node::Array(array) => array.iter().map(steps_for_json).sum(),
        Node::Object(object) => (object.iter())
            .map(|(name, value)| name.len() * STEPS_PER_BYTE + steps_for_json(value))
            .sum(),
        _ => 0,
    };
    STEPS_PER_VALUE + inner
}
