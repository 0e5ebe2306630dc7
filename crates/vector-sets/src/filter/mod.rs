//! Evaluates the expression of `VSIM … FILTER` on the attributes of an element.

mod fields;
mod parse;

use std::borrow::Cow;
use std::collections::BTreeMap;

use coterie_protocol::text::parse_f64;
use coterie_types::command::{Host, Outcome};
use smallvec::SmallVec;

/// An expression in postfix order, so that no nesting needs recursion.
#[derive(Default)]
pub struct Filter<'a> {
    steps: Vec<Step<'a>>,
    /// The names of the fields that it reads, each with its number.
    fields: BTreeMap<&'a [u8], usize>,
    /// How often it reads a field.
    reads: usize,
    length: usize,
}

enum Step<'a> {
    Literal(Value<'a>),
    Field(usize),
    Not,
    Binary(Operator),
}

#[derive(Clone, Copy, PartialEq)]
enum Operator {
    Or,
    And,
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    In,
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
    Power,
}

/// Truth values are the numbers 0 and 1.
#[derive(Clone)]
enum Value<'a> {
    Null,
    Number(f64),
    Text(Cow<'a, [u8]>),
    List(Vec<Value<'a>>),
}

impl Filter<'_> {
    /// Announces the work and memory of [`Filter::matches`].
    pub fn announce(&self, attributes: &[u8], host: &dyn Host) -> Outcome {
        /// Filters on shorter attributes keep working when memory is full.
        const UNCHECKED_BYTES: usize = 1 << 20;
        if attributes.len() > UNCHECKED_BYTES {
            // Two bytes of an array can become a value.
            host.allow_memory(attributes.len() / 2 * size_of::<Value<'_>>())?;
        }
        host.allow_work(100 + 2 * self.length + (2 + self.reads) * attributes.len())
    }

    /// It is false if any field that the expression names is missing or has an object.
    pub fn matches(&self, attributes: &[u8]) -> bool {
        self.evaluate(attributes).unwrap_or(false)
    }

    fn evaluate(&self, attributes: &[u8]) -> Option<bool> {
        let fields = fields::read(attributes, &self.fields);
        let mut stack = SmallVec::<Cow<'_, Value<'_>>, 8>::new();
        for step in &self.steps {
            let value = match step {
                Step::Literal(value) => Cow::Borrowed(value),
                Step::Field(number) => Cow::Borrowed(fields[*number].as_ref()?),
                Step::Not => Cow::Owned(Value::Number((!stack.pop()?.is_true()).into())),
                Step::Binary(operator) => {
                    let (right, left) = (stack.pop()?, stack.pop()?);
                    Cow::Owned(Value::Number(operator.apply(&left, &right)))
                }
            };
            stack.push(value);
        }
        Some(stack.pop()?.is_true())
    }
}

impl Operator {
    fn apply(self, left: &Value<'_>, right: &Value<'_>) -> f64 {
        match self {
            Operator::Or => (left.is_true() || right.is_true()).into(),
            Operator::And => (left.is_true() && right.is_true()).into(),
            Operator::Equal => left.is_among(std::slice::from_ref(right)).into(),
            Operator::NotEqual => (!left.is_among(std::slice::from_ref(right))).into(),
            Operator::Less => (left.number() < right.number()).into(),
            Operator::LessOrEqual => (left.number() <= right.number()).into(),
            Operator::Greater => (left.number() > right.number()).into(),
            Operator::GreaterOrEqual => (left.number() >= right.number()).into(),
            Operator::In => right.contains(left).into(),
            Operator::Add => left.number() + right.number(),
            Operator::Subtract => left.number() - right.number(),
            Operator::Multiply => left.number() * right.number(),
            Operator::Divide => left.number() / right.number(),
            Operator::Remainder => left.number() % right.number(),
            Operator::Power => left.number().powf(right.number()),
        }
    }
}

impl Value<'_> {
    fn is_true(&self) -> bool {
        match self {
            Value::Null => false,
            Value::Number(number) => *number != 0.0,
            Value::Text(text) => !text.is_empty(),
            Value::List(_) => true,
        }
    }

    fn number(&self) -> f64 {
        match self {
            Value::Number(number) => *number,
            Value::Text(text) => number_in(text.trim_ascii_start()).unwrap_or(0.0),
            Value::Null | Value::List(_) => 0.0,
        }
    }

    fn is_among(&self, others: &[Value<'_>]) -> bool {
        // A long text is converted once, however long the list is.
        let number = std::cell::LazyCell::new(|| self.number());
        others.iter().any(|other| match (self, other) {
            (Value::Text(a), Value::Text(b)) => a == b,
            (Value::Null, Value::Null) => true,
            (Value::Null, _) | (_, Value::Null) => false,
            _ => *number == other.number(),
        })
    }

    fn contains(&self, part: &Value<'_>) -> bool {
        match (self, part) {
            (Value::List(items), _) => part.is_among(items),
            (Value::Text(text), Value::Text(part)) => memchr::memmem::find(text, part).is_some(),
            _ => false,
        }
    }
}

/// Reads a number as C's `strtod` does: in decimal with any magnitude, or in hexadecimal.
fn number_in(text: &[u8]) -> Option<f64> {
    str::from_utf8(text)
        .ok()?
        .parse()
        .ok()
        .or_else(|| parse_f64(text))
}
