//! The functions and the arithmetic of filters, as in Redis 8.10. An argument of the wrong type gives no result.

use std::ops::RangeInclusive;

use super::operand::{Operand, Value};
use super::select::Selection;
use crate::budget::Exhausted;
use crate::node::{Node, Text};
use crate::number::Number::{self, Float, Integer};
use crate::packed;

#[derive(Clone, Copy, Debug)]
pub(super) enum Function {
    Arithmetic(Arithmetic),
    Minus,
    Plus,
    Abs,
    Round(fn(f64) -> f64),
    /// It gets at least one number.
    Aggregate(fn(&[f64]) -> f64),
    Length,
    Count,
    Value,
    Concat,
    Keys,
    Append,
    First,
    Last,
    Index,
    Match,
    Search,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Arithmetic {
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
}

impl Function {
    /// Returns a function, and the numbers of arguments that it takes.
    pub fn named(name: &str) -> Option<(Function, RangeInclusive<usize>)> {
        let function = match name {
            "concat" => return Some((Function::Concat, 1..=usize::MAX)),
            "append" => return Some((Function::Append, 2..=2)),
            "index" => return Some((Function::Index, 2..=2)),
            "match" => return Some((Function::Match, 2..=2)),
            "search" => return Some((Function::Search, 2..=2)),
            "abs" => Function::Abs,
            "ceiling" => Function::Round(f64::ceil),
            "floor" => Function::Round(f64::floor),
            "sum" => Function::Aggregate(|it| it.iter().sum()),
            "min" => Function::Aggregate(|it| it.iter().copied().fold(f64::INFINITY, f64::min)),
            "max" => Function::Aggregate(|it| it.iter().copied().fold(f64::NEG_INFINITY, f64::max)),
            "avg" => Function::Aggregate(mean),
            "stddev" => Function::Aggregate(deviation),
            "length" => Function::Length,
            "count" => Function::Count,
            "value" => Function::Value,
            "keys" => Function::Keys,
            "first" => Function::First,
            "last" => Function::Last,
            _ => return None,
        };
        Some((function, 1..=1))
    }
}

impl Arithmetic {
    /// Integers stay exact until they overflow, but a quotient is always a float.
    fn apply(self, left: Number, right: Number) -> Option<Number> {
        if let (Integer(left), Integer(right)) = (left, right) {
            let exact = match self {
                Arithmetic::Add => left.checked_add(right),
                Arithmetic::Subtract => left.checked_sub(right),
                Arithmetic::Multiply => left.checked_mul(right),
                Arithmetic::Divide => None,
                Arithmetic::Remainder => return left.checked_rem(right).map(Integer),
            };
            if exact.is_some() {
                return exact.map(Integer);
            }
        }
        let (left, right) = (left.to_f64(), right.to_f64());
        Some(Float(match self {
            Arithmetic::Add => left + right,
            Arithmetic::Subtract => left - right,
            Arithmetic::Multiply => left * right,
            _ if right == 0.0 => return None,
            Arithmetic::Divide => left / right,
            Arithmetic::Remainder => left % right,
        }))
    }
}

impl Selection<'_, '_> {
    /// Calls a function. The parser has checked the number of arguments.
    pub fn apply<'v>(
        &self,
        function: Function,
        first: Operand<'v>,
        mut others: Vec<Operand<'v>>,
    ) -> Result<Operand<'v>, Exhausted> {
        let (number, other) = (first.number(), others.first().and_then(Operand::number));
        let number = match function {
            Function::Arithmetic(operator) => {
                number.zip(other).and_then(|it| operator.apply(it.0, it.1))
            }
            Function::Minus => number.and_then(|it| Arithmetic::Multiply.apply(it, Integer(-1))),
            Function::Plus => number,
            Function::Abs => number.and_then(absolute),
            Function::Round(round) => number.and_then(|it| rounded(it, round)).map(Integer),
            Function::Aggregate(aggregate) => self.numbers(&first)?.map(|it| Float(aggregate(&it))),
            Function::Length => self.length(&first)?.map(Integer),
            Function::Count => Some(Integer(first.values().len() as i64)),
            Function::Value if first.values().len() != 1 => None,
            Function::Value if matches!(first, Operand::One(_)) => return Ok(first),
            Function::Value | Function::First => return self.element(first, 0),
            Function::Last => return self.element(first, -1),
            Function::Index => match other.and_then(|it| rounded(it, f64::trunc)) {
                Some(index) => return self.element(first, index),
                None => None,
            },
            Function::Concat => return self.concat(&first, &others),
            Function::Keys => return self.keys(&first),
            Function::Append => return self.append(first, others.remove(0)),
            Function::Match | Function::Search => {
                let is_whole = matches!(function, Function::Match);
                let found = match first.node().zip(others[0].node()) {
                    Some((text, pattern)) => self.is_match(text, pattern, is_whole)?,
                    None => false,
                };
                return Ok(Operand::of(Some(Node::Bool(found))));
            }
        };
        Ok(Operand::of_number(number))
    }

    /// Returns the number of characters, elements or members.
    pub fn length(&self, operand: &Operand<'_>) -> Result<Option<i64>, Exhausted> {
        let length = match (operand, operand.node()) {
            (Operand::List(values), _) => values.len(),
            (_, Some(Node::Array(array))) => array.len(),
            (_, Some(Node::Object(object))) => object.len(),
            (_, Some(Node::String(text))) => {
                self.budget.spend_bytes(text.len())?;
                text.to_str().chars().count()
            }
            _ => return Ok(None),
        };
        Ok(Some(length as i64))
    }

    /// Returns the elements, if there are some and all are numbers.
    fn numbers(&self, operand: &Operand<'_>) -> Result<Option<Vec<f64>>, Exhausted> {
        let mut numbers = Vec::new();
        for element in operand.elements() {
            self.hold(2 * size_of::<f64>())?;
            let Some(number) = element.as_f64() else {
                return Ok(None);
            };
            numbers.push(number);
        }
        Ok(Some(numbers).filter(|it| !it.is_empty()))
    }

    /// Returns an element. A negative index counts from the end.
    fn element<'v>(&self, operand: Operand<'v>, index: i64) -> Result<Operand<'v>, Exhausted> {
        let among = |length: usize| {
            let index = if index < 0 {
                index + length as i64
            } else {
                index
            };
            usize::try_from(index).ok().filter(|it| *it < length)
        };
        let found = match operand {
            Operand::Matches(mut values) | Operand::List(mut values) => {
                among(values.len()).map(|it| values.swap_remove(it))
            }
            Operand::One(Value::Borrowed(Node::Array(array))) => {
                self.budget.spend_lookup(array.len(), 0)?;
                among(array.len())
                    .and_then(|it| array.get(it))
                    .map(Value::Borrowed)
            }
            other => {
                let array = other.node().and_then(Node::as_array);
                let found = array.and_then(|it| it.get(among(it.len())?));
                found.map(|it| self.own(it)).transpose()?
            }
        };
        Ok(found.map_or(Operand::Nothing, Operand::One))
    }

    fn concat<'v>(
        &self,
        first: &Operand<'_>,
        others: &[Operand<'_>],
    ) -> Result<Operand<'v>, Exhausted> {
        let mut joined = Vec::new();
        for node in [first.node()]
            .into_iter()
            .chain(others.iter().map(Operand::node))
        {
            let Some(Node::String(text)) = node else {
                return Ok(Operand::Nothing);
            };
            self.hold(text.len())?;
            joined.extend_from_slice(&text.to_bytes());
        }
        self.own(Node::String(Text::flat(&joined)))
            .map(Operand::One)
    }

    /// Returns the names in an object, or in all objects among several matches.
    fn keys<'v>(&self, operand: &Operand<'v>) -> Result<Operand<'v>, Exhausted> {
        fn names(node: Node<'_>) -> impl Iterator<Item = Node<'_>> {
            let members = node.as_object().into_iter().flat_map(|it| it.iter());
            members.map(|(name, _)| Node::String(Text::flat(name)))
        }
        if !matches!(operand, Operand::Matches(_))
            && operand.node().and_then(Node::as_object).is_none()
        {
            return Ok(Operand::Nothing);
        }
        let mut list = Vec::new();
        for value in operand.values() {
            match value {
                Value::Borrowed(node) => {
                    names(*node).try_for_each(|it| self.add(&mut list, Value::Borrowed(it)))?
                }
                Value::Owned(owned) => {
                    names(owned.root()).try_for_each(|it| self.add(&mut list, self.own(it)?))?
                }
            }
        }
        Ok(Operand::List(list))
    }

    /// Returns the elements, or else the one value, and then one more. Several values are added as one array.
    fn append<'v>(
        &self,
        operand: Operand<'v>,
        added: Operand<'v>,
    ) -> Result<Operand<'v>, Exhausted> {
        let added = match added {
            Operand::Nothing => return Ok(Operand::Nothing),
            Operand::One(value) if !is_finite(&value) => return Ok(Operand::Nothing),
            Operand::One(value) => value,
            several => {
                several
                    .elements()
                    .try_for_each(|it| self.hold(it.encoded_bytes_max()))?;
                let mut array = Vec::new();
                packed::write_array(several.elements(), &mut array);
                self.own(packed::read(&array))?
            }
        };
        let mut list = Vec::new();
        match operand {
            Operand::Nothing => {}
            Operand::Matches(values) | Operand::List(values) => list = values,
            Operand::One(Value::Borrowed(Node::Array(array))) => array
                .iter()
                .try_for_each(|it| self.add(&mut list, Value::Borrowed(it)))?,
            owned if owned.node().and_then(Node::as_array).is_some() => owned
                .elements()
                .try_for_each(|it| self.add(&mut list, self.own(it)?))?,
            Operand::One(value) => list.extend(Some(value).filter(is_finite)),
        }
        self.add(&mut list, added)?;
        Ok(Operand::List(list))
    }
}

/// Arithmetic may overflow to infinity, which can be compared but is no JSON.
fn is_finite(value: &Value<'_>) -> bool {
    value.node().as_f64().is_none_or(f64::is_finite)
}

fn absolute(number: Number) -> Option<Number> {
    match number {
        Integer(integer) => integer.checked_abs().map(Integer),
        other => Some(Float(other.to_f64().abs())),
    }
}

/// Rounds a number to an integer, if one holds it.
pub(super) fn rounded(number: Number, round: fn(f64) -> f64) -> Option<i64> {
    const RANGE: std::ops::Range<f64> = i64::MIN as f64..i64::MAX as f64;
    match number {
        Integer(integer) => Some(integer),
        other => Some(round(other.to_f64()))
            .filter(|it| RANGE.contains(it))
            .map(|it| it as i64),
    }
}

fn mean(numbers: &[f64]) -> f64 {
    numbers.iter().sum::<f64>() / numbers.len() as f64
}

/// Returns the standard deviation of a population.
fn deviation(numbers: &[f64]) -> f64 {
    let mean = mean(numbers);
    let squares: f64 = numbers.iter().map(|it| (it - mean) * (it - mean)).sum();
    (squares / numbers.len() as f64).sqrt()
}
