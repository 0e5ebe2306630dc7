//! Compiles an expression with the shunting-yard algorithm.

use super::{Filter, Operator, Step, Value, number_in};

/// The binary operators with their precedence. None comes after one that is a prefix of it.
const OPERATORS: &[(&str, Operator, u8)] = &[
    ("**", Operator::Power, 5),
    ("*", Operator::Multiply, 4),
    ("/", Operator::Divide, 4),
    ("%", Operator::Remainder, 4),
    ("+", Operator::Add, 3),
    ("-", Operator::Subtract, 3),
    ("==", Operator::Equal, 2),
    ("!=", Operator::NotEqual, 2),
    ("<=", Operator::LessOrEqual, 2),
    ("<", Operator::Less, 2),
    (">=", Operator::GreaterOrEqual, 2),
    (">", Operator::Greater, 2),
    ("in", Operator::In, 2),
    ("and", Operator::And, 1),
    ("&&", Operator::And, 1),
    ("or", Operator::Or, 0),
    ("||", Operator::Or, 0),
];
const NOT_PRECEDENCE: u8 = 6;

enum Pending<'a> {
    Parenthesis,
    /// An operator with its precedence.
    Step(Step<'a>, u8),
}

struct Parser<'a> {
    rest: &'a [u8],
    pending: Vec<Pending<'a>>,
    filter: Filter<'a>,
}

impl<'a> Filter<'a> {
    /// The error is the text from the mistake on, or all of it if it ends too early.
    pub fn parse(text: &'a [u8]) -> Result<Self, &'a [u8]> {
        let filter = Filter {
            length: text.len(),
            ..Filter::default()
        };
        let mut parser = Parser {
            rest: text,
            pending: Vec::new(),
            filter,
        };
        match parser.expression() {
            Some(()) => Ok(parser.filter),
            None if parser.rest.is_empty() => Err(text),
            None => Err(parser.rest),
        }
    }
}

impl<'a> Parser<'a> {
    fn expression(&mut self) -> Option<()> {
        loop {
            self.prefixes();
            let operand = self.operand()?;
            self.filter.steps.push(operand);
            while self.eat(")") {
                self.emit_down_to(0);
                self.pending.pop()?;
            }
            if self.rest.is_empty() {
                self.emit_down_to(0);
                return self.pending.is_empty().then_some(());
            }
            let &(_, operator, precedence) = OPERATORS.iter().find(|it| self.eat(it.0))?;
            let groups_from_right = operator == Operator::Power;
            self.emit_down_to(precedence + u8::from(groups_from_right));
            self.pending
                .push(Pending::Step(Step::Binary(operator), precedence));
        }
    }

    fn prefixes(&mut self) {
        loop {
            if self.eat("(") {
                self.pending.push(Pending::Parenthesis);
            } else if self.eat("!") || self.eat("not") {
                self.pending.push(Pending::Step(Step::Not, NOT_PRECEDENCE));
            } else {
                return;
            }
        }
    }

    /// Emits the operators within the innermost parenthesis that have at least this precedence.
    fn emit_down_to(&mut self, lowest: u8) {
        let binds = |it: &mut Pending<'_>| matches!(it, Pending::Step(_, precedence) if *precedence >= lowest);
        while let Some(Pending::Step(step, _)) = self.pending.pop_if(binds) {
            self.filter.steps.push(step);
        }
    }

    fn operand(&mut self) -> Option<Step<'a>> {
        if self.eat(".") {
            let length = self
                .rest
                .iter()
                .take_while(|it| it.is_ascii_alphanumeric() || b"_-".contains(it))
                .count();
            let (name, next) = (self.rest.split_off(..length)?, self.filter.fields.len());
            self.filter.reads += 1;
            Some(Step::Field(*self.filter.fields.entry(name).or_insert(next)))
        } else if self.eat("[") {
            self.list().map(Step::Literal)
        } else {
            self.scalar().map(Step::Literal)
        }
    }

    fn list(&mut self) -> Option<Value<'a>> {
        let mut items = Vec::new();
        while !self.eat("]") {
            items.push(self.scalar()?);
            if !self.eat(",") && !self.rest.starts_with(b"]") {
                return None;
            }
        }
        Some(Value::List(items))
    }

    fn scalar(&mut self) -> Option<Value<'a>> {
        match *self.rest.first()? {
            quote @ (b'"' | b'\'') => self.text(quote),
            b'-' | b'0'..=b'9' => self.number(),
            _ => {
                let words = [
                    ("null", Value::Null),
                    ("true", Value::Number(1.0)),
                    ("false", Value::Number(0.0)),
                ];
                words.into_iter().find(|it| self.eat(it.0)).map(|it| it.1)
            }
        }
    }

    /// As in Redis, a backslash keeps a quote from ending the text, but stays in it.
    fn text(&mut self, quote: u8) -> Option<Value<'a>> {
        let mut end = 1;
        while *self.rest.get(end)? != quote {
            end += if self.rest[end] == b'\\' { 2 } else { 1 };
        }
        Some(Value::Text(self.rest.split_off(..=end)?[1..end].into()))
    }

    fn number(&mut self) -> Option<Value<'a>> {
        let continues = |pair: &&[u8]| {
            matches!(
                pair,
                [_, b'0'..=b'9' | b'.' | b'e' | b'E'] | [b'e' | b'E', b'+' | b'-']
            )
        };
        let (digits, rest) = self
            .rest
            .split_at(1 + self.rest.windows(2).take_while(continues).count());
        let number = number_in(digits)?;
        self.rest = rest;
        Some(Value::Number(number))
    }

    /// Skips white space, and then this token if it follows.
    fn eat(&mut self, token: &str) -> bool {
        self.rest = self.rest.trim_ascii_start();
        self.rest
            .strip_prefix(token.as_bytes())
            .map(|rest| self.rest = rest)
            .is_some()
    }
}
