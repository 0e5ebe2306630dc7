//! Parses expressions by precedence.

use std::cmp::Ordering;

use coterie_protocol::text::parse_f64;

use super::functions::Function;
use super::{Expression, MATCHED_TERMS, Operator};
use crate::error::{Result, at_most, invalid, shown};
use crate::syntax::{Params, Scanner};
use crate::text::unescape;
use crate::value::Value;

const EXPRESSION_BYTES_MAX: usize = 1 << 20;

/// The binary operators with their precedence. A symbol comes before those that it begins with.
const OPERATORS: [(&str, u8, Operator); 14] = [
    ("||", 0, Operator::Or),
    ("&&", 1, Operator::And),
    ("==", 2, Operator::Equal),
    ("!=", 2, Operator::Unequal),
    ("<=", 2, Operator::Order(Ordering::is_le)),
    (">=", 2, Operator::Order(Ordering::is_ge)),
    ("<", 2, Operator::Order(Ordering::is_lt)),
    (">", 2, Operator::Order(Ordering::is_gt)),
    ("+", 3, Operator::Arithmetic(|left, right| left + right)),
    ("-", 3, Operator::Arithmetic(|left, right| left - right)),
    ("*", 4, Operator::Arithmetic(|left, right| left * right)),
    // Redis divides by zero to NaN, and not to infinity.
    (
        "/",
        4,
        Operator::Arithmetic(|left, right| if right == 0.0 { f64::NAN } else { left / right }),
    ),
    ("%", 4, Operator::Arithmetic(|left, right| left % right)),
    ("^", 5, Operator::Arithmetic(f64::powf)),
];

struct Parser<'a> {
    scanner: Scanner<'a>,
    params: &'a Params<'a>,
    resolve: &'a mut dyn FnMut(&[u8]) -> Result<usize>,
}

impl Expression {
    /// Parses an expression. `resolve` gives the column of each property.
    pub fn parse(
        text: &[u8],
        params: &Params<'_>,
        resolve: &mut dyn FnMut(&[u8]) -> Result<usize>,
    ) -> Result<Expression> {
        at_most(
            text.len(),
            EXPRESSION_BYTES_MAX,
            "The length of an expression",
        )?;
        let mut parser = Parser {
            scanner: Scanner::new(text),
            params,
            resolve,
        };
        let expression = parser.binary(0)?;
        if parser.scanner.rest().is_empty() {
            Ok(expression)
        } else {
            Err(parser.scanner.error())
        }
    }
}

impl Parser<'_> {
    /// Parses operands and the operators of at least this precedence between them.
    fn binary(&mut self, lowest: u8) -> Result<Expression> {
        self.scanner.enter()?;
        let first = self.operand()?;
        let mut rest = Vec::new();
        self.scanner.skip_spaces();
        while let Some(&(symbol, precedence, operator)) = OPERATORS
            .iter()
            .find(|(symbol, ..)| self.scanner.rest().starts_with(symbol.as_bytes()))
            && precedence >= lowest
        {
            self.scanner.at += symbol.len();
            // Powers group from the right.
            rest.push((operator, self.binary(precedence + u8::from(symbol != "^"))?));
        }
        self.scanner.leave();
        Ok(if rest.is_empty() {
            first
        } else {
            Expression::Chain(Box::new(first), rest)
        })
    }

    fn operand(&mut self) -> Result<Expression> {
        if self.scanner.eat("(") {
            let inner = self.binary(0)?;
            self.scanner.expect(")")?;
            Ok(inner)
        } else if self.scanner.eat("!") {
            Ok(Expression::Not(Box::new(self.binary(u8::MAX)?)))
        } else if self.scanner.eat("-") {
            let negate = (
                Operator::Arithmetic(|_, right| -right),
                self.binary(u8::MAX)?,
            );
            Ok(Expression::Chain(
                Box::new(Expression::Constant(Value::Number(0.0))),
                vec![negate],
            ))
        } else if self.scanner.eat("+") {
            self.binary(u8::MAX)
        } else if self.scanner.eat("@") {
            let name = unescape(self.scanner.word()).into_owned();
            Ok(Expression::Property {
                column: (self.resolve)(&name)?,
                name,
            })
        } else if self.scanner.eat("$") {
            Ok(Expression::Constant(Value::text(
                self.params.get(self.scanner.word())?,
            )))
        } else {
            match self.scanner.rest() {
                [b'"' | b'\'', ..] => Ok(Expression::Constant(Value::text(unescape(
                    self.scanner.quoted()?,
                )))),
                [b'0'..=b'9' | b'.', ..] => self.number(),
                _ => self.named(),
            }
        }
    }

    fn number(&mut self) -> Result<Expression> {
        let (text, start) = (self.scanner.rest(), self.scanner.at);
        self.scanner
            .take_while(|byte| byte.is_ascii_digit() || byte == b'.');
        if ["e-", "e+", "E-", "E+", "e", "E"]
            .iter()
            .any(|exponent| self.scanner.eat_adjacent(exponent))
        {
            self.scanner.take_while(|byte| byte.is_ascii_digit());
        }
        let number =
            parse_f64(&text[..self.scanner.at - start]).ok_or_else(|| self.scanner.error())?;
        Ok(Expression::Constant(Value::Number(number)))
    }

    /// Parses a named constant or a call.
    fn named(&mut self) -> Result<Expression> {
        let name = shown(self.scanner.word()).to_ascii_lowercase();
        match name.as_str() {
            "" => return Err(self.scanner.error()),
            "inf" => return Ok(Expression::Constant(Value::Number(f64::INFINITY))),
            "null" => return Ok(Expression::Constant(Value::Null)),
            _ if !self.scanner.eat("(") => return Err(invalid!("Unknown symbol '{name}'")),
            _ => {}
        }
        let mut arguments = Vec::new();
        while !self.scanner.eat(")") {
            if !arguments.is_empty() {
                self.scanner.expect(",")?;
            }
            arguments.push(self.binary(0)?);
        }
        let count = arguments.len();
        let miscounted = || invalid!("Function '{name}' does not take {count} arguments");
        match name.as_str() {
            "exists" => arguments
                .pop()
                .filter(|_| count == 1)
                .map(Box::new)
                .map(Expression::Exists)
                .ok_or_else(miscounted),
            "case" => arguments
                .try_into()
                .map(Expression::Case)
                .map_err(|_| miscounted()),
            _ => match Function::named(&name) {
                Some(function) if function.takes(count) => {
                    if name == "matched_terms" {
                        let (column, name) = ((self.resolve)(MATCHED_TERMS)?, MATCHED_TERMS.into());
                        arguments.insert(0, Expression::Property { column, name });
                    }
                    Ok(Expression::Call(function, arguments))
                }
                Some(_) => Err(miscounted()),
                None => Err(invalid!("Unknown function name '{name}'")),
            },
        }
    }
}
