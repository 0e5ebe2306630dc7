//! The expressions of `APPLY` and `FILTER`, and their evaluation.

mod functions;
mod parser;
mod time;

use std::cmp::Ordering;

use functions::Function;

use crate::error::{Result, invalid, shown};
use crate::meter::Meter;
use crate::value::Value;

/// The property that `matched_terms` reads.
pub(crate) const MATCHED_TERMS: &[u8] = b"matched_terms()";

#[derive(Clone, Copy)]
pub(crate) enum Operator {
    Or,
    And,
    Equal,
    Unequal,
    Order(fn(Ordering) -> bool),
    Arithmetic(fn(f64, f64) -> f64),
}

pub(crate) enum Expression {
    Constant(Value),
    Property {
        column: usize,
        name: Vec<u8>,
    },
    Not(Box<Expression>),
    /// Operators of one precedence apply from left to right. A flat list keeps long chains off the stack.
    Chain(Box<Expression>, Vec<(Operator, Expression)>),
    Exists(Box<Expression>),
    /// A condition and two results, of which only one is evaluated.
    Case(Box<[Expression; 3]>),
    Call(&'static Function, Vec<Expression>),
    /// The score of a column's payload: 1 / (1 + the bits that differ from these bytes), or 0 for another length.
    Hamming(usize, Vec<u8>),
}

impl Expression {
    pub fn evaluate(&self, row: &[Option<Value>], meter: &Meter<'_>) -> Result<Value> {
        meter.tick(8)?;
        match self {
            Expression::Constant(value) => Ok(value.clone()),
            Expression::Property { column, name } => row.get(*column).cloned().flatten().ok_or_else(|| {
                let name = shown(name);
                invalid!("Could not find the value for a parameter name, consider using EXISTS if applicable for {name}")
            }),
            Expression::Not(operand) => Ok(Value::truth(!operand.evaluate(row, meter)?.is_true())),
            Expression::Chain(first, rest) => {
                rest.iter().try_fold(first.evaluate(row, meter)?, |left, (operator, right)| operator.apply(&left, right, row, meter))
            }
            Expression::Exists(operand) => Ok(Value::truth(match &**operand {
                Expression::Property { column, .. } => matches!(row.get(*column), Some(Some(value)) if *value != Value::Null),
                other => other.evaluate(row, meter)? != Value::Null,
            })),
            Expression::Case(parts) => parts[if parts[0].evaluate(row, meter)?.is_true() { 1 } else { 2 }].evaluate(row, meter),
            Expression::Hamming(column, sought) => match row.get(*column) {
                Some(Some(Value::Text(own))) if own.len() == sought.len() => {
                    meter.tick(own.len() / 16)?;
                    let bits = own.iter().zip(sought).map(|(one, other)| f64::from((one ^ other).count_ones()));
                    Ok(Value::Number(1.0 / (1.0 + bits.sum::<f64>())))
                }
                _ => Ok(Value::Number(0.0)),
            },
            Expression::Call(function, arguments) => {
                let arguments = arguments.iter().map(|argument| argument.evaluate(row, meter)).collect::<Result<Vec<_>>>()?;
                meter.tick(arguments.iter().map(Value::memory).sum::<usize>() / 16)?;
                let value = function.call(&arguments)?;
                meter.allocate(value.memory())?;
                Ok(value)
            }
        }
    }
}

impl Operator {
    fn apply(
        self,
        left: &Value,
        right: &Expression,
        row: &[Option<Value>],
        meter: &Meter<'_>,
    ) -> Result<Value> {
        let right = || right.evaluate(row, meter);
        Ok(Value::truth(match self {
            Operator::Or => left.is_true() || right()?.is_true(),
            Operator::And => left.is_true() && right()?.is_true(),
            Operator::Equal => compare(left, &right()?).is_some_and(Ordering::is_eq),
            Operator::Unequal => !compare(left, &right()?).is_some_and(Ordering::is_eq),
            Operator::Order(holds) => {
                holds(compare(left, &right()?).ok_or_else(|| invalid!("Error converting string"))?)
            }
            Operator::Arithmetic(compute) => {
                return match (left.to_number(), right()?.to_number()) {
                    (Some(left), Some(right)) => Ok(Value::Number(compute(left, right))),
                    _ => Err(invalid!("Could not convert value to a number")),
                };
            }
        }))
    }
}

/// Compares two values. A text that meets a number must convert to one.
fn compare(left: &Value, right: &Value) -> Option<Ordering> {
    match (left, right) {
        (Value::Number(_), Value::Text(_)) | (Value::Text(_), Value::Number(_)) => {
            left.to_number()?.partial_cmp(&right.to_number()?)
        }
        _ => Some(left.cmp(right)),
    }
}
